/** The timers of a schedule: the next ones, or those whose keys begin with a text. They can be cancelled. */

import { useState } from "preact/hooks";
import { type Api, get, type PageOf, send } from "../../api/client";
import { nameOf, pathOf } from "../../api/names";
import { dateTime, zoneLabel } from "../../format";
import { useDebounced, useLast, useLoad } from "../../load";
import { Button } from "../../ui/controls";
import { Card, Show } from "../../ui/layout";
import { Confirm } from "../../ui/overlays";
import { timersText } from "../../ui/timers";
import { toast } from "../../ui/toasts";

type Timer = Api["Timer"];

const SHOWN = 8;

const timersPath = (schedule: Api["Schedule"]) => `${pathOf(nameOf(schedule))}/timers`;

export function Timers({ schedule, onChange }: { schedule: Api["Schedule"]; onChange: () => Promise<void> }) {
  const { timers, next_timer_at: next, state } = schedule.status;
  const [text, setText] = useState("");
  const [cancelled, setCancelled] = useState<string>();
  const prefix = useDebounced(text);
  const found = useLoad(`${timers} ${next} ${prefix}`, async (signal) =>
    timers ? get<PageOf<Timer>>(timersPath(schedule), { prefix, limit: SHOWN }, signal) : undefined,
  );
  const last = useLast(found.data);
  if (!timers) return null;
  const cancel = async () => {
    // In a body, a key such as `..` is not a part of a path.
    const result = await send<Api["TimerBatchResult"]>("POST", timersPath(schedule), { body: { cancel: [cancelled] } });
    if (result.cancelled > 0) toast(`Cancelled timer ${cancelled}`);
    else toast(`Too late: timer ${cancelled} has fired, or was cancelled before`, "error");
    await onChange();
  };
  const row = ({ key, at }: Timer) => (
    <tr key={key}>
      <td>{dateTime(at)}</td>
      <td>{key}</td>
      <td>
        <Button
          kind="quiet"
          icon="close"
          label={`Cancel timer ${key}`}
          needs="operate"
          onClick={() => setCancelled(key)}
        />
      </td>
    </tr>
  );
  return (
    <Card title="Timers" actions={<span class="muted">{timersText(schedule)}</span>}>
      <div class="body timers">
        {state === "paused" && <p class="muted">Those that are due fire when the schedule resumes.</p>}
        <input
          aria-label="Start of a key"
          placeholder="Start of a key"
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <Show of={{ ...found, data: last }}>
          {({ items }) =>
            items.length === 0 ? (
              <p class="muted">No key begins with this.</p>
            ) : (
              <table class="next-times" aria-label="Timers">
                <thead>
                  <tr>
                    <th scope="col">Time ({zoneLabel()})</th>
                    <th scope="col" colSpan={2}>
                      Key
                    </th>
                  </tr>
                </thead>
                <tbody>{items.map(row)}</tbody>
              </table>
            )
          }
        </Show>
      </div>
      {cancelled !== undefined && (
        <Confirm
          title="Cancel the timer?"
          confirm="Cancel the timer"
          danger
          action={cancel}
          onClose={() => setCancelled(undefined)}
        >
          <p class="timer-key">The timer {cancelled} does not fire.</p>
        </Confirm>
      )}
    </Card>
  );
}
