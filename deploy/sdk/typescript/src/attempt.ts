/** Runs one leased job, from the check of its lease to the report of its result. */

import { setTimeout as sleep } from "node:timers/promises";

import { COMMAND_TIMEOUT, DEFAULT_TIMEOUT, type Requester, shutdownTimeout, TRY_LIMIT } from "./client.js";
import { ApiError, isLeaseLost, messageOf, UnavailableError } from "./errors.js";
import { Execution } from "./exclusive.js";
import { execute, type JobHandler, type Report } from "./execute.js";
import { JobStopped, type Logger, type StopReason } from "./job.js";
import { LazyAbort } from "./lazy-abort.js";
import { type LeasedFiring, LeaseTimer, type Ttl } from "./lease.js";
import { leaseNow, SUSPENSION_CHECK } from "./lease-clock.js";
import { errorText, JobOutput, OutputUpload } from "./output.js";
import { reportLimit, type Settle, settleAlone } from "./reporter.js";
import type { LeaseSession } from "./session.js";
import type { TryLimit } from "./try-limit.js";
import type { Watchdog } from "./watchdog.js";

/** Minimum milliseconds for one request that reports a result. A worker that stops sends no further one. */
const MIN_REPORT_TIME = 10_000;
/** Milliseconds before each request that waits for a cancellation. A shorter job sends none. */
const WATCH_DELAY = 500;
/** Milliseconds for which a node waits for a cancellation before it responds. */
const WATCH_WAIT = 20_000;
/** Milliseconds before a confirmation is repeated that a node has rejected, for example for a missing permission. */
const REJECTED_DELAY = 1_000;

const SHUTDOWN = "the worker stopped before the job ended";
/** All attempts share this reason for `abort`, because the stack trace of a new error costs more than a short job. */
const ENDED = new Error("the job has ended");

interface HeartbeatOptions {
  readonly checkpoint?: unknown;
  readonly prefer?: string;
  readonly limit?: TryLimit;
  readonly signal?: AbortSignal;
}

/** One attempt of a firing, from its lease to its result. */
export class Attempt {
  readonly #timer: LeaseTimer;
  readonly #stop = new LazyAbort();
  /** Aborts when the job has ended or the lease is lost, so that the heartbeats end. */
  readonly #ended = new LazyAbort();
  /** Only an exclusive lease has one. */
  readonly #execution: Execution | undefined;
  readonly #output = new JobOutput();
  /** Set if the result does not count. */
  #lost: JobStopped | undefined;
  /** Ends the wait for the function. */
  #leave = () => {};
  /** True if the worker has stopped without the result of the function. */
  #isAbandoned = false;
  /** The end of the last request with a checkpoint. The next one waits for it, so that the newest value stays. */
  #saved: Promise<void> = Promise.resolve();
  /** Numbers the checkpoints, so that the cluster can ignore a request that arrives after a later one. */
  #sequence = 0;

  /**
   * `sent` is the time of `leaseNow()` before the lease was requested for `ttl`.
   *
   * An uninterruptible function, such as a method of NestJS, runs to its end anyway. So it keeps its lease through an
   * outage, and it has succeeded whenever it returns.
   */
  constructor(
    private readonly client: Requester,
    private readonly leased: LeasedFiring,
    private readonly logger: Logger,
    ttl: Ttl,
    sent: number,
    private readonly settle: Settle = (lease, body, timeout, limit) =>
      settleAlone(client, lease, body, timeout, { limit }),
    private readonly isUninterruptible = false,
    private readonly logsSuccess = true,
    private readonly session?: LeaseSession,
    private readonly watchdog?: Watchdog,
  ) {
    this.#timer = new LeaseTimer(
      isUninterruptible ? { ...leased, may_outlive_lease: true } : leased,
      ttl,
      sent,
      leaseNow(),
    );
    this.#execution = leased.exclusive ? new Execution(leased, this.#stop) : undefined;
    watchdog?.add(leased.lease, this.#timer);
  }

  /** Runs the job while renewing the lease, and reports its result. Never rejects. */
  async run(handler: JobHandler, shutdown: AbortSignal): Promise<void> {
    const earlier = this.#execution?.claim();
    let hasStarted = false;
    try {
      // After a long poll, check that the lease still exists before the job starts.
      if (leaseNow() >= this.#timer.nextHeartbeat) await this.#confirm(shutdown);
      hasStarted = !earlier;
      // Most jobs end before these are due. To clear a timer is much cheaper than to abort a sleep.
      const keeping = setTimeout(() => this.#keepLease(), this.#untilCheck);
      const watching = setTimeout(() => this.#watch(), WATCH_DELAY);
      const upload = new OutputUpload(this.client, this.#path("output"), this.#output, this.logger);
      const report = await new Promise<Report | undefined>((resolve) => {
        this.#leave = () => resolve(undefined);
        const ended = earlier?.waitForEnd(() => this.#stop.aborted || shutdown.aborted) ?? this.#execute(handler);
        void ended.then(resolve);
      });
      clearTimeout(keeping);
      clearTimeout(watching);
      this.#ended.abort(ENDED);
      if (report === undefined) {
        this.#isAbandoned = true;
        await upload.finish(0);
        if (earlier) await this.session?.giveBack(this.leased.lease);
        return;
      }
      if (report.refused) hasStarted = false;
      this.watchdog?.updateTimers();
      await upload.finish(this.#uploadTime);
      await this.#settle(report, shutdown);
    } catch (error) {
      if (!hasStarted) this.#execution?.release();
      if (!hasStarted) await this.session?.giveBack(this.leased.lease);
      if (this.#lost === undefined) this.logger.warn(`${this.#name}: the attempt does not count: ${messageOf(error)}`);
    } finally {
      if (this.#execution) this.#execution.isReported = true;
      this.watchdog?.delete(this.leased.lease);
    }
  }

  /** Asks the job to stop because the worker stops. If it does, the firing is tried again. */
  interrupt(): void {
    if (!this.#ended.aborted) this.#stop.abort(new JobStopped("shutdown", SHUTDOWN));
  }

  /** Stops the heartbeats, and reports nothing. The function still runs, so no other worker may start before the ttl. */
  abandon(): void {
    this.#lose("shutdown", SHUTDOWN);
    this.#leave();
  }

  get #name(): string {
    return `${this.leased.schedule} ${this.leased.firing}, attempt ${this.leased.attempt}`;
  }

  /** Milliseconds until the next heartbeat is due, the job must stop, or it is time to look for a suspension. */
  get #untilCheck(): number {
    const left = Math.min(this.#timer.nextHeartbeat, this.#timer.stopAt) - leaseNow();
    return Math.max(0, Math.min(left, SUSPENSION_CHECK));
  }

  /** Milliseconds for the rest of the output. While the report can still count, most of the lease is left for it. */
  get #uploadTime(): number {
    const left = this.#timer.end - leaseNow();
    const canCount = this.#lost === undefined || (this.#lost.reason === "deadline" && left > 0);
    return canCount ? left / 4 : MIN_REPORT_TIME;
  }

  /**
   * Sends heartbeats until enough of the lease is left to start the job. Waits through an outage, unless the worker
   * stops. If it rejects, the caller must give the lease back.
   */
  async #confirm(shutdown: AbortSignal): Promise<void> {
    const timer = this.#timer;
    const { signal } = this.#stop;
    // No job has to be stopped in time, so the limit can grow until it fits a slow cluster.
    const limit = timer.heartbeatLimit(DEFAULT_TIMEOUT);
    for (;;) {
      const least = leaseNow() + Math.max(COMMAND_TIMEOUT, limit.current);
      const until = Math.min(Math.max(least, this.leased.may_outlive_lease ? 0 : timer.end), timer.cutoff);
      let isExtended = false;
      try {
        // With this preference, the node rejects a lease that has ended, even if its job may outlive it.
        await this.#heartbeat(until, { prefer: "starting", limit, signal });
        isExtended = true;
      } catch (error) {
        if (isLeaseLost(error)) throw error;
        if (!(error instanceof UnavailableError)) await sleep(REJECTED_DELAY, undefined, { signal }).catch(() => {});
      }
      signal.throwIfAborted();
      const now = leaseNow();
      if (isExtended && now < timer.latestStart) return;
      const isLast = isExtended && timer.end === timer.deadline;
      if (isLast || now >= timer.cutoff) throw new Error("the deadline is too near to start the job");
      if (shutdown.aborted) throw new Error("the worker stopped before a node confirmed the lease");
    }
  }

  /** Never rejects. */
  async #execute(handler: JobHandler): Promise<Report> {
    const store = (checkpoint: unknown) => {
      const saving = this.#saved.then(() => this.#save(checkpoint));
      this.#saved = saving.catch(() => {});
      return saving;
    };
    let hasReturned = false;
    const observed: JobHandler = async (job) => {
      const result = await handler(job);
      hasReturned = true;
      return result;
    };
    const report = await execute(observed, this.leased, this.#stop, this.#output, this.logger, store).catch(
      (): Report => ({ outcome: "retry", error: "the error of the job cannot be printed" }),
    );
    const hasSucceeded = this.isUninterruptible && hasReturned;
    const success = { outcome: "succeeded" } as const;
    // The cluster accepts a late success.
    if (hasSucceeded && this.#isAbandoned)
      await settleAlone(this.client, this.leased.lease, success, shutdownTimeout(this.client)).catch(() => {});
    this.#execution?.release();
    return hasSucceeded ? success : report;
  }

  /** Sends heartbeats until the job has ended. If the lease is lost, stops the job. Never rejects. */
  async #keepLease(): Promise<void> {
    const [timer, { signal }] = [this.#timer, this.#ended];
    if (signal.aborted) return;
    // The timeout of a pending heartbeat does not count a suspension.
    const checking = setInterval(() => this.#stopIfOver(leaseNow()), SUSPENSION_CHECK);
    signal.addEventListener("abort", () => clearInterval(checking));
    while (!signal.aborted) {
      try {
        const now = leaseNow();
        this.#stopIfOver(now);
        if (signal.aborted) return;
        if (now >= timer.nextHeartbeat) await this.#heartbeat(timer.stopAt);
      } catch (error) {
        if (signal.aborted) return;
        if (isLeaseLost(error)) return this.#lose("lease_lost", messageOf(error));
        // Retry after every other error, even a missing permission: the lease is valid until its end.
        if (!(error instanceof UnavailableError)) timer.nextHeartbeat = leaseNow() + Math.min(timer.ttl / 20, 1_000);
      }
      await sleep(this.#untilCheck, undefined, { signal }).catch(() => {});
    }
  }

  #stopIfOver(now: number): void {
    this.watchdog?.updateTimers();
    if (now < this.#timer.stopAt) return;
    if (this.#timer.stopsForDeadline()) this.#lose("deadline", "the deadline is about to pass");
    else this.#lose("expired", "no heartbeat succeeded before the lease ended");
  }

  /** Stops the job as soon as a node knows that it must stop, without waiting for the next heartbeat. Never rejects. */
  async #watch(): Promise<void> {
    const { signal } = this.#ended;
    const path = `/v1/leases/${this.leased.lease}?wait=${WATCH_WAIT}ms`;
    const options = { timeout: Number.POSITIVE_INFINITY, nodeTimeout: WATCH_WAIT + COMMAND_TIMEOUT, signal };
    try {
      for (;;) {
        this.#obey(await this.client.request("GET", path, undefined, options));
        if (this.#stop.aborted) return;
        await sleep(WATCH_DELAY, undefined, { signal });
      }
    } catch (error) {
      // After any other error, heartbeats stop the job.
      if (error instanceof ApiError && error.code === "lease_lost") this.#lose("lease_lost", error.message);
    }
  }

  async #save(checkpoint: unknown): Promise<void> {
    try {
      await this.#heartbeat(leaseNow() + DEFAULT_TIMEOUT, { checkpoint, prefer: `sequence=${++this.#sequence}` });
    } catch (error) {
      this.#stop.isObserved = true;
      if (isLeaseLost(error)) this.#lose("lease_lost", messageOf(error));
      if (this.#ended.aborted) throw this.#lost ?? new TypeError("the job has ended; await saveCheckpoint in it");
      throw error;
    }
  }

  /** Extends the lease. Retries until a node responds, or until the given time. */
  async #heartbeat(
    until: number,
    { checkpoint, prefer, limit = this.#timer.heartbeatLimit(), signal = this.#ended.signal }: HeartbeatOptions = {},
  ): Promise<void> {
    const sent = leaseNow();
    const began = performance.now();
    const headers: Record<string, string> = prefer ? { prefer } : {};
    const options = { timeout: until - sent, [TRY_LIMIT]: limit, idempotencyKey: null, signal, headers };
    const body = { ttl: `${this.#timer.ttlAt(sent)}ms`, checkpoint };
    this.#obey(await this.client.request("POST", this.#path("heartbeat"), body, options));
    this.#timer.renew(sent, limit.triedAt - began);
  }

  #obey({ stop }: { stop: boolean }): void {
    if (stop && !this.#ended.aborted) this.#stop.abort(new JobStopped("cancelled", "a newer run replaces this one"));
  }

  #lose(reason: StopReason, detail: string): void {
    // What happens to the lease after the end of the job has not stopped the job.
    if (this.#ended.aborted) return;
    this.#ended.abort(ENDED);
    this.logger.warn(`${this.#name}: the lease is lost, stopping the job: ${detail}`);
    this.#lost = new JobStopped(reason, detail);
    this.#stop.abort(this.#lost);
  }

  /** Reports the result until a node responds, or the worker stops. */
  async #settle(report: Report, shutdown: AbortSignal): Promise<void> {
    // A function that cannot have noticed a stop has done all its work, so its success counts even without the lease.
    const isFinal = report.outcome === "succeeded" && (this.isUninterruptible || !this.#stop.isObserved);
    if (this.#lost !== undefined && !isFinal) {
      // The report stores the output, and tells readers that it is complete.
      report = { outcome: this.#lost.reason === "lease_lost" ? "cancelled" : "timed_out", error: this.#lost.message };
    }
    // The repeats share one limit, so that it can outgrow the time of the first request.
    for (let limit: TryLimit | undefined; ; limit ??= reportLimit(MIN_REPORT_TIME)) {
      const left = this.#lost ? 0 : this.#timer.end - leaseNow();
      // A job that was asked to stop can still succeed, but only within its lease.
      const needsLease = !isFinal && this.#stop.aborted && report.outcome === "succeeded";
      if (needsLease && left <= 0) report = { outcome: "cancelled" };
      try {
        const timeout = needsLease && left > 0 ? left : Math.max(left, MIN_REPORT_TIME, limit?.current ?? 0);
        return await this.#report(report, timeout, limit);
      } catch (error) {
        if (!(error instanceof UnavailableError) || shutdown.aborted) throw error;
      }
    }
  }

  async #report(report: Report, timeout: number, limit: TryLimit | undefined): Promise<void> {
    const output = this.#output.report();
    const send = (body: object) => this.settle(this.leased.lease, body, timeout, limit);
    const { outcome, error = "" } = report;
    // V8 is slow to add fields to an object that begins with a spread.
    const settled = await send({ output, ...report, error: errorText(error) }).catch((refusal: unknown) => {
      if (isLeaseLost(refusal) || !(refusal instanceof ApiError)) throw refusal;
      this.logger.error(`${this.#name}: the report was rejected, sending only the outcome: ${refusal.message}`);
      return send({ outcome });
    });
    if (outcome === "succeeded") {
      if (this.logsSuccess) this.logger.info(`${this.#name}: succeeded`);
      return;
    }
    const next = settled.retry_at ? `, next attempt at ${settled.retry_at}` : "";
    this.logger.warn(`${this.#name}: ${settled.state}${next}: ${error}`);
  }

  #path(verb: string): string {
    return `/v1/leases/${this.leased.lease}/${verb}`;
  }
}
