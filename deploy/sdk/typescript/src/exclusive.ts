/**
 * Keeps the job of an exclusive lease from running beside itself in this process.
 *
 * A function can outlast its lease, and the cluster may then lease the same schedule to this process again. That lease
 * never starts, even after the function has returned, because its last success can be outdated by then.
 */

import { setTimeout as sleep } from "node:timers/promises";

import type { Report } from "./execute.js";
import type { LazyAbort } from "./lazy-abort.js";
import type { LeasedFiring } from "./lease.js";

/** Milliseconds after the request to stop at which a function counts as hung. */
const STOP_TIMEOUT = 30_000;
/** Milliseconds between two looks at the earlier function. */
const CHECK_INTERVAL = 50;

/** The functions of exclusive leases that have not returned, by `namespace/name` of their schedules. */
const executing = new Map<string, Execution>();

/** The call of a function for an exclusive lease. It occupies its schedule from the arrival of that lease. */
export class Execution {
  /** True once the report has been sent or given up. */
  isReported = false;

  constructor(
    private readonly leased: LeasedFiring,
    private readonly stop: LazyAbort,
  ) {}

  /** Occupies the schedule, or else returns the execution that does. */
  claim(): Execution | undefined {
    const earlier = executing.get(this.leased.schedule);
    if (!earlier) executing.set(this.leased.schedule, this);
    return earlier;
  }

  /** Frees the schedule, because the function has returned or will never start. */
  release(): void {
    if (this.#isExecuting) executing.delete(this.leased.schedule);
  }

  /**
   * Waits on behalf of a later lease, until the function has returned and is reported, or `mustLeave` returns true. The
   * caller must then give its lease back. If the function hangs, returns the report for that lease instead.
   */
  async waitForEnd(mustLeave: () => boolean): Promise<Report | undefined> {
    while (!mustLeave() && (this.#isExecuting || !this.isReported)) {
      const isHung = this.#isExecuting && performance.now() - this.stop.abortedAt >= STOP_TIMEOUT;
      if (isHung) return { outcome: "retry", refused: true, error: this.#refusal };
      await sleep(CHECK_INTERVAL);
    }
    return undefined;
  }

  get #isExecuting(): boolean {
    return executing.get(this.leased.schedule) === this;
  }

  get #refusal(): string {
    const problem = `still runs ${this.leased.firing}, ${STOP_TIMEOUT / 1_000} seconds after it was asked to stop`;
    return `this process ${problem}; make the function obey job.signal, or restart the process`;
  }
}
