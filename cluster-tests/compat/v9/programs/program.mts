/** Runs two timers with automatic leases. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile } from "campanile";

const name = process.argv[2] ?? "";
const logger = { info: console.error, warn: console.error, error: console.error };

const app = new Campanile(name, { namespace: name, logger });

const bill = app.task("bill", {}, async (job) => {
  process.stdout.write(`succeeded ${job.idempotencyKey} ${job.attempt} ${job.fencingToken}\n`);
});

async function runJobs(): Promise<void> {
  const path = `/v1/schedules/${name}/bill`;
  const stored = await app.client.request<{ labels: Record<string, string> }>("GET", path);
  assert.equal(stored.labels["campanile.environment"], name);
  for (const key of ["ada", "bob"]) await bill.later(100, { key });
  const signal = AbortSignal.timeout(60_000);
  while ((await app.client.request<{ items: unknown[] }>("GET", `${path}/firings?state=succeeded`)).items.length < 2) {
    await sleep(100, undefined, { signal });
  }
}

assert.equal((await app.apply()).created.length, 1);
const stop = new AbortController();
const running = app.run({ signal: stop.signal, ttl: "auto", waitForToken: true });
await runJobs();
stop.abort();
await running;
