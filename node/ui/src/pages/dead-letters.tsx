/** Firings that failed for good. They are kept until they run again or are discarded. */

import { useState } from "preact/hooks";
import { type Api, get, getPages, send } from "../api/client";
import { count, dateTime, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, params, setParams } from "../router";
import { Button, Choices } from "../ui/controls";
import { Export } from "../ui/csv";
import { errorText, type Firing, KINDS, resultOf } from "../ui/firing-table";
import { groupBy, Groups, selectedRanges } from "../ui/groups";
import { Card, Empty, Page, Show } from "../ui/layout";
import { Confirm } from "../ui/overlays";
import { ScheduleFilter, scheduleQuery } from "../ui/schedule-filter";
import { toast } from "../ui/toasts";
import "../styles/firings.css";

type DeadLetter = Api["DeadLetter"];
type Action = "rerun" | "discard";

const STATES = { "": "All", failed: "Failed", timed_out: "Timed out", unknown: "Unknown" };
/** The cluster keeps 10,000 dead letters. */
const MAX_PAGES = 10;

/** The groups that show the last line of their newest output. Each needs a request. */
const EXPLAINED = 30;

const EXPORTED: Record<string, (letter: DeadLetter) => string | number | null | undefined> = {
  firing: ({ firing }) => firing,
  schedule: ({ schedule }) => schedule,
  scheduled_at: ({ scheduled_at: at }) => at,
  ended_at: ({ ended_at: at }) => at,
  kind: ({ kind }) => kind,
  timer: ({ timer }) => timer,
  state: ({ state }) => state,
  attempts: ({ attempts }) => attempts,
  status: ({ status }) => status,
  error: ({ error }) => error,
};

const keyOf = ({ firing }: DeadLetter) => firing;
const errorOf = ({ error, status, state }: DeadLetter) => errorText(status, error) || (state === "unknown" ? "The result is unknown" : "No error was reported");

/** Returns filters that select exactly the chosen dead letters. Those that ended in the same millisecond as others need their own request. */
function requestsFor(all: DeadLetter[], chosen: Set<DeadLetter>, state: string) {
  const newest = new Date(Date.parse(all[0]!.ended_at) + 1).toISOString();
  if (chosen.size === all.length) return { filters: [{ ...scheduleQuery(), state: state || null, before: newest }], single: [] };
  const filters: Api["DeadLetterFilter"][] = [];
  const single: DeadLetter[] = [];
  for (const own of groupBy(all, ({ schedule }) => schedule)) {
    const others = new Set(own.filter((letter) => !chosen.has(letter)).map(({ ended_at }) => ended_at));
    for (const range of selectedRanges(own, (letter) => chosen.has(letter))) {
      const [newest, oldest] = [range[0]!, range.at(-1)!];
      if (others.has(newest.ended_at) || others.has(oldest.ended_at)) single.push(...range);
      else filters.push({ schedule: newest.schedule, state: state || null, after: new Date(Date.parse(oldest.ended_at) - 1).toISOString(), before: new Date(Date.parse(newest.ended_at) + 1).toISOString() });
    }
  }
  return { filters, single };
}

async function rerun(filter: Api["DeadLetterFilter"], problems: string[]): Promise<number> {
  let done = 0;
  for (;;) {
    const { rerun, refused, notifications, remaining } = await send<Api["RerunDeadLettersResponse"]>("POST", "/v1/dead_letters/rerun", { body: { ...filter, max: 1_000 } });
    done += rerun.length;
    if (remaining > 0 && rerun.length > 0) continue;
    problems.push(...refused.map(({ why }) => why));
    if (notifications) problems.push(`${plural(notifications, "notification")} cannot run again`);
    return done;
  }
}

export function DeadLettersPage() {
  const state = params.value.get("state") ?? "";
  const list = useLoad(params.value.toString(), (signal) => getPages<DeadLetter>("/v1/dead_letters", { ...scheduleQuery(), state }, signal, MAX_PAGES), 15_000);
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [action, setAction] = useState<Action>();

  const all = list.data?.items ?? [];
  const chosen = new Set(all.filter(({ firing }) => selected.has(firing)));
  const groups = groupBy(all, (letter) => `${letter.schedule} ${errorOf(letter)}`).map((items, place) => ({
    schedule: items[0]!.schedule,
    title: errorOf(items[0]!),
    label: place < EXPLAINED ? <Result of={items[0]!} /> : undefined,
    status: "failed" as const,
    items,
    count: items.length,
    latest: items[0]!.ended_at,
  }));

  const run = async () => {
    const { filters, single } = requestsFor(all, chosen, state);
    const problems: string[] = [];
    let done = 0;
    for (const filter of filters) {
      if (action === "rerun") done += await rerun(filter, problems);
      else done += (await send<Api["DiscardDeadLettersResponse"]>("POST", "/v1/dead_letters/discard", { body: filter })).discarded;
    }
    for (const { firing } of single) {
      if (action === "rerun") await send("POST", `/v1/firings/${firing}/rerun`, { body: {} });
      else await send("DELETE", `/v1/dead_letters/${firing}`);
      done += 1;
    }
    setSelected(new Set());
    await list.reload();
    const left = Math.max(0, all.length - done);
    toast(`${action === "rerun" ? "Running" : "Discarded"} ${plural(done, "dead letter")}${action === "rerun" ? " again" : ""}. ${left ? `${count(left)} left.` : "None is left."}`);
    if (problems.length > 0) toast(`${plural(problems.length, "dead letter")} cannot run again: ${problems[0]}`, "error");
  };
  return (
    <Page title="Dead letters" actions={<Export name="dead-letters" load={async () => list.data ?? { items: [] }} columns={EXPORTED} />}>
      <div class="toolbar">
        <ScheduleFilter />
        <Choices label="State" value={state} choices={Object.entries(STATES).map(([value, label]) => ({ value, label }))} onChange={(state) => setParams({ state })} />
      </div>
      <Card>
        <Show of={list}>
          {() =>
            groups.length > 0 ? (
              <Groups
                groups={groups}
                keyOf={keyOf}
                selected={selected}
                onSelect={setSelected}
                selectedCount={chosen.size}
                unit="firing"
                render={(letter) => <Letter letter={letter} />}
                actions={
                  <>
                    <Button icon="trash" needs="operate" disabled={chosen.size === 0} onClick={() => setAction("discard")}>
                      Discard
                    </Button>
                    <Button kind="primary" icon="refresh" needs="operate" disabled={chosen.size === 0} onClick={() => setAction("rerun")}>
                      Run again
                    </Button>
                  </>
                }
              />
            ) : (
              <Empty title="No dead letters">
                <p>{params.value.size > 0 ? "No dead letter matches these filters." : "Firings that used all their attempts appear here."}</p>
              </Empty>
            )
          }
        </Show>
      </Card>
      {action && (
        <Confirm
          title={action === "rerun" ? `Run ${plural(chosen.size, "dead letter")} again?` : `Discard ${plural(chosen.size, "dead letter")}?`}
          confirm={action === "rerun" ? "Run again" : "Discard"}
          danger={action === "discard"}
          action={run}
          onClose={() => setAction(undefined)}
        >
          <p>
            {action === "rerun" ? "They run with the current definitions of their schedules." : "They do not run again. The ledger keeps their history."} {count(all.length - chosen.size)} of {count(all.length)} stay in the list.
          </p>
        </Confirm>
      )}
    </Page>
  );
}

/** The error of a dead letter with the last line of its output, which only its firing has. */
function Result({ of: letter }: { of: DeadLetter }) {
  const { data } = useLoad(letter.firing, (signal) => get<Firing>(`/v1/firings/${letter.firing}`, {}, signal));
  return <>{(data && resultOf(data)) || errorOf(letter)}</>;
}

function Letter({ letter: { firing, scheduled_at, attempts, state, kind, timer } }: { letter: DeadLetter }) {
  return (
    <span>
      <a href={firingHref(firing)}>
        {dateTime(scheduled_at)} {zoneLabel(scheduled_at)}
      </a>{" "}
      <span class="muted">
        {STATES[state as keyof typeof STATES]} after {plural(attempts, "attempt")}
        {kind === "scheduled" || kind === "timer" ? "" : ` · ${KINDS[kind]}`}
        {timer && <span class="timer-key">{` · Timer ${timer}`}</span>}
      </span>
    </span>
  );
}
