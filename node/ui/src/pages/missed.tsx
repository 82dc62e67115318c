/** Scheduled times that did not run: why, and what can be done. */

import { useEffect, useState } from "preact/hooks";
import { type Api, ApiError, get, getPages, send } from "../api/client";
import { Confirm } from "../form/form";
import { clock, count, dateTime, day, duration, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, href, params, setParams } from "../router";
import { tryEach } from "../ui/batch";
import { Button, Choices } from "../ui/controls";
import { Export } from "../ui/csv";
import { SKIP_REASONS } from "../ui/firing-table";
import { groupBy, Groups, selectedRanges } from "../ui/groups";
import { Card, Empty, Page, Show } from "../ui/layout";
import { requestRerun } from "../ui/rerun";
import { ScheduleFilter, scheduleQuery, TimeFilter, timeQuery } from "../ui/schedule-filter";
import { toast } from "../ui/toasts";
import { OpenPausesCard } from "./missed/open-pauses";
import { WithTimes } from "./schedule/explain";
import "../styles/firings.css";

const REASONS: Record<string, string> = {
  ...SKIP_REASONS,
  not_taken: "The run waited too long for a worker, for the previous run or to be sent",
  timed_out: "No attempt started in time",
  replaced: "A newer run replaced it before it started",
  queue_paused: "The queue was paused",
  cancelled: "The run was cancelled before it started",
};
/** Advice for each reason in the API. */
const ADVICE: Record<string, string> = {
  paused_gap: "Run them now if the work is still needed.",
  overlap: "To lose no runs, set the overlap policy to queue_all, or run the job less often.",
  too_late: "To run them automatically next time, increase the catch-up window.",
  coalesced: "If each period needs its own firing, set the catch-up mode to all.",
  limit: "Run them now if the work is still needed.",
  superseded: "Run them now if the work is still needed.",
  backlog: "Check the host of the webhook, and the limits of the queue.",
  no_worker: "Check that a worker of this queue is running, is not paused, and has a free slot.",
  not_taken: "Check that a worker is running and has a free slot, and that runs end before the next one is due.",
  frozen: "Run them now if the work is still needed.",
  namespace_limit: "Raise the quota of the namespace in Settings, or find out why its firings are waiting.",
};
/** Reasons that an outage can have caused. */
const BY_OUTAGE = ["too_late", "coalesced", "limit"];
/** What each view shows. */
const VIEWS: Record<string, string> = {
  "": "Scheduled runs that did not start, although nobody had paused or skipped them.",
  intended: "Scheduled runs that were skipped during a pause or a freeze, or by a user.",
  done: "Scheduled runs that were missed, and that have since been started by a backfill or a re-run.",
};

type Missed = Api["MissedRun"];
type MissedRuns = Api["MissedRuns"];
interface Found extends MissedRuns {
  isComplete: boolean;
  outages: Api["Outage"][];
}

const EXPORTED: Record<string, (item: Missed) => string | number | null | undefined> = {
  schedule: ({ schedule }) => schedule,
  first: ({ from }) => from,
  last: ({ to }) => to,
  times: ({ count }) => count,
  reason: ({ reason }) => reason,
};

const keyOf = ({ id }: Missed) => id;
const total = (items: { count: number }[]) => items.reduce((sum, { count }) => sum + count, 0);
const stillMissed = (items: Missed[]) => items.reduce((sum, { count, made_up }) => sum + count - made_up, 0);

async function load(signal: AbortSignal): Promise<Found> {
  const { schedule, namespace } = scheduleQuery();
  const time = timeQuery("24h");
  const none = () => ({ items: [] });
  const [found, outages] = await Promise.all([
    get<MissedRuns>("/v1/missed", { ...time, schedule, namespace }, signal),
    get<Api["Page_Outage"]>("/v1/outages", { after: time.after }, signal).catch(none),
  ]);
  const isComplete = found.complete && total(found.items) === found.missed + found.intended && total(found.pauses ?? []) === (found.paused ?? 0);
  return { ...found, isComplete, outages: outages.items };
}

const outageOf = ({ reason, from, to }: Missed, outages: Api["Outage"][]) =>
  BY_OUTAGE.includes(reason) ? outages.find((outage) => Date.parse(from) <= Date.parse(outage.to) && Date.parse(to) >= Date.parse(outage.from)) : undefined;

export function MissedPage() {
  const view = params.value.get("show") ?? "";
  const key = params.value.toString().replace(/&?show=\w+/, "");
  /** The items that the user has run, and how many of their runs are left when all requested ones have started. */
  const [requested, setRequested] = useState<{ ids: ReadonlySet<string>; left: number }>();
  const list = useLoad(key, load, requested ? 3_000 : 30_000);
  const { items: all = [], missed = 0, made_up: madeUp = 0, intended = 0 } = list.data ?? {};
  const pauses = list.data?.pauses ?? [];
  useEffect(() => {
    if (requested && stillMissed(all.filter(({ id }) => requested.ids.has(id))) <= requested.left) setRequested(undefined);
  }, [all, requested]);
  const showsPauses = view === "intended" && pauses.length > 0;
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [isRunning, setRunning] = useState(false);

  const lost = all.filter((item) => !item.intended);
  const views = { "": lost.filter((item) => item.made_up < item.count), intended: all.filter((item) => item.intended), done: lost.filter((item) => item.made_up > 0) };
  const items = views[view as keyof typeof views] ?? [];
  const chosen = items.filter((item) => selected.has(item.id));

  const groups = groupBy(items, ({ schedule, reason }) => `${schedule} ${reason}`).map((items) => {
    const { schedule, reason, to } = items[0]!;
    const outage = items.map((item) => outageOf(item, list.data!.outages)).find(Boolean);
    const left = stillMissed(items);
    const started = total(items) - left;
    const isDone = view === "done" || left === 0;
    const hint = (
      <>
        {outage && (
          <>
            The cluster had <a href={href(["cluster"])}>no working leader for {duration(outage.length_ms)}</a> on {dateTime(outage.from)}.{" "}
          </>
        )}
        {!isDone && view === "intended" && started > 0 && `${count(started)} started since. `}
        {isDone ? "Started since" : items.every((item) => item.rerun) ? "A re-run is waiting to start." : ADVICE[reason]}
      </>
    );
    return { schedule, title: REASONS[reason] ?? reason, hint, status: isDone ? ("ok" as const) : ("missed" as const), items, count: { done: started, intended: total(items) }[view] ?? left, latest: to };
  });
  return (
    <Page title="Missed" actions={<Export name="missed" load={async () => ({ items, next_page_token: list.data?.isComplete ? null : "more" })} columns={EXPORTED} />}>
      <div class="toolbar">
        <ScheduleFilter />
        <Choices
          label="Show"
          value={view}
          choices={[
            { value: "", label: "Missed", count: missed - madeUp, status: "missed" },
            { value: "intended", label: "Skipped on purpose", count: intended + (list.data?.paused ?? 0) },
            { value: "done", label: "Backfilled", count: madeUp },
          ]}
          onChange={(show) => setParams({ show })}
        />
        <div class="end">
          <TimeFilter initial="24h" />
        </div>
      </div>
      <p class="muted">{VIEWS[view]}</p>
      {showsPauses && <OpenPausesCard items={pauses} />}
      <Card>
        <Show of={list}>
          {({ isComplete }) => (
            <>
              {groups.length > 0 ? (
                <Groups
                  groups={groups}
                  keyOf={keyOf}
                  selected={selected}
                  onSelect={setSelected}
                  selectedCount={total(chosen)}
                  unit="run"
                  render={(item) => <Times item={item} />}
                  actions={
                    <Button kind="primary" icon="play" needs="operate" disabled={chosen.length === 0} onClick={() => setRunning(true)}>
                      Run selected
                    </Button>
                  }
                />
              ) : (
                <Empty title={showsPauses ? "No others" : view ? "None" : "Nothing was missed"}>
                  <p>{view ? `No ${showsPauses ? "other " : ""}skipped run matches these filters.` : "Every scheduled run in this range has started, is still waiting, or was skipped on purpose."}</p>
                </Empty>
              )}
              {!isComplete && <p class="output-note muted">There are more. Select a schedule or a shorter time range to see them.</p>}
            </>
          )}
        </Show>
      </Card>
      {isRunning && (
        <RunDialog
          all={all}
          chosen={chosen}
          onClose={() => setRunning(false)}
          onDone={(runs) => {
            const earlier = all.filter((item) => requested?.ids.has(item.id) && !chosen.includes(item));
            setRequested({ ids: new Set([...earlier, ...chosen].map(keyOf)), left: Math.min(requested?.left ?? 0, stillMissed(earlier)) + stillMissed(chosen) - runs });
            setSelected(new Set());
            return list.reload();
          }}
        />
      )}
    </Page>
  );
}

function Times({ item: { id, from, to, count: times, fired, ended_at } }: { item: Missed }) {
  const zone = zoneLabel(to);
  return (
    <span>
      <a href={firingHref(id)}>
        {times > 1 ? `${plural(times, "run")}, ${dateTime(from)} – ` : ""}
        {times > 1 && day(from) === day(to) ? clock(to, true) : dateTime(to)} {zone}
      </a>{" "}
      <span class="muted">
        {fired ? "ended" : "skipped"} {duration(Date.parse(ended_at) - Date.parse(to))} later
      </span>
    </span>
  );
}

/** A backfill, a trigger or a re-run, with the number of its runs, or why it has none. */
interface Step {
  schedule: string;
  runs: number;
  refusal?: string;
  start?: () => Promise<unknown>;
}

/** The most scheduled times that one request returns. */
const MAX_TRIGGERS = 1_000;

/** Returns a trigger for each time of a range that has not fired, because a job for every worker cannot be backfilled. */
async function loadTriggers({ schedule, after, until }: { schedule: string; after: string; until: string }, signal: AbortSignal): Promise<Step[]> {
  const path = `/v1/schedules/${schedule}`;
  const next = await get<Api["UpcomingRuns"]>(`${path}/next`, { after, count: MAX_TRIGGERS }, signal);
  const times = next.items.map(({ scheduled_at: at }) => at).filter((at) => Date.parse(at) <= Date.parse(until));
  const firings = await getPages<Api["Firing"]>(`${path}/firings`, { after, before: new Date(Date.parse(until) + 1).toISOString() }, signal, 10);
  if (times.length === MAX_TRIGGERS || firings.next_page_token) return [{ schedule, runs: 0, refusal: "too many runs for a job on every worker; use campanile schedule trigger" }];
  const fired = new Set(firings.items.filter(({ skipped }) => !skipped).map(({ scheduled_at: at }) => at));
  return times.filter((at) => !fired.has(at)).map((at) => ({ schedule, runs: 1, start: () => send("POST", `${path}/trigger`, { body: { scheduled_at: at } }) }));
}

/** Consecutive skipped times of a schedule become one backfill, and each firing gets a re-run. */
async function loadSteps(all: Missed[], chosen: Missed[], signal: AbortSignal): Promise<Step[]> {
  const ranges = groupBy(all, ({ schedule }) => schedule).flatMap((own) => selectedRanges(own.sort((one, other) => Date.parse(one.to) - Date.parse(other.to)), (item) => !item.fired && chosen.includes(item)));
  const backfills = ranges.map(async (range): Promise<Step[]> => {
    const { schedule } = range[0]!;
    const body = { schedule, after: new Date(Date.parse(range[0]!.from) - 1).toISOString(), until: range.at(-1)!.to };
    const backfill = async () => {
      const { would_fire: runs } = await send<Api["BackfillDryRun"]>("POST", "/v1/backfills", { body: { ...body, dry_run: true }, signal });
      return [{ schedule, runs, start: () => send("POST", "/v1/backfills", { body }) }];
    };
    try {
      const { target } = await get<Api["Schedule"]>(`/v1/schedules/${schedule}`, {}, signal);
      const steps = await ((target.command ?? target.queue)?.deliver === "every_worker" ? loadTriggers(body, signal) : backfill());
      return steps.some((step: Step) => step.runs > 0 || step.refusal) ? steps : [{ schedule, runs: 0, refusal: "these times have run, or the schedule no longer has them" }];
    } catch (error) {
      if (!(error instanceof ApiError) || error.isTemporary) throw error;
      return [{ schedule, runs: 0, refusal: error.errors[0]?.detail ?? error.message }];
    }
  });
  const rerun = async (id: string) => (await requestRerun(id, { overlap: "queue_all" })) ?? Promise.reject(new Error("it is already running again"));
  const firings = chosen.filter(({ fired, rerun, made_up }) => fired && !rerun && !made_up).toReversed();
  return [...(await Promise.all(backfills)).flat(), ...firings.map(({ id, schedule }) => ({ schedule, runs: 1, start: () => rerun(id) }))];
}

const runsOf = (steps: Step[]) => steps.reduce((sum, { runs }) => sum + runs, 0);

/** Counts the runs first, and leaves out the schedules that cannot run. */
function RunDialog({ all, chosen, onClose, onDone }: { all: Missed[]; chosen: Missed[]; onClose: () => void; onDone: (runs: number) => Promise<void> }) {
  const steps = useLoad("", (signal) => loadSteps(all, chosen, signal));
  const start = async () => {
    if (!steps.data) throw new Error("Nothing was started, because the runs are not counted yet.");
    const done = await tryEach(steps.data.filter(({ runs }) => runs > 0), ({ schedule }) => schedule, ({ start }) => start!(), 1);
    toast(`Started ${plural(runsOf(done), "run")}`, "info", href([done.some(({ runs }) => runs > 1) ? "backfills" : "firings"]));
    await onDone(runsOf(done));
  };
  return (
    <Confirm title="Backfill missed runs" confirm={steps.data ? `Start ${plural(runsOf(steps.data), "run")}` : "Counting …"} action={start} onClose={onClose}>
      <Show of={steps}>
        {(steps) => (
          <ul class="run-counts">
            {groupBy(steps, ({ schedule, refusal }) => `${schedule} ${refusal}`).map((own) => (
              <li>
                {own[0]!.schedule}
                <span class="muted">{own[0]!.refusal ? <WithTimes text={`Left out: ${own[0]!.refusal}`} /> : count(runsOf(own))}</span>
              </li>
            ))}
          </ul>
        )}
      </Show>
      <p class="muted">They run with the current definition, one after another. Skipped times run in parallel if the schedule allows overlaps.</p>
    </Confirm>
  );
}
