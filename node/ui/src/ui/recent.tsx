/** The last 20 runs of a schedule as a strip, the newest at the right. A failure is taller, so it needs no colour. */

import { useState } from "preact/hooks";
import type { Api } from "../api/client";
import { nameOf } from "../api/names";
import { firingHref } from "../router";
import { pointed } from "./run-card";
import { LABELS, STATUSES, type Status, statusOf } from "./status";
import "../styles/recent.css";

const PLACES = 20;
/** The width of a place and the height of the strip, in the units of the picture. */
const [STEP, HEIGHT] = [8, 24];
/** The lengths of the bars without their round ends. */
const LENGTHS: Partial<Record<Status, number>> = { ok: 7, running: 12, failed: 17 };

const bar = (place: number, length: number) => `M${place * STEP + 2.5} ${(HEIGHT - length) / 2}v${length}`;

/**
 * The page must have a `RunCard`.
 *
 * A list has hundreds of bars. So those of one colour are one path, and one link leads to the firing at the pointer.
 */
export function Recent({ schedule }: { schedule: Api["Schedule"] }) {
  // Running firings take at most half of the strip, so that the results stay visible.
  const running = Math.min(schedule.status.running, PLACES / 2);
  const results = (schedule.status.recent ?? []).slice(0, PLACES - running).toReversed();
  const statuses = [...results.map(({ state }) => statusOf(state)), ...Array<Status>(running).fill("running")];
  const empty = PLACES - statuses.length;
  const [chosen, choose] = useState<string>();
  const groups = STATUSES.flatMap((status) => {
    const places = statuses.flatMap((own, place) => (own === status ? empty + place : []));
    return places.length > 0 ? { status, places } : [];
  });
  const counts = groups.map(({ status, places }) => `${places.length} ${LABELS[status].toLowerCase()}`);
  const leave = () => {
    pointed.value = undefined;
  };
  const point = ({ clientX, currentTarget }: PointerEvent) => {
    const { left, top, width, height } = (currentTarget as Element).getBoundingClientRect();
    const step = width / PLACES;
    const place = Math.floor((clientX - left) / step);
    const result = results[place - empty];
    choose(result?.firing);
    if (!result) return leave();
    if (pointed.peek()?.mark.firing === result.firing) return;
    const from = Date.parse(result.scheduled_at);
    const mark = { ...result, bucket: 0, count: 1, lateness_ms: 0, duration_ms: 0 };
    const at = new DOMRect(left + place * step, top, step, height);
    pointed.value = { schedule: nameOf(schedule), mark, from, to: from, at };
  };
  return (
    <span class="recent">
      <span class="visually-hidden">Last results: {counts.join(", ") || "none"}</span>
      {/* The keyboard reaches the same firings in the list on the page of the schedule. */}
      {/* biome-ignore lint/a11y/useAnchorContent: the text above describes all bars */}
      <a
        href={chosen && firingHref(chosen)}
        tabIndex={-1}
        aria-hidden="true"
        onPointerMove={point}
        onPointerDown={point}
        onPointerLeave={leave}
      >
        <svg viewBox={`0 0 ${PLACES * STEP} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
          <path class="empty-places" d={`M0 ${HEIGHT / 2}h${empty * STEP}`} />
          {groups.map(({ status, places }) => (
            <path key={status} class={status} d={places.map((place) => bar(place, LENGTHS[status] ?? 3)).join("")} />
          ))}
        </svg>
      </a>
    </span>
  );
}
