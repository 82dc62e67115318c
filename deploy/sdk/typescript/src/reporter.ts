/** Sends the results that are ready together in one request, which also takes new leases. */

import type { IncomingHttpHeaders } from "node:http";

import {
  COMMAND_TIMEOUT,
  DEFAULT_TIMEOUT,
  type InternalOptions,
  ON_HEADERS,
  type Requester,
  TRY_LIMIT,
} from "./client.js";
import { ApiError, UnavailableError } from "./errors.js";
import type { LeasedFiring } from "./lease.js";
import { MIN_TRY_LIMIT, TryLimit } from "./try-limit.js";

/** Maximum number of leases in one response, and of reports in one request. */
export const MAX_LEASES = 100;
/** Number of batches that can be in flight. A worker with more than 400 slots has one for each 100. */
const MIN_IN_FLIGHT = 4;

export interface Settled {
  readonly state: string;
  readonly retry_at?: string | null;
}

/**
 * Reports the result of a lease within `timeout` milliseconds. Rejects like `Client.request`. A report with a `limit` of
 * its own is sent alone.
 */
export type Settle = (lease: string, body: object, timeout: number, limit?: TryLimit) => Promise<Settled>;

/** The slots of a worker that one request can fill with leases. */
export interface Reservation {
  path(verb: "lease" | "settle"): string;
  /** The request for leases, unless the worker takes none. */
  readonly request: object | undefined;
  /** The handlers for the body, if the path cannot hold them. */
  readonly handlers: readonly string[] | undefined;
  /** True if the path or the body names the handlers of the worker. */
  readonly isNamed: boolean;
  /** The namespaces in the path. */
  readonly namespaces: readonly string[];
  readonly headers: Readonly<Record<string, string>>;
  /** Must get the headers of the successful response. */
  readonly onHeaders: (headers: IncomingHttpHeaders) => void;
  /** Starts these leases, and frees the other slots. The caller must call it once. */
  fill(leases: readonly LeasedFiring[]): void;
}

interface Waiting {
  readonly lease: string;
  readonly body: object;
  /** The end of its time, as `performance.now()`. */
  readonly until: number;
  resolve(settled: Settled | Promise<Settled>): void;
  reject(error: unknown): void;
}

interface ReportOptions {
  readonly signal?: AbortSignal;
  readonly limit?: TryLimit | undefined;
}

interface BatchResult {
  readonly settled: Settled[];
  readonly lost: readonly { lease: string; detail: string }[];
  readonly leases: readonly LeasedFiring[];
}

export class Reporter {
  readonly #waiting: Waiting[] = [];
  #inFlight = 0;
  /** Milliseconds that the last successful request took, from its first try. */
  #lastDuration = 0;

  /** `reserve` gets the number of reports in a request. `signal` ends all requests. */
  constructor(
    private readonly client: Requester,
    private readonly reserve: (ended: number) => Reservation,
    private readonly signal: AbortSignal,
    private readonly concurrency: number,
  ) {}

  readonly settle: Settle = (lease, body, timeout, limit) => {
    const now = performance.now();
    // A batch has no field for a refusal.
    if ("refused" in body || limit) return this.#sendAlone(lease, body, timeout, limit);
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ lease, body, until: now + timeout, resolve, reject }) === 1) this.#flushSoon();
    });
  };

  /** Sends after the current turn of the event loop, in which further jobs can end and reported ones free slots. */
  #flushSoon(): void {
    setImmediate(() => {
      const limit = Math.max(MIN_IN_FLIGHT, Math.floor(this.concurrency / MAX_LEASES));
      while (this.#waiting.length > 0 && this.#inFlight < limit) {
        void this.#send(this.#waiting.splice(0, MAX_LEASES));
      }
    });
  }

  async #send(batch: readonly Waiting[]): Promise<void> {
    this.#inFlight += 1;
    const reservation = this.reserve(batch.length);
    let leases: readonly LeasedFiring[] = [];
    try {
      const reports = batch.map(({ lease, body }) => ({ lease, ...body }));
      const body = { reports, lease: reservation.request, handlers: reservation.request && reservation.handlers };
      const timeout = Math.min(...batch.map(({ until }) => until)) - performance.now();
      const result = await this.#timed(reportLimit(timeout), (limit) => {
        const { headers, onHeaders } = reservation;
        const options = { ...limits(timeout, { signal: this.signal, limit }), headers, [ON_HEADERS]: onHeaders };
        return this.client.request<BatchResult>("POST", reservation.path("settle"), body, options);
      });
      leases = result.leases;
      for (const { lease, resolve, reject } of batch) {
        const lost = result.lost.find((lost) => lost.lease === lease);
        if (lost) reject(new ApiError(409, "lease_lost", lost.detail));
        else resolve(result.settled.shift() as Settled);
      }
    } catch (error) {
      // Each report has its own time, and one that is invalid must not fail the others. A repeat changes nothing.
      for (const { lease, body, until, resolve, reject } of batch) {
        const left = until - performance.now();
        if (left < 1 && error instanceof UnavailableError) reject(error);
        else resolve(this.#sendAlone(lease, body, left));
      }
    }
    reservation.fill(leases);
    this.#inFlight -= 1;
    if (this.#waiting.length > 0) this.#flushSoon();
  }

  #sendAlone(lease: string, body: object, timeout: number, first = reportLimit(timeout)): Promise<Settled> {
    return this.#timed(first, (limit) =>
      settleAlone(this.client, lease, body, timeout, { signal: this.signal, limit }),
    );
  }

  /** Sends a request with a limit that is raised if the last one has shown that commits are slow. */
  async #timed<T>(limit: TryLimit, send: (limit: TryLimit) => Promise<T>): Promise<T> {
    limit.current = Math.max(limit.current, Math.min(2 * this.#lastDuration, DEFAULT_TIMEOUT));
    const began = performance.now();
    const result = await send(limit);
    this.#lastDuration = performance.now() - began;
    return result;
  }
}

/** Reports the result of one lease in a request of its own. */
export function settleAlone(
  client: Requester,
  lease: string,
  body: object,
  timeout: number,
  options: ReportOptions = {},
): Promise<Settled> {
  return client.request("POST", `/v1/leases/${lease}/settle`, body, limits(timeout, options));
}

/** Returns the time limit for one node to respond to a report. At first it leaves time to try other nodes. */
export function reportLimit(timeout: number): TryLimit {
  return new TryLimit(Math.min(Math.max(timeout / 6, MIN_TRY_LIMIT), COMMAND_TIMEOUT), DEFAULT_TIMEOUT);
}

function limits(timeout: number, { signal, limit = reportLimit(timeout) }: ReportOptions): InternalOptions {
  return { timeout, [TRY_LIMIT]: limit, ...(signal && { signal }) };
}
