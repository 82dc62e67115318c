/** Texts for times, durations and numbers. All times name their zone once on the page, and in their tooltip. */

import type { Api } from "./api/client";
import { zone } from "./state";

const UNITS: [number, string][] = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1_000, "s"],
];

/** `850 ms`, `4.2 s`, `3 min 40 s`, `2 h 5 min`, `12 d`. */
export function duration(ms: number): string {
  ms = Math.abs(ms);
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 10_000) return `${(Math.floor(ms / 100) / 10).toString()} s`;
  const first = UNITS.findIndex(([length]) => ms >= length);
  const [length, unit] = UNITS[first]!;
  const whole = Math.floor(ms / length);
  const next = UNITS[first + 1];
  const rest = next ? Math.floor((ms % length) / next[0]) : 0;
  return rest > 0 && whole < 10 ? `${whole} ${unit} ${rest} ${next![1]}` : `${whole} ${unit}`;
}

const wholeSeconds = (ms: number) => duration(Math.floor(Math.abs(ms) / 1_000) * 1_000);

/** `in 4 min`, `3 h 20 min ago`. */
export function relative(at: number, now: number): string {
  if (Math.abs(at - now) < 1_000) return "now";
  return at > now ? `in ${wholeSeconds(at - now)}` : `${wholeSeconds(now - at)} ago`;
}

/** A duration with one unit: `3 h`. */
export const roughly = (ms: number) => wholeSeconds(ms).split(" ", 2).join(" ");

/** The time since a moment, with one unit: `3 h ago`. */
export const ago = (at: number, now: number) => (now - at < 1_000 ? "now" : `${roughly(now - at)} ago`);

export const count = (number: number) => number.toLocaleString("en-US");
export const plural = (number: number, one: string, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

/** `a, b, c and 5 more`. */
export const firstOf = (texts: string[], most = 5) => `${texts.slice(0, most).join(", ")}${texts.length > most ? ` and ${count(texts.length - most)} more` : ""}`;

export const capitalize = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Returns labels by their values as the choices of a switch. */
export const choicesOf = <T extends string>(labels: Record<T, string>) => (Object.keys(labels) as T[]).map((value) => ({ value, label: labels[value] as string }));

/** Writes a duration of the API, such as `1h30m`, as `1 h 30 min`. */
export const spoken = (text: string) => text.replace(/(\d+)(ms|[dhms])/g, (_, number, unit) => `${number} ${unit === "m" ? "min" : unit} `).trim();

/** Splits a list that a user has typed, at commas and spaces. */
export const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);

/** Returns the zone that the page shows, for a schedule with the zone `own`. `undefined` is the zone of the browser. */
function zoneName(own?: string): string | undefined {
  if (zone.value === "utc") return "UTC";
  return zone.value === "schedule" ? own : undefined;
}

/** Returns the time zone of a schedule: that of its first rule that has one. */
export function ownZone({ specs }: Pick<Api["ScheduleDefinition"], "specs">): string {
  return specs.map((spec) => "time_zone" in spec && spec.time_zone).find(Boolean) || "UTC";
}

/** Returns how far the clock of the page is ahead of UTC at a time, in milliseconds. */
export const utcOffset = (at: number) => (zone.value === "utc" ? 0 : new Date(at).getTimezoneOffset() * -60_000);

// The first format takes about 30 ms. None is created while the script starts, because requests would wait for it.
const formats = new Map<string, Intl.DateTimeFormat>();
function format(options: Intl.DateTimeFormatOptions): Intl.DateTimeFormat {
  const key = JSON.stringify(options);
  let found = formats.get(key);
  if (!found) formats.set(key, (found = new Intl.DateTimeFormat("en-GB", options)));
  return found;
}

/** Returns the IANA name of the zone of the browser. */
export const localZone = () => format({}).resolvedOptions().timeZone;

/** `05:07`, or `05:07:30` if the seconds matter. */
export function clock(at: number | string, seconds = false, own?: string): string {
  const second = seconds ? "2-digit" : undefined;
  return format({ hour: "2-digit", minute: "2-digit", second, hourCycle: "h23", timeZone: zoneName(own) }).format(new Date(at));
}

const yearOf = (date: Date) => (date.getFullYear() === new Date().getFullYear() ? undefined : "numeric");

/** `Tue 1 Dec`, with the year if it is another one. */
export function day(at: number | string, own?: string): string {
  const date = new Date(at);
  return format({ weekday: "short", day: "numeric", month: "short", year: yearOf(date), timeZone: zoneName(own) }).format(date).replace(",", "");
}

/** The day and the time in a given zone, whatever the page shows: `Tue 1 Dec` and `05:07`. */
export function inZone(at: string, timeZone: string, seconds = false): { day: string; time: string } {
  const date = new Date(at);
  const second = seconds ? "2-digit" : undefined;
  return {
    day: format({ weekday: "short", day: "numeric", month: "short", year: yearOf(date), timeZone }).format(date).replace(",", ""),
    time: format({ hour: "2-digit", minute: "2-digit", second, hourCycle: "h23", timeZone }).format(date),
  };
}

/** `Tue 1 Dec 05:07:30`. */
export const dateTime = (at: number | string, own?: string) => `${day(at, own)} ${clock(at, true, own)}`;

/** The short name of the zone at a time: `CET`, `UTC`, `GMT+2`. */
export function zoneLabel(at: number | string = Date.now(), own?: string): string {
  const found = format({ timeZone: zoneName(own), timeZoneName: "short" }).formatToParts(new Date(at));
  return found.find((part) => part.type === "timeZoneName")?.value ?? "";
}

/** The day and time of a moment, short: only the time if it is today. */
export function moment(at: number | string, now: number, own?: string): string {
  return day(at, own) === day(now, own) ? clock(at, false, own) : `${day(at, own)} ${clock(at, false, own)}`;
}

/** The value of an `<input type="datetime-local">` for a time, in UTC or in the zone of the browser. */
export function toInput(at: number): string {
  return new Date(at + utcOffset(at)).toISOString().slice(0, 16);
}

/** Returns the time of an `<input type="datetime-local">`; `null` if it is not complete. */
export function fromInput(text: string): number | null {
  const at = Date.parse(zone.value === "utc" ? `${text}Z` : text);
  return Number.isNaN(at) ? null : at;
}
