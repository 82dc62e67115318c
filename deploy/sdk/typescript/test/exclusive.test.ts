/** Tests an exclusive lease that arrives while the function of an earlier one still runs, with a fake node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";

import { Campanile, type Job } from "../src/index.js";
import { LIMIT, NEVER, QUIET, until } from "./application.js";

const LEASED = {
  schedule: "default/job",
  started_at: "2026-12-01T03:00:00Z",
  deadline: "2026-12-02T03:00:00Z",
  may_outlive_lease: true,
  exclusive: true,
};
const LOST = [409, { code: "lease_lost" }] as const;

/** Returns a worker that still runs the function of `lse_1`, although that lease is lost. */
async function overrun(t: TestContext) {
  const state = {
    leases: [{ ...LEASED, lease: "lse_1", firing: "frg_1" }],
    /** The response to the requests that keep `lse_2`. */
    second: [200, {}] as readonly [number, object],
    holdsReports: false,
    mayReturn: false,
    isLost: false,
  };
  const paths: string[] = [];
  const reports: { outcome: string; error: string; refused?: true }[] = [];
  const starts: string[] = [];
  const respond = async (path: string, body: string): Promise<readonly [number, object]> => {
    paths.push(path);
    if (path.endsWith("/lease")) return [200, state.leases.splice(0)];
    if (path.endsWith("/requeue")) return [200, {}];
    if (!path.endsWith("/settle")) return path.includes("lse_1") ? LOST : state.second;
    const sent = JSON.parse(body);
    reports.push(...(sent.reports ?? [sent]));
    await until(t, () => !state.holdsReports);
    return [200, { settled: [{}], lost: [], leases: [] }];
  };
  const server = createServer(async (request, response) => {
    const [status, body] = await respond(request.url?.split("?")[0] ?? "", await text(request)).catch(() => LOST);
    response.writeHead(status).end(JSON.stringify(body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const warn = (line: string) => {
    state.isLost ||= line.includes("the lease is lost");
  };
  const endpoints = [`127.0.0.1:${(server.address() as AddressInfo).port}`];
  const app = new Campanile("app", { endpoints, logger: { ...QUIET, warn } });
  const work = async ({ idempotencyKey }: Job) => {
    starts.push(idempotencyKey);
    await until(t, () => state.mayReturn || idempotencyKey !== "frg_1");
  };
  for (const name of ["job", "other"]) app.job(name, NEVER, work);
  const stop = new AbortController();
  const working = app.work({ ttl: 3_000, signal: stop.signal });
  t.after(async () => {
    Object.assign(state, { mayReturn: true, holdsReports: false });
    stop.abort();
    await working;
    server.close().closeAllConnections();
  });
  await until(t, () => state.isLost);
  const count = (verb: string) => paths.filter((path) => path === `/v1/leases/lse_2/${verb}`).length;
  const grant = (fields = {}) => state.leases.push({ ...LEASED, lease: "lse_2", firing: "frg_2", ...fields });
  const nextHeartbeat = (before = count("heartbeat")) => until(t, () => count("heartbeat") > before);
  return { state, reports, starts, stop, count, grant, nextHeartbeat };
}

test("a lease is kept until the late success is reported, and is then requeued", LIMIT, async (t) => {
  const { state, reports, starts, count, grant, nextHeartbeat } = await overrun(t);
  grant();
  await nextHeartbeat();
  Object.assign(state, { mayReturn: true, holdsReports: true });
  await until(t, () => reports.length > 0);
  await nextHeartbeat();
  assert.equal(count("requeue"), 0);
  state.holdsReports = false;
  await until(t, () => count("requeue") > 0);
  assert.deepEqual([starts, new Set(reports.map(({ outcome }) => outcome))], [["frg_1"], new Set(["succeeded"])]);
});

test("a lease starts while the report of an earlier one is under way", LIMIT, async (t) => {
  const { state, reports, starts, grant } = await overrun(t);
  Object.assign(state, { mayReturn: true, holdsReports: true });
  await until(t, () => reports.length > 0);
  grant();
  await until(t, () => starts.includes("frg_2"));
});

for (const fields of [{ exclusive: false }, { schedule: "default/other" }]) {
  test(`a lease with ${JSON.stringify(fields)} starts beside the function`, LIMIT, async (t) => {
    const { starts, grant } = await overrun(t);
    grant(fields);
    await until(t, () => starts.includes("frg_2"));
  });
}

test("a lease is refused if the function hangs", LIMIT, async (t) => {
  const { reports, starts, grant, nextHeartbeat } = await overrun(t);
  grant();
  await nextHeartbeat();
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 30_000);
  await until(t, () => reports.length > 0);
  assert.deepEqual([starts, reports[0]?.outcome, reports[0]?.refused], [["frg_1"], "retry", true]);
  assert.match(reports[0]?.error ?? "", /frg_1.*restart the process/);
});

for (const [name, response] of Object.entries({ lost: LOST, cancelled: [200, { stop: true }], shutdown: undefined })) {
  test(`a waiting lease goes back without a report: ${name}`, LIMIT, async (t) => {
    const { state, reports, starts, stop, count, grant, nextHeartbeat } = await overrun(t);
    grant();
    await nextHeartbeat();
    if (response) Object.assign(state, { second: response });
    else stop.abort();
    await until(t, () => count("requeue") > 0);
    assert.deepEqual([starts, reports], [["frg_1"], []]);
  });
}
