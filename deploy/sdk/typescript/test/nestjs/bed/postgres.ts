/** A PostgreSQL server with its data in a temporary directory. */

import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { freeAddress } from "../../node.js";

const DEBIAN = "/usr/lib/postgresql";
/** PostgreSQL refuses to run as root. */
const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined;

function program(name: string): string {
  const [version] = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort((a, b) => Number(b) - Number(a)) : [];
  return version ? join(DEBIAN, version, "bin", name) : name;
}

export class Postgres {
  readonly url: string;
  readonly #folder = mkdtempSync(join(tmpdir(), "campanile-postgres-"));
  #process: ChildProcess | undefined;

  private constructor(private readonly port: string) {
    this.url = `postgres://shop@127.0.0.1:${port}/postgres`;
    process.on("exit", () => this.#process?.kill("SIGQUIT"));
  }

  static async create(): Promise<Postgres> {
    const server = new Postgres((await freeAddress()).split(":")[1] ?? "");
    if (USER) chownSync(server.#folder, USER.uid, USER.gid);
    const args = ["--pgdata=.", "--username=shop", "--auth=trust", "--no-sync", "--no-locale"];
    execFileSync(program("initdb"), args, { ...USER, cwd: server.#folder });
    await server.start();
    return server;
  }

  async start(): Promise<void> {
    const args = ["-D", ".", "-h", "127.0.0.1", "-p", this.port, "-k", "", "-F"];
    const child = spawn(program("postgres"), args, { ...USER, cwd: this.#folder, stdio: "ignore" });
    this.#process = child;
    while (spawnSync(program("pg_isready"), ["--dbname", this.url]).status !== 0) {
      if (child.exitCode !== null) throw new Error(`PostgreSQL has ended with the code ${child.exitCode}`);
      await sleep(200);
    }
  }

  /** Closes all connections, as a restart does. */
  async stop(): Promise<void> {
    if (this.#process?.kill("SIGINT")) await once(this.#process, "exit");
  }

  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.#folder, { recursive: true });
  }
}
