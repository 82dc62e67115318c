/** A table of firings, and the texts for their states, times and results. */

import { useRef } from "preact/hooks";
import type { Api } from "../api/client";
import { clock, dateTime, day, duration, plural, zoneLabel } from "../format";
import { WithTimes } from "../pages/schedule/explain";
import { firingHref, scheduleHref } from "../router";
import { density, now } from "../state";
import { useWidth } from "./lane";
import { Rows } from "./rows";
import { LABELS, LATE_MS, type Status, StatusText, statusOf } from "./status";
import { plain } from "./terminal";

export type Firing = Api["Firing"];

/** The reasons why a scheduled time did not run, by their names in the API. */
export const SKIP_REASONS: Record<string, string> = {
  paused_gap: "The schedule was paused",
  overlap: "Another run was still active",
  too_late: "Too late for the catch-up window",
  coalesced: "Only the latest missed run was caught up",
  limit: "More than 1,000 runs were missed",
  superseded: "A user skipped ahead",
  backlog: "Its host did not respond, or its queue was at a limit",
  no_worker: "No worker took the run",
  frozen: "A freeze held the schedule",
  namespace_limit: "The namespace had reached its quota of firings",
};

/** The kinds of firings, by their names in the API. */
export const KINDS: Record<string, string> = {
  scheduled: "Scheduled",
  catch_up: "Catch-up",
  manual: "Manual",
  backfill: "Backfill",
  rerun: "Re-run",
  timer: "Timer",
  follow_up: "Follow-up",
  notification: "Notification",
};

const STATE_LABELS: Record<string, string> = { succeeded: "Succeeded", timed_out: "Timed out", unknown: "Unknown", queued: "Queued", waiting: "Waiting", skipped: "Skipped" };

/** Scheduled firings and timers are due at their scheduled time. The others are due when a user or another firing requests them. */
const dueAt = ({ kind, scheduled_at, decided }: Firing) => Date.parse(kind === "scheduled" || kind === "catch_up" || kind === "timer" ? scheduled_at : decided.at);
/** Returns how late the firing was decided. */
export const decisionDelay = (firing: Firing) => Math.max(0, Date.parse(firing.decided.at) - dueAt(firing));
/** Returns true while the firing waits for its first attempt. */
export const awaitsStart = (firing: Firing) => isActive(firing) && firing.attempts.length === 0;

/** Returns how late the first attempt started. Counts up until then; 0 if the firing ended without an attempt. */
export function startDelay(firing: Firing): number {
  const known = firing.start_delay_ms ?? 0;
  return awaitsStart(firing) ? Math.max(known, now.value - dueAt(firing)) : known;
}

/** A firing that waits for the end of its random delay is not late yet. */
export const isLate = (firing: Firing) => startDelay(firing) > LATE_MS && !(awaitsStart(firing) && firing.waits_until);
export const firingStatus = (firing: Firing): Status => (awaitsStart(firing) && isLate(firing) ? "late" : statusOf(firing.state, startDelay(firing)));
export const firingLabel = (firing: Firing) => STATE_LABELS[firing.state] ?? LABELS[firingStatus(firing)];
export const isActive = ({ state }: Firing) => state === "running" || state === "queued" || state === "waiting";

export function holderOf({ holder }: Api["Attempt"]): string {
  return "node" in holder ? `node ${holder.node}` : holder.worker;
}

/** The most characters of an error or a line of output in a result. */
const RESULT_CHARS = 150;

const lastLine = (text: string | null | undefined) => plain(text ?? "").trimEnd().split("\n").at(-1)!.trim();
const shorten = (text: string) => (text.length > RESULT_CHARS ? `${text.slice(0, RESULT_CHARS)} …` : text);

/** `HTTP status 200: queued`, or the last line of an output. A body is on one line, because its last line is often only a bracket. */
export function outputLine(status: number | null | undefined, output: string | null | undefined): string {
  if (!status) return shorten(lastLine(output));
  const body = shorten(plain(output ?? "").replace(/\s+/g, " ").trim());
  return `HTTP status ${status}${body && `: ${body}`}`;
}

/** The error that the node has picked, another reason, or the output of a success. */
export function resultOf(firing: Firing): string {
  if (firing.skipped) {
    const reason = SKIP_REASONS[firing.reason ?? ""] ?? firing.reason ?? "";
    return firing.skipped.count > 1 ? `${plural(firing.skipped.count, "run")} · ${reason}` : reason;
  }
  const last = firing.attempts.at(-1);
  const isWaitingForOther = isActive(firing) && firing.reason && firing.reason !== last?.error;
  if (firing.error && !isWaitingForOther) return firing.error;
  return firing.reason ? shorten(lastLine(firing.reason)) : outputLine(last?.status, last?.output);
}

/** The time from the first lease to the end of the last attempt. Counts up while the firing runs. */
export function RunTime({ firing }: { firing: Firing }) {
  const first = firing.attempts[0];
  if (!first) return <>–</>;
  const { sent_at: sent, duration_ms: took, settled_at: settled } = firing.attempts.at(-1)!;
  const ended = sent && took != null ? Date.parse(sent) + took : Date.parse(settled ?? first.started_at);
  const end = isActive(firing) ? now.value : ended;
  return <>{duration(Math.max(0, end - Date.parse(first.started_at)))}</>;
}

export function ScheduleName({ name }: { name: string }) {
  const [namespace, own] = name.split("/");
  return (
    <>
      <span class="muted">{namespace}/</span>
      <strong>{own}</strong>
    </>
  );
}

/** `about` returns the text beside each link. */
export function FiringLinks({ firings, about = ({ kind, schedule }) => `${KINDS[kind]} · ${schedule}` }: { firings: Firing[]; about?: (firing: Firing) => string }) {
  return (
    <ul class="firing-links">
      {firings.map((firing) => (
        <li key={firing.id}>
          <a href={firingHref(firing.id)}>
            <StatusText status={firingStatus(firing)}>{firingLabel(firing)}</StatusText>
          </a>{" "}
          <span class="muted">{about(firing)}</span>
        </li>
      ))}
    </ul>
  );
}

/** Only the time if it is today. */
function Moment({ at }: { at: string }) {
  const isToday = day(at) === day(now.peek());
  return (
    <time dateTime={at} title={`${dateTime(at)} ${zoneLabel(at)}`}>
      {isToday ? clock(at, true) : dateTime(at)}
    </time>
  );
}

interface FiringTableProps {
  firings: readonly Firing[];
  showSchedule?: boolean;
  /** Called when the last rows are visible, to load more. */
  onEnd?: () => void;
}

export function FiringTable({ firings, showSchedule = true, onEnd }: FiringTableProps) {
  const root = useRef<HTMLDivElement>(null);
  const width = useWidth(root);
  const isNarrow = width < 760;
  const end = useRef<(first: number, end: number) => void>(undefined);
  const visible = useRef((first: number, last: number) => end.current?.(first, last));
  end.current = (_, last) => last >= firings.length && onEnd?.();
  const height = isNarrow ? 60 : density.value === "compact" ? 34 : 42;
  return (
    <div ref={root} class={`firings ${isNarrow ? "narrow" : ""} ${showSchedule ? "" : "of-schedule"}`} role="table" aria-label="Firings" aria-rowcount={firings.length + 1}>
      {width > 0 && (
        <>
          <div role="rowgroup">
            <div class="firing-row head" role="row">
              <span role="columnheader">Status</span>
              {showSchedule && <span role="columnheader">Schedule</span>}
              <span role="columnheader">Scheduled ({zoneLabel()})</span>
              <span role="columnheader" class="number">
                Late
              </span>
              <span role="columnheader" class="number">
                Duration
              </span>
              <span role="columnheader">Ran on</span>
              <span role="columnheader">Result</span>
            </div>
          </div>
          <Rows
            items={firings}
            height={height}
            keyOf={({ id, state }) => (state === "skipped" ? `${id} skipped` : id)}
            onVisible={visible.current}
            render={(firing) => <Row firing={firing} showSchedule={showSchedule} />}
          />
        </>
      )}
    </div>
  );
}

function Row({ firing, showSchedule }: { firing: Firing; showSchedule: boolean }) {
  const status = firingStatus(firing);
  const lateness = startDelay(firing);
  const last = firing.attempts.at(-1);
  const result = resultOf(firing);
  return (
    <div class="firing-row" role="row">
      <span role="cell" class="state">
        <a class="row-link" data-row href={firingHref(firing.id)}>
          <StatusText status={status}>{firingLabel(firing)}</StatusText>
        </a>
      </span>
      {showSchedule && (
        <span role="cell" class="name truncate">
          {firing.schedule ? (
            <a href={scheduleHref(firing.schedule)} title={firing.schedule}>
              <ScheduleName name={firing.schedule} />
            </a>
          ) : (
            <span class="muted">Deleted schedule</span>
          )}
        </span>
      )}
      <span role="cell" class={`at ${firing.timer ? "truncate" : ""}`}>
        <Moment at={firing.scheduled_at} />
        {firing.timer && <span class="muted" title={`Timer ${firing.timer}`}>{` ${firing.timer}`}</span>}
      </span>
      <span role="cell" class={`lateness number ${isLate(firing) ? "late" : "muted"}`}>
        {lateness < 1 ? "–" : duration(lateness)}
      </span>
      <span role="cell" class="took number">
        <RunTime firing={firing} />
      </span>
      <span role="cell" class="holder truncate muted">
        {last ? holderOf(last) : "–"}
      </span>
      <span role="cell" class={`result ${status === "failed" ? "failed" : "muted"}`} title={result}>
        {firing.kind !== "scheduled" && <span class="tag">{KINDS[firing.kind] ?? firing.kind}</span>}
        {firing.attempts.length > 1 && <span class="tag">{firing.attempts.length} attempts</span>}
        <WithTimes text={result} />
      </span>
    </div>
  );
}
