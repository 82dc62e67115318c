/** The number of runs of all schedules per bucket, above the lanes. High bars are times at which many runs start together. */

import { signal } from "@preact/signals";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { type LedgerRow, subscribe } from "../../api/live";
import { clock, count, duration, moment, plural } from "../../format";
import { go } from "../../router";
import { now } from "../../state";
import { Canvas, drawGrid, type Range } from "../../ui/lane";
import { statusOf } from "../../ui/status";
import { RANGES, type RangeName } from "./lanes";

interface Bar {
  fired: number;
  failed: number;
  planned: number;
}

const HEIGHT = 44;

interface LoadRowProps {
  name: RangeName;
  range: Range;
  width: number;
  namespace: string | null;
  /** Returns true if an event is about a schedule that counts. */
  includes: (event: LedgerRow) => boolean;
}

export function LoadRow({ name, range, width, namespace, includes }: LoadRowProps) {
  const bars = useMemo(() => signal<readonly Bar[]>([]), []);
  const pointed = useMemo(() => signal(-1), []);
  // A bar is wider than a mark, so that its height is easy to see.
  const length = RANGES[name].bucket * 3;
  const from = Math.floor(range.from / length) * length;
  const number = Math.ceil((range.to - from) / length);
  const start = (bar: number) => from + bar * length;
  const isCounted = useRef(includes);
  isCounted.current = includes;

  useEffect(() => {
    const abort = new AbortController();
    void load(from, from + number * length, number, namespace, abort.signal, (found) => (bars.value = found));
    const stop = subscribe((events) => {
      let changed: Bar[] | undefined;
      for (const event of events) {
        if (!("scheduled_at" in event) || !isCounted.current(event)) continue;
        const place = Math.floor((Date.parse(event.scheduled_at) - from) / length);
        const bar = (changed ?? bars.value)[place];
        if (!bar) continue;
        changed ??= [...bars.value];
        if (event.type === "fired") changed[place] = { ...bar, fired: bar.fired + 1, planned: Math.max(0, bar.planned - 1) };
        if (event.type === "attempt_ended" && event.state && statusOf(event.state) === "failed") changed[place] = { ...bar, failed: bar.failed + 1 };
      }
      if (changed) bars.value = changed;
    });
    return () => {
      abort.abort();
      stop();
    };
  }, [from, length, number, namespace]);

  const peak = bars.value.reduce((most, bar) => Math.max(most, bar.fired + bar.planned), 0);
  const at = pointed.value;
  const bar = bars.value[at];
  const place = (event: MouseEvent) => Math.floor((range.from + (event.offsetX / width) * (range.to - range.from) - from) / length);
  return (
    <div class="schedule-row load" role="row">
      <div role="cell" class="name muted">
        {bar ? `${moment(start(at), now.peek())} – ${clock(start(at + 1))}` : `Firings per ${duration(length)}`}
      </div>
      <div role="cell" class="muted peak">
        {bar ? plural(bar.fired + bar.planned, "firing") : `peak ${count(peak)}`}
        {bar && bar.failed > 0 && <span class="failed">{count(bar.failed)} failed</span>}
      </div>
      <div role="cell" class="lane-cell">
        <div class="lane-track">
          <Canvas
            width={width}
            height={HEIGHT}
            label={`Firings of all schedules. The most in ${duration(length)}: ${count(peak)}`}
            inputs={[bars.value, at, range.from, range.to]}
            draw={(context, width, colours) => {
              drawGrid(context, range, width, HEIGHT, colours.line);
              const x = (at: number) => Math.round(((at - range.from) / (range.to - range.from)) * width);
              const tall = (runs: number) => (runs > 0 ? Math.max(2, Math.round((runs / peak) * (HEIGHT - 10))) : 0);
              bars.value.forEach(({ fired, failed, planned }, place) => {
                const left = x(start(place));
                const wide = Math.max(1, x(start(place + 1)) - left - 1);
                const draw = (runs: number, below: number, colour: string, alpha = 1) => {
                  context.globalAlpha = place === at ? 1 : alpha;
                  context.fillStyle = colour;
                  context.fillRect(left, HEIGHT - 1 - tall(runs) - below, wide, tall(runs));
                };
                draw(fired, 0, colours.load);
                draw(planned, tall(fired), colours.load, 0.55);
                draw(failed, 0, colours.failed);
              });
              context.globalAlpha = 1;
            }}
            onMouseMove={(event) => (pointed.value = place(event))}
            onMouseLeave={() => (pointed.value = -1)}
            onClick={(event) => {
              const chosen = place(event);
              if (bars.value[chosen]?.fired) go(["firings"], { after: new Date(start(chosen)).toISOString(), before: new Date(start(chosen + 1)).toISOString(), namespace });
            }}
          />
        </div>
      </div>
    </div>
  );
}

/** Loads the bars. The node counts a long history in several responses, whose numbers add up. */
async function load(from: number, to: number, buckets: number, namespace: string | null, signal: AbortSignal, onLoad: (bars: Bar[]) => void) {
  const query = { after: new Date(from).toISOString(), before: new Date(to).toISOString(), buckets, namespace };
  const bars: Bar[] = [];
  let next: string | null | undefined;
  try {
    do {
      const found = await get<Api["Timeline"]>("/v1/timeline", { ...query, next }, signal);
      found.buckets.forEach((bucket, place) => {
        const { fired, failed, planned } = bars[place] ?? { fired: 0, failed: 0, planned: 0 };
        bars[place] = {
          fired: fired + bucket.fired,
          failed: failed + bucket.failed + bucket.timed_out + bucket.unknown,
          planned: planned + bucket.planned,
        };
      });
      onLoad([...bars]);
      next = found.next;
    } while (next);
  } catch {
    // The lanes below show more. The next load tries again.
  }
}
