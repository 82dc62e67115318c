/** Texts about the timers of a schedule. All pages use the same ones. */

import type { Api } from "../api/client";
import { plural } from "../format";

type Schedule = Api["Schedule"];

/** `1,200 pending timers`; an empty text without timers. */
export const timersText = ({ status: { timers } }: Schedule) => (timers ? plural(timers, "pending timer") : "");

/** Says when a schedule runs: at its times, and by its timers. */
export function whenText(schedule: Schedule): string {
  const [timers, times] = [timersText(schedule), schedule.status.text];
  if (!timers) return times || "Runs on demand";
  return schedule.specs.length > 0 ? `${timers} · ${times}` : timers;
}

/** Returns the next scheduled time or the time of the next timer, whichever is first. */
export function nextRunAt({ status }: Schedule): string | undefined {
  if (status.state === "paused" || status.state === "deleted") return undefined;
  const [time, timer] = [status.state === "active" ? status.next[0] : undefined, status.next_timer_at ?? undefined];
  return time && (!timer || Date.parse(time) <= Date.parse(timer)) ? time : timer;
}

/** The same without the rules for clock changes, which the page of the schedule has. */
export const shortWhenText = (schedule: Schedule) => whenText(schedule).replace(/ \([^()]*\bclocks\b[^()]*\)/g, "");
