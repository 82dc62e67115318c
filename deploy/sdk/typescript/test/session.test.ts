/** Tests the reconciliation and the confirmation of leases, with fake nodes. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";

import { Attempt } from "../src/attempt.js";
import { type InternalOptions, TRY_LIMIT } from "../src/client.js";
import { ApiError, Campanile, Client, type LeasedFiring, UnavailableError } from "../src/index.js";
import { leaseNow } from "../src/lease-clock.js";
import { Reporter, type Reservation } from "../src/reporter.js";
import { LeaseSession } from "../src/session.js";

const LIMIT = { timeout: 50_000 };
const QUIET = { info: () => {}, warn: () => {}, error: console.error };
const MINUTE = 60_000;
const LEASED = { schedule: "default/job", started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-02T03:00:00Z" };

function leases(...tokens: number[]): LeasedFiring[] {
  return tokens.map((token) => ({ ...LEASED, lease: `lse_${token}`, fencing_token: token }) as LeasedFiring);
}

function fakeClient(respond: (path: string, options: InternalOptions) => unknown): Client {
  const request = async (_method: string, path: string, _body: unknown, options: InternalOptions) => {
    const limit = options[TRY_LIMIT];
    if (limit) limit.triedAt = performance.now();
    // A loop of requests must not block the timeout of the test.
    await setImmediate();
    return respond(path, options);
  };
  return { request } as Client;
}

/** Returns a function that lets time pass on `performance.now()`. */
function jumping(t: TestContext): (millis: number) => void {
  const now = performance.now.bind(performance);
  let jumped = 0;
  t.mock.method(performance, "now", () => now() + jumped);
  return (millis) => {
    jumped += millis;
  };
}

/** Returns a session, and a function that runs a round with a list and returns the leases that it has requeued. */
function recorded() {
  let list = {};
  const requeued: unknown[] = [];
  const client = fakeClient((path) => (path.endsWith("/requeue") ? requeued.push(path.split("/")[3]) : list));
  const session = new LeaseSession(client, "shop", QUIET);
  session.isRecorded = true;
  const round = async (completeThrough: number, tokens: number[], grace?: number) => {
    list = { leases: leases(...tokens), complete_through: completeThrough };
    await session.reconcile(grace);
    return requeued.splice(0);
  };
  return { session, round };
}

async function serve(t: TestContext, listener: RequestListener): Promise<string[]> {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return [`127.0.0.1:${(server.address() as AddressInfo).port}`];
}

test("a lease is requeued after the grace period and then never starts, which doubles the period", async (t) => {
  const jump = jumping(t);
  const { session, round } = recorded();
  const [first, second] = [session.begin(), session.begin()];
  assert.deepEqual(await round(3, [1, 2]), []);
  session.end(first, leases(1));
  jump(1_000);
  assert.deepEqual(await round(3, [1, 2]), ["lse_2"]);
  assert.deepEqual(session.end(second, leases(2, 3)), leases(3));
  for (const expected of [[], [], ["lse_4"]]) {
    assert.deepEqual(await round(4, [1, 3, 4]), expected);
    jump(1_000);
  }
});

test("a list removes only the leases that its node knows", async () => {
  const { session, round } = recorded();
  session.end(session.begin(), leases(1, 2, 3));
  await round(2, [2]);
  assert.deepEqual(await round(3, [1, 2, 3], 0), ["lse_1"]);
});

test("a full session takes a new id, and ignores the list of the old one", async () => {
  const { session, round } = recorded();
  const old = session.begin();
  const pending = round(1, [1], 0);
  for (let token = 0; token <= 100_000; token += 1) session.end(session.begin(), leases(token));
  assert.deepEqual(await pending, []);
  assert.notEqual(session.begin().sessionId, old.sessionId);
});

test("a round neither begins nor ends an outage, and the next follows as usual after a rejection", LIMIT, async (t) => {
  let status = 503;
  const body = '{"code": "no", "leases": []}';
  const client = new Client({ endpoints: await serve(t, (_, response) => response.writeHead(status).end(body)) });
  const session = new LeaseSession(client, "shop", QUIET);
  session.isRecorded = true;
  assert.deepEqual([await session.reconcile(), client.outage], [2_000, undefined]);
  await assert.rejects(client.request("GET", "/v1/x", undefined, { timeout: 200 }));
  status = 200;
  assert.deepEqual([await session.reconcile(), Boolean(client.outage)], [2_000, true]);
  status = 403;
  assert.deepEqual([await session.reconcile(), Boolean(client.outage)], [2_000, true]);
});

for (const isRecorded of [true, false]) {
  const name = isRecorded ? "requeues while it is full, and before it signs off" : "requeues nothing without a session";
  test(`a worker ${name}`, LIMIT, async (t) => {
    const listed = new Set([1, 2]);
    const seen: string[] = [];
    const endpoints = await serve(t, ({ url = "", method }, response) => {
      const [, , , id = "", verb] = url.split(/[/?]/);
      seen.push(verb === "requeue" ? id : `${method} ${verb}`);
      if (isRecorded) response.setHeader("campanile-session", "true");
      if (verb === "requeue") listed.delete(Number(id.slice(4)));
      if (verb === "lease") return response.end(JSON.stringify(leases(1)));
      const settled = [{ state: "succeeded" }];
      if (verb === "settle") return response.end(JSON.stringify({ settled, lost: [], leases: [] }));
      return response.end(JSON.stringify({ leases: leases(...listed), complete_through: 9 }));
    });
    const stop = new AbortController();
    const app = new Campanile("app", { endpoints, logger: QUIET });
    app.job("job", { every: "1m" }, async () => {
      while (isRecorded && listed.has(2)) await sleep(20, undefined, { signal: t.signal });
      listed.add(3);
      stop.abort();
    });
    await app.work({ concurrency: 1, signal: stop.signal });
    const expected = isRecorded ? ["lse_2", "lse_3", "DELETE workers"] : ["DELETE workers"];
    assert.deepEqual(
      seen.filter((request) => /lse_|DELETE/.test(request)),
      expected,
    );
    assert.equal(seen.includes("GET sessions"), isRecorded);
  });
}

const OUTAGE = new UnavailableError("no node responds");

/** The first heartbeat takes `minutes`, and then has the result `first`. Later ones succeed. */
const CONFIRMATIONS = [
  { name: "is confirmed", first: {}, expected: ["starting", "job", "succeeded"] },
  { name: "is confirmed slowly", first: {}, minutes: 50, expected: ["starting", "starting", "job", "succeeded"] },
  { name: "meets an outage", first: OUTAGE, minutes: 120, expected: ["starting", "starting", "job", "succeeded"] },
  { name: "is lost", first: new ApiError(409, "lease_lost", "ended"), expected: ["starting", "requeue"] },
  { name: "is replaced", first: { stop: true }, expected: ["starting", "requeue"] },
  {
    name: "is replaced without a session",
    first: { stop: true },
    isUnrecorded: true,
    expected: ["starting", "requeue"],
  },
  { name: "nears its deadline", first: {}, minutes: 9, deadline: "03:10", expected: ["starting", "requeue"] },
  { name: "meets an outage at a shutdown", first: OUTAGE, isStopping: true, expected: ["starting", "requeue"] },
];

for (const { name, first, minutes = 0, deadline = "23:00", isUnrecorded, isStopping, expected } of CONFIRMATIONS) {
  test(`a late lease that ${name} leads to: ${expected.join(", ")}`, LIMIT, async (t) => {
    const jump = jumping(t);
    const seen: unknown[] = [];
    const client = fakeClient((path, { headers }) => {
      seen.push(headers?.prefer ?? path.split("/")[4]);
      if (seen.length > 1) return {};
      jump(minutes * MINUTE);
      return first instanceof Error ? Promise.reject(first) : first;
    });
    const session = new LeaseSession(client, "shop", QUIET);
    session.isRecorded = !isUnrecorded;
    const leased = { ...leases(1)[0], deadline: `2026-12-01T${deadline}:00Z`, may_outlive_lease: true } as LeasedFiring;
    const settle = async (_: string, report: object) => {
      seen.push((report as { outcome: string }).outcome);
      return { state: "ended" };
    };
    const sent = leaseNow() - 30 * MINUTE;
    const attempt = new Attempt(client, leased, QUIET, 60 * MINUTE, sent, settle, false, true, session);
    await attempt.run(() => void seen.push("job"), isStopping ? AbortSignal.abort() : t.signal);
    await setImmediate();
    assert.deepEqual(seen, expected);
  });
}

test("the first limit of a report is twice the duration of the last one", async (t) => {
  const jump = jumping(t);
  const durations = [4_000, 100_000, 0, 0];
  const limits: number[] = [];
  const client = fakeClient((_, options) => {
    limits.push(Math.round((options[TRY_LIMIT]?.current ?? 0) / 2_000) * 2);
    jump(durations.shift() ?? 0);
    return { settled: [{}], lost: [], leases: [] };
  });
  const reservation = { path: () => "", fill: () => {} } as unknown as Reservation;
  const reporter = new Reporter(client, () => reservation, t.signal, 1);
  for (const body of [{}, { refused: true }, {}, {}]) await reporter.settle("lse_1", body, 12_000);
  assert.deepEqual(limits, [2, 8, 30, 2]);
});
