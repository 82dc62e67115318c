/** Shows the holds that the node reports: why a time does not start, and what becomes of it. */

import type { Api } from "../api/client";
import { moment } from "../format";
import { now } from "../state";
import { nextRunAt } from "./timers";

export type Hold = Api["Hold"];

const EFFECTS: Record<string, string> = { skipped: "Skipped", catch_up: "Held", wait: "Waits" };
const CAUSES: Record<string, string> = { queue_pause: "paused queue", key: "concurrency key" };

/** Returns the hold that contains a time. One that skips it comes first. */
export function holdAt(holds: Hold[] | null | undefined, at: number): Hold | undefined {
  const found = holds?.filter(
    ({ from, until }) => (!from || Date.parse(from) <= at) && (!until || at < Date.parse(until)),
  );
  return found?.find(({ times }) => times === "skipped") ?? found?.[0];
}

/** Returns the hold of the next scheduled time or timer. A timer is never skipped. */
export function nextHold(schedule: Api["Schedule"]): Hold | undefined {
  const at = nextRunAt(schedule);
  const hold = at ? holdAt(schedule.status.holds, Date.parse(at)) : undefined;
  return hold && at !== schedule.status.next[0] ? { ...hold, times: "wait" } : hold;
}

/** What becomes of a time in the hold, in one word. */
export const holdLabel = ({ times }: Hold) => EFFECTS[times] ?? "Held";

/**
 * What the `times` of a hold are about: the `rule` for any time in it, the outcome for one `time`, or that for the first
 * held one of `several`.
 */
type Subject = "rule" | "time" | "several";

/** `Skipped: freeze db until 08:30`. */
export function holdText(hold: Hold, subject: Subject = "rule"): string {
  const { kind, name, from, until, times } = hold;
  // The row of several times has the first one, which can be hours before the hold.
  const start = subject === "several" && from && Date.parse(from) > now.peek() && `from ${moment(from, now.peek())}`;
  const end = until && `until ${moment(until, now.peek())}`;
  const cause = [CAUSES[kind] ?? kind, name, start, end].filter(Boolean).join(" ");
  if (subject === "several") return `Partly ${times === "skipped" ? "skipped" : "held"}: ${cause}`;
  if (times !== "catch_up") return `${holdLabel(hold)}: ${cause}`;
  return subject === "time" && kind === "freeze"
    ? `Runs late: ${cause}`
    : `Held: ${cause}, then the catch-up rule applies`;
}

export const HoldNote = ({ hold, subject }: { hold: Hold | null | undefined; subject?: Subject }) =>
  hold ? <div class={`hold ${hold.times === "skipped" ? "missed" : "late"}`}>{holdText(hold, subject)}</div> : null;
