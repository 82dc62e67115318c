/** The last 20 results of a schedule as a strip, the newest at the right. A failure is taller, so it needs no colour. */

import type { Api } from "../api/client";
import { nameOf } from "../api/names";
import { firingHref } from "../router";
import { pointed } from "./run-card";
import { LABELS, STATUSES, statusOf } from "./status";
import "../styles/recent.css";

const PLACES = 20;

/** The page must have a `RunCard`. */
export function Recent({ schedule }: { schedule: Api["Schedule"] }) {
  const results = (schedule.status.recent ?? []).toReversed();
  const counts = STATUSES.flatMap((status) => {
    const { length } = results.filter(({ state }) => statusOf(state) === status);
    return length > 0 ? `${length} ${LABELS[status].toLowerCase()}` : [];
  });
  const point = (result: Api["LastFiring"], bar: Element) => {
    const from = Date.parse(result.scheduled_at);
    const mark = { ...result, bucket: 0, count: 1, lateness_ms: 0, duration_ms: 0 };
    pointed.value = { schedule: nameOf(schedule), mark, from, to: from, at: bar.getBoundingClientRect() };
  };
  const leave = () => {
    pointed.value = undefined;
  };
  return (
    <span class="recent">
      <span class="visually-hidden">Last results: {counts.join(", ") || "none"}</span>
      <i style={{ "--places": PLACES - results.length }} />
      {results.map((result) => (
        // The keyboard reaches the same firings in the list on the page of the schedule.
        // biome-ignore lint/a11y/useAnchorContent: the text above describes all bars
        <a
          key={result.firing}
          class={statusOf(result.state)}
          href={firingHref(result.firing)}
          tabIndex={-1}
          aria-hidden="true"
          onMouseLeave={leave}
          onMouseEnter={(event) => point(result, event.currentTarget)}
        />
      ))}
    </span>
  );
}
