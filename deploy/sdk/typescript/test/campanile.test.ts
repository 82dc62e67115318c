/** Runs jobs with a real node. */

import assert from "node:assert/strict";
import { after, before, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  ApiError,
  Campanile,
  Client,
  type Job,
  type JobHandler,
  type JobOptions,
  JobStopped,
  PermanentError,
  RetryError,
} from "../src/index.js";
import { proxy } from "./application.js";
import { Node } from "./node.js";

interface Firing {
  id: string;
  state: string;
  attempts: { outcome: string; error: string | null; output: string | null }[];
}

/** A time at which no test runs. The tests trigger these jobs. */
const ON_REQUEST = { at: new Date(Date.now() + 86_400_000) };
const LIMIT = { timeout: 50_000 };

let node: Node;
let client: Client;
before(async () => {
  node = await Node.start();
  client = new Client({ endpoints: [node.url] });
});
after(() => node.remove());

function application(name: string, url = node.url): Campanile {
  const logger = { info: () => {}, warn: () => {}, error: console.error };
  return new Campanile(name, { endpoints: [url], logger });
}

/** Returns a controller that stops a worker, also if the test reaches its time limit. */
function stopper(t: TestContext): AbortController {
  const stop = new AbortController();
  t.signal.addEventListener("abort", () => stop.abort());
  return stop;
}

/** Triggers a job, works until `isDone` returns true for its run, and returns the run. */
async function runOnce(
  t: TestContext,
  name: string,
  handler: JobHandler,
  options: Partial<JobOptions> = {},
  isDone = (firing: Firing) => !["queued", "running"].includes(firing.state),
): Promise<Firing> {
  // Without this route, only heartbeats can stop a job.
  const { url } = await proxy(t, node.url, ({ path }) =>
    /^\/v1\/leases\/[^/]+\?wait=/.test(path) ? [404, "not_found"] : undefined,
  );
  const app = application(name, url);
  app.job("job", { ...ON_REQUEST, ...options } as JobOptions, handler);
  await app.apply();
  const stop = stopper(t);
  const working = app.work({ signal: stop.signal, ttl: 6_000 });
  let firing = await client.request<Firing>("POST", "/v1/schedules/default/job/trigger", {});
  while (!isDone(firing)) {
    await sleep(20);
    firing = await client.request<Firing>("GET", `/v1/firings/${firing.id}`);
  }
  stop.abort();
  await working;
  // The next application cannot take it over.
  await app.schedules.delete("job");
  return firing;
}

test("no scheduled time is missed while the node restarts, and fencing tokens grow", LIMIT, async (t) => {
  const app = application("restart");
  const jobs: Job[] = [];
  let notify = () => {};
  app.job("tick", { every: "1s", overlap: "queue_all" }, (job) => {
    jobs.push(job);
    notify();
  });
  const runs = async (count: number) => {
    const expected = jobs.length + count;
    while (jobs.length < expected) await new Promise<void>((resolve) => (notify = resolve));
  };
  const stop = stopper(t);
  const running = app.run({ signal: stop.signal });
  await runs(3);
  await node.kill();
  await node.restart();
  await runs(5);
  stop.abort();
  await running;

  const times = [...new Set(jobs.map((job) => job.scheduledAt.getTime()))];
  const first = times[0] ?? 0;
  assert.deepEqual(
    times,
    times.map((_, index) => first + 1_000 * index),
  );
  const tokens = jobs.map((job) => job.fencingToken);
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => a - b),
  );
});

test("a job gets its payload, and its output is kept", LIMIT, async (t) => {
  const handler = (job: Job<{ full: boolean }>) => {
    job.log("full: %s", job.payload.full);
    return "done";
  };
  const firing = await runOnce(t, "output", handler as JobHandler, { payload: { full: true } });
  assert.equal(firing.state, "succeeded");
  assert.equal(firing.attempts[0]?.output, "full: true\ndone\n");
});

test("a job is tried again after an error", LIMIT, async (t) => {
  const handler = (job: Job) => {
    if (job.attempt === 1) throw new Error("the disk is full");
  };
  const options = { retry: { maxAttempts: 2, initial: "1ms" } };
  const firing = await runOnce(t, "retry", handler, options, ({ state }) => state === "succeeded");
  assert.equal(firing.attempts[0]?.error, "the disk is full");
  assert.match(firing.attempts[0]?.output ?? "", /campanile\.test\.js/, "the output has the stack");
});

test("a job is not tried again after a permanent error or its last attempt", LIMIT, async (t) => {
  const permanent = await runOnce(t, "permanent", () => {
    throw new PermanentError("no such customer");
  });
  assert.deepEqual([permanent.state, permanent.attempts.length], ["failed", 1]);
  const last = await runOnce(
    t,
    "last",
    () => {
      throw new RetryError("not yet", 1_000);
    },
    { retry: { maxAttempts: 1 } },
  );
  assert.deepEqual([last.state, last.attempts[0]?.error], ["failed", "not yet"]);
});

test("a job is stopped if its run is cancelled", LIMIT, async (t) => {
  let stopped: unknown;
  const firing = await runOnce(
    t,
    "cancel",
    async (job) => {
      await client.request("POST", `/v1/firings/${job.idempotencyKey}/cancel`, {});
      await sleep(30_000, undefined, { signal: job.signal }).catch(() => (stopped = job.signal.reason));
    },
    {},
    ({ state }) => stopped !== undefined && !["queued", "running"].includes(state),
  );
  assert.equal(firing.state, "cancelled");
  assert(stopped instanceof JobStopped && stopped.reason === "lease_lost");
});

test("a job is asked to stop if a newer run replaces it", LIMIT, async (t) => {
  const reasons: unknown[] = [];
  const firing = await runOnce(
    t,
    "replace",
    async (job) => {
      if (job.leased.kind !== "manual" || reasons.length > 0) return;
      const replacing = client.request("POST", "/v1/schedules/default/job/trigger", {});
      await sleep(30_000, undefined, { signal: job.signal }).finally(() => reasons.push(job.signal.reason));
      await replacing;
    },
    { overlap: "replace" },
  );
  assert.equal(firing.state, "cancelled");
  assert(reasons[0] instanceof JobStopped && reasons[0].reason === "cancelled");
});

test("a firing with a deadline shorter than the long poll runs each time", LIMIT, async (t) => {
  const app = application("deadline");
  const stop = stopper(t);
  const ids: string[] = [];
  // Each request for work waits three seconds for a lease of two seconds.
  app.job("short", { every: "3s", deadline: "2s" }, async (job) => {
    if (ids.push(job.idempotencyKey) === 3) stop.abort();
    await sleep(200, undefined, { signal: job.signal });
  });
  await app.run({ signal: stop.signal });
  const firings = await Promise.all(ids.map((id) => client.request<Firing>("GET", `/v1/firings/${id}`)));
  assert.deepEqual(
    firings.map((firing) => firing.state),
    ["succeeded", "succeeded", "succeeded"],
  );
});

test("apply deletes only jobs of the application that are not declared anymore", LIMIT, async () => {
  const other = application("other");
  other.job("other/job", ON_REQUEST, () => {});
  await other.apply();
  const old = application("shop");
  old.job("shop/old", ON_REQUEST, () => {});
  old.job("shop/kept", ON_REQUEST, () => {});
  await old.apply();
  const now = application("shop");
  now.job("shop/kept", ON_REQUEST, () => {});
  now.job("shop/new", { cron: "0 3 * * *", timeZone: "Europe/Berlin" }, () => {});
  const expected = { created: ["shop/new"], changed: [], unchanged: ["shop/kept"], pruned: ["shop/old"] };
  assert.deepEqual(await now.apply({ dryRun: true }), expected);
  assert.deepEqual(await now.apply(), expected);
  await client.request("GET", "/v1/schedules/other/job");
  await assert.rejects(client.request("GET", "/v1/schedules/shop/old"), { code: "not_found" });
});

test("an invalid job is rejected with its name and all errors", LIMIT, async () => {
  const app = application("invalid");
  app.job("nightly", { cron: "0 25 * * *", overlap: "skip", deadline: "soon" }, () => {});
  await assert.rejects(app.apply(), (error) => {
    assert(error instanceof ApiError);
    assert.equal(error.code, "invalid_schedule");
    assert.deepEqual(error.errors.map(({ pointer }) => pointer).sort(), [
      "default/nightly/deadline",
      "default/nightly/specs/0/cron",
    ]);
    return true;
  });
  assert.throws(() => app.job("default/nightly", ON_REQUEST, () => {}), /two jobs/);
  await assert.rejects(application("empty").apply(), /no job is declared/);
});

test("a job is stopped if no node renews its lease", LIMIT, async (t) => {
  const app = application("alone");
  const stop = stopper(t);
  let reason: unknown;
  app.job("alone", { every: "1s", overlap: "skip" }, async (job) => {
    await node.kill();
    await sleep(30_000, undefined, { signal: job.signal }).catch(() => (reason = job.signal.reason));
    stop.abort();
  });
  await app.run({ signal: stop.signal, ttl: 1_000 });
  assert(reason instanceof JobStopped && reason.reason === "expired");
});
