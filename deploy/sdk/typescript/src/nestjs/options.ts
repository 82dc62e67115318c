/** Translates the arguments of `@Cron` and `@Interval` to the options of a job. Throws if they have no equivalent. */

import type { JobOptions } from "../schedule.js";
import { parsePattern, patternText } from "./pattern.js";
import { zoneOf } from "./zone.js";

/** The arguments of `@Cron`. */
export interface CronOptions {
  readonly cronTime: unknown;
  readonly name?: string;
  readonly timeZone?: string;
  readonly utcOffset?: number;
  readonly disabled?: boolean;
  readonly waitForCompletion?: boolean;
}

export function cronJob(options: CronOptions): JobOptions {
  const { cronTime, name: _, timeZone, utcOffset, disabled, waitForCompletion, ...others } = options;
  const [other] = Object.entries(others).find(([, value]) => value) ?? [];
  if (other) throw new TypeError(`the option ${other} concerns one process; remove it`);
  // A date is often computed at the start, so that each replica has another one.
  if (typeof cronTime !== "string") throw new TypeError("its time is not a pattern; use a timer for a single time");
  return {
    cron: patternText(parsePattern(cronTime)),
    timeZone: zoneOf(timeZone, utcOffset),
    ...(waitForCompletion && { overlap: "skip" }),
    ...(disabled && { more: { paused: true } }),
  };
}

export function intervalJob(millis: number): JobOptions {
  const seconds = millis / 1000;
  if (!(Number.isInteger(seconds) && seconds >= 1)) {
    throw new RangeError(`an interval has whole seconds, not ${millis} ms; round it`);
  }
  return { every: `${seconds}s` };
}
