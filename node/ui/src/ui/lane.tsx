/** A lane: the runs of one schedule on a time axis, past and planned. Drawn on a canvas, because a page has many. */

import { computed, signal } from "@preact/signals";
import type { CanvasHTMLAttributes } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Api } from "../api/client";
import { clock, day, utcOffset } from "../format";
import { theme } from "../state";
import { type Hold, holdText } from "./holds";
import { STATUSES, type Status, statusOf } from "./status";

/** The part of time that a lane shows, in milliseconds. */
export interface Range {
  from: number;
  to: number;
}

/** The part of an axis that is in the past. The name of a range, such as `24h`, is the length of this part. */
export const PAST = 0.75;

export type LaneData = Api["Lane"];
export type Mark = LaneData["marks"][number];

export const markStatus = (mark: Mark): Status => statusOf(mark.state, mark.lateness_ms);

/** The height of a mark, as a part of the lane. Problems are taller, so that they are visible without colour. */
const HEIGHTS: Record<Status, number> = {
  failed: 0.66,
  missed: 0.54,
  late: 0.5,
  cancelled: 0.42,
  running: 0.42,
  waiting: 0.3,
  paused: 0.3,
  ok: 0.42,
  planned: 0.2,
};

const systemTheme = matchMedia("(prefers-color-scheme: dark)");
const isSystemDark = signal(systemTheme.matches);
systemTheme.addEventListener("change", () => (isSystemDark.value = systemTheme.matches));

const COLOURS = [...STATUSES, "line", "hatch", "load", "future"] as const;
type Palette = Record<(typeof COLOURS)[number], string>;

/** The colours of the theme. A canvas cannot use custom properties. */
const colours = computed(() => {
  void theme.value;
  void isSystemDark.value;
  const style = getComputedStyle(document.documentElement);
  return Object.fromEntries(COLOURS.map((name) => [name, style.getPropertyValue(`--${name}`).trim()])) as Palette;
});

interface CanvasProps extends Omit<CanvasHTMLAttributes<HTMLCanvasElement>, "width" | "height"> {
  /** Measured if left out. */
  width?: number;
  height: number;
  /** Everything that `draw` depends on. */
  inputs: unknown[];
  draw: (context: CanvasRenderingContext2D, width: number, colours: Palette) => void;
  label: string;
}

/** A canvas that is sharp on every screen, and is drawn again when its inputs, its width or the theme change. */
export function Canvas({ width, height, inputs, draw, label, ...events }: CanvasProps) {
  const canvas = useRef<HTMLCanvasElement>(null);
  const measured = useWidth(canvas, width === undefined);
  const actual = width ?? measured;
  const palette = colours.value;
  useEffect(() => {
    const context = canvas.current?.getContext("2d");
    if (!context || actual === 0) return;
    const ratio = devicePixelRatio;
    context.canvas.width = Math.round(actual * ratio);
    context.canvas.height = height * ratio;
    context.scale(ratio, ratio);
    draw(context, actual, palette);
  }, [...inputs, actual, height, palette]);
  const style = { height: `${height}px`, ...(width === undefined ? {} : { width: `${width}px` }) };
  return <canvas {...events} ref={canvas} class="lane" style={style} role="img" aria-label={label} />;
}

interface LaneProps {
  lane: LaneData | undefined;
  /** The active and planned holds of the schedule. They are hatched, like its past pauses. */
  holds?: Hold[] | null;
  /** The start and the length of a bucket in `lane`. */
  after: number;
  bucketMs: number;
  range: Range;
  width?: number;
  height?: number;
  /** Called with the mark at the pointer, and its position on the page. */
  onPoint?: (mark: Mark | undefined, at: DOMRect | undefined) => void;
  onSelect?: (mark: Mark) => void;
  label: string;
}

export function Lane({ lane, holds, after, bucketMs, range, width, height = 32, onPoint, onSelect, label }: LaneProps) {
  const place = (at: number, scale: number) => (at - range.from) * scale;
  const shown = (holds ?? []).filter(({ from, until }) => (!from || Date.parse(from) < range.to) && (!until || Date.parse(until) > range.from));

  const draw = (context: CanvasRenderingContext2D, width: number, palette: Palette) => {
    const scale = width / (range.to - range.from);
    drawGrid(context, range, width, height, palette.line);
    if (!lane) return;
    for (const { from, to } of lane.paused) {
      const end = to ? place(Date.parse(to), scale) : width;
      hatch(context, Math.max(0, place(Date.parse(from), scale)), Math.min(width, end), height, palette.hatch);
    }
    context.globalAlpha = 0.45;
    for (const { kind, from, until, times } of shown) {
      if (kind === "pause") continue;
      const [start, end] = [from ? Date.parse(from) : Date.now(), until ? Date.parse(until) : range.to];
      hatch(context, Math.max(0, place(start, scale)), Math.min(width, place(end, scale)), height, times === "skipped" ? palette.missed : palette.late);
    }
    context.globalAlpha = 1;
    const bar = barWidth(lane.marks, bucketMs * scale);
    // From the best to the worst, so that the worst state is on top.
    const marks = lane.marks.map((mark) => ({ mark, status: markStatus(mark) }));
    marks.sort((one, other) => STATUSES.indexOf(other.status) - STATUSES.indexOf(one.status));
    for (const { mark, status } of marks) {
      // Separate marks are on whole pixels. Dense ones are not: their gaps would differ.
      const exact = place(after + mark.bucket * bucketMs, scale);
      const x = bar < 2 ? exact : Math.round(exact);
      const tall = Math.round(height * HEIGHTS[status]);
      const y = Math.round((height - tall) / 2);
      context.fillStyle = context.strokeStyle = palette[status];
      if (mark.duration_ms * scale > bar + 1) {
        context.globalAlpha = 0.3;
        context.fillRect(x + bar, height / 2 - 4, Math.min(mark.duration_ms * scale, width) - bar, 8);
        context.globalAlpha = 1;
      }
      if (status === "missed") {
        context.setLineDash([3, 2]);
        context.strokeRect(x + 0.5, y + 0.5, 4, tall - 1);
        context.setLineDash([]);
      } else {
        // A failure stays visible between dense marks.
        const wide = status === "planned" ? Math.min(bar, 2) : status === "failed" || status === "late" ? Math.max(bar, 2.5) : bar;
        context.fillRect(x, y, wide, tall);
      }
    }
  };

  /** Returns the mark at the pointer, and where it starts in the canvas. */
  const nearest = (event: MouseEvent): [Mark, number] | undefined => {
    const scale = (event.currentTarget as HTMLElement).clientWidth / (range.to - range.from);
    let best: [Mark, number] | undefined;
    let distance = 8;
    for (const mark of lane?.marks ?? []) {
      const from = place(after + mark.bucket * bucketMs, scale);
      const away = Math.max(from - event.offsetX, event.offsetX - from - Math.max(2, mark.duration_ms * scale), 0);
      if (away < distance || (away === distance && STATUSES.indexOf(markStatus(mark)) < STATUSES.indexOf(markStatus(best![0])))) {
        best = [mark, from];
        distance = away;
      }
    }
    return best;
  };
  const point = (event: MouseEvent) => {
    const [mark, left] = nearest(event) ?? [];
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect();
    onPoint?.(mark, mark && new DOMRect(box.x + left!, box.y, 3, box.height));
  };
  const select = (event: MouseEvent) => {
    const found = nearest(event);
    if (found) onSelect?.(found[0]);
  };
  return (
    <Canvas
      width={width}
      height={height}
      inputs={[lane, JSON.stringify(shown), after, bucketMs, range.from, range.to]}
      draw={draw}
      label={[label, ...shown.map((hold) => holdText(hold))].join(". ")}
      onMouseMove={onPoint && point}
      onMouseLeave={onPoint && (() => onPoint(undefined, undefined))}
      onClick={onSelect && select}
    />
  );
}

/** The width of a bar: 3 pixels, or less if the closest marks would touch. */
function barWidth(marks: Mark[], bucketWidth: number): number {
  const buckets = [...new Set(marks.map((mark) => mark.bucket))].sort((one, other) => one - other);
  const closest = buckets.reduce((least, bucket, place) => Math.min(least, place > 0 ? bucket - buckets[place - 1]! : least), Infinity);
  return Math.min(3, Math.max(1, closest * bucketWidth * 0.7));
}

/** Draws a line at each label of the axis. */
export function drawGrid(context: CanvasRenderingContext2D, range: Range, width: number, height: number, colour: string) {
  context.fillStyle = colour;
  for (const at of ticks(range, width).times) {
    context.fillRect(Math.round(((at - range.from) / (range.to - range.from)) * width), 0, 1, height);
  }
}

function hatch(context: CanvasRenderingContext2D, from: number, to: number, height: number, colour: string) {
  if (to <= from) return;
  context.save();
  context.beginPath();
  context.rect(from, 0, to - from, height);
  context.clip();
  context.strokeStyle = colour;
  context.beginPath();
  for (let x = from - height; x < to; x += 7) {
    context.moveTo(x, height);
    context.lineTo(x + height, 0);
  }
  context.stroke();
  context.restore();
}

/** Returns the width of an element, also after it has changed. */
export function useWidth(element: { current: HTMLElement | null }, isActive = true): number {
  const [width, setWidth] = useState(0);
  useEffect(() => {
    if (!isActive) return;
    const observer = new ResizeObserver(([entry]) => setWidth(Math.round(entry!.contentRect.width)));
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, [isActive]);
  return width;
}

const STEPS = [1, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880, 10_080, 20_160, 43_200].map((minutes) => minutes * 60_000);

/** Returns round times in a range, at least 90 pixels apart. */
function ticks({ from, to }: Range, width: number): { step: number; times: number[] } {
  const step = STEPS.find((step) => (step / (to - from)) * width >= 90) ?? STEPS.at(-1)!;
  const offset = utcOffset(from);
  const first = Math.ceil((from + offset) / step) * step - offset;
  const times = Array.from({ length: Math.max(0, Math.ceil((to - first) / step)) }, (_, place) => first + place * step);
  return { step, times };
}

/** The labels of the axis, and `now`. Midnight has the day. */
export function Axis({ range, now, width }: { range: Range; now: number; width: number }) {
  const length = range.to - range.from;
  const { times } = ticks(range, width);
  const place = (at: number) => ({ left: `${((at - range.from) / length) * 100}%` });
  /** A label must not touch `now` or an edge. */
  const hasRoom = (at: number) => {
    const halfLabel = clock(at) === "00:00" ? 50 : 20;
    const pixelsTo = (other: number) => (Math.abs(at - other) / length) * width;
    return pixelsTo(now) >= halfLabel + 22 && Math.min(pixelsTo(range.from), pixelsTo(range.to)) >= halfLabel;
  };
  return (
    <div class="axis" aria-hidden="true">
      {times.filter(hasRoom).map((at) => (
        <span key={at} style={place(at)}>
          {clock(at) === "00:00" ? day(at) : clock(at)}
        </span>
      ))}
      {now > range.from && now < range.to && (
        <span class="now" style={place(now)}>
          now
        </span>
      )}
    </div>
  );
}
