/** A task that resumes from a checkpoint. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, type Job, RetryError } from "campanile";
import { TestMode } from "campanile/testing";

const name = process.argv[2] ?? "";
const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const logger = { info: console.error, warn: console.error, error: console.error };

const app = new Campanile(name, { namespace: name, logger });

function succeeded(job: Job<unknown>): void {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
}

const exportPages = app.task("export", {}, async (job) => {
  if (job.checkpoint === undefined) {
    await job.saveCheckpoint({ page: 2 });
    throw new RetryError("interrupted", 1_000);
  }
  assert(job.attempt > 1 && !job.leased.inherits_trace);
  assert.deepEqual(job.checkpoint, { page: 2 });
  succeeded(job);
});
app.task("traced", {}, async (job) => {
  assert.deepEqual([job.leased.inherits_trace, job.leased.traceparent], [true, traceparent]);
  await assert.rejects(job.saveCheckpoint(null));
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
  await exportPages.later(100, { key: "ada", timeout: "30s" });
  // The SDK takes a trace context only from OpenTelemetry, which need not be installed.
  await app.client.request("POST", `/v1/schedules/${name}/traced/trigger`, {}, { headers: { traceparent } });
  for (const schedule of ["export", "traced"]) await waitForSuccess(schedule);
  await app.schedules.put("stepped", exportPages, { cron: "10/20 3 29 2 *" });
  await app.schedules.delete("stepped");
}

async function withoutANode(): Promise<void> {
  const offline = new Campanile("offline");
  const count = offline.task("count", {}, (job) => job.saveCheckpoint(Number(job.checkpoint) + 1));
  assert.equal((await new TestMode(offline).run(count, undefined, { checkpoint: 41 })).checkpoint, 42);
}

assert.equal((await app.apply()).created.length, 2);
const stop = new AbortController();
const running = app.run({ signal: stop.signal });
await runJobs();
stop.abort();
await running;
await withoutANode();
// The SDK also loads as CommonJS.
assert.equal(typeof createRequire(import.meta.url)("campanile").Campanile, "function");
