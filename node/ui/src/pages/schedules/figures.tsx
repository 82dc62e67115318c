/** One line about the last 24 hours of all schedules. */

import { type Api, get } from "../../api/client";
import { count, duration, plural } from "../../format";
import { useLast, useLoad } from "../../load";
import { href } from "../../router";

const dayAgo = () => new Date(Date.now() - 86_400_000).toISOString();

export function useLastDay(overview: Api["Overview"] | undefined, namespace: string | null) {
  // The node searches a day of its ledger for this. It starts after the overview, so that the rows do not wait for it.
  const isReady = overview !== undefined;
  const { data: stats, error } = useLoad(
    `stats ${namespace} ${isReady}`,
    async (signal) =>
      isReady ? get<Api["Stats"]>("/v1/stats", { namespace, consistency: "stale" }, signal) : undefined,
    30_000,
  );
  const isNext = Boolean(stats ?? error);
  const { data: unstarted } = useLoad(
    `missed ${namespace} ${isNext} ${overview?.schedules.paused}`,
    async (signal) => {
      const query = { namespace, after: dayAgo(), count_only: true, consistency: "stale" };
      return isNext ? get<Api["MissedRuns"]>("/v1/missed", query, signal) : undefined;
    },
    30_000,
  );
  const last = useLast(unstarted && { namespace, unstarted });
  return { stats, unstarted: last?.namespace === namespace ? last.unstarted : undefined };
}

export function Figures({ stats, unstarted, namespace }: ReturnType<typeof useLastDay> & { namespace: string | null }) {
  if (!stats) return null;
  const { fired } = stats.totals;
  const intended = (unstarted?.intended ?? 0) + (unstarted?.paused ?? 0);
  return (
    <p class="figures">
      <a href={href(["firings"], { namespace, range: "24h" })}>
        {stats.complete ? plural(fired, "firing") : `${count(fired)}+ firings`} in 24 h
      </a>
      {unstarted && (
        <a class={unstarted.missed > unstarted.made_up ? "missed" : ""} href={href(["missed"], { namespace })}>
          {count(unstarted.missed - unstarted.made_up)}
          {!unstarted.complete && "+"} missed
        </a>
      )}
      {intended > 0 && (
        <a href={href(["missed"], { namespace, show: "intended" })}>
          {count(intended)}
          {!unstarted?.complete && "+"} skipped on purpose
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
