/** Calls the methods for the firings of the cluster. */

import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";

import { messageOf } from "../errors.js";
import { type Job, type Logger, logThrown, PermanentError, RetryError } from "../job.js";
import type { Method } from "./methods.js";

/** The number of firings whose success a replica remembers. */
const REMEMBERED = 1_000;

const jobs = new AsyncLocalStorage<Job>();

/** Returns the job that has called the current method, or nothing if the cluster has not called it. */
export function currentJob(): Job | undefined {
  return jobs.getStore();
}

export class Calls {
  /** Whether the last call for a firing has returned, by the id of the firing. */
  readonly #results = new Map<string, Promise<boolean>>();

  /** `shutdown` aborts when the application closes. */
  constructor(
    private readonly logger: Logger,
    private readonly shutdown: AbortSignal,
  ) {}

  /**
   * Calls a method, unless it has returned for this firing. A replica that was cut off from the cluster can get the next
   * attempt while its own call still runs, or before it has reported the result.
   */
  async forJob(method: Method, job: Job): Promise<void> {
    const earlier = this.#results.get(job.idempotencyKey);
    const call = (async () => {
      if (!(earlier && (await earlier))) await jobs.run(job, () => this.#call(method, job));
    })();
    this.#results.set(
      job.idempotencyKey,
      call.then(
        () => true,
        () => false,
      ),
    );
    const [oldest = ""] = this.#results.keys();
    if (this.#results.size > REMEMBERED) this.#results.delete(oldest);
    await call;
  }

  /** Calls a method for a timer of this process. Like NestJS, only logs its error. */
  async locally(method: Method): Promise<void> {
    try {
      await method.call();
    } catch (error) {
      this.#log(method, error);
    }
  }

  /** Like NestJS, ignores the result and does not call a method again after an error of its own. */
  async #call(method: Method, job: Job): Promise<void> {
    try {
      await method.call();
    } catch (error) {
      if (error instanceof RetryError || job.signal.aborted) throw error;
      // The shutdown can be the cause, such as through a listener for SIGTERM that closes a pool. The worker logs it.
      if (this.shutdown.aborted) throw error;
      this.#log(method, error);
      const message = error instanceof Error || typeof error === "string" ? messageOf(error) : inspect(error);
      throw new PermanentError(message, { cause: error });
    }
  }

  #log(method: Method, error: unknown): void {
    logThrown(this.logger, method.name, error);
  }
}
