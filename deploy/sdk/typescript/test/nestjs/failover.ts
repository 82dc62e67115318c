/** Kills replicas of a NestJS application and leaders of a cluster with TLS. It is slow: `adapters.sh` runs it. */

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { ApiError, Client } from "../../src/index.js";
import { until } from "../application.js";
import { BINARY, freeAddress } from "../node.js";
import type { Call } from "./replica.js";

const SEED = Number(process.env.SEED ?? randomInt(1_000_000));
const REPLICA = fileURLToPath(new URL("replica.js", import.meta.url));
const TOKEN = "the-token-of-the-nestjs-failover-test";
/** The milliseconds between two times of each schedule. */
const PERIODS = { "default/Jobs.cron": 1_000, "default/Jobs.interval": 2_000 };

function configuration(place: number, address: string, peers: readonly string[]): string {
  return `data_dir = "node-${place}"
[api]
listen = "${address}"
advertise = "https://${address}"
token_file = "token"
cert_file = "node.pem"
key_file = "node-key.pem"
[peer]
listen = "${peers[place]}"
secret_file = "secret"
[cluster]
name = "nestjs"
peers = ${JSON.stringify(peers)}
# Elections are slow, so that a busy machine causes few.
[raft]
heartbeat = "200ms"
election_min = "1500ms"
election_max = "2500ms"
`;
}

async function untilReady(client: Client): Promise<void> {
  await client.request("GET", "/readyz?for=clients", undefined, { timeout: 90_000 }).catch((error: unknown) => {
    // The answer is not JSON.
    if (!(error instanceof ApiError && error.status === 200)) throw error;
  });
}

async function kill(child: ChildProcess | undefined): Promise<void> {
  if (child?.kill("SIGKILL")) await once(child, "exit");
}

test("through kills of replicas and leaders, every time runs under one id", { timeout: 300_000 }, async (t) => {
  console.log(`SEED=${SEED}`);
  const folder = mkdtempSync(join(tmpdir(), "campanile-nestjs-"));
  const children: ChildProcess[] = [];
  process.on("exit", () => {
    for (const child of children) child.kill("SIGKILL");
  });
  t.after(async () => {
    await Promise.all(children.map(kill));
    rmSync(folder, { recursive: true });
  });
  const write = (name: string, text: string) => writeFileSync(join(folder, name), text, { mode: 0o600 });
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CAMPANILE_")));
  const start = (program: string, args: string[], more = {}) => {
    const child = spawn(program, args, { cwd: folder, env: { ...env, ...more }, stdio: ["ignore", 2, 2] });
    children.push(child);
    return child;
  };

  for (const command of [["init"], ["node", "node"]]) execFileSync(BINARY, ["cert", ...command, "--dir", folder]);
  write("token", TOKEN);
  write("secret", "the-secret-of-the-nestjs-failover-test");
  write("calls", "");
  const three = () => Promise.all([0, 1, 2].map(() => freeAddress()));
  const [addresses, peers] = [await three(), await three()];
  for (const [place, address] of addresses.entries()) write(`${place}.toml`, configuration(place, address, peers));
  const startNode = (place: number) => start(BINARY, ["serve", "--config", `${place}.toml`, "--log", "error"]);
  const nodes = addresses.map((_, place) => startNode(place));
  const endpoints = addresses.map((address) => `https://${address}`);
  const access = { token: TOKEN, tls: { ca: readFileSync(join(folder, "ca.pem")) } };
  const clients = endpoints.map((endpoint) => new Client({ ...access, endpoints: [endpoint] }));
  const ready = () => Promise.all(clients.map(untilReady));
  await ready();

  const variables = {
    CAMPANILE_ENDPOINT: endpoints.join(),
    CAMPANILE_CA_FILE: "ca.pem",
    CAMPANILE_TOKEN_FILE: "token",
    TZ: "UTC",
  };
  const startReplica = () => start(process.execPath, [REPLICA, "calls"], variables);
  const replicas = [startReplica(), startReplica()];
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
      const states = clients.map((each) => each.request<{ leader: unknown; node: unknown }>("GET", "/v1/cluster"));
      leader = (await Promise.all(states)).findIndex((state) => state.leader === state.node);
      return leader >= 0;
    });
    await kill(nodes[leader]);
    await nextCall();
    nodes[leader] = startNode(leader);
    await ready();
  }

  const end = Date.now();
  const cluster = new Client({ ...access, endpoints });
  for (const [name, period] of Object.entries(PERIODS)) {
    type Firing = { id: string; state: string; scheduled_at: string };
    let firings: Firing[] = [];
    await until(t, async () => {
      await sleep(500);
      const { items } = await cluster.request<{ items: Firing[] }>("GET", `/v1/firings?schedule=${name}&limit=1000`);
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
