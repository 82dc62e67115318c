/** Scheduled times that did not run: why, and what can be done. */

import { useState } from "preact/hooks";
import { type Api, get, getPages, send } from "../api/client";
import { loadOpenPauses } from "../api/open-pauses";
import { clock, count, dateTime, day, duration, plural, zoneLabel } from "../format";
import { useLoad } from "../load";
import { firingHref, href, params, setParams } from "../router";
import { Button, Choices } from "../ui/controls";
import { Export } from "../ui/csv";
import { type Firing, INTENDED_SKIPS, SKIP_REASONS } from "../ui/firing-table";
import { groupBy, Groups, selectedRanges } from "../ui/groups";
import { Card, Empty, Page, Show } from "../ui/layout";
import { Confirm } from "../ui/overlays";
import { ScheduleFilter, scheduleQuery, TimeFilter, timeQuery } from "../ui/schedule-filter";
import { toast } from "../ui/toasts";
import { OpenPausesCard } from "./missed/open-pauses";
import "../styles/firings.css";

/** Advice for each reason in the API. */
const ADVICE: Record<string, string> = {
  paused_gap: "Run them now if the work is still needed.",
  overlap: "To lose no runs, set the overlap policy to queue_all, or run the job less often.",
  too_late: "To run them automatically next time, increase the catch-up window.",
  coalesced: "If each period needs its own firing, set the catch-up mode to all.",
  limit: "Run them now if the work is still needed.",
  superseded: "Run them now if the work is still needed.",
  backlog: "Check the host of the webhook.",
  no_worker: "Start a worker for this queue.",
  frozen: "Run them now if the work is still needed.",
  namespace_limit: "Raise the quota of the namespace in Settings, or find out why its firings are waiting.",
};
/** Reasons that an outage can have caused. */
const BY_OUTAGE = ["too_late", "coalesced", "limit"];
const MAX_PAGES = 10;
/** What each view shows. */
const VIEWS: Record<string, string> = {
  "": "Scheduled runs that did not start, although nobody had paused or skipped them.",
  intended: "Scheduled runs that were skipped during a pause or a freeze, or by a user.",
  done: "Scheduled runs that were missed, and that a backfill has since run.",
};

interface Missed extends Firing {
  schedule: string;
  skipped: Api["SkippedRange"];
}
interface Found {
  items: Missed[];
  isComplete: boolean;
  outages: Api["Outage"][];
  backfills: Api["Backfill"][];
}

const EXPORTED: Record<string, (item: Missed) => string | number | null | undefined> = {
  schedule: ({ schedule }) => schedule,
  first: ({ skipped }) => skipped.from,
  last: ({ scheduled_at: at }) => at,
  times: ({ skipped }) => skipped.count,
  reason: ({ reason }) => reason,
};

const keyOf = ({ id }: Missed) => id;
const total = (items: Missed[]) => items.reduce((sum, { skipped }) => sum + skipped.count, 0);
const isWithin = (at: string, from: string, to: string) => Date.parse(at) >= Date.parse(from) && Date.parse(at) <= Date.parse(to);

async function load(signal: AbortSignal): Promise<Found> {
  const { schedule, namespace } = scheduleQuery();
  const time = timeQuery("24h");
  const none = () => ({ items: [] });
  // The search stops at the number of missed times. Most often there are none.
  const stats = schedule || !time.after ? undefined : await get<Api["Stats"]>("/v1/stats", { ...time, namespace }, signal);
  const expected = stats?.complete ? Object.values(stats.totals.skipped).reduce((sum, one) => sum + one, 0) : Infinity;
  const [found, outages, backfills] = await Promise.all([
    expected === 0 ? none() : getPages<Missed>("/v1/firings", { ...time, schedule, namespace, state: "skipped" }, signal, MAX_PAGES, (items) => total(items) >= expected),
    get<Api["Page_Outage"]>("/v1/outages", { after: time.after }, signal).catch(none),
    get<Api["Page_Backfill"]>("/v1/backfills", { schedule, limit: 1_000 }, signal),
  ]);
  const items = found.items.filter(({ schedule }) => schedule);
  const isComplete = !("next_page_token" in found && found.next_page_token) || total(found.items) >= expected;
  return { items, isComplete, outages: outages.items, backfills: backfills.items };
}

/** Returns the backfill that has run these times since. */
const backfillOf = ({ schedule, skipped, scheduled_at }: Missed, backfills: Api["Backfill"][]) =>
  backfills.find((one) => one.schedule === schedule && one.state !== "failed" && isWithin(skipped.from, one.after, one.until) && isWithin(scheduled_at, one.after, one.state === "cancelled" ? one.position : one.until));

const outageOf = ({ reason, skipped, scheduled_at }: Missed, outages: Api["Outage"][]) =>
  BY_OUTAGE.includes(reason ?? "") ? outages.find(({ from, to }) => Date.parse(skipped.from) <= Date.parse(to) && Date.parse(scheduled_at) >= Date.parse(from)) : undefined;

export function MissedPage() {
  const view = params.value.get("show") ?? "";
  const key = params.value.toString().replace(/&?show=\w+/, "");
  const list = useLoad(key, load, 30_000);
  const { data: pauses } = useLoad(key, (signal) => loadOpenPauses({ ...scheduleQuery(), ...timeQuery("24h") }, signal), 30_000);
  const showsPauses = view === "intended" && pauses !== undefined && (pauses.total > 0 || !pauses.isComplete);
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [isRunning, setRunning] = useState(false);

  const all = list.data?.items ?? [];
  const done = all.filter((item) => backfillOf(item, list.data!.backfills));
  const isDone = new Set(done);
  const open = all.filter((item) => !isDone.has(item));
  const intended = open.filter(({ reason }) => INTENDED_SKIPS.includes(reason ?? ""));
  const views = { "": open.filter(({ reason }) => !INTENDED_SKIPS.includes(reason ?? "")), intended, done };
  const items = views[view as keyof typeof views] ?? [];
  const chosen = items.filter((item) => selected.has(item.id));

  const groups = groupBy(items, ({ schedule, reason }) => `${schedule} ${reason}`).map((items) => {
    const { schedule, reason, scheduled_at } = items[0]!;
    const outage = items.map((item) => outageOf(item, list.data!.outages)).find(Boolean);
    const backfill = view === "done" && backfillOf(items[0]!, list.data!.backfills);
    const hint = backfill ? (
      <>
        Run by backfill <a href={href(["backfills"], { schedule })}>{backfill.id}</a>
      </>
    ) : (
      <>
        {outage && (
          <>
            The cluster had <a href={href(["cluster"])}>no working leader for {duration(outage.length_ms)}</a> on {dateTime(outage.from)}.{" "}
          </>
        )}
        {ADVICE[reason ?? ""]}
      </>
    );
    return { schedule, title: SKIP_REASONS[reason ?? ""] ?? reason ?? "Unknown reason", hint, status: backfill ? ("ok" as const) : ("missed" as const), items, count: total(items), latest: scheduled_at };
  });
  return (
    <Page title="Missed" actions={<Export name="missed" load={async () => ({ items, next_page_token: list.data?.isComplete ? null : "more" })} columns={EXPORTED} />}>
      <div class="toolbar">
        <ScheduleFilter />
        <Choices
          label="Show"
          value={view}
          choices={[
            { value: "", label: "Missed", count: total(views[""]), status: "missed" },
            { value: "intended", label: "Skipped on purpose", count: total(intended) + (pauses?.total ?? 0) },
            { value: "done", label: "Backfilled", count: total(done) },
          ]}
          onChange={(show) => setParams({ show })}
        />
        <div class="end">
          <TimeFilter initial="24h" />
        </div>
      </div>
      <p class="muted">{VIEWS[view]}</p>
      {showsPauses && <OpenPausesCard {...pauses} />}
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
                  <p>{view ? `No ${showsPauses ? "other " : ""}skipped run matches these filters.` : "Every scheduled run in this range has a firing, or was skipped on purpose."}</p>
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
          onDone={() => {
            setSelected(new Set());
            return list.reload();
          }}
        />
      )}
    </Page>
  );
}

function Times({ item: { id, skipped, scheduled_at, decided } }: { item: Missed }) {
  const zone = zoneLabel(scheduled_at);
  return (
    <span>
      <a href={firingHref(id)}>
        {skipped.count > 1 ? `${plural(skipped.count, "run")}, ${dateTime(skipped.from)} – ` : ""}
        {skipped.count > 1 && day(skipped.from) === day(scheduled_at) ? clock(scheduled_at, true) : dateTime(scheduled_at)} {zone}
      </a>{" "}
      <span class="muted">skipped {duration(Date.parse(decided.at) - Date.parse(scheduled_at))} later</span>
    </span>
  );
}

/** Counts the runs first. Consecutive times of a schedule become one backfill. */
function RunDialog({ all, chosen, onClose, onDone }: { all: Missed[]; chosen: Missed[]; onClose: () => void; onDone: () => Promise<void> }) {
  const isChosen = (item: Missed) => chosen.includes(item);
  const [orders] = useState(() =>
    [...new Set(chosen.map(({ schedule }) => schedule))].flatMap((schedule) => {
      const own = all.filter((item) => item.schedule === schedule).sort((one, other) => Date.parse(one.scheduled_at) - Date.parse(other.scheduled_at));
      return selectedRanges(own, isChosen).map((range) => ({ schedule, after: new Date(Date.parse(range[0]!.skipped.from) - 1).toISOString(), until: range.at(-1)!.scheduled_at }));
    }),
  );
  const counted = useLoad("", (signal) => Promise.all(orders.map((order) => send<Api["BackfillDryRun"]>("POST", "/v1/backfills", { body: { ...order, dry_run: true }, signal }))));
  const runs = counted.data?.reduce((sum, { would_fire }) => sum + would_fire, 0);
  const start = async () => {
    for (const order of orders) await send("POST", "/v1/backfills", { body: order });
    toast(`Started ${plural(orders.length, "backfill")}: ${plural(runs ?? 0, "firing")}`, "info", href(["backfills"]));
    await onDone();
  };
  return (
    <Confirm title="Backfill missed runs" confirm={runs === undefined ? "Counting …" : `Start ${plural(runs, "run")}`} action={start} onClose={onClose}>
      {counted.error ? (
        <p class="failed">{counted.error.message}</p>
      ) : (
        <ul class="run-counts">
          {groupBy(orders, ({ schedule }) => schedule).map((own) => {
            const counts = counted.data?.filter(({ schedule }) => schedule === own[0]!.schedule);
            return (
              <li key={own[0]!.schedule}>
                {own[0]!.schedule}
                <span class="muted">{counts ? count(counts.reduce((sum, { would_fire }) => sum + would_fire, 0)) : "…"}</span>
              </li>
            );
          })}
        </ul>
      )}
      <p class="muted">They run with the current definition, one after another unless the schedule allows overlaps.</p>
    </Confirm>
  );
}
