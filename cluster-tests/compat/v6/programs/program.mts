/** Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import {
  ApiError,
  Campanile,
  type Job,
  RetryError,
  retryForHours,
  type ScheduleOptions,
  type WaitOptions,
} from "campanile";
import { TestMode } from "campanile/testing";

const name = process.argv[2] ?? "";
const tomorrow = new Date(Date.now() + 86_400_000);
const logger = { info: console.error, warn: console.error, error: console.error };
const wait: WaitOptions = { timeout: "30s", signal: AbortSignal.timeout(120_000) };

const old = new Campanile(name, { namespace: name, logger });
const remind = old.task<number>("remind", {}, () => {});
const unused = old.task("unused", {}, () => {});

const app = new Campanile(name, { namespace: name, logger });

function succeeded(job: Job<unknown>): void {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
}

const trialEnd = app.task<number>("trial-end", { formerly: ["remind"], retry: retryForHours }, (job) => {
  assert.deepEqual([job.timer, job.payload, job.period], ["ada", 7, undefined]);
  succeeded(job);
});
const report = app.task("report", { retry: { maxAttempts: 3 } }, (job) => {
  if (job.name === `${name}/summary`) {
    assert(job.period !== undefined && job.period.until.getTime() - job.period.from.getTime() === 86_400_000);
  }
  succeeded(job);
});

async function waitForSuccess(schedule: string): Promise<void> {
  const signal = AbortSignal.timeout(60_000);
  const path = `/v1/schedules/${name}/${schedule}/firings?state=succeeded`;
  while ((await app.client.request<{ items: unknown[] }>("GET", path)).items.length === 0) {
    await sleep(100, undefined, { signal });
  }
}

/** The first deployment leaves a timer on each task. The second renames one task, and retires the other. */
async function deploy(): Promise<void> {
  assert.equal((await old.apply()).created.length, 2);
  await remind.at(tomorrow, { key: "ada", payload: 7, ...wait });
  await unused.later("1d", { key: "kept", timeout: 30_000 });
  const changes = await app.apply();
  assert.deepEqual([changes.retired, changes.pruned], [[`${name}/unused`], []]);
  for (const task of [trialEnd, remind]) {
    const kept = await task.get("ada");
    assert.deepEqual([kept?.at, kept?.payload], [tomorrow, 7]);
  }
}

async function exceedALimit(): Promise<void> {
  await app.client.request("PUT", `/v1/namespaces/${name}/limits`, { timers: 2 });
  const isLimit = (error: unknown) => error instanceof ApiError && error.code === "too_many_timers";
  await assert.rejects(trialEnd.later("1h", { key: "third" }), isLimit);
  assert(await unused.cancel("kept"));
}

async function runJobs(): Promise<void> {
  await trialEnd.later(100, { key: "ada", payload: 7, ...wait });
  await waitForSuccess("trial-end");

  const yearly: ScheduleOptions = { cron: "0 7 1 1 *", follow: true };
  assert.equal((await app.schedules.put("report-ada", report, yearly)).labels["campanile.settings"], "task");
  await app.schedules.create("summary", report, { specs: [], more: { after: [`${name}/report-ada`] } });
  await app.schedules.trigger("report-ada");
  await waitForSuccess("summary");
  for (const schedule of ["summary", "report-ada"]) await app.schedules.delete(schedule);
}

async function withoutANode(): Promise<void> {
  const offline = new Campanile("offline");
  const double = offline.task<number>("double", {}, (job) => job.payload * 2);
  const busy = offline.task("busy", {}, () => {
    throw new RetryError("not yet", 300_000);
  });
  const mode = new TestMode(offline, { now: tomorrow });
  await offline.schedules.put("daily", double, { cron: "0 7 * * *", payload: 21 });
  assert.equal((await offline.schedules.get("daily"))?.payload, 21);
  assert.equal((await mode.run("daily")).output, "42\n");
  assert.equal((await mode.run(busy)).outcome, "retry");
  await offline.schedules.delete("daily");
  assert.equal(await offline.schedules.get("daily"), undefined);
}

await deploy();
await exceedALimit();
const stop = new AbortController();
const running = app.run({ namespaces: [name], signal: stop.signal });
await runJobs();
stop.abort();
await running;
await withoutANode();
