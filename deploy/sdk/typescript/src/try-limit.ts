/** The time limit for one node to respond to a heartbeat or a report. */

/** Leaves a node on a busy machine enough time. */
export const MIN_TRY_LIMIT = 500;

/**
 * Doubles after each round over the endpoints in which a try has timed out, because the cluster may be slow. Only one
 * request at a time can use it. All durations are milliseconds.
 */
export class TryLimit {
  /** The start of the last try, as `performance.now()`. */
  triedAt = 0;
  hasTimedOut = false;

  constructor(
    public current: number,
    private readonly longest = current,
  ) {}

  endRound(): void {
    if (this.hasTimedOut) this.current = Math.max(this.current, Math.min(2 * this.current, this.longest));
    this.hasTimedOut = false;
  }
}
