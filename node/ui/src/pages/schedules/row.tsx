/** One schedule in the list: its status, the next time, the last result, its lane and its actions. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ago, clock, count, dateTime, day, duration, moment, ownZone, plural, roughly, zoneLabel } from "../../format";
import { go, scheduleHref } from "../../router";
import { now } from "../../state";
import { Button } from "../../ui/controls";
import { ScheduleName } from "../../ui/firing-table";
import { Lane, type LaneData, markStatus, type Range } from "../../ui/lane";
import { Menu } from "../../ui/overlays";
import { pointed } from "../../ui/run-card";
import { isStopped, type ScheduleActions } from "../../ui/schedule-actions";
import { lastLateness, LABELS, type Status, StatusIcon, scheduleStatus, statusOf, worst } from "../../ui/status";
import { nextRunAt, whenText } from "../../ui/timers";
import { lacksWorker, workerProblems } from "../../ui/waiting";
import type { Lanes } from "./lanes";
import type { Row, Schedule } from "./list";

interface RowProps {
  row: Row;
  lanes: Lanes;
  range: Range;
  /** The width of the whole lane, which is a little wider than its column. */
  width: number;
  height: number;
  isSelected: boolean;
  onSelect: (row: Row, toHere: boolean) => void;
  actions: ScheduleActions;
}

export function ScheduleRow({ row, lanes, range, width, height, isSelected, onSelect, actions }: RowProps) {
  const schedule = row.schedule.value;
  const shown = lanes.of(row.name).value;
  // The actions are created on first use, so that scrolling stays fast.
  const [isUsed, setUsed] = useState(false);
  const isMissed = shown?.lane.marks.findLast((mark) => mark.state !== "planned")?.state === "skipped" && schedule.status.state === "active";
  const status = worst([scheduleStatus(schedule), ...(isMissed ? ["missed" as const] : [])])!;
  const own = ownZone(schedule);
  const hasProblems = lacksWorker(schedule) || Boolean(schedule.status.failing_workers?.length);
  return (
    <div
      class={`schedule-row ${isSelected ? "selected" : ""} ${hasProblems ? "with-problems" : ""}`}
      role="row"
      onMouseEnter={() => setUsed(true)}
      onFocusIn={() => setUsed(true)}
      onKeyDown={(event) => event.key === "x" && !event.ctrlKey && !event.metaKey && onSelect(row, false)}
    >
      <div role="cell" class="name">
        <span class="pick">
          <StatusIcon status={status} label={LABELS[status]} />
          <input type="checkbox" checked={isSelected} aria-label={`Select ${row.name}`} onClick={(event) => onSelect(row, event.shiftKey)} />
        </span>
        <Lines second={hasProblems ? <Problems schedule={schedule} status={status} /> : whenText(schedule)}>
          <a data-row href={scheduleHref(row.name)} title={schedule.description || schedule.display_name || row.name}>
            <ScheduleName name={row.name} />
          </a>
        </Lines>
      </div>
      <div role="cell">
        <Next schedule={schedule} own={own} />
      </div>
      <div role="cell" class="last">
        <Last schedule={schedule} lane={shown?.lane} own={own} isMissed={isMissed} />
      </div>
      <div role="cell" class="lane-cell">
        <div class="lane-track">
          <Lane
            lane={shown?.lane}
            after={shown?.after ?? range.from}
            bucketMs={shown?.bucketMs ?? 1}
            range={range}
            width={width}
            height={height}
            label={summary(shown?.lane)}
            onPoint={(mark, at) => {
              if (!shown || !mark || !at) return (pointed.value = undefined);
              const from = shown.after + mark.bucket * shown.bucketMs;
              pointed.value = { schedule: row.name, mark, from, to: from + shown.bucketMs, at };
            }}
            onSelect={({ firing }) => firing && go(["firings", firing])}
          />
        </div>
      </div>
      {isUsed && schedule.status.state !== "deleted" && (
        <div role="cell" class="lane-actions">
          <Button kind="quiet" icon="play" label="Run now" needs="operate" action={() => actions.run(schedule)} />
          <Button kind="quiet" icon={isStopped(schedule) ? "refresh" : "pause"} label={isStopped(schedule) ? "Resume" : "Pause"} needs="operate" onClick={() => actions.pause(schedule)} />
          <Menu label={`More actions for ${row.name}`} items={actions.items(schedule)} />
        </div>
      )}
    </div>
  );
}

function Lines({ children, second, status, title }: { children: ComponentChildren; second?: ComponentChildren; status?: Status; title?: string }) {
  return (
    <span class="lines">
      <span class={`truncate ${status ?? ""}`}>{children}</span>
      <span class="truncate muted" title={title ?? (typeof second === "string" ? second : undefined)}>
        {second}
      </span>
    </span>
  );
}

/** Replaces the second lines of all columns before the lane. Only this text is drawn again each second. */
function Problems({ schedule, status }: { schedule: Schedule; status: Status }) {
  return (
    <strong class={status} title={workerProblems(schedule).join("\n")}>
      {workerProblems(schedule, 3).join(" · ")}
    </strong>
  );
}

const STATES: Record<string, string> = { paused: "Paused", errored: "Error", finished: "Finished", deleted: "Deleted" };

function Next({ schedule, own }: { schedule: Schedule; own: string }) {
  const { status } = schedule;
  const at = nextRunAt(schedule);
  const today = now.peek();
  const state = STATES[status.state];
  // The timers of a finished schedule still fire.
  if (state && (!at || status.state === "errored")) return <Lines second={status.until ? `until ${moment(status.until, today, own)}` : status.note}>{state}</Lines>;
  if (!at) return <Lines>–</Lines>;
  return (
    <Lines second={Date.parse(at) - today < 20 * 3_600_000 ? clock(at, false, own) : day(at, own)} title={`${dateTime(at, own)} ${zoneLabel(at, own)}`}>
      <Countdown at={at} />
    </Lines>
  );
}

/** The time until a moment, in whole seconds. */
export function Countdown({ at }: { at: string }) {
  const left = Math.round((Date.parse(at) - now.value) / 1_000) * 1_000;
  return <>{left > 0 ? duration(left) : "now"}</>;
}

/** The time since a moment. Only this text is drawn again each second. */
const Age = ({ at }: { at: string }) => <>{ago(Date.parse(at), now.value)}</>;

function Last({ schedule, lane, own, isMissed }: { schedule: Schedule; lane: LaneData | undefined; own: string; isMissed: boolean }) {
  const { last, running, held, consecutive_failures: failures } = schedule.status;
  const active = running > 1 ? `${running} running` : running > 0 && "Running";
  if (held && !active) return <Lines status="paused">{count(held)} held</Lines>;
  if (!last) return <Lines status={active ? "running" : "waiting"}>{active || "No runs yet"}</Lines>;
  const result = statusOf(last.state, lastLateness(schedule));
  const took = lane?.marks.find((mark) => mark.firing === last.firing && mark.count === 1)?.duration_ms;
  const when = (
    <>
      {took ? `${duration(took)} · ` : ""}
      <Age at={last.scheduled_at} />
    </>
  );
  const [status, text]: [Status, string] =
    result === "failed"
      ? [result, last.state === "timed_out" ? "Timed out" : "Failed"]
      : isMissed
        ? ["missed", "Missed"]
        : active
          ? ["running", active]
          : [result, result === "late" ? `Decided ${roughly(lastLateness(schedule))} late` : LABELS[result]];
  return (
    <Lines status={status === "ok" ? undefined : status} second={when} title={`${dateTime(last.scheduled_at, own)} ${zoneLabel(last.scheduled_at, own)}`}>
      {text}
      {result === "failed" && failures > 1 && ` ×${failures}`}
    </Lines>
  );
}

/** The lane in words. */
function summary(lane: LaneData | undefined): string {
  const counts = new Map<Status, number>();
  for (const mark of lane?.marks ?? []) counts.set(markStatus(mark), (counts.get(markStatus(mark)) ?? 0) + mark.count);
  const texts = [...counts].map(([status, number]) => `${number} ${LABELS[status].toLowerCase()}`);
  return texts.length > 0 ? `Runs: ${texts.join(", ")}` : plural(0, "run");
}
