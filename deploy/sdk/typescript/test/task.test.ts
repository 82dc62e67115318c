/** Tests timers, schedules of tasks and batches, with a real node. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import type { Job } from "../src/index.js";
import { all, application, LIMIT, NEVER, proxy, start, until } from "./application.js";
import { Node } from "./node.js";

let node: Node;
before(async () => {
  node = await Node.start();
});
after(() => node.remove());

test("a timer that is set during the first apply fires with its key and payload", LIMIT, async (t) => {
  const app = application("fires", node.url);
  const jobs: Job<{ n: number }>[] = [];
  const task = app.task<{ n: number }>("remind", { payload: { n: 0 } }, (job) => void jobs.push(job));
  const stop = start(t, app);
  const keys = await Promise.all([task.later(0, { key: "a/b ü", payload: { n: 1 } }), task.at(new Date(0))]);
  await until(t, () => jobs.length === 2);
  await stop();
  const payloads = keys.map((key) => jobs.find((job) => job.timer === key)?.payload);
  assert.deepEqual(payloads, [{ n: 1 }, { n: 0 }]);
  assert.equal(await task.cancel("a/b ü"), false);
});

test("timers are moved, kept, read and cancelled without a worker", LIMIT, async () => {
  const app = application("keys", node.url);
  const task = app.task<number>("remind", {}, () => {});
  await assert.rejects(task.get("a"), { code: "not_found" });
  await app.apply();
  const at = new Date("2099-01-01T00:00:00.123Z");
  for (const key of ["..", "a+b &%/?#", "a"]) {
    await task.later("400d", { key, payload: 1 });
    await task.at(at, { key, payload: 2 });
    await task.later("1h", { key, payload: 3, ifAbsent: true });
    assert.deepEqual(await task.get(key), { key, at, payload: 2 });
  }
  assert.deepEqual([await task.cancel("a"), await task.cancel("a"), await task.get("a")], [true, false, undefined]);
  await task.laterMany(Array.from({ length: 1_200 }, (_, n) => ({ key: `many-${n}`, delay: "1h" })));
  assert.equal((await all(task.timers({ prefix: "many-" }))).length, 1_200);
  const twice = ["x", "y", "x"].map((key) => ({ key, at }));
  await assert.rejects(task.laterMany(twice), { status: 422 });
  assert.equal((await app.schedules.get("remind"))?.timers, 1_202);
});

test("calls at the same time share requests, and the changes of a key keep their order", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url);
  const app = application("batches", url);
  const task = app.task<string>("remind", {}, () => {});
  await app.apply();
  const sent = () => seen.splice(0).flatMap(({ path, body }) => (path.endsWith("/timers") ? body : []));
  await Promise.all(Array.from({ length: 1_200 }, (_, n) => task.later("1h", { key: `${n}` })));
  const sizes = sent().map((body) => JSON.parse(body).set.length);
  assert.deepEqual(sizes.sort(), [200, 500, 500]);
  await Promise.all(Array.from({ length: 10 }, () => task.later("1h", { payload: "x".repeat(25_000) })));
  assert.equal(sent().length, 5);
  const set = (payload: string) => task.later("1h", { key: "k", payload });
  const many = () => task.laterMany([{ key: "k", delay: "1h", payload: "many" }]);
  const results = await Promise.all([set("first"), task.cancel("k"), task.cancel("k"), many(), set("last")]);
  assert.deepEqual([results, (await task.get("k"))?.payload], [["k", true, false, ["k"], "k"], "last"]);
});

test("a bad call fails alone", LIMIT, async (t) => {
  const { url } = await proxy(t, node.url, ({ body }) =>
    body.includes("full") ? [409, "too_many_timers"] : undefined,
  );
  const app = application("bad", url);
  const task = app.task("remind", {}, () => {});
  await app.apply();
  const results = await Promise.allSettled([
    task.later("1h", { key: "a" }),
    task.later("soon"),
    task.later(-1),
    task.later("1h", { key: "ü".repeat(129) }),
    task.later("1h", { payload: "x".repeat(65_536) }),
    task.cancel("\ud800"),
    // Only the node refuses a year with six digits.
    task.at(new Date(8e15)),
    task.later("1h", { key: "b" }),
  ]);
  assert.deepEqual(
    results.map((result) => (result.status === "fulfilled" ? result.value : result.reason.name)),
    ["a", "RangeError", "RangeError", "RangeError", "RangeError", "TypeError", "ApiError", "b"],
  );
  const refused = assert.rejects(task.later("1h", { key: "full" }), { code: "too_many_timers" });
  assert.deepEqual(await Promise.all([refused, task.cancel("a")]), [undefined, true]);
});

test("a worker reports in batches, and takes no lease without room", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url);
  const app = application("drain", url);
  const keys: unknown[] = [];
  let [running, most] = [0, 0];
  const task = app.task("remind", {}, async (job) => {
    running += 1;
    most = Math.max(most, running);
    await sleep(1);
    running -= 1;
    keys.push(job.timer);
  });
  const stop = start(t, app, { concurrency: 20 });
  const set = await task.laterMany(Array.from({ length: 200 }, () => ({ delay: 0 })));
  await until(t, () => keys.length >= 200);
  await stop();
  assert.deepEqual(keys.sort(), set.sort());
  assert(most > 1 && most <= 20, `${most} at once`);
  const reports = seen.filter(({ path }) => path.includes("/settle"));
  assert.deepEqual(
    [...new Set(reports.map(({ path }) => path))],
    ["/v1/queues/drain/settle?namespace=drain&handler=remind"],
  );
  assert(reports.some(({ body }) => JSON.parse(body).reports.length > 1 && JSON.parse(body).lease?.max > 1));
  const status = (await app.schedules.get("remind"))?.raw.status as { running: number; queued: number };
  assert.deepEqual([status.running, status.queued], [0, 0]);
});

test("a schedule calls its task, inherits its options and survives an apply", LIMIT, async (t) => {
  const app = application("reports", node.url);
  const payloads: string[] = [];
  const options = { overlap: "queue_all", labels: { team: "a" } } as const;
  const report = app.task<string>("report", options, (job) => void payloads.push(job.payload));
  const { schedules } = app;
  const own = { ...NEVER, timeZone: "Asia/Tokyo", payload: "42", labels: { plan: "pro" } };
  const created = await schedules.create("report-42", report, own);
  assert.deepEqual([created.labels, created.raw.overlap], [{ plan: "pro", team: "a" }, "queue_all"]);
  assert.match(created.next[0]?.toISOString() ?? "", /-02-28T15:00:00/);
  await assert.rejects(schedules.create("report-42", report, own), { code: "already_exists" });
  // @ts-expect-error: the payload of the task is a text.
  await assert.rejects(schedules.put("report", report, { ...NEVER, payload: 42 }), /declares reports\/report;/);
  await assert.rejects(schedules.delete(".."), TypeError);
  assert.equal((await schedules.put("report-42", report, { ...own, payload: "43" })).payload, "43");
  assert.equal((await schedules.update("report-42", { payload: "44" })).payload, "44");

  const stop = start(t, app);
  assert.equal((await schedules.pause("report-42", { note: "holiday" })).state, "paused");
  const paused = await all(schedules.list({ namespace: "reports", labels: { team: "a" }, state: "paused" }));
  assert.deepEqual(
    paused.map(({ name }) => name),
    ["report-42"],
  );
  assert.equal((await schedules.resume("reports/report-42")).state, "active");
  assert.match((await schedules.trigger("report-42", { payload: "now" })).id, /^frg_/);
  const range = { after: new Date("2024-01-01"), until: new Date("2025-01-01"), maxInFlight: 1 };
  assert.equal((await schedules.backfill("report-42", range)).instants, 1);
  await until(t, () => payloads.length === 2);
  await stop();
  assert.deepEqual(payloads.sort(), ["44", "now"]);
  await schedules.delete("report-42");
  await schedules.delete("report-42");
  assert.equal(await schedules.get("report-42"), undefined);
});

test("a job is told its period", LIMIT, async (t) => {
  const app = application("period", node.url);
  const jobs: Job[] = [];
  const task = app.task("report", {}, (job) => void jobs.push(job));
  await app.schedules.put("hourly", task, NEVER);
  await app.schedules.update("hourly", { specs: [], after: ["load"], period: { every: "1h" } });
  await app.schedules.trigger("hourly");
  const stop = start(t, app);
  await until(t, () => jobs.length === 1);
  await stop();
  const from = Math.floor(Number(jobs[0]?.scheduledAt) / 3_600_000) * 3_600_000;
  assert.deepEqual(jobs[0]?.period, { from: new Date(from), until: new Date(from + 3_600_000) });
});
