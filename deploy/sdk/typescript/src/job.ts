/** The input of a job function, and the errors with which it decides what happens next. */

import { format, inspect } from "node:util";

import { checkpointOf, type StoreCheckpoint } from "./checkpoint.js";
import { withOutput } from "./console.js";
import { type Duration, durationText } from "./duration.js";
import { messageOf } from "./errors.js";
import type { LazyAbort } from "./lazy-abort.js";
import type { LeasedFiring } from "./lease.js";
import type { JobOutput } from "./output.js";

/** Receives one line for each event. `console` is a logger, and so are those of most libraries. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  /** `error` is what a job has thrown, for an error tracker such as Sentry. Other messages have none. */
  error(message: string, error?: unknown): void;
}

/** Logs what a job has thrown. The message has the stack and the causes, because many loggers ignore further arguments. */
export function logThrown(logger: Logger, subject: string, error: unknown): void {
  // The console prints the error itself.
  const message = logger === console ? `${subject}:` : `${subject}: ${inspect(error)}`;
  withOutput(undefined, () => logger.error(message, error));
}

/** Throw it to fail the run for good. After every other error, the run is tried again while attempts are left. */
export class PermanentError extends Error {
  override readonly name = "PermanentError";
}

/** Throw it to set the shortest wait before the next attempt. It also gives a job with the preset `cron` another one. */
export class RetryError extends Error {
  override readonly name = "RetryError";

  /** The wait, as a text. */
  readonly after: string;

  /**
   * `after` is a text such as `10m`, or milliseconds. The cluster shortens a longer wait to one hour. Throws
   * `RangeError` if it is not a duration.
   */
  constructor(message: string, after: Duration) {
    super(message);
    try {
      // JavaScript can leave the wait out.
      const text = after == null ? after : durationText(after);
      this.after = typeof after === "string" ? after : text;
    } catch (error) {
      throw new RangeError(`${messageOf(error)} (in the RetryError "${message}")`);
    }
  }
}

/** This process cannot start the job. Another one can get the firing without the loss of an attempt. */
export class Refusal extends RetryError {}

/**
 * Why a job must stop:
 *
 * - `cancelled`: a newer run replaces this one.
 * - `lease_lost`: a user cancelled the run, or another worker has it.
 * - `expired`: no heartbeat succeeded in time, and the schedule forbids two runs at once. Another worker can start it.
 * - `deadline`: the deadline of the run is about to pass.
 * - `shutdown`: the worker stops, and its `drainWithin` has passed.
 *
 * Except after `cancelled`, the result of a function that has used its signal does not count.
 */
export type StopReason = "cancelled" | "lease_lost" | "expired" | "deadline" | "shutdown";

/** The reason of `Job.signal` after it was aborted. */
export class JobStopped extends Error {
  override readonly name = "JobStopped";

  constructor(
    readonly reason: StopReason,
    detail: string,
  ) {
    super(detail);
  }
}

/** One attempt of a run. */
export class Job<Payload = unknown> {
  /** Name of the schedule, as `namespace/name`. */
  readonly name: string;
  /** Payload of the schedule, or the one of a timer or a trigger. */
  readonly payload: Payload;
  /** The key of the timer that caused the firing, if one did. */
  readonly timer: string | undefined;
  /** The day, or another period, that it runs for if its schedule has `after`. */
  readonly period: { readonly from: Date; readonly until: Date } | undefined;
  readonly scheduledAt: Date;
  /**
   * The latest `scheduledAt` of the schedule's successful runs, if there is one. It is the same in each attempt. An
   * incremental job processes the span from there to its own `scheduledAt`. In a backfill, it can be the later time.
   */
  readonly lastSuccess: Date | undefined;
  /** The IANA time zone of the schedule, such as `Europe/Berlin` or `UTC`, for the option `timeZone` of `Intl`. */
  readonly timeZone: string;
  /** Number of the attempt. The first is 1. */
  readonly attempt: number;
  /** The id of the run. It is the same in each attempt: use it as the key of actions that must not be repeated. */
  readonly idempotencyKey: string;
  /**
   * A number that grows with each attempt of the schedule. Send it to the systems to which the job writes. If they
   * reject lower numbers, a worker that was suspended cannot overwrite newer work.
   *
   * Compare it per `idempotencyKey`, because timers and triggers run concurrently. To compare it per resource, the
   * schedule needs a concurrency key, or an `overlap` other than `auto` and `allow`.
   */
  readonly fencingToken: number;
  /** The last value that `saveCheckpoint` has stored, in this attempt or an earlier one of the same firing. */
  readonly checkpoint: unknown;

  constructor(
    /** All fields of the API. */
    readonly leased: LeasedFiring,
    private readonly stop: LazyAbort,
    private readonly output: JobOutput,
    private readonly logger: Logger,
    private readonly store: StoreCheckpoint,
  ) {
    this.name = leased.schedule;
    this.payload = leased.payload as Payload;
    this.timer = leased.timer ?? undefined;
    const period = leased.period;
    this.period = period ? { from: new Date(period.from), until: new Date(period.until) } : undefined;
    this.scheduledAt = new Date(leased.scheduled_at);
    this.lastSuccess = leased.last_success ? new Date(leased.last_success) : undefined;
    this.timeZone = leased.time_zone ?? "UTC";
    this.attempt = leased.attempt;
    this.idempotencyKey = leased.firing;
    this.fencingToken = leased.fencing_token;
    this.checkpoint = leased.checkpoint ?? undefined;
  }

  /** Aborts when the job must stop, with a `JobStopped` as its reason. Pass it to `fetch` and other functions. */
  get signal(): AbortSignal {
    this.stop.isObserved = true;
    return this.stop.signal;
  }

  /**
   * Stores the progress of the job, so that the next attempt can resume from it. The value is any JSON except `null`, of
   * at most 2,048 bytes. Resolves when the cluster has replicated it.
   *
   * Rejects with `JobStopped` if the lease is lost, and with `UnavailableError` if no node answers in time.
   */
  async saveCheckpoint(value: unknown): Promise<void> {
    const checkpoint = checkpointOf(value);
    await this.store(checkpoint);
    Object.assign(this, { checkpoint });
  }

  /**
   * Writes a line to the output of the run and to the logger. Takes the same arguments as `console.log`.
   *
   * The output can be read while the job runs. The cluster keeps the first and the last 64 KiB.
   */
  log(...values: unknown[]): void {
    const line = format(...values);
    this.output.write(`${line}\n`);
    // The logger can be a captured console, which would add the line again.
    withOutput(undefined, () => this.logger.info(`${this.name}: ${line}`));
  }
}
