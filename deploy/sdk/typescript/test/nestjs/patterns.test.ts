/** Compares the times of a real node with those of the `cron` package. SEED and PATTERNS choose other patterns. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { CronExpression } from "@nestjs/schedule";
import { CronTime } from "cron";

import { Client } from "../../src/index.js";
import { type CronOptions, cronJob } from "../../src/nestjs/options.js";
import { parsePattern } from "../../src/nestjs/pattern.js";
import { zoneOf } from "../../src/nestjs/zone.js";
import { definition } from "../../src/schedule.js";
import { Node } from "../node.js";
import { timeAtClockChange } from "./clock-changes.js";

const SEED = Number(process.env.SEED ?? 1);
const PATTERNS = Number(process.env.PATTERNS ?? 40);
const TIMES = 20;
const NOW = Date.parse("2027-01-01T00:00:00Z");
/** Each place has times shortly before its clock changes, if it has any. */
const PLACES: [Omit<CronOptions, "cronTime">, ...string[]][] = [
  [{ timeZone: "UTC" }],
  [{ timeZone: "asia/kolkata" }],
  [{ timeZone: "UTC+3" }],
  [{ utcOffset: 0 }],
  [{ utcOffset: -300 }],
  [{ utcOffset: 345 }],
  [{ utcOffset: -570 }],
  [{ timeZone: "Europe/Berlin" }, "2027-03-28T01:00Z", "2027-10-31T01:00Z"],
  [{ timeZone: "America/New_York" }, "2027-03-14T07:00Z", "2027-11-07T06:00Z"],
  [{ timeZone: "Australia/Sydney" }, "2027-04-03T16:00Z", "2027-10-02T16:00Z"],
  [{ timeZone: "America/Santiago" }, "2027-04-04T03:00Z", "2027-09-05T04:00Z"],
  [{ timeZone: "Australia/Lord_Howe" }, "2027-04-03T15:00Z", "2027-10-02T15:30Z"],
];

let state = SEED;

function between(low: number, high: number): number {
  state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
  return low + Math.floor((state / 2 ** 32) * (high - low + 1));
}

function pick<T>(items: readonly T[]): T {
  return items[between(0, items.length - 1)] as T;
}

function field(low: number, high: number, stars: number, names: readonly string[] = []): string {
  if (between(1, 100) <= stars) return "*";
  const item = () => {
    const from = between(low, high);
    const [to, step] = [between(from, high), between(1, Math.ceil(high / 2))];
    const name = (value: number) => (between(0, 1) && names[value - low]) || `${value}`;
    const range = `${name(from)}-${name(to)}`;
    return pick([name(from), name(from), range, `${range}/${step}`, `*/${step}`, `${from}/${step}`, `${low}-${high}`]);
  };
  return Array.from({ length: pick([1, 1, 1, 2, 3]) }, item).join(",");
}

function pattern(): string {
  if (between(1, 10) === 1) return pick([...Object.values(CronExpression), "@weekdays", "@minutely", "@Weekly"]);
  const seconds = between(0, 2) === 0 ? [field(0, 59, 10)] : [];
  const month = field(1, 12, 70, "jan FEB mar apr May jun jul aug sep oct nov dec".split(" "));
  const weekday = field(0, 7, 50, "sun MON tue wed Thu fri sat".split(" "));
  return [...seconds, field(0, 59, 10), field(0, 23, 30), field(1, 31, 50), month, weekday].join(" ");
}

test("a pattern has the times that it has in the cron package, except at a clock change", {
  timeout: 600_000,
}, async (t) => {
  t.diagnostic(`SEED=${SEED}`);
  const node = await Node.start();
  t.after(() => node.remove());
  const client = new Client({ endpoints: [node.url] });
  let now = NOW;
  // A mock would record each of the many calls.
  const realNow = Date.now;
  Date.now = () => now;
  t.after(() => {
    Date.now = realNow;
  });
  let skipped = 0;
  for (let count = 0; count < PATTERNS; count += 1) {
    const [place, ...changes] = pick(PLACES);
    const cronTime = pattern();
    const lead = between(3_601, pick([4_000, 20_000, 200_000])) * 1000;
    const after = changes.length > 0 ? Date.parse(pick(changes)) - lead : NOW + between(0, 30_000_000) * 1000;
    const context = JSON.stringify({ SEED, cronTime, ...place, after: new Date(after) });
    let specs: unknown;
    try {
      now = NOW;
      specs = definition("a/b", "a", cronJob({ cronTime, ...place })).specs;
      const time = timeAtClockChange(parsePattern(cronTime), zoneOf(place.timeZone, place.utcOffset));
      if (time) throw new RangeError(`${time} is at a clock change`);
    } catch (error) {
      assert.match(String(error), /clock change|never runs/, context);
      skipped += 1;
      continue;
    }
    // As in a process that waits for each time, and then asks for the next one.
    now = after;
    const { timeZone, utcOffset } = place;
    const time = timeZone ? new CronTime(cronTime, timeZone) : new CronTime(cronTime, null, utcOffset);
    const expected = Array.from({ length: TIMES }, () => {
      now = time.sendAt().toMillis();
      return new Date(now).toISOString();
    });
    const body = { specs, after: new Date(after), count: TIMES };
    const { next } = await client.request<{ next: { scheduled_at: string }[] }>("POST", "/v1/preview", body);
    assert.deepEqual(
      next.map((time) => new Date(time.scheduled_at).toISOString()),
      expected,
      context,
    );
  }
  t.diagnostic(`${PATTERNS - skipped} patterns are equal, and ${skipped} never run or are at a clock change`);
  assert(skipped < PATTERNS / 3);
});

test("a pattern that the cron package refuses is refused", () => {
  const patterns = ["* * * *", "* * * * * * *", "0 0 L * *", "0 0 ? * 1", "0 0 * * 5#2", "5-1 * * * *", "*/0 * * * *"];
  for (const cronTime of [...patterns, "60 * * * *", "0 0 * 0 *", "1* * * * *", "0 0 * * monday", "@midnight"]) {
    assert.throws(() => new CronTime(cronTime), cronTime);
    assert.throws(() => cronJob({ cronTime }), RangeError, cronTime);
  }
});

test("a time at a clock change is accepted, although the cron package runs it twice", (t) => {
  const options = { cronTime: "0 3 * * *", timeZone: "Europe/Berlin" };
  const after = new Date("2027-10-30T12:00Z");
  t.mock.method(Date, "now", () => after.getTime());
  const times = new CronTime(options.cronTime, options.timeZone).sendAt(2).map((time) => time.toISO());
  assert.deepEqual(times, ["2027-10-31T02:00:00.000+01:00", "2027-10-31T03:00:00.000+01:00"]);
  assert.deepEqual(definition("a/b", "a", cronJob(options)).specs, [
    { cron: "0 0 3 * * *", time_zone: "Europe/Berlin" },
  ]);
  const differs = (cronTime: string) => timeAtClockChange(parsePattern(cronTime), options.timeZone) !== undefined;
  assert.deepEqual([options.cronTime, "0 3 * * 1-5", "0 4 * * *", "0 * * * *", "*/5 * * * *"].filter(differs), [
    options.cronTime,
  ]);
});
