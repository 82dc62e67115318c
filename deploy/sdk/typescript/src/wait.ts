/** Limits how long a caller waits for the cluster. */

import { DEFAULT_TIMEOUT } from "./client.js";
import { type Duration, millisOf } from "./duration.js";
import { UnavailableError } from "./errors.js";

/** The longest delay of `setTimeout`, in milliseconds. */
const MAX_TIMEOUT = 2 ** 31 - 1;
/** Milliseconds between two checks whether a grace period has ended. */
const GRACE_CHECK = 20;

/** A call with one of these options has a request of its own. After it has rejected, it may have been executed. */
export interface WaitOptions {
  /** The longest wait for the cluster. Then the call rejects with `UnavailableError`. The default is 30 seconds. */
  readonly timeout?: Duration;
  /** Ends the call, which rejects with the reason of the signal. */
  readonly signal?: AbortSignal;
}

interface Rest {
  readonly timeout: number;
  readonly signal?: AbortSignal;
}

/** The deadline and the signal of one call, which all its steps share. */
export class Limit {
  readonly #start = performance.now();

  constructor(
    /** Milliseconds for the whole call. */
    readonly timeout = DEFAULT_TIMEOUT,
    readonly signal?: AbortSignal,
  ) {}

  /** Returns nothing if the options set no limit. */
  static of({ timeout, signal }: WaitOptions): Limit | undefined {
    if (timeout == null && !signal) return undefined;
    return new Limit(Math.min(millisOf(timeout ?? DEFAULT_TIMEOUT), MAX_TIMEOUT), signal);
  }

  /** Returns what is left for the next step. */
  rest(): Rest {
    const timeout = Math.max(0, this.#start + this.timeout - performance.now());
    return { timeout, ...(this.signal && { signal: this.signal }) };
  }
}

/** Waits for a step. Rejects with `UnavailableError` after the timeout, or with the reason of the signal. */
export async function within(step: Promise<unknown>, { timeout, signal }: Rest, detail: string): Promise<void> {
  signal?.throwIfAborted();
  let release = () => {};
  await new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new UnavailableError(detail)), timeout);
    const abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    release = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    step.then(resolve, reject);
  }).finally(() => release());
}

/** Runs a step with a signal that aborts `grace()` milliseconds after `stop`. The grace can shrink meanwhile. */
export async function withGrace<T>(
  stop: AbortSignal,
  grace: () => number,
  step: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  stop.throwIfAborted();
  const cancel = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const cancelSoon = () => {
    const stopped = performance.now();
    timer = setInterval(() => performance.now() - stopped >= grace() && cancel.abort(), GRACE_CHECK).unref();
  };
  stop.addEventListener("abort", cancelSoon);
  try {
    return await step(cancel.signal);
  } finally {
    stop.removeEventListener("abort", cancelSoon);
    clearInterval(timer);
  }
}
