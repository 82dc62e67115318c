/** Tests outages, cancellations and the list of workers, with a real node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, before, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, Client, type WorkOptions } from "../src/index.js";
import { Node } from "./node.js";

const NEVER = { cron: "0 0 29 2 *" };
const LIMIT = { timeout: 50_000 };
const QUIET = { info: () => {}, warn: () => {}, error: console.error };

let node: Node;
let client: Client;
before(async () => {
  node = await Node.start();
  client = new Client({ endpoints: [node.url] });
});
after(() => node.remove());

function application(name: string): Campanile {
  return new Campanile(name, { endpoints: [node.url], logger: QUIET });
}

/** Stores the jobs of an application and runs them. The returned function stops the worker, and waits for it. */
async function start(t: TestContext, app: Campanile, options: WorkOptions): Promise<() => Promise<void>> {
  await app.apply();
  const stop = new AbortController();
  t.signal.addEventListener("abort", () => stop.abort());
  const working = app.work({ ...options, signal: stop.signal });
  return () => {
    stop.abort();
    return working;
  };
}

/** Runs a schedule now, and returns the path of the firing. */
async function trigger(schedule: string): Promise<string> {
  return `/v1/firings/${(await client.request<{ id: string }>("POST", `/v1/schedules/${schedule}/trigger`, {})).id}`;
}

/** Waits until a firing has succeeded, and returns the outcomes of its attempts. */
async function outcomes(t: TestContext, firing: string): Promise<string[]> {
  for (;;) {
    const { state, attempts } = await client.request<{ state: string; attempts: { outcome: string }[] }>("GET", firing);
    if (state === "succeeded") return attempts.map(({ outcome }) => outcome);
    await sleep(20, undefined, { signal: t.signal });
  }
}

test("an outage stops only exclusive jobs, and loses no result", LIMIT, async (t) => {
  const app = application("outage");
  const names = ["short", "long", "exclusive-short", "exclusive-long"];
  const [started, mayEnd] = [new Set<string>(), new Set<string>()];
  for (const name of names) {
    app.job(`outage/${name}`, { ...NEVER, overlap: name.includes("exclusive") ? "skip" : "allow" }, async (job) => {
      started.add(name);
      while (!mayEnd.has(name) && !job.signal.aborted && !t.signal.aborted) await sleep(20);
    });
  }
  const stop = await start(t, app, { ttl: 3_000 });
  const firings = await Promise.all(names.map((name) => trigger(`outage/${name}`)));
  while (started.size < names.length) await sleep(20, undefined, { signal: t.signal });
  await node.kill();
  mayEnd.add("short").add("exclusive-short");
  // The length of the outage: more than the ttl, and than one request that reports a result.
  await sleep(11_000);
  await node.restart();
  await outcomes(t, firings[0] ?? "");
  mayEnd.add("long").add("exclusive-long");
  const ended = await Promise.all(firings.map((firing) => outcomes(t, firing)));
  assert.deepEqual(ended, [["succeeded"], ["succeeded"], ["succeeded"], ["timed_out", "succeeded"]]);
  await stop();
});

test("a cancellation arrives before the next heartbeat", LIMIT, async (t) => {
  const app = application("cancel");
  const signal = new Promise<AbortSignal>((started) => {
    app.job("cancel/job", NEVER, async (job) => {
      started(job.signal);
      await once(job.signal, "abort", { signal: t.signal });
    });
  });
  const stop = await start(t, app, { ttl: 3_600_000 });
  const firing = await trigger("cancel/job");
  const aborted = once(await signal, "abort");
  await client.request("POST", `${firing}/cancel`, {});
  const cancelled = performance.now();
  await aborted;
  assert(performance.now() - cancelled < 5_000);
  await stop();
});

test("a worker serves its namespaces, names its SDK and signs off", LIMIT, async (t) => {
  const app = application("teams");
  const catchUp = { mode: "latest", window: "1h", inQueue: true } as const;
  for (const namespace of ["a", "b", "c"]) app.job(`${namespace}/job`, { ...NEVER, catchUp }, () => {});
  const workers = async () => {
    const { items } = await client.request<{ items: { client: string }[] }>("GET", "/v1/workers?queue=teams");
    return items.map((worker) => worker.client);
  };
  const stop = await start(t, app, { namespaces: ["a", "b"] });
  const other = await trigger("c/job");
  for (const name of ["a/job", "b/job"]) await outcomes(t, await trigger(name));
  const { version } = JSON.parse(readFileSync(new URL("../../package.json", import.meta.url), "utf8"));
  assert.deepEqual(await workers(), [`campanile-typescript/${version}`]);
  await stop();
  assert.deepEqual(await workers(), []);
  assert.equal((await client.request<{ state: string }>("GET", other)).state, "queued");
  const stored = await client.request<{ catch_up: object }>("GET", "/v1/schedules/a/job");
  assert.deepEqual(stored.catch_up, { mode: "latest", window: "1h", in_queue: true });
});
