/**
 * Notices a node that has gone silent, while requests wait for it.
 *
 * A timeout cannot tell a dead node from a long poll or a slow cluster. So a client that waits checks the readiness of
 * its node every second, and leaves it only if another node passes the same check sooner. All SDKs follow this rule.
 * Another address of the same name counts as another node.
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

/** A node that can replace the one that is checked. */
export interface Alternative {
  /** The index of its endpoint. */
  readonly index: number;
  readonly probe: Probe;
  /** Is called after the check, if the node is at another address of the same name. */
  readonly conclude?: (isChosen: boolean) => void;
}

/** The nodes that a check compares. */
export interface Candidates {
  readonly own: Probe;
  alternatives(): readonly Alternative[];
}

/** Checks one node for all requests that wait for it. */
export class HealthCheck {
  readonly #waiting = new Set<(replacement: number) => void>();
  #timer: NodeJS.Timeout | undefined;
  #running: AbortController | undefined;

  /** Calls `leave` with the index of a ready endpoint if this one fails a check. Returns an unsubscribe function. */
  watch(candidates: Candidates, leave: (replacement: number) => void): () => void {
    this.#waiting.add(leave);
    this.#schedule(candidates);
    return () => {
      this.#waiting.delete(leave);
      if (this.#waiting.size > 0) return;
      // A check must not keep the process alive.
      clearTimeout(this.#timer);
      this.#running?.abort();
      this.#timer = this.#running = undefined;
    };
  }

  #schedule(candidates: Candidates): void {
    this.#timer ??= setTimeout(() => void this.#run(candidates), INTERVAL);
  }

  async #run(candidates: Candidates): Promise<void> {
    const running = new AbortController();
    this.#running = running;
    this.#timer = setTimeout(() => running.abort(), TIMEOUT);
    const replacement = await findReplacement(candidates, running.signal).catch(() => undefined);
    running.abort();
    if (this.#running !== running) return;
    clearTimeout(this.#timer);
    this.#timer = this.#running = undefined;
    this.#schedule(candidates);
    if (replacement !== undefined) for (const leave of this.#waiting) leave(replacement);
  }
}

/** Returns the endpoint of an alternative if that is ready and the node is not. Rejects if no node is ready. */
async function findReplacement(candidates: Candidates, signal: AbortSignal): Promise<number | undefined> {
  const own = candidates.own(signal).then(() => true);
  const passes = (within: number) => Promise.race([own.catch(() => false), sleep(within, false, { ref: false })]);
  if (await passes(HEAD_START)) return undefined;
  signal.throwIfAborted();
  // The others are asked again while this node is silent, because they may be electing its successor.
  const ask = (probe: Probe): Promise<void> =>
    probe(signal).catch(async (error: unknown) => {
      if (await Promise.race([own, sleep(MARGIN, false, { signal })])) throw error;
      return ask(probe);
    });
  const others = candidates.alternatives();
  let chosen: Alternative | undefined;
  try {
    const asked = others.map((other) => ask(other.probe).then(() => other));
    const first = await Promise.any([own.then(() => undefined), ...asked]);
    chosen = (await passes(MARGIN)) ? undefined : first;
    return chosen?.index;
  } finally {
    for (const other of others) other.conclude?.(other === chosen);
  }
}
