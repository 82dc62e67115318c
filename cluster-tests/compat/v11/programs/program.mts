/** Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, type Job, RetryError } from "campanile";
import { TestMode } from "campanile/testing";

const name = process.argv[2] ?? "";
const logger = { info: console.error, warn: console.error, error: console.error };

const old = new Campanile(name, { namespace: name, logger });
old.job("tidy", { cron: "0 3 29 2 *" }, () => {});

const app = new Campanile(name, { namespace: name, logger });

function succeeded(job: Job<unknown>): void {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
}

app.job("clean", { cron: "0 3 29 2 *", formerly: ["tidy"] }, (job) => job.log("nothing to do"));
app.job("poll", { fixedDelay: "30d" }, (job) => {
  assert.equal(job.lastSuccess, undefined);
  succeeded(job);
});
const exportPages = app.task("export", {}, async (job: Job<number>) => {
  if (job.checkpoint === undefined) {
    await job.saveCheckpoint({ page: 2 });
    throw new RetryError("interrupted", "1s");
  }
  assert.deepEqual([job.payload, job.checkpoint], [42, { page: 2 }]);
  succeeded(job);
});

async function waitForSuccess(schedule: string): Promise<void> {
  const signal = AbortSignal.timeout(60_000);
  const path = `/v1/schedules/${name}/${schedule}/firings?state=succeeded`;
  while ((await app.client.request<{ items: unknown[] }>("GET", path)).items.length === 0) {
    await sleep(100, undefined, { signal });
  }
}

async function runJobs(): Promise<void> {
  await exportPages.later("20m", { key: "cancelled", payload: 42 });
  assert(await exportPages.cancel("cancelled"));
  await app.schedules.put("export-42", exportPages, { cron: "0 7 29 2 *", timeZone: "Europe/Berlin", payload: 42 });
  await exportPages.later(100, { key: "ada", payload: 42 });
  for (const schedule of ["poll", "export"]) await waitForSuccess(schedule);
}

async function withoutANode(): Promise<void> {
  const offline = new Campanile("offline");
  const count = offline.task("count", {}, (job) => job.saveCheckpoint(Number(job.checkpoint) + 1));
  assert.equal((await new TestMode(offline).run(count, undefined, { checkpoint: 41 })).checkpoint, 42);
}

assert.equal((await old.apply()).created.length, 1);
// The job `clean` is renamed, so only the other two are new.
assert.equal((await app.apply()).created.length, 2);
const stop = new AbortController();
const running = app.run({ signal: stop.signal, ttl: "auto" });
await runJobs();
stop.abort();
await running;
await withoutANode();
