/**
 * Notices a node that has gone silent, while requests wait for it.
 *
 * A timeout cannot tell a dead node from a long poll or a slow cluster. So a client that waits checks the readiness of
 * its node every second, and leaves it only if another node passes the same check sooner. All SDKs follow this rule.
 */

import { setTimeout as sleep } from "node:timers/promises";

/** Milliseconds between two checks, and before the first one. */
const INTERVAL = 1_000;
/** Milliseconds that the node can take before the others are asked. */
const HEAD_START = 500;
/** Milliseconds that it can take after another has responded. Nodes that have stalled together resume in any order. */
const MARGIN = 250;
/** Milliseconds for a whole check. */
const TIMEOUT = HEAD_START + 3_000;

/** Resolves if an endpoint is ready, and rejects otherwise. */
export type Probe = (signal: AbortSignal) => Promise<void>;

/** Checks one endpoint for all requests that wait for it. */
export class HealthCheck {
  readonly #waiting = new Set<(replacement: number) => void>();
  #timer: NodeJS.Timeout | undefined;
  #running: AbortController | undefined;

  /** `others` has the probes of the alternatives, by the index of their endpoint. */
  constructor(
    private readonly own: Probe,
    private readonly others: ReadonlyMap<number, Probe>,
  ) {}

  /** Calls `leave` with the index of a ready endpoint if this one fails a check. Returns an unsubscribe function. */
  watch(leave: (replacement: number) => void): () => void {
    this.#waiting.add(leave);
    this.#schedule();
    return () => {
      this.#waiting.delete(leave);
      if (this.#waiting.size > 0) return;
      // A check must not keep the process alive.
      clearTimeout(this.#timer);
      this.#running?.abort();
      this.#timer = this.#running = undefined;
    };
  }

  #schedule(): void {
    this.#timer ??= setTimeout(() => void this.#run(), INTERVAL);
  }

  async #run(): Promise<void> {
    const running = new AbortController();
    this.#running = running;
    this.#timer = setTimeout(() => running.abort(), TIMEOUT);
    const replacement = await this.#findReplacement(running.signal).catch(() => undefined);
    running.abort();
    if (this.#running !== running) return;
    clearTimeout(this.#timer);
    this.#timer = this.#running = undefined;
    this.#schedule();
    if (replacement !== undefined) for (const leave of this.#waiting) leave(replacement);
  }

  /** Rejects if no endpoint is ready. */
  async #findReplacement(signal: AbortSignal): Promise<number | undefined> {
    const own = this.own(signal).then(() => true);
    const passes = (within: number) => Promise.race([own.catch(() => false), sleep(within, false, { ref: false })]);
    if (await passes(HEAD_START)) return undefined;
    signal.throwIfAborted();
    // The others are asked again while this node is silent, because they may be electing its successor.
    const ask = (probe: Probe): Promise<void> =>
      probe(signal).catch(async (error: unknown) => {
        if (await Promise.race([own, sleep(MARGIN, false, { signal })])) throw error;
        return ask(probe);
      });
    const others = Array.from(this.others, ([index, probe]) => ask(probe).then(() => index));
    const first = await Promise.any([own.then(() => undefined), ...others]);
    return (await passes(MARGIN)) ? undefined : first;
  }
}
