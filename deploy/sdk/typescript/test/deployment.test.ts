/** Tests the start, the deployments and the end of an application, with a real node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Deployment } from "../src/deployment.js";
import type { Campanile, Client } from "../src/index.js";
import { internals } from "../src/registry.js";
import { all, application, LIMIT, NEVER, progress, proxy, QUIET, start, until } from "./application.js";
import { Node } from "./node.js";

let node: Node;
before(async () => {
  node = await Node.start();
});
after(() => node.remove());

function withJobs(app: Campanile, ...names: string[]): Campanile {
  for (const name of names) app.job(name, NEVER, () => {});
  return app;
}

async function stored(app: Campanile): Promise<string[]> {
  return (await all(app.schedules.list({ namespace: app.name }))).map(({ name }) => name);
}

/** Runs the deployment of an application with a claim every 10 ms. The returned function ends it. */
async function deploy(t: TestContext, app: Campanile, lines: string[] = []): Promise<() => Promise<void>> {
  const logger = { ...QUIET, warn: (line: string) => void lines.push(line) };
  const deployment = new Deployment(app.client, internals.get(app)?.registry ?? assert.fail(), logger);
  const stop = new AbortController();
  t.after(() => stop.abort());
  await deployment.reconcile(stop.signal);
  const kept = deployment.keep(stop.signal, 10);
  return async () => {
    stop.abort();
    await kept;
    await deployment.release();
  };
}

test("an old process that restarts deletes nothing, and takes only its own jobs", LIMIT, async (t) => {
  const lines: string[] = [];
  const old = withJobs(application("roll", node.url, lines), "both", "old");
  await old.apply();
  await withJobs(application("roll", node.url), "both", "new").apply();
  const stop = start(t, old);
  const [foreign, own] = [await old.schedules.trigger("new"), await old.schedules.trigger("both")];
  await until(t, async () => (await progress(old, own)) === "succeeded,succeeded");
  await stop();
  // On a slow machine, the old process has had the time to restore its own job.
  await old.schedules.delete("old");
  assert.deepEqual([await stored(old), await progress(old, foreign)], [["both", "new"], "queued"]);
  assert.equal(lines.filter((line) => line.includes("a newer deployment")).length, 1);
  assert.deepEqual((await old.apply({ dryRun: true })).created, ["roll/old"]);
  await old.apply();
  assert.deepEqual(await stored(old), ["both", "old"]);
});

test("a deployment applies once each time that it becomes current", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url);
  const app = withJobs(application("back", url), "old");
  const count = (start: string) => seen.filter(({ path }) => path.startsWith(start)).length;
  // Claims run between the changes. One that overlaps a change can see its generation early, and repeat a request.
  const deployment = new Deployment(app.client, internals.get(app)?.registry ?? assert.fail(), QUIET);
  const claims = async (times: number) => {
    for (let done = 0; done < times; done++) await deployment.reconcile(t.signal);
  };
  await claims(3);
  await withJobs(application("back", node.url), "new").apply();
  await claims(4);
  assert.deepEqual([count("/v1/apply?deployment="), await stored(app)], [1, ["new", "old"]]);
  // Makes the old one current without the wait of 2 minutes.
  await application("back", node.url).client.request("PUT", seen[0]?.path ?? "", { force: true });
  await claims(3);
  assert.deepEqual([count("/v1/apply?deployment="), count("/v1/apply?only=stopped")], [2, 1]);
  await deployment.release();
});

test("deployments that disagree keep each job running and say so, until one of them ends", LIMIT, async (t) => {
  const [oldLines, newLines]: [string[], string[]] = [[], []];
  const old = withJobs(application("split", node.url), "removed", "switched");
  const states = async () =>
    (await all(old.schedules.list({ namespace: "split" }))).map((it) => `${it.name} ${it.state}`);
  const newer = application("split", node.url);
  newer.job("switched", { ...NEVER, more: { paused: true } }, () => {});
  const stopOld = await deploy(t, old);
  const stopNewer = await deploy(t, newer, newLines);
  assert.deepEqual(await states(), ["removed active", "switched active"]);
  assert.match(newLines.join(), /split\/switched/);
  await stopOld();
  await until(t, async () => (await states()).join() === "switched paused");

  // The old deployment returns, as a replica with other settings does after a restart.
  const stopAgain = await deploy(t, old, oldLines);
  await until(t, () => /split\/switched/.test(oldLines.join()));
  assert.deepEqual(await states(), ["removed active", "switched active"]);
  await stopAgain();
  await until(t, async () => (await states()).join() === "switched paused");
  await stopNewer();
});

test("a superseded process continues if the cluster does not restore its schedules", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url, ({ path }) => (path.includes("stopped") ? [409, "no"] : undefined));
  const [app, lines] = [withJobs(application("taken", url), "old"), [] as string[]];
  const stop = await deploy(t, app, lines);
  await withJobs(application("taken", node.url), "new").apply();
  await until(t, () => seen.slice(0, -3).some(({ path }) => path.includes("stopped")));
  await stop();
  assert.equal(lines.filter((line) => line.includes("cannot restore")).length, 1);
});

test("an application does not take the schedule of another", LIMIT, async (t) => {
  await withJobs(application("first", node.url), "shared/cleanup").apply();
  const second = withJobs(application("second", node.url), "shared/cleanup");
  await assert.rejects(second.run({ signal: t.signal }), { code: "conflict" });
  assert.equal(second.health().state, "stopped");
  assert.match(second.health().lastError ?? "", /shared\/cleanup belongs to application=first/);
});

test("a rejected first claim is an error, and nothing is applied", LIMIT, async (t) => {
  const { url, seen } = await proxy(t, node.url, () => [404, "not_found"]);
  await assert.rejects(withJobs(application("unclaimed", url), "job").run({ signal: t.signal }), { code: "not_found" });
  assert(!seen.some(({ path }) => path.startsWith("/v1/apply")));
});

test("a claim that is in flight at the stop ends before it is given up", LIMIT, async (t) => {
  const app = withJobs(application("leave", node.url), "job");
  const [stop, events] = [new AbortController(), [] as string[]];
  const request = t.mock.method(
    app.client,
    "request",
    async (...[method, , , options]: Parameters<Client["request"]>) => {
      await nextTurn();
      stop.abort();
      await nextTurn();
      options?.signal?.throwIfAborted();
      events.push(method);
      return { current: false };
    },
  );
  await app.run({ signal: stop.signal });
  assert.deepEqual(events, ["PUT", "DELETE"]);
  const [[, path, body] = [], [, released] = []] = request.mock.calls.map((call) => call.arguments);
  assert.equal(released, `${path}?process=${(body as { process: string }).process}`);
});

test("the start waits for the cluster, and the health follows it", LIMIT, async (t) => {
  let isAway = true;
  const { url } = await proxy(t, node.url, () => (isAway ? [503, "no_quorum"] : undefined));
  const app = withJobs(application("health", url), "job");
  const stop = start(t, app, { ttl: 1_000 });
  await until(t, () => app.health().lastError !== undefined);
  assert.deepEqual(app.health(), { state: "starting", ok: false, running: 0, lastError: `${url}: no_quorum` });
  isAway = false;
  await until(t, () => app.health().ok);
  isAway = true;
  await until(t, () => app.health().state === "unreachable");
  isAway = false;
  await until(t, () => app.health().ok);
  const stopped = stop();
  assert.equal(app.health().state, "stopping");
  await stopped;
  assert.equal(app.health().state, "stopped");
});

test("after drainWithin, a job that stops is tried again, and one that does not keeps its lease", LIMIT, async (t) => {
  const app = application("limit", node.url);
  app.job("stops", NEVER, (job) => once(job.signal, "abort"));
  app.job("hangs", NEVER, () => new Promise(() => {}));
  const stop = start(t, app, { drainWithin: 10 });
  const [stops, hangs] = [await app.schedules.trigger("stops"), await app.schedules.trigger("hangs")];
  await until(t, () => app.health().running === 2);
  await stop();
  await until(t, async () => /^(waiting|queued),/.test(await progress(app, stops)));
  assert.equal(await progress(app, hangs), "running");
});
