/** The right to work on one attempt of a firing, and how long it lasts. */

import { DEFAULT_TIMEOUT } from "./client.js";
import { MIN_TRY_LIMIT, TryLimit } from "./try-limit.js";

/** A leased firing, as the API returns it. */
export interface LeasedFiring {
  readonly lease: string;
  readonly firing: string;
  readonly schedule: string;
  readonly uid: string;
  readonly revision: number;
  readonly queue: string;
  readonly scheduled_at: string;
  readonly run: number;
  readonly kind: string;
  readonly cause: string | null;
  readonly attempt: number;
  readonly fencing_token: number;
  readonly started_at: string;
  readonly until: string;
  readonly deadline: string;
  readonly traceparent: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly payload: unknown;
  /** The name of the task. Without it, the name of the schedule selects the function. */
  readonly handler?: string | null;
  /** The key of the timer that caused the firing. */
  readonly timer?: string | null;
  /** The period of a schedule with `after`. */
  readonly period?: { readonly from: string; readonly until: string } | null;
  /** The scheduled time of the schedule's last success. Absent if there is none. */
  readonly last_success?: string | null;
  /** The IANA time zone of the schedule. Absent for UTC. */
  readonly time_zone?: string | null;
  /** True if the job continues while no node extends the lease. */
  readonly may_outlive_lease?: boolean;
  /** True if the job must not start beside another exclusive one of its schedule. */
  readonly exclusive?: boolean;
  /** The last checkpoint that an earlier attempt of the firing has stored. */
  readonly checkpoint?: unknown;
  /** True if `traceparent` is that of the request that has set the timer or triggered the firing. */
  readonly inherits_trace?: boolean;
}

/** The milliseconds for which a lease lasts without a heartbeat, or `auto` for the age of its job. */
export type Ttl = number | "auto";

/** Leaves a worker enough time to move from a failed node to another one. */
const MIN_AUTO_TTL = 6_000;
const MAX_AUTO_TTL = 60_000;
/** The most by which a job is stopped before its deadline: ten seconds for the job to end, and one for its report. */
const MAX_NOTICE = 11_000;

/** Returns the milliseconds of a new lease, and the most that a heartbeat asks for. */
export function ttlRange(ttl: Ttl): { readonly min: number; readonly max: number } {
  return ttl === "auto" ? { min: MIN_AUTO_TTL, max: MAX_AUTO_TTL } : { min: ttl, max: ttl };
}

/**
 * Tracks the end of a lease. All times are milliseconds of `leaseNow()`, so no wall clock has to be correct.
 *
 * The duration of a lease is measured from the time before the request. The lease therefore ends here before another
 * worker can get the firing. The deadline is measured from the response, because there is no other attempt after it.
 */
export class LeaseTimer {
  /** When the lease ends without another heartbeat. */
  end = Number.NEGATIVE_INFINITY;
  /** When the job must stop: at the cutoff, or at an earlier end of a lease that it may not outlive. */
  stopAt = 0;
  nextHeartbeat = 0;
  /** Leaves a job a quarter of the lease that the last heartbeat has asked for. It is never after the cutoff. */
  latestStart = 0;
  /** That of the last request that has succeeded, because only that one is known to have extended the lease. */
  ttl = 0;
  /** Heartbeats cannot extend the lease beyond this time. */
  readonly deadline: number;
  /** When every job must stop, so that its report arrives before the deadline. */
  readonly cutoff: number;
  readonly #notice: number;

  /** Starts the timer of a lease for `setting`, from the times of its request and its response. */
  constructor(
    private readonly leased: Pick<LeasedFiring, "started_at" | "deadline" | "may_outlive_lease">,
    private readonly setting: Ttl,
    sent: number,
    readonly received: number,
  ) {
    const left = Date.parse(leased.deadline) - Date.parse(leased.started_at);
    this.deadline = received + left;
    this.#notice = Math.min(MAX_NOTICE, Math.floor(left / 10));
    this.cutoff = this.deadline - this.#notice;
    this.renew(sent);
  }

  /** Returns the milliseconds that a heartbeat asks for at this time. */
  ttlAt(now: number): number {
    const { min, max } = ttlRange(this.setting);
    const ttl = Math.min(Math.max(Math.floor((now - this.received) / 1_000) * 1_000, min), max);
    // Heartbeats end at the cutoff, so the last ones must extend even a short lease to the deadline.
    return now >= this.cutoff - this.#notice ? Math.max(ttl, 2 * this.#notice) : ttl;
  }

  /** Returns the time limit for one node to respond to a heartbeat. At first it leaves time to try other nodes. */
  heartbeatLimit(longest = this.ttl / 2): TryLimit {
    const first = Math.max(this.ttl / 6, MIN_TRY_LIMIT);
    return new TryLimit(Math.min(first, DEFAULT_TIMEOUT), Math.min(longest, DEFAULT_TIMEOUT));
  }

  /** Extends the lease after a heartbeat from the time `sent`, whose successful try began `delay` later. */
  renew(sent: number, delay = 0): void {
    this.ttl = this.ttlAt(sent);
    this.extendTo(sent + delay + this.ttl);
    this.latestStart = Math.min(this.end - (this.end - sent - delay) / 4, this.cutoff);
    this.nextHeartbeat = sent + delay + this.ttl / (this.setting === "auto" ? 6 : 3);
  }

  /** Moves the end of the lease. It never moves back, because the watchdog's heartbeats can overtake the worker's. */
  extendTo(end: number): void {
    this.end = Math.min(Math.max(this.end, end), this.deadline);
    this.stopAt = this.leased.may_outlive_lease ? this.cutoff : Math.min(this.end, this.cutoff);
  }

  /** Returns true if `stopAt` is the cutoff before the deadline, which heartbeats cannot move. */
  stopsForDeadline(): boolean {
    return this.stopAt === this.cutoff;
  }
}
