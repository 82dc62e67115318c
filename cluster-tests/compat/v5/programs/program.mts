/** An application with tasks and timers. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import {
  ApiError,
  type Backfill,
  type BackfillOptions,
  Campanile,
  captureConsole,
  type Duration,
  type Firing,
  type Health,
  type Job,
  type NewTimer,
  type Schedule,
  type ScheduleFilter,
  type ScheduleState,
  type Schedules,
  type Task,
  type TaskOptions,
  type Timer,
  type TimerOptions,
} from "campanile";
import { TestMode, type TestResult } from "campanile/testing";

type Order = { n: number };

const name = process.argv[2] ?? "";
const tomorrow = new Date(Date.now() + 86_400_000);
const logger = { info: console.error, warn: console.error, error: console.error };
const app = new Campanile(name, { namespace: name, logger });

function succeeded(job: Job<Order>): void {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
}

const remind: Task<Order> = app.task<Order>("remind", {}, (job) => {
  assert.deepEqual([job.leased.kind, job.timer, job.payload], ["timer", "order 1", { n: 7 }]);
  console.error("logged");
  succeeded(job);
  return "returned";
});
const options: TaskOptions<Order> = { retry: { maxAttempts: 3 }, labels: { team: "shop" } };
const report = app.task<Order>("report", options, async (job) => {
  assert.deepEqual([job.name, job.payload.n], [`${name}/report-ada`, job.leased.kind === "manual" ? 8 : 9]);
  succeeded(job);
});

/** Waits until this many firings of a schedule have succeeded, and returns their ids. */
async function firings(schedule: string, count: number): Promise<string[]> {
  const signal = AbortSignal.timeout(60_000);
  const path = `/v1/schedules/${name}/${schedule}/firings?state=succeeded`;
  for (;;) {
    const { items } = await app.client.request<{ items: { id: string }[] }>("GET", path);
    if (items.length === count) return items.map((item) => item.id);
    await sleep(100, undefined, { signal });
  }
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function useTimers(): Promise<void> {
  const later: Duration = "2d";
  const ifAbsent: TimerOptions<Order> = { key: "a", payload: { n: 2 }, ifAbsent: true };
  assert.equal(await remind.at(tomorrow, { key: "a", payload: { n: 1 } }), "a");
  await remind.later(later, ifAbsent);
  const kept: Timer<Order> | undefined = await remind.get("a");
  assert.deepEqual([kept?.key, kept?.at, kept?.payload], ["a", tomorrow, { n: 1 }]);
  const many: NewTimer<Order>[] = [
    { key: "b-1", delay: later },
    { key: "b-2", at: tomorrow },
  ];
  assert.deepEqual(await remind.laterMany(many), ["b-1", "b-2"]);
  const keys = (await all(remind.timers({ prefix: "b-" }))).map((timer) => timer.key);
  assert.deepEqual(keys, ["b-1", "b-2"]);
  const waited = await Promise.all(["a", ...keys, "c"].map((key) => remind.cancel(key)));
  assert.deepEqual(waited, [true, true, true, false]);

  await remind.later(100, { key: "order 1", payload: { n: 7 } });
  const [firing] = await firings("remind", 1);
  const { attempts } = await app.client.request<{ attempts: { output: string }[] }>("GET", `/v1/firings/${firing}`);
  assert.match(attempts.at(-1)?.output ?? "", /logged\nreturned/);
}

async function useSchedules(schedules: Schedules): Promise<void> {
  const yearly = { cron: "0 7 1 1 *", labels: { customer: "ada" } };
  const created: Schedule<Order> = await schedules.create("report-ada", report, yearly);
  assert.deepEqual([created.namespace, created.name, created.state, created.timers], [name, "report-ada", "active", 0]);
  assert(created.next[0] instanceof Date && created.labels.team === "shop" && created.raw.name === "report-ada");
  const isTaken = (error: unknown) => error instanceof ApiError && error.code === "already_exists";
  await assert.rejects(schedules.create("report-ada", report, yearly), isTaken);
  await schedules.put("report-ada", report, { ...yearly, timeZone: "Asia/Tokyo" });
  assert.deepEqual((await schedules.update("report-ada", { payload: { n: 9 } })).payload, { n: 9 });
  const state: ScheduleState = (await schedules.pause("report-ada", { note: "away", until: tomorrow })).state;
  const filter: ScheduleFilter = { namespace: name, labels: yearly.labels, state };
  assert.deepEqual([state, (await all(schedules.list(filter))).length], ["paused", 1]);
  assert.equal((await schedules.resume("report-ada", { catchUp: false })).state, "active");

  const triggered: Firing = await schedules.trigger("report-ada", { payload: { n: 8 }, overlap: "allow" });
  const range: BackfillOptions = { after: new Date("2023-06-01"), until: new Date("2024-06-01"), maxInFlight: 1 };
  const backfill: Backfill = await schedules.backfill("report-ada", range);
  assert.equal(backfill.instants, 1);
  assert((await firings("report-ada", 2)).includes(triggered.id));
  await schedules.delete("report-ada");
  assert.equal(await schedules.get("report-ada"), undefined);
}

async function withoutANode(): Promise<void> {
  const offline = new Campanile("offline");
  const double = offline.task<number>("double", {}, (job) => job.payload * 2);
  const mode = new TestMode(offline, { now: tomorrow });
  await double.later("20m", { key: "k", payload: 21 });
  assert.deepEqual([mode.timers(double).length, mode.jobs.length, mode.now], [1, 1, tomorrow]);
  const result: TestResult | undefined = (await mode.advance("20m"))[0];
  assert.deepEqual([result?.outcome, result?.timer, result?.output], ["succeeded", "k", "42\n"]);
  assert.equal((await mode.run(double, 4)).output, "8\n");
}

const restoreConsole = captureConsole();
const stop = new AbortController();
const running = app.run({ namespaces: [name], drainWithin: 20_000, signal: stop.signal });
await useTimers();
await useSchedules(app.schedules);
stop.abort();
await running;
restoreConsole();
const health: Health = app.health();
assert.deepEqual([health.state, health.ok, health.running], ["stopped", false, 0], health.lastError);
await withoutANode();
