/** Delays of timers. */

/** A text such as `20m` or `1h30m` with the units `d`, `h`, `m`, `s` and `ms`, or a number of milliseconds. */
export type Duration = string | number;

const DAY = 86_400_000;
const UNITS = [DAY, 3_600_000, 60_000, 1_000, 1];
const PATTERN = /^(?=.)(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?$/;
const MAX = 36_525 * DAY;

/** Returns whole milliseconds. Throws `RangeError` unless the duration is from zero to 100 years. */
export function millisOf(duration: Duration): number {
  const parts = typeof duration === "number" ? null : PATTERN.exec(duration);
  const millis = parts ? UNITS.reduce((sum, unit, index) => sum + unit * Number(parts[index + 1] ?? 0), 0) : duration;
  if (typeof millis === "number" && millis >= 0 && millis <= MAX) return Math.ceil(millis);
  throw new RangeError(`"${duration}" is not a duration of up to 100 years; use one such as "1h30m", or milliseconds`);
}

/** Returns the text for the API, whose numbers have at most nine digits. */
export function durationText(duration: Duration): string {
  const millis = millisOf(duration);
  return millis < DAY ? `${millis}ms` : `${Math.floor(millis / DAY)}d${millis % DAY}ms`;
}
