/** Six numbers about all schedules. Each is a link or a filter. */

import type { ComponentChildren } from "preact";
import { type Api, get } from "../../api/client";
import { loadOpenPauses } from "../../api/open-pauses";
import { clock, count, duration, plural, zoneLabel } from "../../format";
import { useLoad } from "../../load";
import { href, params, scheduleHref } from "../../router";
import { INTENDED_SKIPS } from "../../ui/firing-table";
import { nameOf } from "./list";
import { Countdown } from "./row";

const DAY = 86_400_000;

/** A line can break only between two parts. */
const joined = (parts: string[]) => parts.map((part) => part.replaceAll(" ", "\u00a0")).join("\u00a0· ");

export function Figures({ overview, namespace }: { overview: Api["Overview"] | undefined; namespace: string | null }) {
  // The node searches a day of its ledger for this. It starts after the overview, so that the rows do not wait for it.
  const isReady = overview !== undefined;
  const { data: stats } = useLoad(`stats ${namespace} ${isReady}`, async (signal) => (isReady ? get<Api["Stats"]>("/v1/stats", { namespace, consistency: "stale" }, signal) : undefined), 30_000);
  const failing = overview?.schedules.failing;
  const { data: worst } = useLoad(`failing ${namespace} ${failing}`, async (signal) =>
    failing ? (await get<Api["Page_Schedule"]>("/v1/schedules", { status: "failing", limit: 1, namespace }, signal)).items[0] : undefined,
  );
  const paused = overview?.schedules.paused;
  const { data: pauses } = useLoad(`pauses ${namespace} ${paused}`, async (signal) => (paused ? loadOpenPauses({ namespace, after: new Date(Date.now() - DAY).toISOString() }, signal) : undefined), 30_000);
  const waiting = overview && (overview.schedules.waiting ?? 0);
  const next = overview?.next;
  const lateness = stats?.start_delay;
  const missed = Object.entries(stats?.totals.skipped ?? {}).filter(([reason]) => !INTENDED_SKIPS.includes(reason));
  const { paused_gap: inEndedPauses = 0, superseded = 0 } = stats?.totals.skipped ?? {};
  const inPauses = inEndedPauses + (pauses?.total ?? 0);
  const isPartial = pauses?.isComplete === false;
  const reasons = [
    ...missed.map(([reason, number]) => `${count(number)} ${reason.replaceAll("_", " ")}`),
    (inPauses > 0 || isPartial) && `${count(inPauses)}${isPartial ? "+" : ""} in a pause`,
    superseded > 0 && `${count(superseded)} skipped by a user`,
    waiting && plural(waiting, "schedule waits", "schedules wait"),
  ].filter((text) => typeof text === "string");
  const isCounted = stats !== undefined && (!paused || pauses !== undefined);
  const missedCount = missed.reduce((sum, [, number]) => sum + number, 0);
  return (
    <section class="card figures" aria-label="Summary">
      <Figure label="Next scheduled time" link={next ? scheduleHref(next.schedule) : undefined} detail={overview && (next ? `${next.schedule} at ${clock(next.at, true)} ${zoneLabel(next.at)}` : "No schedule has one")}>
        {overview && (next ? <Countdown at={next.at} /> : "–")}
      </Figure>
      <Figure label="Runs, last 24 h" link={href(["firings"], { namespace })} detail={stats && (stats.schedules > 0 ? `by ${plural(stats.schedules, "schedule")}` : "No runs yet")}>
        {stats && `${count(stats.totals.fired)}${stats.complete ? "" : "+"}`}
      </Figure>
      <Figure label="Start delay, p99" link={href(["firings"], { namespace })} wraps detail={stats && (lateness ? joined([`p50 ${duration(lateness.p50_ms)}`, `max ${duration(lateness.max_ms)}`]) : "No runs yet")}>
        {stats && (lateness ? duration(lateness.p99_ms) : "–")}
      </Figure>
      <Figure label="Missed, last 24 h" status="missed" link={href(["missed"], { namespace })} wraps detail={joined(reasons) || (isCounted && "All scheduled times ran")}>
        {stats && missedCount}
      </Figure>
      <Figure label="Waiting for a worker" status="late" filter="waiting" detail={overview && (waiting ? `${waiting === 1 ? "schedule lacks" : "schedules lack"} a worker` : "No schedule waits")}>
        {waiting}
      </Figure>
      <Figure label="Failing now" status="failed" filter="failing" detail={worst ? `${nameOf(worst)}, ${worst.status.consecutive_failures} in a row` : failing === 0 && "No schedule fails"}>
        {failing}
      </Figure>
    </section>
  );
}

interface FigureProps {
  label: string;
  link?: string;
  /** A value of the status filter. A second click removes it. */
  filter?: string;
  /** The colour of the number if it is not 0. */
  status?: string;
  detail: ComponentChildren;
  /** The detail gets more lines instead of being cut off. */
  wraps?: boolean;
  children: ComponentChildren;
}

function Figure({ label, link, filter, status, detail, wraps, children }: FigureProps) {
  const isActive = filter !== undefined && params.value.get("status") === filter;
  const target = filter ? href(["schedules"], { ...Object.fromEntries(params.value), status: isActive ? null : filter }) : link;
  return (
    <a href={target} aria-current={isActive ? "true" : undefined}>
      <span class="muted">{label}</span>
      <strong class={typeof children === "number" && children > 0 ? status : ""}>{typeof children === "number" ? count(children) : (children ?? "\u00a0")}</strong>
      <span class={wraps ? "muted" : "muted truncate"} title={typeof detail === "string" ? detail : undefined}>
        {detail || "\u00a0"}
      </span>
    </a>
  );
}
