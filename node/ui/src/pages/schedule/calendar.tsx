/** The last 90 days: one cell for each, with its worst result. A click shows the firings of that day. */

import { useRef } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { count, day, utcOffset } from "../../format";
import { useLoad } from "../../load";
import { params, setParams } from "../../router";
import { Card, Show } from "../../ui/layout";
import { LABELS, LATE_MS, type Status, StatusIcon, worst } from "../../ui/status";

const DAY = 86_400_000;
const DAYS = 90;
/** A response can be incomplete. The page asks at most this many times for the rest. */
const MAX_REQUESTS = 8;

type Counts = Partial<Record<Status, number>>;

/** Returns the starts of the last days, and the end of today, on the clock of the page. */
function dayStarts(at: number): number[] {
  const today = Math.floor((at + utcOffset(at)) / DAY) * DAY;
  return Array.from({ length: DAYS + 1 }, (_, place) => {
    const midnight = today + (place - DAYS + 1) * DAY;
    return midnight - utcOffset(midnight - utcOffset(midnight));
  });
}

function countsOf(bucket: Api["Bucket"]): Counts {
  const { paused_gap: paused = 0, superseded = 0, frozen = 0, ...missed } = bucket.skipped;
  return {
    failed: bucket.failed + bucket.timed_out + bucket.unknown,
    missed: Object.values(missed).reduce((sum, number) => sum + number, 0),
    paused: paused + superseded + frozen,
    cancelled: bucket.cancelled,
    running: bucket.running,
    waiting: bucket.queued + bucket.waiting,
    ok: bucket.succeeded,
    // The number of late runs is not known, only the highest lateness.
    late: (bucket.lateness?.max_ms ?? 0) > LATE_MS ? 1 : 0,
  };
}

async function loadDays(schedule: string, signal: AbortSignal): Promise<Map<number, Counts>> {
  const starts = dayStarts(Date.now());
  const days = new Map<number, Counts>(starts.slice(0, -1).map((start) => [start, {}]));
  // All buckets of a request have the same length. Days on which the clock changes have another one.
  for (let first = 0; first < DAYS; ) {
    const length = starts[first + 1]! - starts[first]!;
    let end = first + 1;
    while (end < DAYS && starts[end + 1]! - starts[end]! === length) end++;
    const query = { schedule, after: new Date(starts[first]!).toISOString(), before: new Date(starts[end]!).toISOString(), buckets: end - first };
    let next: string | null | undefined;
    for (let request = 0; request === 0 || (next && request < MAX_REQUESTS); request++) {
      const part = await get<Api["Timeline"]>("/v1/timeline", { ...query, next }, signal);
      for (const bucket of part.buckets) {
        const counts = days.get(Date.parse(bucket.from));
        if (counts) for (const [status, number] of Object.entries(countsOf(bucket)) as [Status, number][]) counts[status] = (counts[status] ?? 0) + number;
      }
      next = part.next;
    }
    first = end;
  }
  return days;
}

/** The time range of the day in the address. */
export function chosenDay(): { after: string; before: string } | undefined {
  const start = Number(params.value.get("day"));
  return start ? { after: new Date(start - 1).toISOString(), before: new Date(start + DAY).toISOString() } : undefined;
}

export function Calendar({ name }: { name: string }) {
  const days = useLoad(name, (signal) => loadDays(name, signal), 300_000);
  return (
    <Card title="Last 90 days">
      <Show of={days}>{(days) => <Cells days={[...days]} />}</Show>
    </Card>
  );
}

function Cells({ days }: { days: [number, Counts][] }) {
  const grid = useRef<HTMLDivElement>(null);
  const chosen = params.value.get("day");
  const weekday = (start: number) => (new Date(start + utcOffset(start)).getUTCDay() + 6) % 7;
  const offset = weekday(days[0]![0]);
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowUp: -1, ArrowDown: 1, ArrowLeft: -7, ArrowRight: 7 }[event.key];
    const cells = [...grid.current!.querySelectorAll("button")];
    if (!step) return;
    event.preventDefault();
    cells[cells.indexOf(event.target as HTMLButtonElement) + step]?.focus();
  };
  return (
    <div ref={grid} class="calendar" onKeyDown={onKeyDown}>
      {["Mon", "Wed", "Fri"].map((label, place) => (
        <span key={label} style={{ gridRow: place * 2 + 2, gridColumn: 1 }}>
          {label}
        </span>
      ))}
      {days.map(([start, counts], place) => {
        const present = (Object.entries(counts) as [Status, number][]).filter(([, number]) => number > 0);
        const status = worst(present.map(([status]) => status));
        const text = present.map(([status, number]) => (status === "late" ? "some delayed" : `${count(number)} ${LABELS[status].toLowerCase()}`)).join(", ");
        const date = day(start);
        const column = Math.floor((place + offset) / 7) + 2;
        const [, dayOfMonth, month] = date.split(" ");
        const isLast = place === days.length - 1;
        return (
          <>
            {dayOfMonth === "1" && (
              <span key={month} class="month" style={{ gridRow: 1, gridColumn: column }}>
                {month}
              </span>
            )}
            <button
              key={start}
              type="button"
              class={status ?? "none"}
              style={{ gridRow: weekday(start) + 2, gridColumn: column }}
              tabIndex={chosen === String(start) || (isLast && !chosen) ? 0 : -1}
              aria-pressed={chosen === String(start)}
              aria-label={`${date}: ${text || "no firings"}`}
              title={`${date}: ${text || "no firings"}`}
              onClick={() => setParams({ day: chosen === String(start) ? null : String(start) })}
            >
              {status && <StatusIcon status={status} />}
            </button>
          </>
        );
      })}
    </div>
  );
}
