/** Takes runs from a queue and executes them until it is stopped. */

import { randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { IncomingHttpHeaders } from "node:http";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempt } from "./attempt.js";
import { COMMAND_TIMEOUT, ON_HEADERS, pathSegment, query, type Requester, shutdownTimeout } from "./client.js";
import { ApiError, UnavailableError } from "./errors.js";
import type { JobHandler } from "./execute.js";
import type { Logger } from "./job.js";
import { type LeasedFiring, type Ttl, ttlRange } from "./lease.js";
import { leaseNow } from "./lease-clock.js";
import { type Namespaces, RECHECK } from "./namespaces.js";
import type { Framework } from "./registry.js";
import { MAX_LEASES, Reporter, type Reservation } from "./reporter.js";
import { LeaseSession } from "./session.js";
import { withGrace } from "./wait.js";
import type { Watchdog } from "./watchdog.js";

/** Maximum milliseconds that a node waits for new runs before it responds. */
const MAX_WAIT = 20_000;
/** Maximum number of requests that wait for work. */
const MAX_POLLS = 10;
/** Minimum milliseconds between two requests without a result. A node responds at once for a paused queue. */
const IDLE = 1_000;
/** Milliseconds to wait for a pending request after the stop. The node may be granting leases, which would expire. */
const SHUTDOWN_GRACE = 500;
/** Milliseconds in which jobs can stop and report after `drainWithin`. */
const INTERRUPT_GRACE = 1_000;
/** Maximum number of handlers in the path of a request. */
const MAX_IN_PATH = 100;
/** Maximum bytes of those handlers. By default, nginx accepts a request line of 8 KiB, which also has the namespaces. */
const MAX_BYTES_IN_PATH = 6_000;
/** Maximum number of handlers in the body of a request. A worker with more names none. */
const MAX_HANDLERS = 5_000;
/** Offers to repeat a request that has waited, and so to show that the worker is alive before it gets a lease. */
const ASK_AGAIN = "ask-again";
/** Tells this process from another one that uses the same name. */
const PROCESS_ID = randomUUID();

export interface WorkerOptions {
  readonly queue: string;
  readonly namespaces: Namespaces;
  /**
   * Returns the names and former names of the tasks, and `namespace/name` of the jobs, or nothing while the worker must
   * take no firing.
   */
  readonly handlers: () => readonly string[] | undefined;
  /** Maximum number of jobs at the same time. */
  readonly concurrency: number;
  readonly ttl: Ttl;
  /** Maximum milliseconds to wait for the running jobs after the stop. */
  readonly drainWithin: number | undefined;
  readonly logger: Logger;
  readonly framework: Framework | undefined;
  readonly watchdog: Watchdog;
}

/** A worker for one queue. */
export class Worker {
  /** True after a node has answered a request for leases. */
  isConnected = false;
  readonly #name = `${hostname()}/${process.pid}`;
  readonly #path: string;
  /** The attempts that have not been reported. Each takes one slot. */
  readonly #attempts = new Set<Attempt>();
  /** The number of slots that pending requests can fill. */
  #reserved = 0;
  /** The number of requests that wait for work. */
  #polls = 0;
  /** Until this time, requests name no handlers, because they were too long for a proxy. */
  #unnamedUntil = 0;
  /** Until this time, long names stay in the path, because a proxy has refused the size of the body. */
  #inPathUntil = 0;
  /** True after a proxy has refused the length of a path with handlers. */
  #isPathRefused = false;
  /** True while the nodes say that another process uses the same name. */
  #sharesName = false;
  /** Ends the reports when the worker does not wait for them anymore. */
  readonly #abandon = new AbortController();
  readonly #reporter: Reporter;
  readonly #session: LeaseSession;
  /** Ends the current wait for a free slot. */
  #wake = () => {};

  /** The worker aborts `stop` itself after an error that a retry cannot fix. */
  constructor(
    private readonly client: Requester,
    private readonly options: WorkerOptions,
    private readonly handler: JobHandler,
    private readonly stop: AbortController,
  ) {
    this.#path = `/v1/queues/${pathSegment(options.queue)}`;
    setMaxListeners(0, this.#abandon.signal);
    this.#session = new LeaseSession(client, options.queue, options.logger);
    this.#reporter = new Reporter(client, (ended) => this.#reserve(ended), this.#abandon.signal, options.concurrency);
  }

  /** The number of jobs that run, or whose result is being reported. */
  get running(): number {
    return this.#attempts.size;
  }

  /**
   * Runs jobs until `stop` aborts, then waits for the running ones.
   *
   * Retries while no node responds. Rejects with errors that a retry cannot fix, after the running jobs have ended.
   */
  async run(): Promise<void> {
    const { signal } = this.stop;
    const wake = () => this.#wake();
    signal.addEventListener("abort", wake);
    void this.#session.keepReconciling();
    const errors: unknown[] = [];
    const fail = (error: unknown) => {
      errors.push(error);
      this.stop.abort();
    };
    while (!signal.aborted || this.#polls > 0) {
      if (signal.aborted || !this.#needsPoll) {
        await this.#change();
        continue;
      }
      this.#polls += 1;
      void this.#poll()
        .catch(fail)
        .then(() => {
          this.#polls -= 1;
          wake();
        });
    }
    signal.removeEventListener("abort", wake);
    await this.#drain();
    if (errors.length > 0) throw errors[0];
  }

  /** Requeues the leases that have not arrived, and removes the worker from the list of the cluster. Never rejects. */
  async signOff(): Promise<void> {
    const until = performance.now() + shutdownTimeout(this.client);
    await this.#session.close();
    // Both steps share one time limit, so that a cluster that is away delays the shutdown only once.
    const timeout = until - performance.now();
    // A worker that does not sign off leaves the list later.
    const path = `${this.#path}/workers/${pathSegment(this.#name)}`;
    await this.client.request("DELETE", path, undefined, { timeout }).catch(() => {});
  }

  get #free(): number {
    return this.options.concurrency - this.#attempts.size - this.#reserved;
  }

  /**
   * One request waits for work whenever a slot is free. Each further 100 free slots get their own, because firings that
   * are due together would otherwise need one commit for each 100.
   */
  get #needsPoll(): boolean {
    return this.#polls < MAX_POLLS && this.#free >= (this.#polls > 0 ? MAX_LEASES : 1);
  }

  /**
   * Milliseconds for which a request waits for work. A lease that arrives a third of the ttl after its request needs a
   * heartbeat before its job starts. Of several requests, one would often be that old, so they end earlier. An automatic
   * ttl would make an idle worker ask every two seconds, so its maximum counts here.
   */
  get #wait(): number {
    const { concurrency } = this.options;
    const ttl = ttlRange(this.options.ttl).max;
    const wait = Math.min(MAX_WAIT, ttl / 3);
    return Math.floor(concurrency > MAX_LEASES ? Math.min(wait, Math.max(ttl / 4, IDLE)) : wait);
  }

  /** Waits until a slot may be free or the worker is stopped. */
  #change(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  async #drain(): Promise<void> {
    const { drainWithin } = this.options;
    const abandon = () => {
      for (const attempt of this.#attempts) attempt.abandon();
      this.#abandon.abort(new Error("the worker has stopped"));
    };
    const interrupt = () => {
      for (const attempt of this.#attempts) attempt.interrupt();
      timer = setTimeout(abandon, INTERRUPT_GRACE);
    };
    let timer = drainWithin === undefined ? undefined : setTimeout(interrupt, drainWithin);
    while (this.#attempts.size > 0) await this.#change();
    clearTimeout(timer);
  }

  /** Reserves the free slots for one request, which also reports `ended` attempts and so frees their slots. */
  #reserve(ended: number): Reservation {
    const ttl = ttlRange(this.options.ttl).min;
    const [namespaces, wanted] = [this.options.namespaces.current(), this.options.handlers()];
    const handlers = wanted ?? [];
    const max = this.stop.signal.aborted ? 0 : Math.min(this.#free + ended, MAX_LEASES);
    const reserved = Math.max(0, max - ended);
    this.#reserved += reserved;
    const isNamed = handlers.length <= MAX_HANDLERS && performance.now() >= this.#unnamedUntil;
    const inPath = isNamed && this.#prefersPath(handlers);
    // The leases are measured from here.
    const sent = leaseNow();
    const open = this.#session.begin();
    const preferences = [ASK_AGAIN, `process=${PROCESS_ID}`];
    return {
      path: (verb) => `${this.#path}/${verb}${query({ namespace: namespaces, handler: inPath ? handlers : [] })}`,
      request: wanted && max > 0 ? { worker: this.#name, max, ttl: `${ttl}ms` } : undefined,
      handlers: isNamed && !inPath ? handlers : undefined,
      isNamed,
      namespaces,
      headers: {
        prefer: [...this.options.namespaces.preferences, ...preferences].join(", "),
        "campanile-session": open.sessionId,
      },
      onHeaders: this.#session.noteSupport,
      fill: (leases) => {
        this.#reserved -= reserved;
        const attempts = this.#session.end(open, leases).map((leased) => this.#accept(leased, sent));
        // The first job can block the event loop immediately, and the others then need their leases too.
        this.options.watchdog.protectAdded();
        for (const attempt of attempts) void this.#run(attempt);
        this.#wake();
      },
    };
  }

  #canNameInPath(handlers: readonly string[]): boolean {
    return handlers.length <= MAX_IN_PATH && !this.#isPathRefused;
  }

  #prefersPath(handlers: readonly string[]): boolean {
    if (!this.#canNameInPath(handlers)) return false;
    return query({ handler: handlers }).length <= MAX_BYTES_IN_PATH || performance.now() < this.#inPathUntil;
  }

  /** Names the handlers in another way from now on, and returns true, if that can avoid the error of a request. */
  #moveHandlers({ isNamed, handlers: inBody }: Reservation, error: unknown): boolean {
    if (!(isNamed && error instanceof ApiError)) return false;
    if (!inBody && [414, 431].includes(error.status)) {
      this.#isPathRefused = true;
      return true;
    }
    if (!inBody || error.status !== 413) return false;
    if (this.#canNameInPath(inBody)) this.#inPathUntil = performance.now() + RECHECK;
    else this.#unnamedUntil = performance.now() + RECHECK;
    return true;
  }

  async #poll(): Promise<void> {
    const started = performance.now();
    // The first request does not wait, so that the health is known at once.
    const wait = this.isConnected ? this.#wait : 0;
    const reservation = this.#reserve(0);
    let leases: LeasedFiring[] = [];
    // The slots stay reserved meanwhile, or they would start the next request.
    const idle = async () => {
      const rest = IDLE - (performance.now() - started);
      if (rest > 0) await sleep(rest, undefined, { signal: this.stop.signal }).catch(() => {});
    };
    let mustAskAgain = false;
    const onHeaders = (headers: IncomingHttpHeaders) => {
      mustAskAgain = headers["preference-applied"] === ASK_AGAIN;
      this.#noteSharedName(headers["campanile-shared-name"] === "true");
      reservation.onHeaders(headers);
    };
    try {
      if (reservation.request) leases = await this.#lease(reservation, wait, onHeaders);
      this.isConnected = true;
      if (leases.length === 0 && wait > 0 && !mustAskAgain) await idle();
    } catch (error) {
      if (this.stop.signal.aborted) return;
      if (this.#moveHandlers(reservation, error)) return;
      if (!this.options.namespaces.replace(reservation.namespaces, error)) throw error;
    } finally {
      reservation.fill(leases);
    }
  }

  /** Warns when another process begins to use the name of this worker. */
  #noteSharedName(isShared: boolean): void {
    const wasShared = this.#sharesName;
    this.#sharesName = isShared;
    if (!isShared || wasShared) return;
    const { logger, queue } = this.options;
    logger.warn(
      `queue ${queue}: another process works under the same name, ${this.#name}; give each machine its own host name`,
    );
  }

  #accept(leased: LeasedFiring, sent: number): Attempt {
    const { ttl, logger, framework, watchdog } = this.options;
    const isUninterruptible = framework?.isUninterruptible(leased.schedule);
    const { settle } = this.#reporter;
    // The scheduler of a framework logs nothing for a run that succeeds, so its replacement is as quiet.
    const attempt = new Attempt(
      this.client,
      leased,
      logger,
      ttl,
      sent,
      settle,
      isUninterruptible,
      !framework,
      this.#session,
      watchdog,
    );
    this.#attempts.add(attempt);
    return attempt;
  }

  async #run(attempt: Attempt): Promise<void> {
    await attempt.run(this.handler, this.stop.signal);
    this.#attempts.delete(attempt);
    this.#wake();
  }

  /** Only the same key recovers leases whose response was lost, so the request is repeated until a node responds. */
  async #lease(
    reservation: Reservation,
    wait: number,
    onHeaders: (headers: IncomingHttpHeaders) => void,
  ): Promise<LeasedFiring[]> {
    const path = reservation.path("lease");
    const body = { ...reservation.request, wait: `${wait}ms`, handlers: reservation.handlers };
    const options = {
      timeout: ttlRange(this.options.ttl).max,
      nodeTimeout: wait + COMMAND_TIMEOUT,
      idempotencyKey: randomUUID(),
      headers: reservation.headers,
      [ON_HEADERS]: onHeaders,
    };
    for (;;) {
      try {
        return await withGrace(
          this.stop.signal,
          () => Math.min(SHUTDOWN_GRACE, shutdownTimeout(this.client)),
          (signal) => this.client.request("POST", path, body, { ...options, signal }),
        );
      } catch (error) {
        if (this.stop.signal.aborted && !this.client.outage) {
          // Leases can be on their way into the connection that was just closed.
          const last = `${path}${path.includes("?") ? "&" : "?"}immediate=true`;
          return this.client.request("POST", last, body, { ...options, timeout: shutdownTimeout(this.client) });
        }
        if (!(error instanceof UnavailableError) || this.stop.signal.aborted) throw error;
        this.options.logger.warn(`queue ${this.options.queue}: ${error.message}`);
      }
    }
  }
}
