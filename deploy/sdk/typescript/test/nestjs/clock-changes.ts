/** Finds the patterns for which the `cron` package and the cluster have different rules at a clock change. */

import { isFull, type Pattern } from "../../src/nestjs/pattern.js";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
/** Less than the time between two clock changes. */
const STEP = 21 * 24 * HOUR;
/** In 28 years, a clock change falls on each of its dates. */
const HORIZON = 28 * 366 * 24 * HOUR;

/** A clock change, in milliseconds. */
interface ClockChange {
  /** The first local time that is skipped or repeated. */
  readonly local: number;
  /** Negative if the clock goes back. */
  readonly shift: number;
}

const changesByZone = new Map<string, readonly ClockChange[]>();

/**
 * Returns a local time at which the `cron` package and the cluster can differ because of a clock change.
 *
 * That package moves a skipped time differently in each hemisphere. When the clock goes back, it also runs the times of
 * the following hour one hour early, and then again.
 */
export function timeAtClockChange(pattern: Pattern, zone: string): string | undefined {
  for (const { local, shift } of clockChanges(zone)) {
    const isHour = Math.abs(shift) === HOUR;
    const hasTime = (time: number) => matchesMinute(pattern, new Date(time));
    const first = local + (pattern.minute[0] ?? 0) * MINUTE;
    // The hour after the change can be on another day.
    const hasBothHours = isFull(pattern, "hour") && hasTime(first) && hasTime(first + HOUR);
    // Both run such a pattern in every hour that exists. A skipped full hour is moved onto a time that runs anyway.
    if (isHour && hasBothHours && (shift < 0 || first === local)) continue;
    const end = local + (isHour && shift > 0 ? HOUR : Math.abs(shift) + HOUR);
    for (let time = local; time < end; time += MINUTE) {
      if (hasTime(time)) return new Date(time).toISOString().slice(0, 16).replace("T", " ");
    }
  }
  return undefined;
}

/** Returns true if the pattern has a time in a minute, whose UTC fields are those of the local time. */
function matchesMinute(pattern: Pattern, local: Date): boolean {
  const [day, weekday] = [pattern.day.includes(local.getUTCDate()), pattern.weekday.includes(local.getUTCDay())];
  return (
    (isFull(pattern, "day") || isFull(pattern, "weekday") ? day && weekday : day || weekday) &&
    pattern.month.includes(local.getUTCMonth() + 1) &&
    pattern.hour.includes(local.getUTCHours()) &&
    pattern.minute.includes(local.getUTCMinutes())
  );
}

function clockChanges(zone: string): readonly ClockChange[] {
  const known = changesByZone.get(zone);
  if (known) return known;
  const format = new Intl.DateTimeFormat("en-US", { timeZone: zone, timeZoneName: "longOffset" });
  const offsetAt = (time: number) => {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(format.format(time)) ?? [];
    return (sign === "-" ? -1 : 1) * (Number(hours) * HOUR + Number(minutes) * MINUTE);
  };
  const changes: ClockChange[] = [];
  const now = Math.floor(Date.now() / MINUTE) * MINUTE;
  for (let time = now, before = offsetAt(now); time < now + HORIZON; time += STEP) {
    const after = offsetAt(time + STEP);
    if (after === before) continue;
    let [low, high] = [time, time + STEP];
    while (high - low > MINUTE) {
      const middle = low + Math.floor((high - low) / MINUTE / 2) * MINUTE;
      if (offsetAt(middle) === before) low = middle;
      else high = middle;
    }
    changes.push({ local: high + Math.min(before, after), shift: after - before });
    before = after;
  }
  changesByZone.set(zone, changes);
  return changes;
}
