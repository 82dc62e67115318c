/** Tests the outcome of a function that returns, with a server that has fixed answers. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempt } from "../src/attempt.js";
import { Client, type LeasedFiring } from "../src/index.js";

const LEASED = { started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-01T04:00:00Z", may_outlive_lease: true };
const QUIET = { info: () => {}, warn: () => {}, error: console.error };

/** `status` and `body` answer the request that waits for a cancellation. With `isLate`, no success is accepted. */
const CASES = [
  { name: "without a stop", status: 404, body: { code: "not_found" }, expected: "succeeded" },
  { name: "after the loss of its lease", status: 409, body: { code: "lease_lost" }, expected: "cancelled" },
  { name: "after it was replaced", status: 200, body: { stop: true }, expected: "succeeded" },
  { name: "after it was replaced, too late", status: 200, body: { stop: true }, isLate: true, expected: "cancelled" },
];

describe("a function that returns", { concurrency: true }, () => {
  for (const { name, status, body, isLate, expected } of CASES) {
    test(`${name} has the outcome ${expected}`, { timeout: 50_000 }, async (t) => {
      // A busy machine can make the client repeat a report, with the same key.
      const outcomes = new Map<string, string>();
      const server = createServer(async (request, response) => {
        if (request.method === "GET") return response.writeHead(status).end(JSON.stringify(body));
        const { outcome } = JSON.parse(await text(request));
        if (isLate && outcome === "succeeded") return response.writeHead(503).end();
        if (outcome) outcomes.set(`${request.headers["idempotency-key"]} ${outcome}`, outcome);
        return response.end("{}");
      });
      await once(server.listen(0, "127.0.0.1"), "listening");
      t.after(() => server.close().closeAllConnections());
      const client = new Client({ endpoints: [`127.0.0.1:${(server.address() as AddressInfo).port}`] });
      const attempt = new Attempt(client, LEASED as LeasedFiring, QUIET, 3_000, performance.now());
      await attempt.run(({ signal }) => sleep(3_000, undefined, { signal }).catch(() => {}), t.signal);
      assert.deepEqual([...outcomes.values()], [expected]);
    });
  }
});

test("a job succeeds if each heartbeat and report takes longer than its first limit", {
  timeout: 50_000,
}, async (t) => {
  const seen: string[] = [];
  const server = createServer(async (request, response) => {
    if (request.method === "GET") return response.writeHead(404).end('{"code": "not_found"}');
    const { ttl, outcome } = JSON.parse(await text(request));
    await sleep(outcome ? 2_000 : 1_200);
    if (response.destroyed) return;
    seen.push(ttl ?? outcome);
    return response.end("{}", () => server.emit("responded"));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const client = new Client({ endpoints: [`127.0.0.1:${(server.address() as AddressInfo).port}`] });
  const leased = { ...LEASED, may_outlive_lease: false } as LeasedFiring;
  const attempt = new Attempt(client, leased, QUIET, 6_000, performance.now());
  await attempt.run(async () => void (await once(server, "responded")), t.signal);
  assert.deepEqual(seen, ["6000ms", "succeeded"]);
});

test("a short job creates no error for an abort", async (t) => {
  const abort = t.mock.method(AbortController.prototype, "abort");
  const settle = async () => ({ state: "succeeded" });
  const client = {} as Client;
  const attempt = new Attempt(client, LEASED as LeasedFiring, QUIET, 3_600_000, performance.now(), settle);
  await attempt.run(() => {}, t.signal);
  const withoutReason = abort.mock.calls.filter((call) => call.arguments[0] === undefined);
  assert.deepEqual(withoutReason, []);
});
