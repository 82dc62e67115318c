/** One look for each state, everywhere: a colour, a shape and a word. The worst state wins where several meet. */

import type { ComponentChildren, JSX } from "preact";

/** From the worst to the best. */
export const STATUSES = ["failed", "missed", "late", "cancelled", "running", "waiting", "paused", "ok", "planned"] as const;
export type Status = (typeof STATUSES)[number];

export const LABELS: Record<Status, string> = {
  failed: "Failed",
  missed: "Skipped",
  late: "Late",
  cancelled: "Cancelled",
  running: "Running",
  waiting: "Waiting",
  paused: "Paused",
  ok: "Succeeded",
  planned: "Planned",
};

/** A firing that starts later than this counts as late. */
export const LATE_MS = 5_000;

/** Returns the status of a firing: its `state` in the API, and how late it was. */
export function statusOf(state: string, latenessMs = 0): Status {
  switch (state) {
    case "succeeded":
      return latenessMs > LATE_MS ? "late" : "ok";
    case "failed":
    case "timed_out":
    case "unknown":
    case "errored":
      return "failed";
    case "skipped":
      return "missed";
    case "running":
    case "cancelled":
    case "paused":
    case "planned":
      return state;
    default:
      return "waiting";
  }
}

export const worst = (statuses: Iterable<Status>): Status | undefined => {
  const present = new Set(statuses);
  return STATUSES.find((status) => present.has(status));
};

/** The shapes in a field of 12 by 12. */
const SHAPES: Record<Status, JSX.Element> = {
  failed: <path d="M6 .5 11.5 6 6 11.5.5 6z" />,
  missed: <circle cx="6" cy="6" r="4.25" fill="none" stroke="currentColor" stroke-width="2" stroke-dasharray="3.3 1.6" />,
  late: <rect x="1" y="1" width="10" height="10" rx="2" />,
  cancelled: <path d="m2 2 8 8m0-8-8 8" fill="none" stroke="currentColor" stroke-width="2.2" stroke-linecap="round" />,
  running: <path d="M2.5 1.2v9.6L11 6z" />,
  waiting: <circle cx="6" cy="6" r="4" fill="none" stroke="currentColor" stroke-width="2" />,
  paused: <path d="M2 1h3v10H2zm5 0h3v10H7z" />,
  ok: <circle cx="6" cy="6" r="5" />,
  planned: <circle cx="6" cy="6" r="2" />,
};

/** The shape alone. Its word must be beside it, or be its `label`. */
export function StatusIcon({ status, label }: { status: Status; label?: string }) {
  return (
    <svg class={`status-icon ${status}`} viewBox="0 0 12 12" width="12" height="12" fill="currentColor" role={label ? "img" : undefined} aria-label={label} aria-hidden={label ? undefined : "true"}>
      {SHAPES[status]}
    </svg>
  );
}

export function StatusText({ status, children }: { status: Status; children?: ComponentChildren }) {
  return (
    <span class={`status-text ${status}`}>
      <StatusIcon status={status} />
      {children ?? LABELS[status]}
    </span>
  );
}
