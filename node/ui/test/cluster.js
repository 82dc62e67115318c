/** Real nodes on loopback, with an admin token and without TLS, in their own temporary folder. */

import { spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, openSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const BINARY = resolve(process.env.CAMPANILE_BINARY ?? join(import.meta.dirname, "../../../target/debug/campanile"));

/** Returns the first result of `check` that is neither false nor an error. Fails after `ms` milliseconds. */
export async function waitFor(what, check, ms = 20_000) {
  const end = Date.now() + ms;
  for (let reason = "it did not happen"; ; await sleep(50)) {
    try {
      const found = await check();
      if (found) return found;
    } catch (error) {
      reason = error.message;
    }
    if (Date.now() > end) throw new Error(`waited ${ms / 1000} s for ${what}: ${reason}`);
  }
}

/** Returns a free port. An open connection keeps the kernel from choosing it again, also while its node is down. */
export async function freePort() {
  const server = createServer((socket) => socket.unref()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  connect(port, "127.0.0.1").unref();
  await once(server, "connection");
  server.close();
  return port;
}

export class Cluster {
  token = "cmp_admin_of_the_dashboard_tests";
  folder = mkdtempSync(join(tmpdir(), "campanile-ui-"));
  nodes = [];
  #others = [];
  #variables = {};

  /** Starts the nodes. With `startAt`, their clocks show that time, and `moveTo` moves them. `sections` end their configuration. */
  static async start({ startAt, sections = "", size = 3, variables = {} } = {}) {
    const cluster = new Cluster();
    cluster.#variables = variables;
    // Also if a test fails or is interrupted.
    process.on("exit", () => cluster.stop());
    for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
    if (startAt) cluster.#start = cluster.#writeClock(startAt);
    const ports = await Promise.all(Array.from({ length: size * 2 }, freePort));
    const peers = ports.slice(size).map((port) => `127.0.0.1:${port}`);
    writeFileSync(cluster.#file("admin.token"), cluster.token);
    writeFileSync(cluster.#file("cluster.secret"), "secret-of-the-dashboard-tests");
    writeFileSync(cluster.#file("secrets.key"), randomBytes(32).toString("base64"), { mode: 0o600 });
    cluster.nodes = peers.map((peer, place) => {
      const [name, url] = [`node-${place + 1}`, `http://127.0.0.1:${ports[place]}`];
      writeFileSync(cluster.#file(`${name}.toml`), cluster.#configuration(name, url, peer, peers) + sections);
      return { name, url };
    });
    await Promise.all(cluster.nodes.map((_, place) => cluster.startNode(place)));
    return cluster;
  }

  #file = (name) => join(this.folder, name);

  /** Elections are slow, so that a busy machine causes none. */
  #configuration(name, url, peer, peers) {
    return `data_dir = "${this.#file(name)}"
[api]
listen = "${url.slice(7)}"
advertise = "${url}"
public_url = "${url}"
token_file = "${this.#file("admin.token")}"
[peer]
listen = "${peer}"
secret_file = "${this.#file("cluster.secret")}"
[secrets]
key_file = "${this.#file("secrets.key")}"
[cluster]
name = "production"
peers = ${JSON.stringify(peers)}
[raft]
heartbeat = "200ms"
election_min = "3s"
election_max = "5s"
[egress]
allow = ["127.0.0.0/8"]
`;
  }

  #spawn(name, args) {
    const log = openSync(this.#file(`${name}.log`), "a");
    // Variables of the developer's environment could configure another cluster.
    const own = Object.entries(process.env).filter(([name]) => !name.startsWith("CAMPANILE_"));
    const env = { ...Object.fromEntries(own), ...this.#variables, STATE_DIRECTORY: this.folder, ...(this.#start && { CAMPANILE_TEST_CLOCK_FILE: this.#file("clock") }) };
    return spawn(BINARY, args, { cwd: this.folder, env, stdio: ["ignore", log, log] });
  }

  /** Starts a node with its old data, and waits until it is ready. */
  async startNode(place, probe = "/readyz") {
    const node = this.nodes[place];
    node.process = this.#spawn(node.name, ["serve", "--config", this.#file(`${node.name}.toml`)]);
    const isGone = new Promise((_, reject) => node.process.once("exit", () => reject(new Error(`${node.name} has ended`))));
    const isReady = waitFor(`${node.name} to be ready`, async () => (await fetch(`${node.url}${probe}`)).ok, 60_000);
    await Promise.race([isReady, isGone]).catch((error) => {
      throw new Error(`${error.message}\n${readFileSync(this.#file(`${node.name}.log`), "utf8").slice(-2_000)}`);
    });
    isGone.catch(() => {});
  }

  /** Kills a node with `SIGKILL`, and waits until it is gone. */
  async kill(place) {
    const { process } = this.nodes[place];
    const isGone = new Promise((resolve) => process.once("exit", resolve));
    process.kill("SIGKILL");
    await isGone;
  }

  /** Starts a worker. */
  startWorker(name, ...args) {
    const endpoints = this.nodes.flatMap(({ url }) => ["--endpoint", url]);
    return this.run(name, ["worker", "--name", name, ...endpoints, "--token-file", this.#file("admin.token"), ...args]);
  }

  /** Starts the binary in the folder of the cluster. It ends with the cluster at the latest. */
  run(name, args) {
    const child = this.#spawn(name, args);
    this.#others.push(child);
    return child;
  }

  /** Kills all processes, and removes the folder. */
  stop() {
    for (const process of [...this.nodes.map(({ process }) => process), ...this.#others]) {
      // A process that could not be started has no id. A signal to it would end this process and its parents.
      if (process?.pid) process.kill("SIGKILL");
    }
    // Supervisors of commands outlive their worker. They have inherited its environment, which only Linux shows.
    const processes = existsSync("/proc") ? readdirSync("/proc") : [];
    for (const pid of processes.filter((name) => /^\d+$/.test(name))) {
      try {
        const variables = readFileSync(`/proc/${pid}/environ`, "utf8").split("\0");
        if (variables.includes(`STATE_DIRECTORY=${this.folder}`)) process.kill(Number(pid), "SIGKILL");
      } catch {
        // It has ended, or belongs to another user.
      }
    }
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 10 });
  }

  /** Sends a request with the admin token, and returns the body. Repeats it while the cluster elects a leader. */
  async api(method, path, body, { node = 0, token = this.token } = {}) {
    const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json", "Idempotency-Key": randomUUID() };
    for (const end = Date.now() + 30_000; ; await sleep(200)) {
      const response = await fetch(this.nodes[node].url + path, { method, headers, body: typeof body === "string" ? body : body && JSON.stringify(body) });
      const text = await response.text();
      if (response.ok) return text && JSON.parse(text);
      if (![503, 504].includes(response.status) || Date.now() > end) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    }
  }

  get = (path, options) => this.api("GET", path, undefined, options);

  /** Returns the place of the node that leads, as a majority sees it. */
  leader() {
    return waitFor("a leader", async () => {
      const states = await Promise.allSettled(this.nodes.map((_, node) => this.get("/v1/cluster?consistency=stale", { node })));
      const place = states.findIndex(({ value }) => value?.leader && value.leader === value.node);
      return place >= 0 && { place, ...states[place].value };
    });
  }

  #start;
  /** Moves the clocks of all nodes, as if their machines had been suspended. */
  moveTo(at) {
    this.#writeClock(at);
  }

  /** Moves the clocks, and waits until each node has noticed. A lease that is granted before that would expire with the jump. */
  async arriveAt(at) {
    this.moveTo(at);
    for (const node of this.nodes.keys())
      await waitFor("the clock of a node", async () => Date.parse((await this.get("/v1/cluster?consistency=stale", { node })).wall_clock) >= at);
  }

  #writeClock(at) {
    const offset = Math.round(at - Date.now());
    writeFileSync(this.#file("clock.new"), `${offset} ${offset - (this.#start ?? offset)}`);
    renameSync(this.#file("clock.new"), this.#file("clock"));
    return offset;
  }
}
