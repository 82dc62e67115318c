/**
 * Translates a pattern of the `cron` package.
 *
 * The dialects differ in small ways. For example, a day field is unrestricted there if it has all values, and here if
 * it starts with `*`. So this module finds the values of each field, and writes them in a form with one meaning.
 */

/** The values of each field, in ascending order. */
export type Pattern = Readonly<Record<Field, readonly number[]>>;

type Field = keyof typeof BOUNDS;

const BOUNDS = {
  second: [0, 59],
  minute: [0, 59],
  hour: [0, 23],
  day: [1, 31],
  month: [1, 12],
  weekday: [0, 6],
} as const;
const FIELDS = Object.keys(BOUNDS) as Field[];
const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const PRESETS = new Map([
  ["@yearly", "0 0 0 1 1 *"],
  ["@monthly", "0 0 0 1 * *"],
  ["@weekly", "0 0 0 * * 0"],
  ["@daily", "0 0 0 * * *"],
  ["@hourly", "0 0 * * * *"],
  ["@minutely", "0 * * * * *"],
  ["@secondly", "* * * * * *"],
  ["@weekdays", "0 0 0 * * 1-5"],
  ["@weekends", "0 0 0 * * 0,6"],
]);
const MAX_LENGTH = 256;

/** Throws if the `cron` package refuses the pattern, or finds no time for it. */
export function parsePattern(source: string): Pattern {
  const text = source.toLowerCase();
  const parts = (PRESETS.get(text) ?? text)
    .replace(/[a-z]{1,3}/g, numberOfName)
    .trim()
    .split(/\s+/);
  if (parts.length === 5) parts.unshift("0");
  if (parts.length !== 6) throw new RangeError(`"${source}" must have five or six fields`);
  const entries = FIELDS.map((field, index) => [field, parseField(field, parts[index] ?? "")]);
  const pattern = Object.fromEntries(entries) as Pattern;
  const daysIn = (month: number) => new Date(Date.UTC(2028, month, 0)).getUTCDate();
  if (isFull(pattern, "weekday") && pattern.month.every((month) => Math.min(...pattern.day) > daysIn(month))) {
    throw new RangeError(`"${source}" never runs; correct its day or month`);
  }
  return pattern;
}

/** Returns the pattern for the cluster, with six fields. */
export function patternText(pattern: Pattern): string {
  const text = FIELDS.map((field) => fieldText(pattern, field)).join(" ");
  if (text.length > MAX_LENGTH) throw new RangeError(`its pattern needs over ${MAX_LENGTH} characters; simplify it`);
  return text;
}

export function isFull(pattern: Pattern, field: Field): boolean {
  const [low, high] = BOUNDS[field];
  return pattern[field].length === high - low + 1;
}

function numberOfName(name: string): string {
  const number = MONTHS.indexOf(name) + 1 || WEEKDAYS.indexOf(name);
  if (number < 0) throw new RangeError(`"${name}" is not the name of a month or weekday`);
  return String(number);
}

function parseField(field: Field, text: string): number[] {
  // Sunday is also 7.
  const [low, high] = field === "weekday" ? [0, 7] : BOUNDS[field];
  const values = new Set<number>();
  for (const item of text.split(",")) {
    const [, from, to, step] = /^(\d+)(?:-(\d+))?(?:\/(\d+))?$/.exec(item.replace(/^\*/, `${low}-${high}`)) ?? [];
    const [first, last, stride] = [Number(from), Number(to ?? (step ? high : from)), Number(step ?? 1)];
    if (!(low <= first && first <= last && last <= high && stride > 0)) {
      throw new RangeError(`"${item}" is not valid in the ${field} field, which is from ${low} to ${high}`);
    }
    for (let value = first; value <= last; value += stride) values.add(field === "weekday" ? value % 7 : value);
  }
  return [...values].sort((a, b) => a - b);
}

function fieldText(pattern: Pattern, field: Field): string {
  if (isFull(pattern, field)) return "*";
  const values = pattern[field];
  const items: string[] = [];
  for (let start = 0; start < values.length; ) {
    const [first = 0, second = 0] = values.slice(start);
    const step = second - first;
    let count = 1;
    while (values[start + count] === first + count * step) count += 1;
    if (count < 3) count = 1;
    items.push(count === 1 ? `${first}` : `${first}-${first + (count - 1) * step}${step > 1 ? `/${step}` : ""}`);
    start += count;
  }
  return items.join(",");
}
