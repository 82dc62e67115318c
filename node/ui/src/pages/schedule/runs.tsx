/** The runs of one schedule on a time axis that can be zoomed and moved, with their durations. */

import { computed } from "@preact/signals";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { count, duration } from "../../format";
import { useDebounced, useLast, useLive, useLoad } from "../../load";
import { firingHref } from "../../router";
import { now } from "../../state";
import { Button, Choices } from "../../ui/controls";
import { Axis, Lane, type Mark, markStatus, PAST, type Range, useWidth } from "../../ui/lane";
import { Card, Failure } from "../../ui/layout";
import { pointed, RunCard } from "../../ui/run-card";
import { LABELS, STATUSES, StatusText } from "../../ui/status";

const HOUR = 3_600_000;
const withFuture = (hours: number) => (hours * HOUR) / PAST;
const LENGTHS = { "1h": withFuture(1), "6h": withFuture(6), "24h": withFuture(24), "7d": withFuture(168), "30d": withFuture(720), "90d": withFuture(2_160) };
type Length = keyof typeof LENGTHS;

/** Returns the shortest length that shows about a dozen runs. */
function firstLength([first, second]: string[]): number {
  const interval = first && second ? Date.parse(second) - Date.parse(first) : 2 * HOUR;
  return Object.values(LENGTHS).find((length) => length * PAST >= interval * 12) ?? LENGTHS["90d"];
}

export function Runs({ schedule }: { schedule: Api["Schedule"] }) {
  const name = `${schedule.namespace}/${schedule.name}`;
  const { holds } = schedule.status;
  /** `end` is null while the axis follows the time. */
  const [view, setView] = useState<{ length: number; end: number | null }>(() => ({ length: firstLength(schedule.status.next), end: null }));
  const { length } = view;
  // Drawn again when `now` has moved by about a pixel.
  const current = useMemo(() => computed(() => Math.floor((now.value * 1_000) / length) * (length / 1_000)), [length]).value;
  const to = view.end ?? current + length * (1 - PAST);
  const range: Range = { from: to - length, to };

  // More than the visible part is loaded, so that a move shows runs immediately.
  const grid = length / 4;
  const start = (Math.floor(range.from / grid) - 1) * grid;
  const key = useDebounced(JSON.stringify([name, start, start + length + 3 * grid]), 150);
  const lanes = useLoad(key, (signal) => {
    const [schedule, after, before] = JSON.parse(key);
    return get<Api["Lanes"]>("/v1/lanes", { schedule, after: new Date(after).toISOString(), before: new Date(before).toISOString(), buckets: 500 }, signal);
  });
  useLive(schedule.uid, lanes.reload);
  const shown = useLast(lanes.data);
  const lane = shown?.lanes[0];
  const after = shown ? Date.parse(shown.after) : 0;
  const bucketMs = shown?.bucket_ms ?? 1;

  const plot = useRef<HTMLDivElement>(null);
  const width = useWidth(plot);
  const move = (by: number) => setView({ length, end: Math.min(to + by, now.peek() + length) });
  /** `place` is the part of the axis that stays where it is. */
  const zoom = (factor: number, place?: number) => {
    const next = Math.max(LENGTHS["1h"], Math.min(LENGTHS["90d"], length * factor));
    const isFollowing = view.end === null && place === undefined;
    setView({ length: next, end: isFollowing ? null : to + (next - length) * (1 - (place ?? 0.5)) });
  };
  const latest = useRef(zoom);
  latest.current = zoom;
  useEffect(() => {
    const onWheel = (event: WheelEvent) => {
      if (!event.ctrlKey && !event.metaKey) return;
      event.preventDefault();
      const box = plot.current!.getBoundingClientRect();
      latest.current(Math.exp(event.deltaY / 250), (event.clientX - box.x) / box.width);
    };
    plot.current!.addEventListener("wheel", onWheel, { passive: false });
    return () => plot.current?.removeEventListener("wheel", onWheel);
  }, []);

  const drag = useRef<{ x: number; end: number } | undefined>(undefined);
  const onPointerMove = (event: PointerEvent) => {
    const from = drag.current;
    if (!from || (Math.abs(event.clientX - from.x) < 4 && !plot.current!.hasPointerCapture(event.pointerId))) return;
    plot.current!.setPointerCapture(event.pointerId);
    pointed.value = undefined;
    setView({ length, end: Math.min(from.end - ((event.clientX - from.x) / width) * length, now.peek() + length) });
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const act = { ArrowLeft: () => move(-length / 8), ArrowRight: () => move(length / 8), "+": () => zoom(0.5), "-": () => zoom(2) }[event.key];
    if (!act) return;
    event.preventDefault();
    act();
  };

  const point = (mark: Mark | undefined, at: DOMRect | undefined) => {
    const from = after + (mark?.bucket ?? 0) * bucketMs;
    pointed.value = mark && at && !drag.current ? { schedule: name, holds, mark, from, to: from + bucketMs, at } : undefined;
  };
  const visible = (lane?.marks ?? []).filter(({ bucket }) => after + (bucket + 1) * bucketMs > range.from && after + bucket * bucketMs < to);
  const left = `${((current - range.from) / length) * 100}%`;
  const chosen = (Object.keys(LENGTHS) as Length[]).find((key) => LENGTHS[key] === length);
  return (
    <Card
      title="History"
      class="runs"
      actions={
        <>
          {view.end !== null && <Button onClick={() => setView({ length, end: null })}>Back to now</Button>}
          <Choices label="Length of the time axis" value={chosen as Length} choices={(Object.keys(LENGTHS) as Length[]).map((value) => ({ value, label: value }))} onChange={(value) => setView({ ...view, length: LENGTHS[value] })} />
        </>
      }
    >
      {lanes.error && !shown ? (
        <Failure error={lanes.error} retry={lanes.reload} />
      ) : null}
      <div
        ref={plot}
        class="plot"
        tabIndex={0}
        role="group"
        aria-label="Time axis. The arrow keys move it, + and − zoom."
        title="Drag to move, Ctrl and the mouse wheel to zoom"
        onKeyDown={onKeyDown}
        onPointerDown={(event) => event.button === 0 && (drag.current = { x: event.clientX, end: to })}
        onPointerMove={onPointerMove}
        onPointerUp={() => (drag.current = undefined)}
        onPointerCancel={() => (drag.current = undefined)}
      >
        <Axis range={range} now={current} width={width} />
        <div class="tracks">
          {current < to && <i class="future" style={{ left: current < range.from ? 0 : left }} />}
          <Lane lane={lane} holds={holds} after={after} bucketMs={bucketMs} range={range} height={56} onPoint={point} onSelect={({ firing }) => firing && (location.hash = firingHref(firing))} label={`Firings of ${name}. ${summary(visible)}`} />
          <Durations marks={visible} place={({ bucket }) => (after + bucket * bucketMs - range.from) / length} />
        </div>
      </div>
      <div class="totals">
        {totals(visible).map(([status, number]) => (
          <StatusText key={status} status={status}>{`${count(number)} ${LABELS[status].toLowerCase()}`}</StatusText>
        ))}
        {shown && visible.length === 0 && <span class="muted">No firings in this range</span>}
        {shown && !shown.complete && <span class="muted">Not all firings are counted. Select a shorter range.</span>}
      </div>
      <RunCard />
    </Card>
  );
}

function totals(marks: Mark[]) {
  return STATUSES.map((status) => [status, marks.reduce((sum, mark) => sum + (markStatus(mark) === status ? mark.count : 0), 0)] as const).filter(([, number]) => number > 0);
}

const summary = (marks: Mark[]) => totals(marks).map(([status, number]) => `${number} ${LABELS[status].toLowerCase()}`).join(", ");

/** The tops of a scale, in milliseconds. Each has a round half. */
const SCALES = [10, 20, 50, 100, 200, 500, ...[1, 2, 4, 10, 20, 60, 120, 240, 600, 1_200, 3_600, 7_200, 14_400, 43_200, 86_400].map((seconds) => seconds * 1_000)];

interface DurationsProps {
  marks: Mark[];
  /** Returns the place of a mark on the axis, from 0 to 1. */
  place: (mark: Mark) => number;
}

/** One dot for each mark. The scale goes from zero to a round duration. */
function Durations({ marks, place }: DurationsProps) {
  const points = marks.flatMap((mark) => (mark.duration_ms ? [{ mark, value: mark.duration_ms }] : []));
  const values = points.map((point) => point.value).sort((one, other) => one - other);
  const max = values.at(-1);
  if (max === undefined) return null;
  const top = SCALES.find((scale) => scale >= max) ?? max;
  const text = `Duration: median ${duration(values[values.length >> 1]!)}, maximum ${duration(max)}`;
  return (
    <figure>
      <figcaption>
        Duration <strong>{duration(values[values.length >> 1]!)}</strong> median, <strong>{duration(max)}</strong> maximum
      </figcaption>
      <div class="scale" aria-hidden="true">
        {[top, top / 2, 0].map((value) => (
          <span key={value}>{value && duration(value)}</span>
        ))}
      </div>
      <svg viewBox="0 0 1000 100" preserveAspectRatio="none" role="img" aria-label={text}>
        <path class="grid-lines" d="M0 0H1000M0 50H1000M0 100H1000" />
        {STATUSES.map((status) => {
          const dots = points.filter(({ mark }) => markStatus(mark) === status);
          const path = dots.map((dot) => `M${(place(dot.mark) * 1_000).toFixed(1)} ${(100 - (100 * dot.value) / top).toFixed(1)}h.01`).join("");
          return path && <path key={status} class={status} d={path} />;
        })}
      </svg>
    </figure>
  );
}
