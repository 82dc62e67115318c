/** Tests how many requests a worker has in flight, with a server that answers when the test says so. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile } from "../src/index.js";

const LIMIT = { timeout: 50_000 };
const QUIET = { info: () => {}, warn: () => {}, error: console.error };
const LEASED = { schedule: "default/job", started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-01T04:00:00Z" };

interface Held {
  readonly body: { max?: number; wait?: string; reports?: unknown[] };
  readonly response: ServerResponse;
}

/** Runs a worker until the test ends. Returns a function that waits for requests, which the test must answer. */
async function start(t: TestContext, concurrency: number): Promise<(count: number) => Promise<Held[]>> {
  // A busy machine can make the client repeat a request, with the same key.
  const held = new Map<unknown, Held>();
  const server = createServer(async (request, response) => {
    if (request.method === "POST") {
      held.set(request.headers["idempotency-key"], { body: (await json(request)) as Held["body"], response });
    } else {
      response.writeHead(404).end();
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const endpoints = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  const app = new Campanile("app", { endpoints, logger: QUIET });
  app.job("job", { every: "1m" }, () => {});
  const stop = new AbortController();
  const working = app.work({ concurrency, drainWithin: 0, signal: stop.signal });
  t.after(async () => {
    stop.abort();
    await working;
    server.close().closeAllConnections();
  });
  return async (count) => {
    while (held.size < count) await sleep(20, undefined, { signal: t.signal });
    return [...held.values()];
  };
}

for (const [concurrency, asked] of [
  [10, [10]],
  [350, [100, 100, 100]],
  [5_000, Array(10).fill(100)],
] as const) {
  test(`a request waits for each 100 of ${concurrency} slots, at least 1 and at most 10`, LIMIT, async (t) => {
    const requests = await start(t, concurrency);
    const maxima = (await requests(asked.length)).map(({ body }) => body.max);
    assert.deepEqual(maxima, asked);
  });
}

test("several requests end before their leases need a heartbeat", LIMIT, async (t) => {
  const requests = await start(t, 200);
  for (const { response } of await requests(2)) response.end("[]");
  assert.equal((await requests(3))[2]?.body.wait, "15000ms");
});

test("a batch of reports is in flight for each 100 slots", LIMIT, async (t) => {
  const requests = await start(t, 500);
  for (const { response } of await requests(5)) response.end(JSON.stringify(Array(100).fill(LEASED)));
  const sizes = (await requests(10)).slice(5).map(({ body }) => body.reports?.length);
  assert.deepEqual(sizes, [100, 100, 100, 100, 100]);
});
