/** The lanes of the visible schedules. They are loaded together, kept for a while, and updated by the ledger. */

import { type Signal, signal } from "@preact/signals";
import { type Api, get } from "../../api/client";
import type { LedgerRow } from "../../api/live";
import { type LaneData, type Mark, PAST, type Range } from "../../ui/lane";
import { LATE_MS } from "../../ui/status";

const MINUTE = 60_000;
const range = (minutes: number, bucket: number) => ({ length: (minutes * MINUTE) / PAST, bucket });
/** The length of each range with its future, and of its buckets. A request has at most 500 buckets. */
export const RANGES = {
  "10m": range(10, MINUTE / 30),
  "1h": range(60, MINUTE / 6),
  "6h": range(360, MINUTE),
  "24h": range(1_440, 5 * MINUTE),
  "7d": range(10_080, 30 * MINUTE),
};
export type RangeName = keyof typeof RANGES;

/** Returns the time that the lanes cover. It is a little longer than the range, so that it changes only every 15 buckets. */
export function windowAt(name: RangeName, now: number): Range {
  const { length, bucket } = RANGES[name];
  const step = 15 * bucket;
  const from = Math.floor(now / step) * step - PAST * length;
  return { from, to: from + length + step + bucket };
}

/** A lane with the start and the length of its buckets. */
export interface Shown {
  lane: LaneData;
  after: number;
  bucketMs: number;
  /** False if it must be loaded again. */
  isCurrent: boolean;
}

/** Maximum number of schedules in one request, and of lanes in memory. */
const REQUESTED = 100;
const KEPT = 300;

export class Lanes {
  readonly #lanes = new Map<string, Signal<Shown | undefined>>();
  visible: ReadonlySet<string> = new Set();
  #request: { names: string[]; abort: AbortController } | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly range: RangeName) {}

  /** Returns the lane of a schedule, which is loaded when the schedule is visible. */
  of(schedule: string): Signal<Shown | undefined> {
    const lane = this.#lanes.get(schedule) ?? signal(undefined);
    // The order of the map is that of the last use.
    this.#lanes.delete(schedule);
    this.#lanes.set(schedule, lane);
    if (this.#lanes.size > KEPT) this.#lanes.delete(this.#lanes.keys().next().value!);
    return lane;
  }

  /** Loads the lanes of these schedules soon, and stops loading others. */
  show(schedules: string[]) {
    this.visible = new Set(schedules);
    if (this.#request && !this.#request.names.some((name) => this.visible.has(name))) this.close();
    this.#loadSoon(this.#lanes.size === 0 ? 0 : 80);
  }

  close() {
    this.#request?.abort.abort();
    this.#request = undefined;
    clearTimeout(this.#timer);
  }

  #loadSoon(delay: number) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#load(), delay);
  }

  async #load() {
    if (this.#request) return;
    const { from, to } = windowAt(this.range, Date.now());
    const isMissing = (name: string) => {
      const shown = this.of(name).peek();
      return !shown?.isCurrent || shown.after !== from;
    };
    const names = [...this.visible].filter(isMissing).slice(0, REQUESTED);
    if (names.length === 0) return;
    const request = (this.#request = { names, abort: new AbortController() });
    const buckets = (to - from) / RANGES[this.range].bucket;
    const query = { schedule: names, after: new Date(from).toISOString(), before: new Date(to).toISOString(), buckets };
    let wait = 0;
    try {
      const found = await get<Api["Lanes"]>("/v1/lanes", query, request.abort.signal);
      const byName = new Map(found.lanes.map((lane) => [lane.schedule, lane]));
      for (const name of names) {
        const lane = byName.get(name) ?? { schedule: name, marks: [], paused: [] };
        this.of(name).value = { lane, after: from, bucketMs: found.bucket_ms, isCurrent: found.complete };
      }
      if (!found.complete) wait = 1_000;
    } catch {
      wait = 3_000;
    }
    if (request.abort.signal.aborted) return;
    this.#request = undefined;
    this.#loadSoon(wait);
  }

  /** Updates a visible lane. Others are loaded again when they become visible. */
  apply(schedule: string, event: LedgerRow) {
    const lane = this.#lanes.get(schedule);
    const shown = lane?.peek();
    if (!lane || !shown) return;
    const isVisible = this.visible.has(schedule);
    const change = isVisible ? changeOf(event) : undefined;
    if (change === undefined) {
      if (shown.isCurrent) lane.value = { ...shown, isCurrent: false };
      if (isVisible) this.#loadSoon(500);
    } else if (change) {
      const bucket = Math.floor((Date.parse(change.at) - shown.after) / shown.bucketMs);
      const marks = withMark(shown.lane.marks, { ...change.mark, bucket });
      // Which of several active firings has ended is known only to the server.
      const isClear = marks.every((mark) => mark.count === 1 || !ACTIVE.includes(mark.state));
      lane.value = { ...shown, lane: { ...shown.lane, marks }, isCurrent: isClear };
      if (!isClear) this.#loadSoon(2_000);
    }
  }
}

const ACTIVE = ["queued", "waiting", "running"];

interface Change {
  at: string;
  mark: Omit<Mark, "bucket">;
}

/** Returns the mark that an event adds, `null` if it adds none, and `undefined` if the lane must be loaded again. */
function changeOf(event: LedgerRow): Change | null | undefined {
  const mark = (state: string, rest: Partial<Mark> = {}): Change | null =>
    "firing" in event && "scheduled_at" in event ? { at: event.scheduled_at, mark: { state, count: 1, lateness_ms: 0, duration_ms: 0, firing: event.firing, ...rest } } : null;
  switch (event.type) {
    case "fired":
      return mark("queued");
    case "attempt_started":
      return mark("running");
    case "attempt_ended": {
      if (!event.state) return mark("waiting");
      // The row of a re-run or a backfill has the age of its time too. Only the node knows whether it was late.
      if ((event.lateness_ms ?? 0) > LATE_MS) return undefined;
      const took = event.sent_at ? Date.parse(event.at) - Date.parse(event.sent_at) : 0;
      return mark(event.state, { lateness_ms: event.lateness_ms ?? 0, duration_ms: Math.max(0, took) });
    }
    case "cancelled":
      return mark("cancelled");
    case "cancel_requested":
    case "follow_up_dropped":
    case "dead_letter_discarded":
    case "reported_late":
    case "timers_changed":
    case "worker_assigned":
      return null;
    default:
      return undefined;
  }
}

/** Adds a mark for the new state of a firing. It replaces the planned time, and the earlier state of the firing. */
function withMark(marks: readonly Mark[], added: Mark): Mark[] {
  const isEarlier = (mark: Mark) => (mark.firing === added.firing ? mark.state !== added.state : mark.state === "planned" && added.state === "queued");
  const rest = marks.flatMap((mark) => {
    if (mark.bucket !== added.bucket || !isEarlier(mark)) return [mark];
    return mark.count > 1 ? [{ ...mark, count: mark.count - 1 }] : [];
  });
  const place = rest.findIndex((mark) => mark.bucket === added.bucket && mark.state === added.state);
  if (place < 0) return [...rest, added];
  const same = rest[place]!;
  const longest = (key: "lateness_ms" | "duration_ms") => Math.max(same[key], added[key]);
  const count = same.count + (same.firing === added.firing ? 0 : 1);
  rest[place] = { ...added, count, lateness_ms: longest("lateness_ms"), duration_ms: longest("duration_ms") };
  return rest;
}
