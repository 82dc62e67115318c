/** Tests that a method is not called twice when its lease is at risk, with a real node. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Cron } from "@nestjs/schedule";

import { currentJob } from "../../src/nestjs/index.js";
import { NEVER, progress, proxy, until } from "../application.js";
import { Node } from "../node.js";
import { gate, scheduling, start } from "./application.js";

const LIMIT = { timeout: 100_000 };
const TTL = 4_000;

const node = await Node.start();
after(() => node.remove());

/** Returns a provider with an exclusive method, and the attempts that have called it. */
function exclusive(work: () => unknown) {
  const attempts: unknown[] = [];
  class Work {
    @Cron(NEVER.cron, { name: "work", waitForCompletion: true })
    async work(): Promise<void> {
      attempts.push(currentJob()?.attempt);
      await work();
    }
  }
  return { attempts, providers: [Work] };
}

test("a method keeps its lease through an outage, and one that returns in it has succeeded", LIMIT, async (t) => {
  const cases = await Promise.all(
    ["during", "after"].map(async (name) => {
      const mayEnd = gate();
      const { attempts, providers } = exclusive(() => mayEnd.opened);
      const { app } = await start(t, { imports: scheduling(name, node.url, { ttl: TTL }), providers });
      const firing = await app.schedules.trigger("work");
      await until(t, () => attempts.length > 0);
      return { app, firing, mayEnd };
    }),
  );
  await node.kill();
  // The length of the outage.
  await sleep(TTL * 1.5);
  cases[0]?.mayEnd.open();
  await node.restart();
  for (const { app, firing, mayEnd } of cases) {
    mayEnd.open();
    await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
    assert.equal(await progress(app, firing), "succeeded,succeeded");
  }
});

for (const ttl of [8_000, "auto"] as const) {
  test(`a method that blocks the event loop for longer than the ttl ${ttl} keeps its lease`, LIMIT, async (t) => {
    const { providers } = exclusive(() => execFileSync("sleep", ["12"]));
    const { app } = await start(t, { imports: scheduling(`blocked-${ttl}`, node.url, { ttl }), providers });
    const firing = await app.schedules.trigger("work");
    await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
    assert.equal(await progress(app, firing), "succeeded,succeeded");
  });
}

test("a replica that gets the next attempt of its own call does not call the method again", LIMIT, async (t) => {
  const { url } = await proxy(t, node.url, ({ path }) =>
    path.endsWith("/heartbeat") && isCutOff ? [503, "no_quorum"] : undefined,
  );
  let isCutOff = false;
  const mayEnd = gate();
  const { attempts, providers } = exclusive(() => {
    isCutOff = true;
    return mayEnd.opened;
  });
  const imports = scheduling("cut", url, { ttl: TTL, delivery: "at_least_once" });
  const { app } = await start(t, { imports, providers });
  const firing = await app.schedules.trigger("work");
  await until(t, () => app.health().running === 2);
  isCutOff = false;
  mayEnd.open();
  await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
  assert.deepEqual(attempts, [1]);
});
