/** An application whose functions are scheduled jobs. */

import { once, setMaxListeners } from "node:events";

import { Client, type ClientOptions, ON_REJECTED_TOKEN, type Requester } from "./client.js";
import { Connection } from "./connection.js";
import { type Changes, Deployment } from "./deployment.js";
import { type ApiError, messageOf } from "./errors.js";
import type { JobHandler } from "./execute.js";
import { type Health, healthOf, probe, type Session } from "./health.js";
import type { Logger } from "./job.js";
import { Namespaces } from "./namespaces.js";
import { type Framework, internals, Registry } from "./registry.js";
import { definition, fullName, type JobOptions, type TaskOptions } from "./schedule.js";
import { Schedules } from "./schedules.js";
import { Task } from "./task.js";
import { untraced } from "./tracing.js";
import { Watchdog } from "./watchdog.js";
import { Worker, type WorkerOptions } from "./worker.js";

export interface CampanileOptions extends ClientOptions {
  /** Receives one line for each event. The default is `console`. */
  readonly logger?: Logger;
  /** The namespace of jobs, tasks and schedules whose names have none. The default is `default`. */
  readonly namespace?: string;
}

export interface WorkOptions {
  /** The queues to work on. The default is the queues of all declared jobs. */
  readonly queues?: readonly string[];
  /**
   * The namespaces whose jobs this process takes. The default is that of the application, those of the declared jobs
   * and tasks, and the schedules that it has created elsewhere. An empty list means all that the token allows.
   */
  readonly namespaces?: readonly string[];
  /** Maximum number of jobs of one queue that run at the same time. The default is 10. */
  readonly concurrency?: number;
  /**
   * Milliseconds after which another worker can start a job if this process dies, 1,000 to 3,600,000. The default is
   * 60,000. With `auto`, it is the time that the job has already run, from 6 to 60 seconds.
   */
  readonly ttl?: number | "auto";
  /** Stops the worker when it aborts. The default is to stop at the first SIGTERM or SIGINT. */
  readonly signal?: AbortSignal;
  /**
   * Maximum milliseconds to wait for running jobs after the stop, up to one day. Then their signals abort, and their
   * firings are tried again. The default is no limit.
   */
  readonly drainWithin?: number;
  /**
   * If true, a token that the cluster rejects after a successful start is an outage: the state becomes `unreachable`,
   * and the worker retries and reads the token file each time. By default, `run` and `work` reject, so that a supervisor
   * restarts the process. They always reject if the token is wrong at the start.
   */
  readonly waitForToken?: boolean;
}

/** An application. Declare its jobs with `job` and `task`, then call `run`. */
export class Campanile {
  readonly client: Client;
  /** Creates, reads and changes schedules while the application runs. */
  readonly schedules: Schedules;
  readonly #logger: Logger;
  readonly #registry: Registry;
  readonly #connection: Connection;
  #session: Session | undefined;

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
    this.#registry = new Registry(name, options.namespace ?? "default");
    this.#connection = new Connection(this.client, (limit) => this.#deployment().createMissingTasks(limit));
    this.schedules = new Schedules(this.#connection, this.#registry);
    internals.set(this, {
      registry: this.#registry,
      connection: this.#connection,
      run: (options, framework) => untraced(() => this.#serve(options, { deploys: true, framework })),
      findsOtherDeployments: async () => {
        await this.#session?.deployment?.reconcile(this.#session.stop);
        return this.#session?.deployment?.hasOthers ?? false;
      },
    });
  }

  /**
   * Declares a function as a job. The name can have a namespace, such as `billing/invoices`.
   *
   * After an error, the run is tried again while attempts are left. Throw a `PermanentError` to fail it for good.
   */
  job<Payload = unknown>(name: string, options: JobOptions<Payload>, handler: JobHandler<Payload>): void {
    const full = fullName(name, this.#registry.namespace);
    this.#registry.add(definition(full, this.name, options), handler as JobHandler);
  }

  /** Declares a function without a time. Timers call it, and so do the schedules that `schedules` creates for it. */
  task<Payload = unknown>(name: string, options: TaskOptions<Payload>, handler: JobHandler<Payload>): Task<Payload> {
    const full = fullName(name, this.#registry.namespace);
    const task = new Task(full, full.slice(full.indexOf("/") + 1), options, this.#connection);
    this.#registry.add(definition(full, this.name, { ...options, specs: [] }, task.handler), handler as JobHandler);
    return task;
  }

  /**
   * Stores the declared jobs and tasks in the cluster, all or none, also if a newer deployment runs. Deletes the
   * schedules of this application that are not declared anymore, except tasks that are still in use, and does not change
   * others. With `dryRun`, returns the changes without making them.
   */
  async apply({ dryRun = false }: { readonly dryRun?: boolean } = {}): Promise<Changes> {
    this.#refuseInTestMode();
    const deployment = this.#deployment();
    if (dryRun) return deployment.dryRun();
    const changes = deployment.force();
    this.#connection.holdDuring(changes);
    return changes;
  }

  /**
   * Runs jobs until the worker is stopped, then waits for the running ones.
   *
   * Retries while no node responds. Rejects with an `ApiError` if the cluster rejects a request, for example because
   * the token is wrong.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    await untraced(() => this.#serve(options, { deploys: false }));
  }

  /**
   * Stores the jobs unless a newer deployment runs, and runs them like `work`. Waits for an absent cluster without a
   * limit. Rejects if a definition is invalid or belongs to another application.
   */
  async run(options: WorkOptions = {}): Promise<void> {
    await untraced(() => this.#serve(options, { deploys: true }));
  }

  /** Returns the state of the last call of `run` or `work`. Sends no request. */
  health(): Health {
    return healthOf(this.client, this.#session);
  }

  async #serve(
    options: WorkOptions,
    { deploys, framework }: { deploys: boolean; framework?: Framework },
  ): Promise<void> {
    const hasStarted = (): boolean => workers.some((worker) => worker.isConnected);
    const client = options.waitForToken ? this.#waitingForToken(hasStarted) : this.client;
    const deployment = deploys ? new Deployment(client, this.#registry, this.#logger, framework) : undefined;
    this.#refuseInTestMode();
    const stop = new AbortController();
    // Each worker listens.
    setMaxListeners(0, stop.signal);
    const limits = limitsOf(options);
    const watchdog = new Watchdog(this.client, limits.ttl, this.#logger);
    const handlers = this.#handlers((name) => framework?.takes(name, deployment?.hasOthers ?? false) ?? true);
    const workers = this.#workers(client, options, { ...limits, handlers, framework, watchdog }, stop);
    const session: Session = { stop: stop.signal, deployment, workers, hasEnded: false };
    this.#session = session;
    const disconnect = connectStop(stop, options.signal);
    const signOffs: Promise<void>[] = [];
    try {
      if (deployment) {
        const started = deployment.reconcile(stop.signal);
        this.#connection.holdDuring(started.then(() => stop.signal.throwIfAborted()));
        await started;
      }
      if (stop.signal.aborted || (workers.length === 0 && !framework)) return;
      const mayWork = Promise.race([framework?.started, once(stop.signal, "abort")]);
      const parts = workers.map((worker) =>
        mayWork.then(() => worker.run()).finally(() => void signOffs.push(worker.signOff())),
      );
      if (workers.length > 0) parts.push(probe(this.client, stop.signal));
      if (deployment) parts.push(deployment.keep(stop.signal));
      const results = await Promise.allSettled(parts.map((part) => part.finally(() => stop.abort())));
      for (const result of results) if (result.status === "rejected") throw result.reason;
    } catch (error) {
      session.error = messageOf(error);
      throw error;
    } finally {
      await Promise.all([...signOffs, deployment?.release(), watchdog.close()]);
      session.hasEnded = true;
      disconnect();
    }
  }

  #deployment(): Deployment {
    return new Deployment(this.client, this.#registry, this.#logger);
  }

  /** Returns a client for which a rejected token is an outage after the start. Other requests still fail immediately. */
  #waitingForToken(hasStarted: () => boolean): Requester {
    const { client } = this;
    const log = ({ message }: ApiError) =>
      this.#logger.error(`${this.name}: no job starts until the token file has a valid token: ${message}`);
    return {
      get outage() {
        return client.outage;
      },
      request: (method, path, body, options) =>
        client.request(method, path, body, { ...options, ...(hasStarted() && { [ON_REJECTED_TOKEN]: log }) }),
    };
  }

  #handlers(takes: (name: string) => boolean): WorkerOptions["handlers"] {
    const declared = [...this.#registry.functions.keys()];
    return () => {
      const taken = declared.filter(takes);
      // To the cluster, an empty list means all firings.
      return taken.length === 0 && declared.length > 0 ? undefined : taken;
    };
  }

  #workers(
    client: Requester,
    options: WorkOptions,
    shared: Omit<WorkerOptions, "queue" | "namespaces" | "logger">,
    stop: AbortController,
  ): Worker[] {
    const { definitions, call } = this.#registry;
    const logger = this.#logger;
    const queues = options.queues ?? Array.from(definitions.values(), ({ target }) => target.queue.name);
    const namespaces = options.namespaces
      ? Namespaces.listed(options.namespaces)
      : Namespaces.of(this.#registry, logger);
    return Array.from(
      new Set(queues),
      (queue) => new Worker(client, { ...shared, queue, namespaces, logger }, call, stop),
    );
  }

  #refuseInTestMode(): void {
    if (this.#connection.substitute) throw new TypeError("the test mode has no cluster; use its advance and run");
  }
}

/** Returns the limits of a worker with their defaults. Throws `RangeError` if one is invalid. */
export function limitsOf(options: WorkOptions): Pick<WorkerOptions, "concurrency" | "ttl" | "drainWithin"> {
  const { concurrency = 10, ttl = 60_000, drainWithin } = options;
  if (!(Number.isInteger(concurrency) && concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
  if (ttl !== "auto" && !(Number.isInteger(ttl) && ttl >= 1_000 && ttl <= 3_600_000)) {
    throw new RangeError('ttl must be from 1,000 to 3,600,000 milliseconds, or "auto"');
  }
  if (drainWithin !== undefined && !(drainWithin >= 0 && drainWithin <= 86_400_000)) {
    throw new RangeError("drainWithin must be from 0 to 86,400,000 milliseconds");
  }
  return { concurrency, ttl, drainWithin };
}

/** Aborts `stop` with `signal`, or else at SIGTERM and SIGINT. Returns a function that removes the listeners. */
function connectStop(stop: AbortController, signal: AbortSignal | undefined): () => void {
  const abort = () => stop.abort();
  if (signal?.aborted) abort();
  signal?.addEventListener("abort", abort);
  // Only the first signal is handled. The second one ends the process at once.
  const names = signal ? [] : (["SIGTERM", "SIGINT"] as const);
  for (const name of names) process.once(name, abort);
  return () => {
    signal?.removeEventListener("abort", abort);
    for (const name of names) process.off(name, abort);
  };
}
