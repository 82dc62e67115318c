/** Tests checkpoints, with a real node and in the test mode. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Campanile, type Job, RetryError } from "../src/index.js";
import { TestMode } from "../src/testing.js";
import { application, LIMIT, NEVER, progress, proxy, start, until } from "./application.js";
import { Node } from "./node.js";

let node: Node;
before(async () => {
  node = await Node.start();
});
after(() => node.remove());

test("the next attempt gets the last checkpoint, and another firing gets none", LIMIT, async (t) => {
  const app = application("resume", node.url);
  const seen: unknown[] = [];
  app.job("export", NEVER, async (job) => {
    seen.push(job.checkpoint);
    if (job.attempt > 1) return;
    await Promise.all([1, 2, 3].map((page) => job.saveCheckpoint({ page })));
    await job.saveCheckpoint(false);
    seen.push(job.checkpoint);
    throw new RetryError("again", 0);
  });
  const stop = start(t, app);
  for (let count = 0; count < 2; count += 1) {
    const firing = await app.schedules.trigger("export");
    await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
  }
  await stop();
  assert.deepEqual(seen, [undefined, false, false, undefined, false, false]);
});

const REFUSALS = [
  [403, "forbidden", { code: "forbidden" }],
  [409, "lease_lost", { name: "JobStopped", reason: "lease_lost" }],
] as const;
for (const [status, code, expected] of REFUSALS) {
  test(`saving rejects if the node answers ${code}`, LIMIT, async (t) => {
    const { url } = await proxy(t, node.url, ({ body }) =>
      body.includes('"checkpoint"') ? [status, code] : undefined,
    );
    const app = application(code, url);
    const saved = new Promise<[Job, Promise<void>]>((resolve) => {
      app.job("export", NEVER, (job) => {
        const saving = job.saveCheckpoint(1);
        resolve([job, saving]);
        return saving.catch(() => {});
      });
    });
    const stop = start(t, app);
    await app.schedules.trigger("export");
    const [job, saving] = await saved;
    await assert.rejects(saving, expected);
    assert.deepEqual([job.checkpoint, job.signal.aborted], [undefined, code === "lease_lost"]);
    await stop();
  });
}

test("the test mode passes checkpoints on, and rejects those that a node would", async () => {
  const app = new Campanile("memory");
  const task = app.task("count", {}, (job) => job.saveCheckpoint(Number(job.checkpoint ?? 0) + 1));
  app.task("invalid", {}, async (job) => {
    for (const value of [null, undefined, Number.NaN, 1n, "é".repeat(1_024)]) {
      await assert.rejects(job.saveCheckpoint(value), /at most 2048 bytes/);
    }
    await job.saveCheckpoint("é".repeat(1_023));
  });
  const mode = new TestMode(app);
  const { checkpoint } = await mode.run(task);
  assert.deepEqual([checkpoint, (await mode.run(task, undefined, { checkpoint })).checkpoint], [1, 2]);
  assert.equal((await mode.run("invalid")).error, undefined);
});
