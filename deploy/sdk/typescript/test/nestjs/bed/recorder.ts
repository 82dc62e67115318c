/** The service to which the methods of the project report their steps. It can hold them at their start. */

import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";

export type Scheduler = "nestjs" | "campanile";

export interface Step {
  readonly scheduler: Scheduler;
  readonly replica: number;
  readonly job: string;
  /** The scheduled time, and the time of this step. */
  readonly time: number;
  readonly at: number;
  readonly firing?: string;
  readonly step: "started" | "done" | "failed";
}

export class Recorder {
  readonly steps: Step[] = [];
  /** The calls that wait at their start. Only set between `hold` and `release`. */
  #held: Map<Step, ServerResponse> | undefined;
  readonly #server = createServer(async (request, response) => {
    const body = await json(request).catch(() => undefined);
    // The replica was killed.
    if (!body) return;
    const step = { ...(body as Step), at: Date.now() };
    this.steps.push(step);
    if (this.#held && step.step === "started") this.#held.set(step, response);
    else response.setHeader("connection", "close").end();
  });

  /** Returns the URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  hold(): void {
    this.#held ??= new Map();
  }

  held(): Step[] {
    return [...(this.#held?.keys() ?? [])];
  }

  release(): void {
    for (const response of this.#held?.values() ?? []) response.setHeader("connection", "close").end();
    this.#held = undefined;
  }

  /** Returns the steps that have all these values, from a time on. */
  find(values: Partial<Step>, since = 0): Step[] {
    const matches = (step: Step) => Object.entries(values).every(([key, value]) => step[key as keyof Step] === value);
    return this.steps.filter((step) => step.at >= since && matches(step));
  }

  /** Counts scheduled times. A method that has failed without its database has run, and is counted separately. */
  count(values: Partial<Step>, times: readonly number[]): { duplicated: number; missed: number; failed: number } {
    const counts = times.map((time) => {
      const [done, failed] = (["done", "failed"] as const).map((step) => this.find({ ...values, time, step }).length);
      return { done: done ?? 0, failed: failed ?? 0 };
    });
    return {
      duplicated: counts.filter(({ done }) => done > 1).length,
      missed: counts.filter(({ done, failed }) => done + failed === 0).length,
      failed: counts.filter(({ done, failed }) => done === 0 && failed > 0).length,
    };
  }
}
