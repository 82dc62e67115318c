/** Kills replicas of a NestJS application and leaders of a cluster with TLS. It is slow: `adapters.sh` runs it. */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { until } from "../application.js";
import { ENV, Node } from "../node.js";
import type { Call } from "./replica.js";

const SEED = Number(process.env.SEED ?? randomInt(1_000_000));
const REPLICA = fileURLToPath(new URL("replica.js", import.meta.url));
/** The milliseconds between two times of each schedule. */
const PERIODS = { "default/Jobs.cron": 1_000, "default/Jobs.interval": 2_000 };

async function kill(child: ChildProcess | undefined): Promise<void> {
  if (child?.kill("SIGKILL")) await once(child, "exit");
}

test("through kills of replicas and leaders, every time runs under one id", { timeout: 300_000 }, async (t) => {
  console.log(`SEED=${SEED}`);
  const folder = mkdtempSync(join(tmpdir(), "campanile-nestjs-"));
  const { nodes, client } = await Node.startCluster(folder);
  writeFileSync(join(folder, "calls"), "");
  const env = {
    ...ENV,
    CAMPANILE_ENDPOINT: nodes.map(({ url }) => url).join(),
    CAMPANILE_CA_FILE: "ca.pem",
    CAMPANILE_TOKEN_FILE: "token",
    TZ: "UTC",
  };
  const startReplica = () => spawn(process.execPath, [REPLICA, "calls"], { cwd: folder, env, stdio: ["ignore", 2, 2] });
  const replicas = [startReplica(), startReplica()];
  process.on("exit", () => {
    for (const replica of replicas) replica.kill("SIGKILL");
  });
  t.after(async () => {
    await Promise.all([...replicas.map(kill), ...nodes.map((node) => node.remove())]);
    rmSync(folder, { recursive: true });
  });
  const calls = (): Call[] =>
    readFileSync(join(folder, "calls"), "utf8")
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  const nextCall = async () => {
    const now = Date.now();
    const find = () => calls().find(({ time }) => time > now);
    await until(t, () => find() !== undefined);
    return find();
  };

  for (let round = 1; round <= 3; round += 1) {
    const { pid } = (await nextCall()) ?? {};
    const busy = replicas.findIndex((replica) => replica.pid === pid);
    await kill(replicas[busy]);
    replicas[busy] = startReplica();
    await nextCall();
    await sleep((SEED * round * 7919) % 3_000);
    let leader = -1;
    await until(t, async () => {
      type State = { leader: unknown; node: unknown };
      const states = nodes.map((node) => node.client.request<State>("GET", "/v1/cluster"));
      leader = (await Promise.all(states)).findIndex((state) => state.leader === state.node);
      return leader >= 0;
    });
    await nodes[leader]?.kill();
    await nextCall();
    await nodes[leader]?.restart();
  }

  const end = Date.now();
  for (const [name, period] of Object.entries(PERIODS)) {
    type Firing = { id: string; state: string; scheduled_at: string };
    let firings: Firing[] = [];
    await until(t, async () => {
      await sleep(500);
      const { items } = await client.request<{ items: Firing[] }>("GET", `/v1/firings?schedule=${name}&limit=1000`);
      firings = items.filter((firing) => Date.parse(firing.scheduled_at) <= end).reverse();
      return firings.length < items.length && !firings.some(({ state }) => /queued|waiting|running/.test(state));
    });
    const first = Date.parse(firings[0]?.scheduled_at ?? "");
    assert.equal(firings.length, Math.floor((end - first) / period) + 1, name);
    const own = calls().filter((call) => call.name === name);
    for (const [index, { id, state }] of firings.entries()) {
      const ofTime = own.filter(({ time }) => time === first + index * period);
      const attempts = ofTime.filter(({ hasEnded }) => !hasEnded).map(({ attempt }) => attempt);
      assert.deepEqual([state, [...new Set(ofTime.map((call) => call.id))]], ["succeeded", [id]], `${name} ${index}`);
      assert(ofTime.some(({ hasEnded }) => hasEnded));
      assert.equal(new Set(attempts).size, attempts.length, "an attempt runs in one replica");
    }
    const again = own.filter(({ attempt, hasEnded }) => attempt > 1 && hasEnded).length;
    t.diagnostic(`${name}: ${firings.length} times, of which ${again} needed another attempt`);
  }
  assert(
    calls().every(({ id }) => id),
    "NestJS has called a method itself",
  );
  for (const replica of replicas) {
    assert(replica.kill("SIGTERM"), "a replica has ended by itself");
    await once(replica, "exit");
  }
});
