/** Tests the requests of a worker, with a server that answers when the test says so. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, type WorkOptions } from "../src/index.js";

const LIMIT = { timeout: 50_000 };
const QUIET = { info: () => {}, warn: (_: string) => {}, error: console.error };
const LEASED = { schedule: "default/job", started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-01T04:00:00Z" };

interface Held {
  readonly body: { max?: number; ttl?: string; wait?: string; reports?: unknown[]; error?: string; refused?: boolean };
  readonly response: ServerResponse;
}

/** Runs a worker until the test ends. Returns a function that waits for requests, which the test must answer. */
async function start(
  t: TestContext,
  concurrency: number,
  options: WorkOptions = {},
  logger = QUIET,
): Promise<(count: number) => Promise<Held[]>> {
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
  const app = new Campanile("app", { endpoints, logger });
  app.job("job", { every: "1m" }, () => {});
  const stop = new AbortController();
  const working = app.work({ ...options, concurrency, drainWithin: 0, signal: stop.signal });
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

test("a worker asks again without a pause, and warns once each time that its name is shared", LIMIT, async (t) => {
  const warnings: string[] = [];
  const requests = await start(t, 1, {}, { ...QUIET, warn: (message) => void warnings.push(message) });
  const preferences = new Set<unknown>();
  // With a pause after each, these requests would take longer than the limit of the test.
  for (let index = 0; index < 60; index += 1) {
    const { response } = (await requests(index + 1))[index] as Held;
    preferences.add(response.req.headers.prefer);
    if ([1, 2, 4].includes(index)) response.setHeader("campanile-shared-name", "true");
    response.setHeader("preference-applied", "ask-again").end("[]");
  }
  assert.match([...preferences].join("\n"), /^include-owned, ask-again, process=[\w-]+$/);
  assert.equal(warnings.filter((message) => message.includes("same name")).length, 2);
});

test("an automatic ttl asks for a short lease, and waits long", LIMIT, async (t) => {
  const requests = await start(t, 1, { ttl: "auto" });
  for (const { response } of await requests(1)) response.end("[]");
  const { body } = (await requests(2))[1] as Held;
  assert.deepEqual([body.ttl, body.wait], ["6000ms", "20000ms"]);
});

test("a job without a function is refused alone", LIMIT, async (t) => {
  const requests = await start(t, 1, { ttl: 3_600_000 });
  const leased = { ...LEASED, lease: "lse_1", schedule: "default/other" };
  for (const { response } of await requests(1)) response.end(JSON.stringify([leased]));
  const first = (await requests(2))[1] as Held;
  assert.deepEqual([first.response.req.url, first.body.refused], ["/v1/leases/lse_1/settle", true]);
  first.response.end("{}");
});
