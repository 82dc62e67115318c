/** Tests the start and the shutdown of NestJS applications, with a real node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";

import { Global, Inject } from "@nestjs/common";
import { Cron } from "@nestjs/schedule";

import { Campanile } from "../../src/index.js";
import { currentJob } from "../../src/nestjs/index.js";
import { LIMIT, NEVER, progress, proxy, until } from "../application.js";
import { freeAddress, Node } from "../node.js";
import { create, gate, moduleOf, scheduling, start } from "./application.js";

const node = await Node.start();
after(() => node.remove());

for (const order of ["first", "last"]) {
  test(
    `as the ${order} import, the module works after all providers start and before any is destroyed`,
    LIMIT,
    async (t) => {
      const [events, mayEnd] = [[] as string[], gate()];
      const hooks = (name: string) => ({
        provide: name,
        inject: [Campanile],
        useFactory: (app: Campanile) => ({
          // The requests give a worker that has started the time to take a firing.
          async onApplicationBootstrap() {
            await until(t, async () => (await app.schedules.get("work")) !== undefined);
            if (name === "global") await app.schedules.trigger("work");
            for (let count = 0; count < 20; count += 1) await app.schedules.get("work");
            events.push("started");
          },
          onModuleDestroy: () => void events.push("destroyed"),
        }),
      });
      class Work {
        @Cron(NEVER.cron, { name: "work", waitForCompletion: true })
        async work(): Promise<void> {
          events.push("called");
          await mayEnd.opened;
          events.push("returned");
        }
      }
      const global = moduleOf({ providers: [hooks("global")] }, "Shared");
      Global()(global);
      const deep = moduleOf({ imports: [moduleOf({ providers: [hooks("deep"), Work] }, "Deep")] });
      const imports = [...scheduling(order, node.url), global, deep];
      const { nest, app } = await create(t, {
        imports: order === "first" ? imports : imports.reverse(),
        providers: [hooks("root")],
      });
      await until(t, () => events.includes("called"));
      const closed = nest.close();
      await until(t, () => app.health().state === "stopping");
      await app.schedules.get("work");
      mayEnd.open();
      await closed;
      assert.equal(events.join(), "started,started,started,called,returned,destroyed,destroyed,destroyed");
    },
  );
}

test("a provider can declare a task, and set its timer during the start", LIMIT, async (t) => {
  const keys: unknown[] = [];
  class Reminders {
    readonly #task;
    constructor(app: Campanile) {
      this.#task = app.task("remind", {}, (job) => void keys.push(job.timer));
    }
    onApplicationBootstrap = () => this.#task.later(0, { key: "ada" });
  }
  Inject(Campanile)(Reminders, undefined, 0);
  await create(t, { imports: scheduling("tasks", node.url), providers: [Reminders] });
  await until(t, () => keys.includes("ada"));
});

class Idle {
  @Cron(NEVER.cron) idle(): void {}
}

test("without a cluster, neither the start nor the close waits, and no timer stays", LIMIT, async (t) => {
  const imports = scheduling("absent", `http://${await freeAddress()}`);
  const timers = () => process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
  const before = timers();
  const { nest, app } = await create(t, { imports, providers: [Idle] });
  // Not even the first request has failed.
  assert.deepEqual(app.health(), { state: "starting", ok: false, running: 0, lastError: undefined });
  const request = t.mock.method(app.client, "request");
  const closing = performance.now();
  await nest.close();
  t.diagnostic(`closed in ${Math.round(performance.now() - closing)} ms`);
  assert(performance.now() - closing < 1_900, "the close has waited for the grace period of a claim");
  assert.deepEqual([request.mock.callCount(), timers()], [0, before]);
});

test("a rejection by the cluster is an error in the log and in the health", LIMIT, async (t) => {
  const lines: string[] = [];
  const { url } = await proxy(t, node.url, () => [401, "unauthorized"]);
  const { app } = await create(t, { imports: scheduling("denied", url, {}, lines), providers: [Idle] });
  await until(t, () => /error no scheduled method runs.*unauthorized/.test(lines.join()));
  assert.deepEqual([app.health().ok, app.health().lastError], [false, "unauthorized (unauthorized)"]);
});

test("with failOnRejection, a rejection fails the start, and an absent cluster only delays it", LIMIT, async (t) => {
  // A failed start cannot be closed, so this method must not have a running timer.
  class Off {
    @Cron(NEVER.cron, { disabled: true }) off(): void {}
  }
  const strict = (url: string) =>
    create(t, { imports: scheduling("strict", url, { failOnRejection: true }), providers: [Off] });
  for (const route of ["/deployments/", "/apply", "/lease"]) {
    const { url } = await proxy(t, node.url, ({ path }) => (path.includes(route) ? [403, "forbidden"] : undefined));
    await assert.rejects(strict(url), /forbidden/);
  }
  assert.equal((await strict(node.url)).app.health().state, "ready");
  assert.equal((await strict(`http://${await freeAddress()}`)).app.health().state, "starting");
});

test(
  "at a shutdown, a method that fails is tried again, and one that returns is not, however late",
  LIMIT,
  async (t) => {
    const [stopping, closed] = [gate(), gate()];
    class Work {
      @Cron(NEVER.cron, { name: "fails" })
      async fails(): Promise<void> {
        await stopping.opened;
        throw new Error("the pool is closed");
      }
      @Cron(NEVER.cron, { name: "interrupted" })
      async interrupted(): Promise<void> {
        await once(currentJob()?.signal ?? assert.fail(), "abort");
      }
      @Cron(NEVER.cron, { name: "abandoned" })
      abandoned(): Promise<void> {
        return closed.opened;
      }
    }
    const { nest, app } = await start(t, {
      imports: scheduling("late", node.url, { drainWithin: 1_000, delivery: "at_least_once" }),
      providers: [Work],
    });
    const [fails, ...returning] = await Promise.all([
      app.schedules.trigger("fails"),
      app.schedules.trigger("interrupted"),
      app.schedules.trigger("abandoned"),
    ]);
    await until(t, () => app.health().running === 3);
    const closing = nest.close();
    await until(t, () => app.health().state === "stopping");
    stopping.open();
    await closing;
    closed.open();
    for (const firing of returning) await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
    await until(t, async () => /^(waiting|queued),/.test(await progress(app, fails)));
  },
);
