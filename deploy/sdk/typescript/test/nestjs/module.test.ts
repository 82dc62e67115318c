/** Tests the module in real NestJS applications, with a real node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";

import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from "@nestjs/schedule";
import { CronJob, CronTime } from "cron";

import { Campanile, RetryError } from "../../src/index.js";
import { CampanileModule, type CampanileModuleOptions, currentJob } from "../../src/nestjs/index.js";
import { all, LIMIT, NEVER, progress, proxy, QUIET, until } from "../application.js";
import { Node } from "../node.js";
import { create, moduleOf, scheduling, start } from "./application.js";

const node = await Node.start();
after(() => node.remove());

class Jobs {
  readonly calls: (string | undefined)[] = [];

  @Cron(NEVER.cron, { name: "leap day", utcOffset: 120, waitForCompletion: true })
  report(): void {
    this.calls.push(currentJob()?.idempotencyKey);
  }

  @Cron(NEVER.cron, { timeZone: "UTC" })
  async fail(): Promise<void> {
    throw new Error("the disk is full");
  }

  @Cron("* * * * * *", { disabled: true, timeZone: "UTC" })
  off(): void {}

  @Interval(2_000_000_000)
  poll(): void {}

  @Interval("cache", 1_000_500)
  refresh(): void {}

  @Timeout("warm", 1_000_000)
  warm(): void {}
}

test(
  "the cluster gets all methods but the local ones, in any order of imports and beside any provider",
  LIMIT,
  async (t) => {
    for (const name of ["first", "last"]) {
      const imports = scheduling(name, node.url, { local: ["cache"] }).reverse();
      const values = ["https://example.com", 8080, true, null, Symbol(), Object.create(null)];
      const providers = [
        Jobs,
        { provide: "alias", useExisting: Jobs },
        ...values.map((useValue, index) => ({ provide: `value-${index}`, useValue })),
      ];
      const { nest, app } = await start(t, { imports: name === "first" ? imports : imports.reverse(), providers });
      const schedules = await all(app.schedules.list({ namespace: name }));
      assert.deepEqual(
        schedules.map(({ name, state, raw }) => `${name} ${state} ${raw.overlap}`),
        ["Jobs.fail active auto", "Jobs.off paused auto", "Jobs.poll active auto", "leap-day active skip"],
      );
      for (const { raw } of schedules) {
        assert.equal(raw.delivery, "at_most_once");
        assert.deepEqual(raw.catch_up, { mode: "latest", window: "unlimited", in_queue: true });
      }
      assert.match(schedules[3]?.next[0]?.toISOString() ?? "", /-02-28T22:00/);
      const registry = nest.get(SchedulerRegistry);
      assert.deepEqual(
        [[...registry.getCronJobs().keys()], registry.getIntervals(), registry.getTimeouts()],
        [["leap day", "Jobs.fail", "Jobs.off"], ["cache", "Jobs.poll"], ["warm"]],
      );
      assert.equal((await app.schedules.resume("Jobs.off")).state, "active");
    }
  },
);

test("a method that runs every second and succeeds logs nothing for its runs, as in NestJS", LIMIT, async (t) => {
  class Ticking {
    @Cron("* * * * * *", { timeZone: "UTC" })
    tick(): void {}
  }
  const lines: string[] = [];
  const log = (line: string) => void lines.push(line);
  const imports = scheduling("quiet", node.url, { logger: { info: log, warn: log, error: log } });
  const { nest, app } = await start(t, { imports, providers: [Ticking] });
  const path = "/v1/schedules/quiet/Ticking.tick/firings?state=succeeded";
  await until(t, async () => (await app.client.request<{ items: unknown[] }>("GET", path)).items.length > 0);
  await nest.close();
  assert.deepEqual(
    lines.filter((line) => line.includes("Ticking.tick")),
    ["Ticking.tick runs once in the cluster (at_most_once)"],
  );
});

test("a firing calls its method once, and has its error", LIMIT, async (t) => {
  const lines: string[] = [];
  const imports = scheduling("calls", node.url, {}, lines).with(0, ScheduleModule.forRoot({ intervals: false }));
  const { nest, app } = await start(t, { imports, providers: [Jobs] });
  const run = async (name: string) => {
    const { id } = await app.schedules.trigger(name);
    type Firing = { id: string; state: string; attempts: { error: string; output: string }[] };
    const read = () => app.client.request<Firing>("GET", `/v1/firings/${id}`);
    await until(t, async () => ["succeeded", "failed"].includes((await read()).state));
    return read();
  };
  const [good, bad] = await Promise.all([run("leap-day"), run("Jobs.fail")]);
  assert.deepEqual([good.state, nest.get(Jobs).calls], ["succeeded", [good.id]]);
  assert.deepEqual([bad.state, bad.attempts.map(({ error }) => error)], ["failed", ["the disk is full"]]);
  assert.match(bad.attempts[0]?.output ?? "", /at Jobs\.fail/);
  assert.match(lines.join("\n"), /^error Jobs.fail: Error: the disk is full/m);
  assert.equal(await app.schedules.get("Jobs.poll"), undefined);
  // A user can run a disabled method.
  assert.equal((await run("Jobs.off")).state, "succeeded");
  await nest.close();
  assert.equal(app.health().state, "stopped");
});

test("the start fails with the name of each method that cannot be carried over", LIMIT, async (t) => {
  class Odd {
    @Interval(500) fast(): void {}
    @Cron(new Date(4e12)) date(): void {}
    @Cron("0 0 30 2 *") never(): void {}
    @Cron("@daily", { initialDelay: 5 }) delayed(): void {}
    @Cron("@daily", { utcOffset: 7 }) offset(): void {}
    @Cron("@daily", { timeZone: "Mars/Olympus" }) zone(): void {}
    @Cron("0 3 * * *", { timeZone: "Australia/Sydney" }) night(): void {}
    @Interval("Odd.twice", 1000) once(): void {}
    @Interval(1000) twice(): void {}
  }
  await assert.rejects(start(t, { imports: scheduling("odd", node.url), providers: [Odd] }), ({ message }: Error) => {
    const names = Array.from(message.matchAll(/^ {2}Odd\.(\w+):/gm), ([, name]) => name);
    assert.deepEqual(names, ["fast", "date", "never", "delayed", "offset", "zone", "twice"]);
    return true;
  });
});

test(
  "the start fails for a provider in two modules, and for invalid options, and names the cause",
  LIMIT,
  async (t) => {
    const modules = ["Billing", "Reports"].map((name) => moduleOf({ providers: [Jobs] }, name));
    const twice = create(t, { imports: [...scheduling("twice", node.url, { local: ["cache"] }), ...modules] });
    await assert.rejects(twice, /Jobs.poll: Jobs is a provider of both Billing and Reports/);
    for (const [options, error] of [
      [{ delivery: "once" }, /delivery must/],
      [{ deliveryByMethod: { report: "at-most-once" } }, /delivery must/],
      [{ ttl: 5 }, /ttl must/],
      [{ enabled: "no" }, /true or false/],
      [{ name: undefined }, /needs the name/],
      [{ endpoints: node.url }, /must be a list/],
    ] as const) {
      await assert.rejects(create(t, { imports: scheduling("bad", node.url, options as object) }), error);
    }
  },
);

test("classes with the same name get the names of their modules", LIMIT, async (t) => {
  const modules = ["Orders", "Stock", "Cache"].map((name) => {
    class Cleanup {
      @Cron(NEVER.cron) run(): void {}
    }
    return moduleOf({ providers: [Cleanup] }, name);
  });
  const { app } = await start(t, {
    imports: [...scheduling("same", node.url, { local: ["Cache.Cleanup.run"] }), ...modules],
  });
  const schedules = await all(app.schedules.list({ namespace: "same" }));
  assert.deepEqual(
    schedules.map(({ name }) => name),
    ["Orders.Cleanup.run", "Stock.Cleanup.run"],
  );
});

test("forRootAsync takes its options from a factory or a class", LIMIT, async (t) => {
  const options = (name: string): CampanileModuleOptions => ({
    name,
    namespace: name,
    endpoints: [node.url],
    local: ["cache"],
  });
  const config = moduleOf({ providers: [{ provide: "NAME", useValue: "factory" }], exports: ["NAME"] });
  class Settings {
    createCampanileOptions = () => options("class");
  }
  const modules = {
    factory: CampanileModule.forRootAsync({
      imports: [config],
      inject: ["NAME"],
      useFactory: async (name: string) => options(name),
    }),
    class: CampanileModule.forRootAsync({ useClass: Settings }),
  };
  for (const [name, module] of Object.entries(modules)) {
    const { app } = await start(t, { imports: [ScheduleModule.forRoot(), module], providers: [Jobs] });
    assert.equal((await app.schedules.get("Jobs.poll"))?.namespace, name);
  }
});

test("a disabled module sends no request, and NestJS runs the methods", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url);
  const cases: [object, Record<string, string>][] = [
    [{ enabled: false }, {}],
    [{ enabled: "false" }, { CAMPANILE_ENABLED: "true" }],
    [{}, { CAMPANILE_ENABLED: "false" }],
    [{}, { JEST_WORKER_ID: "1" }],
    [{}, { VITEST: "true" }],
    [{ enabled: true }, { JEST_WORKER_ID: "1" }],
  ];
  for (const [options, variables] of cases) {
    assert.deepEqual(seen, []);
    let isLocal: boolean | undefined;
    class Tick {
      @Interval(1_000) tick(): void {
        isLocal = currentJob() === undefined;
      }
    }
    Object.assign(process.env, variables);
    const { nest } = await create(t, { imports: scheduling("switch", url, options), providers: [Tick] });
    for (const name of Object.keys(variables)) delete process.env[name];
    await until(t, () => isLocal !== undefined);
    await nest.close();
    assert.equal(isLocal, seen.length === 0);
  }
  assert.notDeepEqual(seen, []);
});

test("SchedulerRegistry stops, starts and calls a method in its own replica", LIMIT, async (t) => {
  const calls: string[] = [];
  const note = (name: string) => void calls.push(`${name} ${currentJob() ? "cluster" : "local"}`);
  class Work {
    @Cron(NEVER.cron, { name: "report" }) report(): void {
      note("report");
    }
    @Cron("* * * * * *", { name: "off", disabled: true }) off(): void {
      note("off");
    }
    @Cron("* * * * * *", { name: "tick" }) tick(): void {
      note("tick");
    }
    @Interval("poll", 2_000_000_000) poll(): void {
      note("poll");
    }
  }
  const lines: string[] = [];
  const { nest, app } = await start(t, { imports: scheduling("registry", node.url, {}, lines), providers: [Work] });
  const registry = nest.get(SchedulerRegistry);
  const report = registry.getCronJob("report");
  await report.stop();
  clearInterval(registry.getInterval("poll"));
  const firing = await app.schedules.trigger("report");
  await app.schedules.trigger("poll");
  calls.length = 0;
  await until(t, () => calls.length >= 3);
  assert.deepEqual(new Set(calls), new Set(["tick cluster"]));

  registry.deleteCronJob("tick");
  calls.length = 0;
  report.start();
  await until(t, async () => (await progress(app, firing)).startsWith("succeeded"));
  await report.fireOnTick();
  assert.deepEqual(calls.splice(0), ["report cluster", "report local"]);

  registry.getCronJob("off").start();
  report.setTime(new CronTime("* * * * * *"));
  await until(t, () => new Set(calls).size === 2);
  assert.deepEqual(new Set(calls), new Set(["off local", "report local"]));
  assert.equal(lines.filter((line) => line.includes("runs in every replica")).length, 2);
});

test("a method that one replica disables runs in the other one, in any order of their starts", LIMIT, async (t) => {
  for (const order of [
    [true, false],
    [false, true],
  ]) {
    const [name, lines, calls] = [`primary-${order[0]}`, [] as string[], [] as boolean[]];
    const replicas = [];
    for (const isPrimary of order) {
      class Mail {
        @Cron("* * * * * *", { disabled: !isPrimary }) send(): void {
          calls.push(isPrimary);
        }
      }
      replicas.push(await start(t, { imports: scheduling(name, node.url, {}, lines), providers: [Mail] }));
    }
    const count = calls.length;
    await until(t, () => calls.length >= count + 4);
    await until(t, () => /warn .*Mail\.send/.test(lines.join()));
    assert(!calls.includes(false));
    await Promise.all(replicas.map(({ nest }) => nest.close()));
  }
});

test("the start lists where each job runs", LIMIT, async (t) => {
  class More {
    @Cron(NEVER.cron) unnamed(): void {}
    @Cron(NEVER.cron) replaced(): void {}
    @Cron(NEVER.cron, { disabled: true }) started(): void {}
    @Timeout(1_000_000) later(): void {}
  }
  const useFactory = (registry: SchedulerRegistry, app: Campanile) => ({
    task: app.task("remind", {}, () => {}),
    onModuleInit: () => registry.addCronJob("backup", new CronJob(NEVER.cron, () => {})),
    onApplicationBootstrap() {
      registry.addInterval(
        "sweep",
        setInterval(() => {}, 1_000_000),
      );
      registry.getCronJob("Jobs.fail").setTime(new CronTime(NEVER.cron));
      registry.getCronJob("More.started").start();
      registry.deleteCronJob("More.replaced");
      registry.addCronJob("More.replaced", new CronJob(NEVER.cron, () => {}));
    },
  });
  const lines: string[] = [];
  const imports = scheduling("listed", node.url, {
    logger: { ...QUIET, info: (line) => void lines.push(line) },
    local: ["cache", "More.unnamed"],
    deliveryByMethod: { "leap day": "at_least_once" },
  });
  await create(t, {
    imports,
    providers: [Jobs, More, { provide: "dynamic", inject: [SchedulerRegistry, Campanile], useFactory }],
  });
  assert.deepEqual(
    lines.filter((line) => line.includes(" runs ")),
    [
      "remind runs once in the cluster (at_least_once)",
      "leap day runs once in the cluster (at_least_once)",
      "Jobs.off runs once in the cluster (at_most_once, disabled)",
      "Jobs.poll runs once in the cluster (at_most_once)",
      "cache runs on every replica (local)",
      "More.unnamed runs on every replica (local)",
      "warm runs on every replica (@Timeout)",
      "More.later runs on every replica (@Timeout)",
      ...["backup", "More.replaced", "sweep", "Jobs.fail", "More.started"].map(
        (name) => `${name} runs on every replica (SchedulerRegistry)`,
      ),
    ],
  );
});

test("by default, a method is called again if it asks for that, and not after a shutdown", LIMIT, async (t) => {
  class Work {
    @Cron(NEVER.cron) asks(): void {
      if (currentJob()?.attempt === 1) throw new RetryError("busy", 0);
    }
    @Cron(NEVER.cron) async interrupted(): Promise<void> {
      await once(currentJob()?.signal ?? assert.fail(), "abort");
      throw new RetryError("aborted", 0);
    }
  }
  const imports = scheduling("asking", node.url, { drainWithin: 100 });
  const { nest, app } = await start(t, { imports, providers: [Work] });
  const asks = await app.schedules.trigger("Work.asks");
  await until(t, async () => /^(failed|succeeded)/.test(await progress(app, asks)));
  assert.match(await progress(app, asks), /^succeeded,\w+,succeeded$/);
  const interrupted = await app.schedules.trigger("Work.interrupted");
  await until(t, async () => (await progress(app, interrupted)).startsWith("running") && app.health().running === 1);
  await nest.close();
  assert.match(await progress(app, interrupted), /^failed,\w+$/);
});

test("with at-most-once delivery, only a method that overrides it is called again", LIMIT, async (t) => {
  class Work {
    @Cron(NEVER.cron) once(): void {
      if (currentJob()?.attempt === 1) throw new RetryError("busy", 0);
    }
    @Cron(NEVER.cron) again(): void {
      this.once();
    }
  }
  const lines: string[] = [];
  const deliveryByMethod = { "Work.again": "at_least_once", typo: "at_most_once" } as const;
  const imports = scheduling("delivery", node.url, { delivery: "at_most_once", deliveryByMethod }, lines);
  const { app } = await start(t, { imports, providers: [Work] });
  assert.match(lines.join(), /"deliveryByMethod" lists typo/);
  for (const [name, expected] of Object.entries({
    "Work.once": /^failed,\w+$/,
    "Work.again": /^succeeded,\w+,succeeded$/,
  })) {
    const firing = await app.schedules.trigger(name);
    await until(t, async () => /^(failed|succeeded)/.test(await progress(app, firing)));
    assert.match(await progress(app, firing), expected);
  }
});

test("a replica without methods deletes the last schedule, once no other replica has it", LIMIT, async (t) => {
  class Work {
    @Cron(NEVER.cron, { name: "a" }) a(): void {}
    @Cron(NEVER.cron, { name: "b" }) b(): void {}
  }
  const deploy = async (local: string[], expected: string[]) => {
    const { nest, app } = await create(t, { imports: scheduling("empty", node.url, { local }), providers: [Work] });
    // This request waits for the first apply.
    const schedules = await all(app.schedules.list({ namespace: "empty" }));
    assert.deepEqual(
      schedules.map(({ name }) => name),
      expected,
    );
    return { nest, app };
  };
  const first = await deploy([], ["a", "b"]);
  const { app } = await deploy(["a", "b"], ["a", "b"]);
  await first.nest.close();
  await until(t, async () => (await all(app.schedules.list({ namespace: "empty" }))).length === 0);
});

test(
  "a process without ScheduleModule, or with its methods switched off, starts and changes nothing",
  LIMIT,
  async (t) => {
    for (const scheduler of [[], [ScheduleModule.forRoot({ cronJobs: false, intervals: false })]]) {
      const { url, seen } = await proxy(t, node.url);
      const { app } = await create(t, {
        imports: [...scheduler, ...scheduling("web", url).slice(1)],
        providers: [Jobs],
      });
      assert.equal(await app.schedules.get("Jobs.poll"), undefined);
      assert.equal(seen.length, 1);
    }
  },
);

test("a web process with only its own local methods makes no claim", LIMIT, async (t) => {
  class Cache {
    @Cron(NEVER.cron, { name: "refresh" }) refresh(): void {}
  }
  const { url, seen } = await proxy(t, node.url);
  const imports = scheduling("cache", url, { local: ["refresh"] });
  const { nest, app } = await create(t, { imports, providers: [Cache] });
  await until(t, () => seen.length > 0);
  await app.schedules.get("refresh");
  await nest.close();
  assert(!seen.some(({ path }) => path.includes("/deployments/")));
});

test("a disabled module reads no credentials until it is used", LIMIT, async (t) => {
  for (const variable of ["CAMPANILE_TOKEN_FILE", "CAMPANILE_CA_FILE"]) {
    process.env[variable] = "no-such-file";
    try {
      const { app } = await create(t, { imports: scheduling("lazy", node.url, { enabled: false }) });
      await assert.rejects(app.schedules.get("report"), /no-such-file/);
      await assert.rejects(create(t, { imports: scheduling("lazy", node.url) }), /no-such-file/);
    } finally {
      delete process.env[variable];
    }
  }
});

test("under Vitest, the option or the variable enables the module", LIMIT, async (t) => {
  for (const [options, CAMPANILE_ENABLED] of [
    [{ enabled: true }, ""],
    [{}, "true"],
  ] as const) {
    Object.assign(process.env, { VITEST: "true", CAMPANILE_ENABLED });
    const imports = scheduling(`vitest${CAMPANILE_ENABLED}`, node.url, { ...options, local: ["cache"] });
    const { app } = await create(t, { imports, providers: [Jobs] });
    for (const name of ["VITEST", "CAMPANILE_ENABLED"]) delete process.env[name];
    assert.equal((await app.schedules.get("Jobs.poll"))?.state, "active");
  }
});
