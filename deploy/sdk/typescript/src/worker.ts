/** Takes runs from a queue and executes them until it is stopped. */

import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempt, type JobHandler } from "./attempt.js";
import { type Client, COMMAND_TIMEOUT } from "./client.js";
import { UnavailableError } from "./errors.js";
import type { Logger } from "./job.js";
import type { LeasedFiring } from "./lease.js";

/** Maximum milliseconds that a node waits for new runs before it responds. */
const MAX_WAIT = 20_000;
/** Minimum milliseconds between two requests without a result. A node responds at once for a paused queue. */
const IDLE = 1_000;
/** Milliseconds to wait for a pending request after the stop. The node may be granting leases, which would expire. */
const SHUTDOWN_GRACE = 500;
/** Maximum number of leases in one response. */
const MAX_LEASES = 100;
/** Maximum milliseconds for the request that removes a worker from the list of the cluster. */
const SIGN_OFF_TIMEOUT = 2_000;

export interface WorkerOptions {
  readonly queue: string;
  readonly namespaces: readonly string[];
  /** Maximum number of jobs at the same time. */
  readonly concurrency: number;
  /** Milliseconds until a lease ends without a heartbeat. */
  readonly ttl: number;
  readonly logger: Logger;
}

/** A worker for one queue. */
export class Worker {
  readonly #name = `${hostname()}/${process.pid}`;
  #running = 0;
  /** Ends the current wait for a job that ends. */
  #wake = () => {};

  constructor(
    private readonly client: Client,
    private readonly options: WorkerOptions,
    private readonly handler: JobHandler,
  ) {}

  /**
   * Runs jobs until `stop` aborts, then waits for the running ones.
   *
   * Retries while no node responds. Rejects with errors that a retry cannot fix, after the running jobs have ended.
   */
  async run(stop: AbortSignal): Promise<void> {
    const wake = () => this.#wake();
    stop.addEventListener("abort", wake);
    try {
      while (!stop.aborted) {
        if (this.#running < this.options.concurrency) await this.#poll(stop);
        else await this.#jobEnd();
      }
    } finally {
      stop.removeEventListener("abort", wake);
      while (this.#running > 0) await this.#jobEnd();
      // An old node does not have this route. A worker that does not sign off leaves the list later.
      const path = `/v1/queues/${encodeURIComponent(this.options.queue)}/workers/${encodeURIComponent(this.#name)}`;
      await this.client.request("DELETE", path, undefined, { timeout: SIGN_OFF_TIMEOUT }).catch(() => {});
    }
  }

  /** Waits until a job ends or the worker is stopped. */
  #jobEnd(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  async #poll(stop: AbortSignal): Promise<void> {
    const free = this.options.concurrency - this.#running;
    // The leases are measured from here.
    const sent = performance.now();
    const leases = await this.#lease(Math.min(free, MAX_LEASES), stop);
    for (const leased of leases) void this.#start(leased, sent, stop);
    const rest = IDLE - (performance.now() - sent);
    if (leases.length === 0 && rest > 0) await sleep(rest, undefined, { signal: stop }).catch(() => {});
  }

  async #start(leased: LeasedFiring, sent: number, stop: AbortSignal): Promise<void> {
    const { ttl, logger } = this.options;
    this.#running += 1;
    await new Attempt(this.client, leased, logger, ttl, sent).run(this.handler, stop);
    this.#running -= 1;
    this.#wake();
  }

  async #lease(max: number, stop: AbortSignal): Promise<LeasedFiring[]> {
    const { queue, namespaces, ttl, logger } = this.options;
    const wait = Math.floor(Math.min(MAX_WAIT, ttl / 3));
    const body = { worker: this.#name, max, ttl: `${ttl}ms`, wait: `${wait}ms` };
    const query = namespaces.map((name) => `namespace=${encodeURIComponent(name)}`).join("&");
    const path = `/v1/queues/${encodeURIComponent(queue)}/lease${query && `?${query}`}`;
    const cancel = new AbortController();
    const cancelSoon = () => setTimeout(() => cancel.abort(), SHUTDOWN_GRACE).unref();
    stop.addEventListener("abort", cancelSoon);
    try {
      // After one ttl, the leases in a response would have ended.
      const options = { timeout: ttl, nodeTimeout: wait + COMMAND_TIMEOUT, signal: cancel.signal };
      return await this.client.request("POST", path, body, options);
    } catch (error) {
      if (stop.aborted) return [];
      if (!(error instanceof UnavailableError)) throw error;
      logger.warn(`queue ${queue}: ${error.message}`);
      return [];
    } finally {
      stop.removeEventListener("abort", cancelSoon);
    }
  }
}
