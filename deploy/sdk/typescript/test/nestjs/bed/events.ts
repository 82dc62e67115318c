/**
 * Takes a generated project through the events of production, with the scheduler of NestJS and with Campanile side by
 * side. `adapters.sh` builds the project in the folder that PROJECT names. SHORT=1 leaves out the waits of a minute.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { Client } from "../../../src/index.js";
import { until as poll } from "../../application.js";
import { freeAddress, Node } from "../../node.js";
import { Postgres } from "./postgres.js";
import { Recorder } from "./recorder.js";
import { Replica } from "./replicas.js";

const PROJECT = process.env.PROJECT ?? assert.fail("run test/adapters.sh");
const IS_SHORT = process.env.SHORT === "1";
const PERIOD = 2_000;
const LIMIT = { timeout: 400_000 };
const OURS = { scheduler: "campanile" } as const;
/** NestJS users either let every replica run the methods, or only one. The runs of replica 0 are those of the latter. */
const SETUPS = {
  "NestJS, all replicas": { scheduler: "nestjs" },
  "NestJS, one replica": { scheduler: "nestjs", replica: 0 },
  Campanile: OURS,
} as const;

const [node, postgres, recorder] = [await Node.start(), await Postgres.create(), new Recorder()];
const client = new Client({ endpoints: [node.url] });
const inherited = Object.entries(process.env).filter(([name]) => !/^(CAMPANILE_|NODE_TEST)/.test(name));
const env = {
  ...Object.fromEntries(inherited),
  CAMPANILE_ENDPOINT: node.url,
  DATABASE_URL: postgres.url,
  RECORDER: await recorder.listen(),
  TZ: "UTC",
};
const pair = (index: number) =>
  [new Replica("nestjs", index, PROJECT, env), new Replica("campanile", index, PROJECT, env)] as const;
const pairs = [pair(0), pair(1)] as const;
const replicas = pairs.flat();
const rows: object[] = [];
let version = 1;

after(async () => {
  await Promise.all(replicas.map((replica) => replica.stop("SIGKILL")));
  recorder.close();
  await Promise.all([node.remove(), postgres.remove()]);
  console.table(rows);
});

/** Polls slowly, because the replicas need the processor. */
const until: typeof poll = (t, isMet) => poll(t, isMet, 200);

async function firings(state: string): Promise<{ id: string; scheduled_at: string }[]> {
  return (await client.request<{ items: [] }>("GET", `/v1/firings?state=${state}&limit=1000`)).items;
}

async function untilHealth(t: TestContext, expected: string): Promise<void> {
  type Schedule = { status: { health: { state: string } } };
  const read = () => client.request<Schedule>("GET", "/v1/schedules/production/tick");
  await until(t, async () => (await read()).status.health.state === expected);
}

async function start(t: TestContext, some: readonly Replica[]): Promise<void> {
  await Promise.all(some.map((replica) => replica.start(t, version)));
}

/** Waits until both methods work again with both schedulers. */
async function recovery(t: TestContext): Promise<void> {
  const now = Date.now();
  const kinds = Object.values(SETUPS).flatMap((setup) => ["tick", "exclusive"].map((job) => ({ ...setup, job })));
  await until(t, () => kinds.every((kind) => recorder.find({ ...kind, step: "done" }).some(({ time }) => time > now)));
}

/**
 * Holds all methods at their start, and returns the replica in which Campanile runs the exclusive one. No method is then
 * between its end and the report of its result, where a kill would make any scheduler choose between twice and never.
 */
async function holdMethods(t: TestContext): Promise<Replica> {
  recorder.hold();
  const exclusive = () => recorder.held().find(({ firing, job }) => firing && job === "exclusive");
  await until(t, async () => {
    const running = await firings("running");
    const held = recorder.held();
    const isHeld = running.every(({ id }) => held.some(({ firing }) => firing === id));
    return isHeld && exclusive() !== undefined && held.some(({ firing, replica }) => !firing && replica === 0);
  });
  return pairs[exclusive()?.replica === 0 ? 0 : 1][1];
}

/** Runs an event, and compares what has become of the scheduled times in it. */
function event(name: string, happen: (t: TestContext) => Promise<void>, { mayMiss = false } = {}): void {
  test(name, LIMIT, async (t) => {
    const first = Math.ceil(Date.now() / PERIOD) * PERIOD;
    await happen(t);
    await recovery(t);
    const end = Date.now();
    await recovery(t);
    await until(t, async () => {
      const open = await Promise.all(["queued", "waiting", "running"].map(firings));
      return open.flat().every(({ scheduled_at }) => Date.parse(scheduled_at) > end);
    });
    await untilHealth(t, "healthy");
    const times = Array.from({ length: Math.ceil((end - first) / PERIOD) }, (_, index) => first + index * PERIOD);
    const ours = recorder.count({ ...OURS, job: "tick" }, times);
    const counts = Object.entries(SETUPS).map(([scheduler, setup]) => ({
      scheduler,
      ...recorder.count({ ...setup, job: "tick" }, times),
    }));
    rows.push(...counts.map((count) => ({ event: name, times: times.length, ...count })));
    assert.deepEqual([ours.duplicated, recorder.count({ ...OURS, job: "exclusive" }, times).duplicated], [0, 0]);
    assert(
      recorder.find(OURS).every(({ firing }) => firing),
      "NestJS has called a method itself",
    );
    if (mayMiss) return;
    // A machine that stalls can keep a firing waiting until the next one replaces it. No other may be missed.
    const replaced = (await firings("cancelled&schedule=production/tick")).map(({ scheduled_at }) =>
      Date.parse(scheduled_at),
    );
    assert.equal(
      recorder.count(
        { ...OURS, job: "tick" },
        times.filter((time) => !replaced.includes(time)),
      ).missed,
      0,
    );
    assert(IS_SHORT || counts.every(({ missed }) => ours.missed <= missed), JSON.stringify(counts));
  });
}

test("the generated tests pass, end by themselves and leave the cluster alone", LIMIT, async (t) => {
  // The limit of 5 seconds includes loading TypeORM, which a busy machine can exceed with any scheduler.
  const options = ["--", "--runInBand", "--testTimeout=120000"];
  const jest = (script: string, more = {}) =>
    promisify(execFile)("npm", ["run", script, ...options], {
      cwd: PROJECT,
      env: { ...env, ...more },
      signal: t.signal,
    });
  await Promise.all([jest("test"), jest("test:e2e")]);
  assert.deepEqual((await client.request<{ items: [] }>("GET", "/v1/schedules")).items, []);
  await jest("test:e2e", { CAMPANILE_ENABLED: "true", CAMPANILE_ENDPOINT: await freeAddress() });
});

test("the project starts", LIMIT, async (t) => {
  await start(t, replicas);
  await recovery(t);
});

event("restart of the database", async (t) => {
  const stopped = Date.now();
  await postgres.stop();
  await until(
    t,
    () => recorder.find({ scheduler: "nestjs", replica: 0, job: "tick", step: "failed" }, stopped).length >= 3,
  );
  await untilHealth(t, "unhealthy");
  await postgres.start();
});

event("deployment", async (t) => {
  const began = Date.now();
  version += 1;
  for (const [theirs, ours] of pairs) {
    await holdMethods(t);
    const stopped = ours.stop("SIGTERM");
    await theirs.stop("SIGTERM");
    recorder.release();
    await stopped;
    await start(t, [theirs, ours]);
  }
  // No method was cut off, and none has found its database closed.
  const held = recorder.find({ ...OURS, step: "started" }, began).map(({ firing }) => firing);
  assert.deepEqual([recorder.find({ ...OURS, step: "failed" }, began), new Set(held).size], [[], held.length]);
});

event("killed replica", async (t) => {
  const victims = [await holdMethods(t), pairs[0][0]];
  const killed = Date.now();
  await Promise.all(victims.map((replica) => replica.stop("SIGKILL")));
  recorder.release();
  const restarted = start(t, victims);
  const next = () => recorder.find({ ...OURS, job: "exclusive", step: "started" }, killed)[0];
  await until(t, () => next() !== undefined);
  const blocked = (next()?.at ?? 0) - killed;
  t.diagnostic(`the exclusive method was blocked for ${blocked} ms`);
  await restarted;
  // The short form allows for a machine that stalls.
  assert(blocked <= (IS_SHORT ? 45_000 : 15_000));
});

event("all replicas dead", async (t) => {
  await holdMethods(t);
  await Promise.all(replicas.map((replica) => replica.stop("SIGKILL")));
  const killed = Date.now();
  recorder.release();
  if (!IS_SHORT) {
    await untilHealth(t, "unhealthy");
    t.diagnostic(`the schedule was unhealthy after ${Date.now() - killed} ms`);
  }
  await start(t, replicas);
});

event(
  "outage of the cluster",
  async (t) => {
    const idle = (await holdMethods(t)) === pairs[0][1] ? pairs[1][1] : pairs[0][1];
    await node.kill();
    // A replica starts without the cluster. The other one has a method that outlasts its lease, and returns in the outage.
    const restarted = idle.stop("SIGKILL").then(() => start(t, [idle]));
    await Promise.all([restarted, sleep(IS_SHORT ? 12_000 : 75_000)]);
    recorder.release();
    for (const replica of replicas) assert(await replica.answers());
    await node.restart();
  },
  { mayMiss: true },
);
