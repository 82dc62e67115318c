/** An application whose functions are scheduled jobs. */

import type { JobHandler } from "./attempt.js";
import { Client, type ClientOptions } from "./client.js";
import { ApiError } from "./errors.js";
import { type Logger, RetryError } from "./job.js";
import { type Definition, definition, fullName, type JobOptions } from "./schedule.js";
import { Worker } from "./worker.js";

export interface CampanileOptions extends ClientOptions {
  /** Receives one line for each event. The default is `console`. */
  readonly logger?: Logger;
}

/** What `apply` changed. Schedules are listed as `namespace/name`. */
export interface Changes {
  readonly created: readonly string[];
  readonly changed: readonly string[];
  readonly unchanged: readonly string[];
  /** Schedules that were deleted, because the application does not declare them anymore. */
  readonly pruned: readonly string[];
}

export interface WorkOptions {
  /** The queues to work on. The default is the queues of all declared jobs. */
  readonly queues?: readonly string[];
  /** Limits this process to the jobs of these namespaces. The default is all that the token allows. */
  readonly namespaces?: readonly string[];
  /** Maximum number of jobs of one queue that run at the same time. The default is 10. */
  readonly concurrency?: number;
  /**
   * Milliseconds after which another worker can start a job if this process dies, 1,000 to 3,600,000. The default is
   * 60,000.
   */
  readonly ttl?: number;
  /** Stops the worker when it aborts. The default is to stop at the first SIGTERM or SIGINT. */
  readonly signal?: AbortSignal;
}

/** An application. Declare its jobs with `job`, then call `run`. */
export class Campanile {
  readonly client: Client;
  readonly #logger: Logger;
  readonly #jobs = new Map<string, { definition: Definition; handler: JobHandler }>();

  /**
   * `name` identifies the application in the cluster: its schedules have the label `application` with this value, and
   * its queue has this name.
   */
  constructor(
    readonly name: string,
    options: CampanileOptions = {},
  ) {
    this.client = new Client(options);
    this.#logger = options.logger ?? console;
  }

  /**
   * Declares a function as a job. The name can have a namespace, such as `billing/invoices`.
   *
   * After an error, the run is tried again while attempts are left. Throw a `PermanentError` to fail it for good.
   */
  job<Payload = unknown>(name: string, options: JobOptions<Payload>, handler: JobHandler<Payload>): void {
    const key = fullName(name);
    if (this.#jobs.has(key)) throw new TypeError(`two jobs have the name ${key}`);
    this.#jobs.set(key, { definition: definition(name, this.name, options), handler: handler as JobHandler });
  }

  /**
   * Stores the declared jobs in the cluster, all or none. Deletes the schedules of this application that are not
   * declared anymore, and does not change others. With `dryRun`, returns the changes without making them.
   */
  async apply({ dryRun = false }: { readonly dryRun?: boolean } = {}): Promise<Changes> {
    if (this.#jobs.size === 0) throw new TypeError("no job is declared; import the modules with the jobs first");
    const body = {
      schedules: Array.from(this.#jobs.values(), (job) => job.definition),
      prune_label: { application: this.name },
      dry_run: dryRun,
    };
    type Response = Changes & { warnings: { pointer: string; message: string }[] };
    const { warnings, created, changed, unchanged, pruned } = await this.client
      .request<Response>("POST", "/v1/apply", body, { timeout: 60_000 })
      .catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
        const errors = error.errors.map((field) => ({ ...field, pointer: this.#withName(field.pointer) }));
        throw new ApiError(error.status, error.code, error.detail, errors);
      });
    for (const { pointer, message } of warnings) this.#logger.warn(`${this.#withName(pointer)}: ${message}`);
    const counts = Object.entries({ created, changed, unchanged, pruned }).map(
      ([key, { length }]) => `${length} ${key}`,
    );
    this.#logger.info(`schedules of ${this.name}: ${counts.join(", ")}`);
    return { created, changed, unchanged, pruned };
  }

  /**
   * Runs jobs until the worker is stopped, then waits for the running ones.
   *
   * Retries while no node responds. Rejects with an `ApiError` if the cluster rejects a request, for example because
   * the token is wrong.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    const { concurrency = 10, ttl = 60_000, namespaces = [], signal } = options;
    if (!(Number.isInteger(concurrency) && concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
    if (!(Number.isInteger(ttl) && ttl >= 1_000 && ttl <= 3_600_000)) {
      throw new RangeError("ttl must be from 1,000 to 3,600,000 milliseconds");
    }
    const own = Array.from(this.#jobs.values(), (job) => job.definition.target.queue.name);
    const stop = new AbortController();
    const abort = () => stop.abort();
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    // Only the first signal is handled. The second one ends the process at once.
    const signals = signal ? [] : (["SIGTERM", "SIGINT"] as const);
    for (const name of signals) process.once(name, abort);
    const workers = [...new Set(options.queues ?? own)].map((queue) => {
      const worker = new Worker(this.client, { queue, namespaces, concurrency, ttl, logger: this.#logger }, this.#call);
      return worker.run(stop.signal).finally(abort);
    });
    const results = await Promise.allSettled(workers);
    signal?.removeEventListener("abort", abort);
    for (const name of signals) process.off(name, abort);
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /** Stores the jobs with `apply`, then runs them with `work`. */
  async run(options: WorkOptions = {}): Promise<void> {
    await this.apply();
    await this.work(options);
  }

  readonly #call: JobHandler = (job) => {
    const { kind } = job.leased;
    // A notification about the end of a run has the name of that run's schedule, but is not a run of it.
    const declared = kind === "notification" ? undefined : this.#jobs.get(job.name);
    // Another process of the application can have a newer version with this job.
    if (declared === undefined) throw new RetryError(`${this.name} has no function for ${job.name} (${kind})`, "30s");
    return declared.handler(job);
  };

  /** Replaces the index in a pointer such as `/schedules/0/specs/0/cron` with the name of the job. */
  #withName(pointer: string): string {
    const names = [...this.#jobs.keys()];
    return pointer.replace(/^(?:\/schedules)?\/(\d+)/, (all, index: string) => names[Number(index)] ?? all);
  }
}
