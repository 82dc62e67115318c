/** Finds the leases that the cluster has granted to a worker, but that have not arrived, and requeues them. */

import { randomBytes } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { IncomingHttpHeaders } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import {
  BACKGROUND,
  DEFAULT_TIMEOUT,
  type InternalOptions,
  pathSegment,
  type Requester,
  shutdownTimeout,
} from "./client.js";
import { isLeaseLost } from "./errors.js";
import type { Logger } from "./job.js";
import type { LeasedFiring } from "./lease.js";

/** Milliseconds between two rounds. */
const INTERVAL = 2_000;
/** The same while a lease is missing. */
const MISSING_INTERVAL = 1_000;
/** Milliseconds for which a missing lease may still be on its way, at first and at most. */
const FIRST_GRACE = 1_000;
const MAX_GRACE = 60_000;
/** Maximum number of leases that a session remembers. Only the list of a recorded session removes them. */
const MAX_RECEIVED = 100_000;
/** Maximum number of requeues that are sent together, and so can share a commit. */
const MAX_REQUEUES = 100;

/** A request that can take leases, with all its tries under one key. */
export interface OpenRequest {
  readonly sessionId: string;
  /** The leases that must not start if the response brings them. */
  readonly requeued: Set<string>;
}

/** The leases of a session that have no report yet. */
interface LeaseList {
  readonly leases: readonly { readonly lease: string }[];
  /** The highest fencing token that the node is sure to know. The node can lag behind the leader. */
  readonly complete_through: number;
}

/**
 * Compares the cluster's list of leases with those that the worker has received, as a kubelet lists its pods.
 *
 * A lease whose job has started, or may still start, is never requeued: in one synchronous step, a lease either enters
 * `#received` or is barred from every response that can still bring it.
 */
export class LeaseSession {
  /** True after a node has said that the cluster records sessions. */
  isRecorded = false;
  #id = newId();
  /** The fencing token of each lease. It stays after its job, because the cluster lists it until it has the report. */
  readonly #received = new Map<string, number>();
  /** When each listed lease was first not in `#received`, as `performance.now()`. */
  #missingSince = new Map<string, number>();
  readonly #open = new Set<OpenRequest>();
  #grace = FIRST_GRACE;
  readonly #closed = new AbortController();

  constructor(
    private readonly client: Requester,
    private readonly queue: string,
    private readonly logger: Logger,
  ) {
    setMaxListeners(0, this.#closed.signal);
  }

  /** Registers a request before its first try. The caller must pass it to `end`. */
  begin(): OpenRequest {
    const request = { sessionId: this.#id, requeued: new Set<string>() };
    this.#open.add(request);
    return request;
  }

  /** Closes a request, and returns the leases of its response that may start. Afterwards its key must not be used. */
  end(request: OpenRequest, leases: readonly LeasedFiring[]): LeasedFiring[] {
    this.#open.delete(request);
    const kept = leases.filter(({ lease }) => !request.requeued.has(lease));
    // Otherwise no lease would ever start on a link that is slower than the grace period.
    if (kept.length < leases.length) this.#grace = Math.min(2 * this.#grace, MAX_GRACE);
    else if (kept.some(({ lease }) => !this.#missingSince.has(lease))) {
      this.#grace = Math.max(this.#grace / 2, FIRST_GRACE);
    }
    for (const { lease, fencing_token } of kept) this.#received.set(lease, fencing_token);
    if (this.#received.size > MAX_RECEIVED) {
      // Under a new id, the cluster lists none of the forgotten leases.
      this.#id = newId();
      this.#received.clear();
      this.#missingSince.clear();
    }
    return kept;
  }

  /** Reads the headers of a response to a request that can take leases. */
  readonly noteSupport = (headers: IncomingHttpHeaders): void => {
    if (headers["campanile-session"] === "true") this.isRecorded = true;
  };

  /** Returns a lease whose job will never start. If the request fails, a later round repeats it. Never rejects. */
  async giveBack(lease: string): Promise<void> {
    this.#received.delete(lease);
    await this.#requeue(lease, undefined, shutdownTimeout(this.client)).catch(() => {});
  }

  /** Requeues missing leases until `close`. Never rejects, and does not change the health of the worker. */
  async keepReconciling(): Promise<void> {
    const { signal } = this.#closed;
    let pause = INTERVAL;
    while (await sleep(pause, true, { signal, ref: false }).catch(() => false)) {
      pause = await this.reconcile(this.#grace, signal);
    }
  }

  /** Ends the rounds with one that requeues all missing leases. Never rejects. */
  async close(): Promise<void> {
    this.#closed.abort();
    await this.reconcile(0, undefined, shutdownTimeout(this.client));
  }

  /**
   * Requeues the leases that have been missing for `grace` milliseconds, and returns the milliseconds until the next
   * round, which also repeats whatever has failed. Never rejects.
   */
  async reconcile(grace = this.#grace, signal?: AbortSignal, timeout = DEFAULT_TIMEOUT): Promise<number> {
    if (!this.isRecorded) return INTERVAL;
    const until = performance.now() + timeout;
    const id = this.#id;
    const path = `/v1/queues/${pathSegment(this.queue)}/sessions/${id}`;
    try {
      const list = await this.client.request<LeaseList>("GET", path, undefined, background(signal, timeout));
      const due = id === this.#id ? this.#compare(list, grace) : [];
      while (due.length > 0) {
        const left = until - performance.now();
        const requeues = due.splice(0, MAX_REQUEUES).map((lease) => this.#requeue(lease, signal, left));
        for (const result of await Promise.allSettled(requeues)) if (result.status === "rejected") throw result.reason;
      }
    } catch {
      // Even a rejection can be temporary, as while a token is replaced.
    }
    return this.#missingSince.size > 0 ? MISSING_INTERVAL : INTERVAL;
  }

  /** Returns the leases to requeue, which no open request can start anymore. */
  #compare(list: LeaseList, grace: number): string[] {
    const now = performance.now();
    const listed = new Set(list.leases.map(({ lease }) => lease));
    for (const [lease, token] of this.#received) {
      if (token <= list.complete_through && !listed.has(lease)) this.#received.delete(lease);
    }
    const missing = [...listed].filter((lease) => !this.#received.has(lease));
    this.#missingSince = new Map(missing.map((lease) => [lease, this.#missingSince.get(lease) ?? now]));
    const due = [...this.#missingSince].filter(([, since]) => now - since >= grace).map(([lease]) => lease);
    for (const { requeued } of this.#open) for (const lease of due) requeued.add(lease);
    return due;
  }

  /** Tells the cluster that the job of a lease has not started. A lease that has ended is no error. */
  async #requeue(lease: string, signal: AbortSignal | undefined, timeout: number): Promise<void> {
    try {
      await this.client.request("POST", `/v1/leases/${lease}/requeue`, {}, background(signal, timeout));
      this.logger.warn(`queue ${this.queue}: requeued the lease ${lease}, whose job has not started`);
    } catch (error) {
      if (!isLeaseLost(error)) throw error;
    }
  }
}

function background(signal: AbortSignal | undefined, timeout: number): InternalOptions {
  return { timeout, idempotencyKey: null, [BACKGROUND]: true, ...(signal && { signal }) };
}

function newId(): string {
  return randomBytes(16).toString("hex");
}
