/** One schedule in the list: what it runs and when, its last results or its lane, and its actions. */

// biome-ignore-all lint/a11y/useSemanticElements: only the visible rows exist, at positions that a table cannot give them
// biome-ignore-all lint/a11y/useFocusableInteractive: rows and headers of a table take no focus, unlike those of a grid

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import {
  ago,
  capitalize,
  clock,
  count,
  dateTime,
  day,
  duration,
  moment,
  ownZone,
  plural,
  roughly,
  zoneLabel,
} from "../../format";
import { firingHref, go, scheduleHref } from "../../router";
import { now } from "../../state";
import { Button } from "../../ui/controls";
import { ScheduleName } from "../../ui/firing-table";
import { healthOf, isUnhealthy, Reason, reasonLabel, scheduleStatus } from "../../ui/health";
import { type Hold, holdLabel, holdText, nextHold } from "../../ui/holds";
import { Icon } from "../../ui/icons";
import { Lane, type LaneData, markStatus, type Range } from "../../ui/lane";
import { Menu } from "../../ui/overlays";
import { Recent } from "../../ui/recent";
import { pointed } from "../../ui/run-card";
import { isStopped, type ScheduleActions } from "../../ui/schedule-actions";
import { LABELS, type Status, StatusIcon, statusOf } from "../../ui/status";
import { kindOf, targetLocation, targetText } from "../../ui/targets";
import { nextRunAt, shortWhenText } from "../../ui/timers";
import { WithTimes } from "../schedule/explain";
import type { Lanes } from "./lanes";
import type { Row, Schedule } from "./list";

interface LaneProps {
  lanes: Lanes;
  range: Range;
  /** The width of the whole lane, which is a little wider than its column. */
  width: number;
  height: number;
}

interface RowProps {
  row: Row;
  /** Replaces the last results with a lane. */
  axis: LaneProps | undefined;
  /** True if a heading above the row has its namespace. */
  isGrouped: boolean;
  hasReason: boolean;
  isSelected: boolean;
  onSelect: (row: Row, toHere: boolean) => void;
  actions: ScheduleActions;
}

export function ScheduleRow({ row, axis, isGrouped, hasReason, isSelected, onSelect, actions }: RowProps) {
  const schedule = row.schedule.value;
  // The actions are created on first use, so that scrolling stays fast.
  const [isUsed, setUsed] = useState(false);
  const status = scheduleStatus(schedule);
  const own = ownZone(schedule);
  const kind = kindOf(schedule.target);
  const location = targetLocation(schedule.target);
  return (
    <div
      class={`schedule-row ${isSelected ? "selected" : ""}`}
      role="row"
      onMouseEnter={() => setUsed(true)}
      onFocusIn={() => setUsed(true)}
      onKeyDown={(event) => event.key === "x" && !event.ctrlKey && !event.metaKey && onSelect(row, false)}
    >
      <div role="cell" class="name">
        <span class="pick">
          <StatusIcon status={status} label={capitalize(healthOf(schedule).state)} />
          <input
            type="checkbox"
            checked={isSelected}
            aria-label={`Select ${row.name}`}
            onClick={(event) => onSelect(row, event.shiftKey)}
          />
        </span>
        <Lines second={schedule.display_name}>
          <a data-row href={scheduleHref(row.name)} aria-label={row.name} title={schedule.description || undefined}>
            {isGrouped ? <strong>{schedule.name}</strong> : <ScheduleName name={row.name} />}
          </a>
        </Lines>
      </div>
      {!axis && (
        <>
          <div role="cell" class="kind muted" title={`${location}\n${targetText(schedule.target)}`}>
            <Icon name={kind} /> <span class="truncate">{location}</span>
          </div>
          <div role="cell" class="when">
            <span>
              <WithTimes text={shortWhenText(schedule)} />
            </span>
          </div>
          <div role="cell" class="results-cell">
            <Recent schedule={schedule} />
          </div>
          <div role="cell" class="last">
            <Last schedule={schedule} />
          </div>
        </>
      )}
      <div role="cell" class="next">
        <Next schedule={schedule} own={own} />
      </div>
      {axis && <LaneCell name={row.name} holds={schedule.status.holds} {...axis} />}
      {hasReason && (
        <div role="cell" class={`row-reason ${status}`}>
          <span>{healthOf(schedule).reason && <Reason schedule={schedule} />}</span>
        </div>
      )}
      {isUsed && schedule.status.state !== "deleted" && (
        <div role="cell" class="lane-actions">
          <Button kind="quiet" icon="play" label="Run now" needs="operate" onClick={() => actions.run(schedule)} />
          <Button
            kind="quiet"
            icon={isStopped(schedule) ? "refresh" : "pause"}
            label={isStopped(schedule) ? "Resume" : "Pause"}
            needs="operate"
            onClick={() => actions.pause(schedule)}
          />
          <Menu label={`More actions for ${row.name}`} items={actions.items(schedule)} />
        </div>
      )}
    </div>
  );
}

function LaneCell({ name, holds, lanes, range, width, height }: LaneProps & { name: string; holds?: Hold[] | null }) {
  const shown = lanes.of(name).value;
  return (
    <div role="cell" class="lane-cell">
      <div class="lane-track">
        <Lane
          lane={shown?.lane}
          holds={holds}
          after={shown?.after ?? range.from}
          bucketMs={shown?.bucketMs ?? 1}
          range={range}
          width={width}
          height={height}
          label={summary(shown?.lane)}
          onPoint={(mark, at) => {
            if (!shown || !mark || !at) {
              pointed.value = undefined;
              return;
            }
            const from = shown.after + mark.bucket * shown.bucketMs;
            pointed.value = { schedule: name, holds, mark, from, to: from + shown.bucketMs, at };
          }}
          onSelect={({ firing }) => firing && go(["firings", firing])}
        />
      </div>
    </div>
  );
}

function Lines({
  children,
  second,
  status,
  title,
}: {
  children: ComponentChildren;
  second?: ComponentChildren;
  status?: Status;
  title?: string;
}) {
  return (
    <span class="lines" title={title}>
      <span class={status}>{children}</span>
      {second && <span class="muted">{second}</span>}
    </span>
  );
}

const STATES: Record<string, string> = { paused: "Paused", errored: "Error", finished: "Finished", deleted: "Deleted" };

function Next({ schedule, own }: { schedule: Schedule; own: string }) {
  const { status } = schedule;
  const at = nextRunAt(schedule);
  const today = now.peek();
  const short = (at: string) => (Date.parse(at) - today < 20 * 3_600_000 ? clock(at, false, own) : day(at, own));
  const state = STATES[status.state];
  // The timers of a finished schedule still fire.
  if (state && (!at || status.state === "errored"))
    return (
      <Lines status="paused" second={status.until && `to ${short(status.until)}`} title={status.note ?? undefined}>
        {state}
      </Lines>
    );
  if (status.freeze)
    return (
      <Lines
        status="paused"
        second={`to ${short(status.freeze.until)}`}
        title={`Freeze ${status.freeze.name}, until ${moment(status.freeze.until, today, own)}`}
      >
        Frozen
      </Lines>
    );
  if (!at) return <Lines status="paused">{status.next_after_run ? "After this run" : "–"}</Lines>;
  const hold = nextHold(schedule);
  if (hold)
    return (
      <Lines status={hold.times === "skipped" ? "missed" : "late"} second={short(at)} title={holdText(hold)}>
        {holdLabel(hold)}
      </Lines>
    );
  return (
    <Lines second={short(at)} title={`${dateTime(at, own)} ${zoneLabel(at, own)}`}>
      <Countdown at={at} />
    </Lines>
  );
}

/** The time until a moment, in whole seconds. */
function Countdown({ at }: { at: string }) {
  const left = Math.round((Date.parse(at) - now.value) / 1_000) * 1_000;
  return <>{left <= 0 ? "now" : `in ${left < 60_000 ? duration(left) : roughly(left)}`}</>;
}

/** The time since a moment. Only this text is drawn again each second. */
export const Age = ({ at, before }: { at: string; before?: string }) => (
  <>
    {before}
    {ago(Date.parse(at), now.value)}
  </>
);

function Last({ schedule }: { schedule: Schedule }) {
  const { last, running, held, waiting_since: since, consecutive_failures: failures } = schedule.status;
  const health = healthOf(schedule);
  // An earlier success must not stand for a schedule whose work does not get done.
  if (isUnhealthy(schedule) && (health.reason !== "failed" || statusOf(last?.state ?? "") !== "failed")) {
    return (
      <Lines status="failed" second={health.since && `for ${roughly(now.value - Date.parse(health.since))}`}>
        {health.firing ? <a href={firingHref(health.firing)}>{reasonLabel(schedule)}</a> : reasonLabel(schedule)}
      </Lines>
    );
  }
  if (since)
    return (
      <Lines status="waiting" second={`for ${roughly(now.value - Date.parse(since))}`}>
        Waiting
      </Lines>
    );
  const active = running > 1 ? `${running} running` : running > 0 && "Running";
  if (held && !active) return <Lines status="paused">{count(held)} held</Lines>;
  if (!last) return <Lines status={active ? "running" : "waiting"}>{active || "None yet"}</Lines>;
  const result = statusOf(last.state);
  if (active && result !== "failed") return <Lines status="running">{active}</Lines>;
  const text = last.state === "timed_out" ? "Timed out" : LABELS[result];
  return (
    <Lines status={result === "ok" ? undefined : result} second={<Age at={last.ended_at ?? last.scheduled_at} />}>
      <a href={firingHref(last.firing)}>
        {text}
        {result === "failed" && failures > 1 && ` ×${count(failures)}`}
      </a>
    </Lines>
  );
}

/** The lane in words. */
function summary(lane: LaneData | undefined): string {
  const counts = new Map<Status, number>();
  for (const mark of lane?.marks ?? []) counts.set(markStatus(mark), (counts.get(markStatus(mark)) ?? 0) + mark.count);
  const texts = [...counts].map(([status, number]) => `${number} ${LABELS[status].toLowerCase()}`);
  return texts.length > 0 ? `Firings: ${texts.join(", ")}` : plural(0, "firing");
}
