/** Tests the test mode, and with it the output of functions. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Campanile, captureConsole, PermanentError, type Task } from "../src/index.js";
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
  await assert.rejects(app.schedules.get("nightly"), /test mode/);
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
