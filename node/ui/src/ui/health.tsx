/** Shows the health that the node gives a schedule. The dashboard has no rule of its own for it. */

import type { Api } from "../api/client";
import { capitalize } from "../format";
import { WithTimes } from "../pages/schedule/explain";
import type { Status } from "./status";
import { workerProblems } from "./waiting";

type Schedule = Api["Schedule"];

const STATUSES: Record<string, Status> = { healthy: "ok", held: "paused", unhealthy: "failed" };
/** The reasons whose names are too long for a column. */
const SHORT: Record<string, string> = {
  upstream: "Blocked",
  upstream_missing: "No upstream",
  follow_up_missing: "No follow-up",
  namespace_limit: "Quota reached",
  timers_overdue: "Overdue",
  paused_by_rule: "Paused",
};

export const healthOf = ({ status }: Schedule): Api["Health"] => status.health ?? { state: "unknown", intended: false };
export const isUnhealthy = (schedule: Schedule) => healthOf(schedule).state === "unhealthy";
export const scheduleStatus = (schedule: Schedule): Status => STATUSES[healthOf(schedule).state] ?? "waiting";

/** Returns the reason in a word or two, also one that a later release has added. */
export const reasonText = (reason: string) => SHORT[reason] ?? capitalize(reason.replaceAll("_", " "));
export const reasonLabel = (schedule: Schedule) => reasonText(healthOf(schedule).reason ?? healthOf(schedule).state);

/** Returns true if the page Workers helps with the reason. */
export const isAboutWorkers = (reason?: string | null) =>
  ["waiting", "worker_away", "no_worker", "unsent", "queue_limit", "queue_paused"].includes(reason ?? "");

/** Returns the id of the firing whose failure is the reason. */
export function failureOf(schedule: Schedule): string | undefined {
  const { reason, firing } = healthOf(schedule);
  return (["failed", "paused_by_rule"].includes(reason ?? "") && firing) || undefined;
}

/** Returns true if the reason is a past event, which a person can have handled in another way. */
export const canDismiss = (schedule: Schedule) =>
  ["failed", "too_late", "dropped", "no_success"].includes(healthOf(schedule).reason ?? "");

/** Why a schedule is not healthy. The error of a failure says more than its detail. */
export function Reason({ schedule }: { schedule: Schedule }) {
  const { error, detail } = healthOf(schedule);
  if (error && failureOf(schedule)) return <WithTimes text={[...workerProblems(schedule, 3), error].join(" · ")} />;
  const text = [detail || reasonLabel(schedule), error].filter(Boolean).join(" · ");
  // The name of a schedule keeps its case.
  return <WithTimes text={/^\S+\//.test(text) ? text : capitalize(text)} />;
}
