/** The card with the details of the run at the pointer. A page with lanes has one. */

import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { get } from "../api/client";
import { clock, count, day, duration, relative, zoneLabel } from "../format";
import { now } from "../state";
import { type Firing, firingLabel, holderOf, resultOf, RunTime } from "./firing-table";
import { type Hold, holdAt, HoldNote } from "./holds";
import { type Mark, markStatus } from "./lane";
import { Facts } from "./layout";
import { LABELS, StatusIcon } from "./status";
import "../styles/run-card.css";

interface Pointed {
  schedule: string;
  holds?: Hold[] | null;
  mark: Mark;
  /** The start and the end of its bucket. */
  from: number;
  to: number;
  /** The position of the mark on the page. */
  at: DOMRect;
}

/** The run that the card shows. `undefined` hides the card. */
export const pointed = signal<Pointed | undefined>(undefined);

const WIDTH = 300;
/** Firings that were shown. They are loaded once, unless they still run. */
const known = new Map<string, Firing>();

export function RunCard() {
  const current = pointed.value;
  const firing = useFiring(current?.mark.firing);
  useEffect(() => {
    const hide = () => (pointed.value = undefined);
    addEventListener("scroll", hide, { passive: true });
    return () => {
      removeEventListener("scroll", hide);
      hide();
    };
  }, []);
  if (!current) return null;
  const { schedule, holds, mark, from, to, at } = current;
  const status = markStatus(mark);
  const isBelow = at.bottom + 230 < innerHeight;
  const left = Math.max(8, Math.min(innerWidth - WIDTH - 8, at.x - WIDTH / 2));
  const style = { left: `${left}px`, ...(isBelow ? { top: `${at.bottom + 4}px` } : { bottom: `${innerHeight - at.top + 4}px` }) };
  const error = firing && (status === "failed" || status === "missed") ? resultOf(firing) : "";
  const hasSeconds = to - from < 60_000;
  const zone = zoneLabel(from);
  const bucket = `${clock(from, hasSeconds)} – ${clock(to, hasSeconds)} ${zone}`;
  const isExact = mark.count === 1 && to - from <= 60_000;
  // The time is somewhere in the bucket, so the hold must contain all of it.
  const hold = mark.state === "planned" ? holdAt(holds, from) : undefined;
  const started = firing?.attempts[0];
  const facts: [string, ComponentChildren][] =
    mark.state === "planned"
      ? [isExact ? ["Scheduled", `${clock(from, hasSeconds)} ${zone}, ${relative(from, now.value)}`] : ["Between", bucket]]
      : [
          [mark.count > 1 ? "Latest" : "Scheduled", firing || to === from ? `${clock(firing?.scheduled_at ?? from, true)} ${zone}` : bucket],
          ["Started", started && `+${duration(Date.parse(started.started_at) - Date.parse(firing.scheduled_at))} on ${holderOf(started)}`],
          ["Duration", started ? <RunTime firing={firing} /> : mark.duration_ms > 0 ? duration(mark.duration_ms) : null],
          ["Attempts", started && count(firing.attempts.length)],
        ];
  return (
    <>
      <i class="mark-ring" style={{ left: `${at.x + at.width / 2 - 14}px`, top: `${at.y + at.height / 2 - 14}px` }} />
      <div class="popover run-card" style={style} aria-hidden="true">
        <div class="body">
          <div class={`title ${status}`}>
            <StatusIcon status={status} />
            <strong>{firing ? firingLabel(firing) : LABELS[status]}</strong>
            {mark.count > 1 && <span class="muted">{count(mark.count)} firings</span>}
          </div>
          <div class="muted truncate">
            {schedule} · {day(firing?.scheduled_at ?? from)}
          </div>
          <Facts facts={facts} />
          {hold === holdAt(holds, to - 1) && <HoldNote hold={hold} />}
        </div>
        {error && <div class={`reason ${status}`}>{error}</div>}
      </div>
    </>
  );
}

/** Loads a firing when the pointer has rested on it. */
function useFiring(id: string | null | undefined): Firing | undefined {
  const [loaded, setLoaded] = useState<Firing>();
  useEffect(() => {
    if (!id || known.has(id)) return;
    const abort = new AbortController();
    const timer = setTimeout(async () => {
      try {
        const firing = await get<Firing>(`/v1/firings/${id}`, { consistency: "stale" }, abort.signal);
        if (firing.attempts.at(-1)?.settled_at) known.set(id, firing);
        if (known.size > 100) known.delete(known.keys().next().value!);
        setLoaded(firing);
      } catch {
        // The card then shows only the data of the lane.
      }
    }, 80);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [id]);
  return id ? (known.get(id) ?? (loaded?.id === id ? loaded : undefined)) : undefined;
}
