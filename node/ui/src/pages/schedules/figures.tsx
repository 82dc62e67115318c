/** One line about the last 24 hours of all schedules. */

import { type Api, get } from "../../api/client";
import { loadOpenPauses } from "../../api/open-pauses";
import { count, duration, plural } from "../../format";
import { useLoad } from "../../load";
import { href } from "../../router";
import { INTENDED_SKIPS } from "../../ui/firing-table";

const DAY = 86_400_000;

export function Figures({ overview, namespace }: { overview: Api["Overview"] | undefined; namespace: string | null }) {
  // The node searches a day of its ledger for this. It starts after the overview, so that the rows do not wait for it.
  const isReady = overview !== undefined;
  const { data: stats } = useLoad(
    `stats ${namespace} ${isReady}`,
    async (signal) =>
      isReady ? get<Api["Stats"]>("/v1/stats", { namespace, consistency: "stale" }, signal) : undefined,
    30_000,
  );
  const paused = overview?.schedules.paused;
  const { data: pauses } = useLoad(
    `pauses ${namespace} ${paused}`,
    async (signal) =>
      paused ? loadOpenPauses({ namespace, after: new Date(Date.now() - DAY).toISOString() }, signal) : undefined,
    30_000,
  );
  if (!stats) return null;
  const { skipped, fired } = stats.totals;
  const missed = Object.entries(skipped).reduce(
    (sum, [reason, number]) => sum + (INTENDED_SKIPS.includes(reason) ? 0 : number),
    0,
  );
  const inPauses = (skipped.paused_gap ?? 0) + (skipped.frozen ?? 0) + (pauses?.total ?? 0);
  const isPartial = pauses?.isComplete === false;
  return (
    <p class="figures">
      <a href={href(["firings"], { namespace, range: "24h" })}>
        {stats.complete ? plural(fired, "firing") : `${count(fired)}+ firings`} in 24 h
      </a>
      <a class={missed > 0 ? "missed" : ""} href={href(["missed"], { namespace })}>
        {count(missed)} missed
      </a>
      {(inPauses > 0 || isPartial) && (
        <a href={href(["missed"], { namespace, show: "intended" })}>
          {count(inPauses)}
          {isPartial && "+"} skipped while paused{skipped.frozen ? " or frozen" : ""}
        </a>
      )}
      {stats.start_delay && (
        <span title={`Median ${duration(stats.start_delay.p50_ms)}, maximum ${duration(stats.start_delay.max_ms)}`}>
          99 % started within {duration(stats.start_delay.p99_ms)}
        </span>
      )}
    </p>
  );
}
