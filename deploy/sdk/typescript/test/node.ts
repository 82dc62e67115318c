/** Starts real nodes for the tests, each with its data in a temporary directory. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { Client, type ClientOptions } from "../src/index.js";

export const BINARY =
  process.env.CAMPANILE_BINARY ?? fileURLToPath(new URL("../../../../../target/debug/campanile", import.meta.url));

/** The environment without the settings of the developer's own cluster. */
export const ENV = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CAMPANILE_")));

export async function freeAddress(): Promise<string> {
  const server = createServer((socket) => socket.unref()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  // An open connection keeps the kernel from choosing the port again, also while the node is down.
  connect(port, "127.0.0.1").unref();
  await once(server, "connection");
  server.close();
  return `127.0.0.1:${port}`;
}

export class Node {
  readonly url: string;
  /** A client that uses only this node. */
  readonly client: Client;
  readonly #folder = mkdtempSync(join(tmpdir(), "campanile-sdk-"));
  #process: ChildProcess | undefined;
  readonly #killAtExit = () => void this.#process?.kill("SIGKILL");

  private constructor(
    private readonly address: string,
    private readonly flags: readonly string[],
    access: ClientOptions = {},
  ) {
    this.url = `${access.tls ? "https" : "http"}://${address}`;
    this.client = new Client({ ...access, endpoints: [this.url] });
    process.on("exit", this.#killAtExit);
  }

  static async start(): Promise<Node> {
    const node = new Node(await freeAddress(), ["--dev"]);
    await node.restart();
    return node;
  }

  /** Starts three nodes whose API has TLS. Their clients need the files `ca.pem` and `token` in `folder`. */
  static async startCluster(folder: string): Promise<{ nodes: Node[]; client: Client }> {
    const peers = [await freeAddress(), await freeAddress(), await freeAddress()];
    const token = "the-admin-token-of-the-tests";
    const config = `api = { token_file = "${folder}/token", cert_file = "${folder}/node.pem", key_file = "${folder}/node-key.pem" }
peer.secret_file = "${folder}/secret"
cluster = { name = "campanile", peers = ${JSON.stringify(peers)} }
# Elections are slow, so that a busy machine causes few.
raft = { heartbeat = "200ms", election_min = "1500ms", election_max = "2500ms" }
`;
    const files = { token, secret: "the-cluster-secret-of-the-tests", "node.toml": config };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 });
    for (const command of [["init"], ["node", "node"]]) execFileSync(BINARY, ["cert", ...command, "--dir", folder]);
    const access = { token, tls: { ca: readFileSync(join(folder, "ca.pem")) } };
    const nodes: Node[] = [];
    for (const peer of peers) {
      nodes.push(new Node(await freeAddress(), [`--config=${folder}/node.toml`, `--peer-listen=${peer}`], access));
    }
    await Promise.all(nodes.map((node) => node.restart())).catch(async (error: unknown) => {
      await Promise.all(nodes.map((node) => node.remove()));
      throw error;
    });
    return { nodes, client: new Client({ ...access, endpoints: nodes.map(({ url }) => url) }) };
  }

  /** Starts the node with the data that it has, and waits until it serves reads. */
  async restart(): Promise<void> {
    const args = ["serve", ...this.flags, `--listen=${this.address}`, "--data-dir=data", "--log=error"];
    this.#process = spawn(BINARY, args, { env: ENV, cwd: this.#folder, stdio: ["ignore", 2, 2] });
    await once(this.#process, "spawn");
    await this.client.request("GET", "/v1/schedules", undefined, { timeout: 90_000 });
  }

  /** Ends the node without a warning, as a power cut does. */
  async kill(): Promise<void> {
    const child = this.#process;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    child.kill("SIGKILL");
    await once(child, "exit");
  }

  async remove(): Promise<void> {
    await this.kill();
    process.off("exit", this.#killAtExit);
    rmSync(this.#folder, { recursive: true });
  }
}
