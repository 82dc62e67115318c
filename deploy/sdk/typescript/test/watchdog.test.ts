/** Tests jobs that block the event loop, with a fake node in another thread. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Worker as Thread } from "node:worker_threads";

import { Campanile, type Job } from "../src/index.js";
import { LIMIT, NEVER, QUIET } from "./application.js";

const TTL = 3_000;
/** The heartbeats of the thread, at most five in each ttl, after which a lease has outlasted its first end. */
const HEARTBEATS = 7;

/** Grants two leases that their jobs may not outlive, counts their heartbeats, and passes on each report. */
const NODE = `
  const { parentPort, workerData: heartbeats } = require("node:worker_threads");
  const times = { started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-02T03:00:00Z" };
  const leases = [0, 1].map((index) => ({ ...times, schedule: "default/job", lease: "lse_" + index, payload: index }));
  const server = require("node:http").createServer(async (request, response) => {
    const { reports = [] } = JSON.parse((await require("node:stream/consumers").text(request)) || "{}");
    const [, index] = /lse_(\\d).heartbeat/.exec(request.url) ?? [];
    if (index) Atomics.add(heartbeats, index, 1);
    for (const { outcome } of reports) parentPort.postMessage(outcome);
    const body = request.url.includes("/lease?") ? leases.splice(0) : { settled: reports, lost: [], leases: [] };
    response.writeHead(200, { "campanile-applied-index": "1", "content-type": "application/json" });
    response.end(JSON.stringify(body));
  });
  server.listen(0, "127.0.0.1", () => parentPort.postMessage(server.address().port));`;

/** Runs the two jobs, and returns their outcomes. The first calls `block` with the heartbeats of both leases. */
async function outcomes(t: TestContext, block: (heartbeats: Int32Array) => unknown): Promise<unknown[]> {
  const heartbeats = new Int32Array(new SharedArrayBuffer(8));
  const node = new Thread(NODE, { eval: true, workerData: heartbeats });
  t.after(() => node.terminate());
  const [port] = await once(node, "message");
  const stop = new AbortController();
  const reported: unknown[] = [];
  node.on("message", (outcome) => reported.push(outcome) === 2 && stop.abort());
  const app = new Campanile("app", { endpoints: [`127.0.0.1:${port}`], logger: QUIET });
  app.job("job", NEVER, async ({ payload, signal }: Job) => {
    if (payload === 0) await block(heartbeats);
    // The worker's overdue timers come first, and must not take the lease for expired.
    await sleep(1, undefined, { signal });
  });
  await app.work({ ttl: TTL, signal: AbortSignal.any([stop.signal, t.signal]) });
  return reported;
}

/** Blocks for a moment, and returns true if each lease has had enough heartbeats. */
function blockBriefly(heartbeats: Int32Array, until: number, millis: number): boolean {
  assert.ok(performance.now() < until, "the heartbeats are missing");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis);
  return heartbeats.every((_, index) => Atomics.load(heartbeats, index) >= HEARTBEATS);
}

test("a job that blocks beyond the ttl keeps its lease, and that of a job which has not started", LIMIT, async (t) => {
  const until = performance.now() + LIMIT.timeout / 2;
  const block = (heartbeats: Int32Array) => {
    while (!blockBriefly(heartbeats, until, 10));
  };
  assert.deepEqual(await outcomes(t, block), ["succeeded", "succeeded"]);
});

test("a job that blocks again after each turn of the event loop keeps its lease", LIMIT, async (t) => {
  const until = performance.now() + LIMIT.timeout / 2;
  const block = async (heartbeats: Int32Array) => {
    while (!blockBriefly(heartbeats.subarray(0, 1), until, TTL / 3)) await setImmediate();
  };
  assert.deepEqual(await outcomes(t, block), ["succeeded", "succeeded"]);
});
