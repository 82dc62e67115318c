/** The timers of a schedule: the next ones, or those whose keys begin with a text. A key that no longer waits has its story. */

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, get, type PageOf, send } from "../../api/client";
import { nameOf, pathOf } from "../../api/names";
import { recoverFocus } from "../../focus";
import { Confirm } from "../../form/form";
import { dateTime, zoneLabel } from "../../format";
import { useDebounced, useLast, useLoad } from "../../load";
import { params, setParams } from "../../router";
import { Button } from "../../ui/controls";
import { FiringLinks } from "../../ui/firing-table";
import { Card, Show } from "../../ui/layout";
import { timersText } from "../../ui/timers";
import { toast } from "../../ui/toasts";
import { WithTimes } from "./explain";

type Timer = Api["Timer"];

const SHOWN = 8;
/** The most characters of a payload in a row. */
const PAYLOAD_CHARS = 200;

const timersPath = (schedule: Api["Schedule"]) => `${pathOf(nameOf(schedule))}/timers`;

/** Returns what became of the timers with a key, or `undefined` if the ledger has none. */
async function loadStory(schedule: Api["Schedule"], key: string, signal: AbortSignal) {
  // A browser removes these from a path.
  if (["", ".", ".."].includes(key)) return undefined;
  const path = `/v1/explain/${nameOf(schedule)}/timers/${encodeURIComponent(key)}`;
  const story = await get<Api["TimerExplanation"]>(path, {}, signal);
  return story.verdict === "unknown" ? undefined : story;
}

export function Timers({ schedule, onChange }: { schedule: Api["Schedule"]; onChange: () => Promise<void> }) {
  const { timers, next_timer_at: next, state } = schedule.status;
  const text = params.value.get("timer") ?? "";
  const [cancelled, setCancelled] = useState<string>();
  const prefix = useDebounced(text);
  /** The tokens of the pages up to the current one. */
  const [pages, setPages] = useState({ prefix, tokens: [] as string[] });
  const tokens = pages.prefix === prefix ? pages.tokens : [];
  const found = useLoad(`${timers} ${next} ${prefix} ${tokens.at(-1)}`, async (signal) => {
    const query = { prefix, limit: SHOWN, page_token: tokens.at(-1) };
    const page = timers ? await get<PageOf<Timer>>(timersPath(schedule), query, signal) : { items: [] };
    const isWaiting = tokens.length > 0 || page.items.some(({ key }) => key === prefix);
    return { ...page, story: isWaiting ? undefined : await loadStory(schedule, prefix, signal) };
  });
  const last = useLast(found.data);
  // The card stays when its last timer is gone.
  const isShown = useLast(timers || text ? true : undefined);
  const input = useRef<HTMLInputElement>(null);
  // A link has set the key.
  useEffect(() => {
    if (prefix && last && document.activeElement !== input.current) input.current?.scrollIntoView({ block: "center" });
  }, [prefix, last === undefined]);
  // The button of a cancelled timer disappears with its row, so the card takes the focus.
  const card = useRef<HTMLDivElement>(null);
  const isGone = useRef(false);
  useLayoutEffect(() => {
    if (isGone.current) recoverFocus(card.current);
    isGone.current = false;
  }, [cancelled]);
  if (!isShown) return null;
  const cancel = async () => {
    // In a body, a key such as `..` is not a part of a path.
    const result = await send<Api["TimerBatchResult"]>("POST", timersPath(schedule), { body: { cancel: [cancelled] } });
    if (result.cancelled > 0) toast(`Cancelled timer ${cancelled}`);
    else toast(`Too late: timer ${cancelled} has already fired or been cancelled`, "error");
    isGone.current = true;
    await onChange();
  };
  const row = ({ key, at, payload }: Timer) => (
    <tr key={key}>
      <td>{dateTime(at)}</td>
      <td>
        {key}
        {payload != null && <Payload text={JSON.stringify(payload)} />}
      </td>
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
      <div ref={card} class="body timers" tabIndex={-1}>
        {state === "paused" && <p class="muted">Timers that are due fire when the schedule resumes.</p>}
        <input
          ref={input}
          aria-label="Key prefix"
          placeholder="Key prefix"
          value={text}
          onInput={(event) => setParams({ timer: event.currentTarget.value })}
        />
        <Show of={{ ...found, data: found.error?.isTemporary === false ? undefined : last }}>
          {({ items, next_page_token: token, story }) => (
            <>
              {story && <Story {...story} />}
              {!story && items.length === 0 && (
                <p class="muted">{prefix ? "No timer has a key with this prefix." : "No timers are pending."}</p>
              )}
              {items.length > 0 && (
                <table class="next-times" aria-label="Timers">
                  <thead>
                    <tr>
                      <th scope="col">Time ({zoneLabel()})</th>
                      <th scope="col" colSpan={2}>
                        Key and payload
                      </th>
                    </tr>
                  </thead>
                  <tbody>{items.map(row)}</tbody>
                </table>
              )}
              {(token || tokens.length > 0) && (
                <div class="actions">
                  <Button
                    icon="back"
                    disabled={tokens.length === 0}
                    onClick={() => setPages({ prefix, tokens: tokens.slice(0, -1) })}
                  >
                    Previous page
                  </Button>
                  <Button
                    icon="next"
                    disabled={!token}
                    onClick={() => token && found.data && setPages({ prefix, tokens: [...tokens, token] })}
                  >
                    Next page
                  </Button>
                </div>
              )}
            </>
          )}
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
          <p class="timer-key">The timer {cancelled} will not fire.</p>
        </Confirm>
      )}
    </Card>
  );
}

function Payload({ text }: { text: string }) {
  if (text.length <= PAYLOAD_CHARS) return <div class="mono muted">{text}</div>;
  return (
    <details class="mono muted">
      <summary>Payload</summary>
      {text}
    </details>
  );
}

function Story({ text, firings }: Api["TimerExplanation"]) {
  return (
    <div class="timer-key" role="status">
      <p>
        <WithTimes text={text} />
      </p>
      <FiringLinks firings={firings} about={({ scheduled_at: at }) => dateTime(at)} />
    </div>
  );
}
