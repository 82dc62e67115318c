/** The processes of the built project: two replicas with each scheduler. */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { openSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { until } from "../../application.js";
import { freeAddress } from "../../node.js";
import type { Scheduler } from "./recorder.js";

export class Replica {
  #process: ChildProcess | undefined;
  #address = "";
  readonly #log: number;

  constructor(
    readonly scheduler: Scheduler,
    readonly index: number,
    private readonly project: string,
    private readonly env: NodeJS.ProcessEnv,
  ) {
    this.#log = openSync(join(project, `${scheduler}-${index}.log`), "w");
    process.on("exit", () => this.#process?.kill("SIGKILL"));
  }

  /** Waits until the replica answers requests. */
  async start(t: TestContext, version: number): Promise<void> {
    this.#address = await freeAddress();
    const own = { SCHEDULER: this.scheduler, REPLICA: `${this.index}`, VERSION: `${version}` };
    const env = { ...this.env, ...own, PORT: this.#address.split(":")[1] };
    const stdio = ["ignore" as const, this.#log, this.#log];
    this.#process = spawn(process.execPath, ["dist/main.js"], { cwd: this.project, env, stdio });
    await until(t, async () => {
      assert.equal(this.#process?.exitCode, null, `see ${this.project}/${this.scheduler}-${this.index}.log`);
      await sleep(200);
      return this.answers();
    });
  }

  answers(): Promise<boolean> {
    return fetch(`http://${this.#address}/`).then(
      async (response) => (await response.text()) === "Hello World!",
      () => false,
    );
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#process?.kill(signal)) await once(this.#process, "exit");
  }
}
