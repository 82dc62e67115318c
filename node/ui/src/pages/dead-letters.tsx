/** Firings that failed permanently. They are kept until they run again or are discarded. */

import { useEffect, useState } from "preact/hooks";
import { type Api, get, getPages, send } from "../api/client";
import { Confirm } from "../form/form";
import { count, dateTime, firstOf, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, params, setParams } from "../router";
import { tryEach } from "../ui/batch";
import { Button, Choices } from "../ui/controls";
import { Export } from "../ui/csv";
import { type Firing, isActive, KINDS, outputLine } from "../ui/firing-table";
import { groupBy, Groups, selectedRanges } from "../ui/groups";
import { NamespaceWarning } from "../ui/incident";
import { Card, Empty, Notice, Page, Show } from "../ui/layout";
import { requestRerun, RunningAgain, usePlan } from "../ui/rerun";
import { ScheduleFilter, scheduleQuery } from "../ui/schedule-filter";
import { toast } from "../ui/toasts";
import { WithTimes } from "./schedule/explain";
import "../styles/firings.css";

type DeadLetter = Api["DeadLetter"];
type Filter = Api["DeadLetterFilter"];
type Action = "rerun" | "discard";

const STATES = { "": "All", failed: "Failed", timed_out: "Timed out", unknown: "Unknown" };
/** The cluster keeps 10,000 dead letters. */
const MAX_PAGES = 10;

/** The groups that show the firing that they wait for. Each needs a request. */
const EXPLAINED = 30;

const RUN_FAILING = "Run each failing schedule once";

/** The most schedules that a confirmation names. */
const NAMED = 20;

/** The most re-runs that the page follows after it has started them. Each needs a request. */
const FOLLOWED = 5;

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
  error_line: ({ error_line: line }) => line,
};

const filterName = ({ schedule }: Filter) => schedule ?? "the selection";
const keyOf = ({ firing }: DeadLetter) => firing;
export const errorOf = ({ error_line: line, error, status, state }: DeadLetter) => line || outputLine(status, error) || (state === "unknown" ? "The result is unknown" : "No error was reported");
/** What the dead letters of a group share. It leaves out the line of a command's output, which often has a time in it. */
const causeOf = (letter: DeadLetter) => (!letter.status && letter.error && errorOf(letter).includes(letter.error) ? letter.error : errorOf(letter));
export const schedulesOf = (letters: DeadLetter[]) => [...new Set(letters.map(({ schedule }) => schedule))];
/** Returns the value of `before` that leaves out what has failed since this list was loaded. */
export const endOf = (letters: DeadLetter[]) => new Date(Date.parse(letters[0]!.ended_at) + 1).toISOString();

/** Returns filters that select exactly the chosen dead letters. Those that ended in the same millisecond as others need their own request. */
function requestsFor(all: DeadLetter[], chosen: Set<DeadLetter>, state: string) {
  if (chosen.size === all.length) return { filters: [{ ...scheduleQuery(), state: state || null, before: endOf(all) }], single: [] };
  const filters: Filter[] = [];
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

/** What became of the dead letters that should run again. */
interface Outcome {
  /** The ids of the new firings. */
  started: string[];
  /** The number of those that start when their upstream has succeeded. */
  waiting: number;
  problems: string[];
}

async function rerun(filter: Filter, outcome: Outcome): Promise<void> {
  const { rerun: started, refused, notifications, remaining, waiting } = await send<Api["RerunDeadLettersResponse"]>("POST", "/v1/dead_letters/rerun", { body: { ...filter, max: 1_000 } });
  outcome.started.push(...started.map(({ as }) => as));
  if (remaining > 0 && started.length > 0) return rerun(filter, outcome);
  outcome.waiting += waiting ?? 0;
  if (notifications) outcome.problems.push(`${plural(notifications, "notification")} cannot run again`);
  for (const { firing } of refused) await rerunOne(firing, outcome);
}

/** If the overlap policy refuses it, it is queued behind the active run. */
async function rerunOne(firing: string, outcome: Outcome): Promise<void> {
  try {
    const started = (await requestRerun(firing)) ?? (await requestRerun(firing, { overlap: "queue_all" }));
    if (started) outcome.started.push(started.id);
    else outcome.problems.push("it is already running again");
  } catch (error) {
    outcome.problems.push((error as Error).message);
  }
}

export const loadAll = async (filter: Filter) => (await getPages<DeadLetter>("/v1/dead_letters", filter, undefined, MAX_PAGES)).items;

/** Discards the dead letters that match, and returns their number. */
export const discardAll = async (filter: Filter) => (await send<Api["DiscardDeadLettersResponse"]>("POST", "/v1/dead_letters/discard", { body: filter })).discarded;

/** Runs dead letters again. `notices` follow the new firings, and `reload` is called when they start and end. */
export function useReruns(reload: () => Promise<void>) {
  const [started, setStarted] = useState<string[]>([]);
  const start = async ({ filters, single }: { filters: Filter[]; single: DeadLetter[] }) => {
    const outcome: Outcome = { started: [], waiting: 0, problems: [] };
    await tryEach(filters, filterName, (filter) => rerun(filter, outcome), 1);
    for (const { firing } of single) await rerunOne(firing, outcome);
    const { waiting, problems } = outcome;
    const ids = [...new Set(outcome.started)];
    setStarted([...ids, ...started].slice(0, FOLLOWED));
    const running = ids.length > 0 ? `Running ${plural(ids.length, "firing")} again.` : "Nothing was started.";
    toast(waiting > 0 ? `${running} ${plural(waiting, "dead letter follows", "dead letters follow")} when the upstream has succeeded.` : running);
    if (problems.length > 0) toast(`${plural(problems.length, "dead letter")} cannot run again: ${problems[0]}`, "error");
    await reload();
  };
  return { start, latest: started[0], notices: started.map((id) => <Started key={id} id={id} onEnd={reload} />) };
}

/** Runs the latest failure of each matching schedule again, after a confirmation that names the schedules. */
export function RunFailing({ filter, reruns, kind, disabled }: { filter: Filter; reruns: ReturnType<typeof useReruns>; kind?: "primary"; disabled?: boolean }) {
  const [failing, setFailing] = useState<DeadLetter[]>();
  const find = async () => {
    const letters = await loadAll({ ...filter, failing: true });
    if (letters.length > 0) setFailing(letters);
    else toast("Nothing to run: these schedules have recovered, are paused, or only expect pings");
  };
  // Without `before`, a schedule that fails again immediately would be in the next batch too.
  const run = (letters: DeadLetter[]) => reruns.start({ filters: [{ ...filter, failing: true, before: endOf(letters) }], single: [] });
  const schedules = schedulesOf(failing ?? []);
  return (
    <>
      <Button kind={kind} icon="play" needs="operate" disabled={disabled} action={find}>
        {RUN_FAILING}
      </Button>
      {failing && (
        <Confirm title={`Run ${plural(schedules.length, "failing schedule")} once?`} confirm="Run once" action={() => run(failing)} onClose={() => setFailing(undefined)}>
          <p>This runs the latest failure of each schedule again: {firstOf(schedules, NAMED)}.</p>
          <NamespaceWarning schedules={schedules} />
          <p class="muted">Runs that must not overlap start one after another. Older failures, and those of schedules that have recovered or are paused, stay in the list.</p>
        </Confirm>
      )}
    </>
  );
}

export function DeadLettersPage() {
  const state = params.value.get("state") ?? "";
  const list = useLoad(params.value.toString(), (signal) => getPages<DeadLetter>("/v1/dead_letters", { ...scheduleQuery(), state }, signal, MAX_PAGES), 15_000);
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [action, setAction] = useState<Action>();
  const reruns = useReruns(list.reload);

  const all = list.data?.items ?? [];
  const chosen = new Set(all.filter(({ firing }) => selected.has(firing)));
  const groups = groupBy(all, (letter) => `${letter.schedule} ${causeOf(letter)}`).map((items, place) => ({
    schedule: items[0]!.schedule,
    title: causeOf(items[0]!),
    label: <WithTimes text={errorOf(items[0]!)} />,
    hint: place < EXPLAINED ? <Progress of={items[0]!} version={reruns.latest} /> : undefined,
    status: "failed" as const,
    items,
    count: items.length,
    latest: items[0]!.ended_at,
  }));

  const discard = async () => {
    const { filters, single } = requestsFor(all, chosen, state);
    let done = (await tryEach(single, ({ schedule }) => schedule, ({ firing }) => send("DELETE", `/v1/dead_letters/${firing}`))).length;
    await tryEach(filters, filterName, (filter) => discardAll(filter).then((discarded) => (done += discarded)));
    const left = Math.max(0, all.length - done);
    toast(`Discarded ${plural(done, "dead letter")}. ${left ? `${count(left)} left.` : "None is left."}`);
  };
  const run = async () => {
    if (action === "rerun") await reruns.start(requestsFor(all, chosen, state));
    else await discard().then(list.reload);
    setSelected(new Set());
  };
  const recovered = [...chosen].filter((letter) => letter.succeeded_since);
  return (
    <Page title="Dead letters" actions={<Export name="dead-letters" load={async () => list.data ?? { items: [] }} columns={EXPORTED} />}>
      <div class="toolbar">
        <ScheduleFilter />
        <Choices label="State" value={state} choices={Object.entries(STATES).map(([value, label]) => ({ value, label }))} onChange={(state) => setParams({ state })} />
        <div class="end">
          <RunFailing filter={{ ...scheduleQuery(), state: state || null }} reruns={reruns} disabled={all.length === 0} />
        </div>
      </div>
      {reruns.notices}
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
                <p>{params.value.size > 0 ? "No dead letter matches these filters." : "A dead letter is a firing that has failed permanently. It stays here until you run it again or discard it."}</p>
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
            {action === "rerun" ? "They run with the current definitions of their schedules. A failed upstream runs first." : "They do not run again. The ledger keeps their history."} {count(all.length - chosen.size)} of {count(all.length)} stay in the list.
          </p>
          {action === "rerun" && recovered.length > 0 && (
            <p class="notice failed" role="alert">
              {plural(recovered.length, "dead letter belongs", "dead letters belong")} to schedules that have since recovered, so a later run may have done the work: {firstOf(schedulesOf(recovered))}. To leave them out, cancel and select “{RUN_FAILING}”.
            </p>
          )}
        </Confirm>
      )}
    </Page>
  );
}

/** A dead letter leaves the list when it runs again, so a notice follows the new firing until it ends. */
function Started({ id, onEnd }: { id: string; onEnd: () => unknown }) {
  const [hasEnded, setEnded] = useState(false);
  const { data } = useLoad(id, (signal) => get<Firing>(`/v1/firings/${id}`, {}, signal), hasEnded ? 0 : 3_000);
  useEffect(() => {
    if (!data || hasEnded || isActive(data)) return;
    setEnded(true);
    onEnd();
  }, [data]);
  if (!data || !isActive(data)) return null;
  return (
    <Notice icon="refresh" link={[firingHref(id), "Show the firing"]}>
      <strong>Running again:</strong> {data.schedule} of {dateTime(data.scheduled_at)} {zoneLabel(data.scheduled_at)}
    </Notice>
  );
}

/** The unfinished firing that a dead letter waits for. */
function Progress({ of: { firing, kind }, version }: { of: DeadLetter; version: unknown }) {
  return <RunningAgain plan={usePlan(kind === "notification" ? undefined : firing, version).data} />;
}

export function Letter({ letter, withoutError }: { letter: DeadLetter; withoutError?: boolean }) {
  const { firing, scheduled_at, attempts, state, kind, timer } = letter;
  return (
    <span>
      <a href={firingHref(firing)}>
        {dateTime(scheduled_at)} {zoneLabel(scheduled_at)}
      </a>{" "}
      <span class="muted">
        {STATES[state as keyof typeof STATES]} after {plural(attempts, "attempt")}
        {kind === "scheduled" || kind === "timer" ? "" : ` · ${KINDS[kind]}`}
        {timer && <span class="timer-key">{` · Timer ${timer}`}</span>}
        {!withoutError && errorOf(letter) !== causeOf(letter) && <span class="timer-key">{` · ${errorOf(letter)}`}</span>}
      </span>
    </span>
  );
}
