/** Runs a schedule in another namespace. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, type Job, RetryError } from "campanile";

const name = process.argv[2] ?? "";
const customer = `${name}-customer/report`;
const logger = { info: console.error, warn: console.error, error: console.error };

const app = new Campanile(name, { namespace: name, logger });

function succeeded(job: Job<unknown>): void {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
}

const report = app.task<number>("report", { catchUp: { mode: "latest", window: "12h" } }, async (job) => {
  assert.equal(job.payload, 7);
  succeeded(job);
});
const exportPages = app.task("export", {}, async (job) => {
  if (job.checkpoint === undefined) {
    for (const page of [1, 2, 3]) await job.saveCheckpoint(page);
    throw new RetryError("interrupted", 1_000);
  }
  assert(job.attempt > 1 && job.checkpoint === 3);
  succeeded(job);
});

async function waitForSuccess(schedule: string): Promise<void> {
  const signal = AbortSignal.timeout(60_000);
  const path = `/v1/schedules/${schedule}/firings?state=succeeded`;
  while ((await app.client.request<{ items: unknown[] }>("GET", path)).items.length === 0) {
    await sleep(100, undefined, { signal });
  }
}

async function runJobs(): Promise<void> {
  const stored = await app.schedules.put(customer, report, { cron: "0 3 29 2 *", payload: 7 });
  assert.equal(stored.labels["campanile.owner"], name);
  await app.schedules.trigger(customer);
  await exportPages.later(100, { key: "ada" });
  for (const schedule of [customer, `${name}/export`]) await waitForSuccess(schedule);
  await app.schedules.delete(customer);
}

assert.equal((await app.apply()).created.length, 2);
const stop = new AbortController();
const running = app.run({ signal: stop.signal });
await runJobs();
stop.abort();
await running;
