/** Tests the test mode, and with it the output of functions. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Campanile, captureConsole, PermanentError, RetryError, type Task } from "../src/index.js";
import { TestMode } from "../src/testing.js";
import { all, LIMIT, NEVER } from "./application.js";

test("advance runs the due timers in order, also those that they set", LIMIT, async () => {
  const app = new Campanile("shop");
  const task: Task<number> = app.task<number>("remind", { payload: 0 }, async (job) => {
    if (job.timer === "b") await task.later("1m", { key: "again" });
    return [job.payload, job.scheduledAt.getTime() / 60_000];
  });
  const mode = new TestMode(app, { now: new Date(0) });
  await task.later("20m", { key: "a", payload: 1 });
  await task.later("1m", { key: "a", payload: 9, ifAbsent: true });
  await task.at(new Date(600_000), { key: "b", payload: 2 });
  await task.laterMany(["c", "d"].map((key) => ({ key, delay: "14d" })));
  assert.deepEqual([await task.cancel("c"), await task.cancel("c")], [true, false]);
  assert.deepEqual(await task.get("a"), { key: "a", at: new Date(1_200_000), payload: 1 });
  assert.deepEqual(
    (await all(task.timers())).map(({ key }) => key),
    ["b", "a", "d"],
  );
  const outputs = (await mode.advance("20m")).map(({ timer, output }) => `${timer} ${output}`);
  assert.deepEqual(outputs, ["b [2,10]\n", "again [0,11]\n", "a [1,20]\n"]);
  assert.deepEqual([mode.timers(task).map(({ key }) => key), mode.now], [["d"], new Date(1_200_000)]);
});

test("run returns the outcome of a job, and nothing reaches a cluster", LIMIT, async () => {
  const app = new Campanile("shop");
  app.job("nightly", NEVER, ({ payload }) => {
    if (payload) throw payload === "bad" ? new PermanentError("for good") : new Error("for now");
    return 1n;
  });
  const mode = new TestMode(app);
  const results = await Promise.all([undefined, "bad", "busy"].map((payload) => mode.run("nightly", payload)));
  const ends = results.map(({ outcome, error, output }) => `${outcome} ${error ?? output}`);
  assert.deepEqual(ends, ["succeeded 1n\n", "failed for good", "retry for now"]);
  assert.deepEqual(
    mode.jobs.map(({ name }) => name),
    ["nightly"],
  );
  await assert.rejects(mode.run("weekly"), /not declared/);
  await assert.rejects(app.apply(), /test mode/);
  await assert.rejects(app.schedules.pause("nightly"), /test mode/);
});

test("a captured console writes to the output of the job that calls it", LIMIT, async (t) => {
  const printed = t.mock.method(console, "warn", () => {});
  const app = new Campanile("shop");
  const task = app.task<string>("talk", {}, async ({ payload }) => {
    console.warn("%s starts", payload);
    await nextTurn();
    console.warn("%s ends", payload);
  });
  const mode = new TestMode(app);
  const restore = captureConsole();
  const results = await Promise.all([mode.run(task, "a"), mode.run(task, "b"), console.warn("outside")]);
  restore();
  assert.deepEqual([results[0].output, results[1].output], ["a starts\na ends\n", "b starts\nb ends\n"]);
  assert.deepEqual([printed.mock.callCount(), (await mode.run(task, "c")).output], [5, ""]);
});

test("schedules are kept in memory, and run calls their task", LIMIT, async () => {
  const app = new Campanile("shop");
  const report = app.task<string>("report", {}, ({ name, payload }) => `${name} for ${payload}`);
  const mode = new TestMode(app);
  await app.schedules.create("report-1", report, { ...NEVER, payload: "Grace" });
  await assert.rejects(app.schedules.create("report-1", report, NEVER), { code: "already_exists" });
  const stored = await app.schedules.put("report-1", report, { ...NEVER, payload: "Ada", labels: { plan: "pro" } });
  assert.deepEqual([stored.name, stored.state, stored.payload], ["report-1", "active", "Ada"]);
  assert.deepEqual(await app.schedules.get("report-1"), stored);
  assert.deepEqual(await all(app.schedules.list({ labels: { plan: "pro" } })), [stored]);
  assert.deepEqual(await all(app.schedules.list({ namespace: "other" })), []);
  assert.equal((await mode.run("report-1")).output, "default/report-1 for Ada\n");
  await app.schedules.delete("report-1");
  assert.equal(await app.schedules.get("report-1"), undefined);
});

test("RetryError takes each form of a duration, and checks it at once", () => {
  assert.deepEqual([new RetryError("busy", "10m").after, new RetryError("busy", 600_000).after], ["10m", "600000ms"]);
  for (const after of ["10 minutes", "", -1, Number.NaN]) {
    assert.throws(() => new RetryError("busy", after), { name: "RangeError", message: /not a duration.*busy/ });
  }
  // JavaScript can leave the wait out.
  assert.equal(Reflect.construct(RetryError, ["busy"]).after, undefined);
});

test("whatever a function throws becomes a report with a text", LIMIT, async () => {
  const errors = [
    Object.create(null),
    Object.assign(new PermanentError(), { message: 404 }),
    Object.assign(new Error(), { message: { status: 503 } }),
    Object.assign(new RetryError("busy", "1s"), { after: "soon" }),
  ];
  const app = new Campanile("shop");
  const task = app.task<number>("fail", {}, ({ payload }) => Promise.reject(errors[payload]));
  const mode = new TestMode(app);
  const results = await Promise.all(errors.map((_, index) => mode.run(task, index)));
  assert.deepEqual(
    results.map(({ outcome, error }) => `${outcome} ${typeof error}`),
    ["retry string", "failed string", "retry string", "retry string"],
  );
  assert.equal(results[3]?.error, "busy");
});

test("a generator and a schedule that cannot follow its task are refused", LIMIT, async () => {
  const app = new Campanile("shop");
  assert.throws(() => app.task("steps", {}, async function* () {}), /generator/);
  const report = app.task("report", {}, () => {});
  new TestMode(app);
  const follower = { ...NEVER, follow: true };
  await assert.rejects(app.schedules.put("other/ada", report, follower), /namespace of the task/);
  await assert.rejects(app.schedules.put("ada", report, { ...follower, more: { queue_limit: 3 } }), /own queue_limit/);
});

test("a job is told its time zone, and the last run that succeeded except for timers", LIMIT, async () => {
  const app = new Campanile("shop");
  const task = app.task<boolean>("export", {}, (job) => {
    job.log(job.lastSuccess?.getTime(), job.timeZone);
    if (job.payload) throw new Error("asked to fail");
  });
  const mode = new TestMode(app, { now: new Date(0) });
  const told = async (name: string, fails = false) => (await mode.run(name, fails)).output.split("\n")[0];
  assert.equal(await told("export"), "undefined UTC");
  await task.later("1m", { payload: false });
  await mode.advance("1h");
  assert.equal(await told("export", true), "0 UTC");
  assert.equal(await told("export"), "0 UTC");
  assert.equal(await told("export"), "3600000 UTC");
  for (let round = 0; round < 2; round += 1) {
    await app.schedules.put("c8", task, { cron: "0 3 * * *", timeZone: "Asia/Tokyo" });
    assert.equal(await told("c8"), "undefined Asia/Tokyo");
    await app.schedules.delete("c8");
  }
});
