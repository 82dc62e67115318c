/**
 * Decides whether a receiver processes a webhook request. It rejects duplicates and old fencing tokens.
 *
 * A receiver must handle two cases:
 *
 * - The same firing arrives twice, because the response to the first request was lost. It must not be processed again.
 * - A sender was suspended, and another one has replaced it. When the first one continues, its fencing token is lower than
 *   one that the receiver has already seen. The request must be rejected.
 *
 * This example stores its state in a file and works for one process. If your job writes to a database, store the fencing token
 * and the firing there, in the same transaction as the job's data. Then both are saved, or neither is.
 *
 * Fencing tokens are compared per schedule. This works if the runs of the schedule do not overlap (`overlap` is `skip`,
 * `queue_one`, `queue_all`, `replace` or `terminate`). With the default `auto` or with `allow`, two firings can arrive in any
 * order. In that case, compare them per firing: pass the firing to `admit` instead of the schedule.
 */

import { closeSync, existsSync, fsyncSync, openSync, readFileSync, renameSync, writeSync } from "node:fs";

/** Number of completed firings to remember, at 60 bytes each. The oldest are removed first. */
export const MAX_DONE_FIRINGS = 1_000;

/**
 * What to do with a request.
 *
 * - `new`: process it, then call `finish` or `release`.
 * - `done`: the firing was already processed. Respond with success.
 * - `in_progress`: the firing is being processed. Respond with 503, so that the sender retries later.
 * - `stale`: a higher fencing token was seen. Respond with 409. The sender has lost its lease and ignores the response.
 */
export type Verdict = "new" | "done" | "in_progress" | "stale";

interface State {
  tokens: Record<string, number>;
  done: string[];
}

/** Admits each firing once, and rejects senders with an old fencing token. */
export class Gate {
  readonly #file: string;
  readonly #inProgress = new Set<string>();
  readonly #tokens: Map<string, number>;
  /** In insertion order. */
  readonly #done: Set<string>;

  constructor(file: string) {
    this.#file = file;
    const state: State = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : { tokens: {}, done: [] };
    this.#tokens = new Map(Object.entries(state.tokens));
    this.#done = new Set(state.done);
  }

  /**
   * Returns what to do with a request. If it is new, marks the firing as in progress.
   *
   * `firing` must be the signed `webhook-id`. It is checked before the fencing token, which is not signed. Otherwise an attacker
   * could replay a request with a very high token, and all later requests would be rejected.
   */
  admit(schedule: string, firing: string, fencingToken: number): Verdict {
    if (this.#done.has(firing)) return "done";
    if (fencingToken < (this.#tokens.get(schedule) ?? 0)) return "stale";
    if (this.#inProgress.has(firing)) return "in_progress";
    this.#tokens.set(schedule, fencingToken);
    // Save the token before the work starts, so that old senders are also rejected after a restart.
    this.#write();
    this.#inProgress.add(firing);
    return "new";
  }

  /** Records that the firing was processed. */
  finish(firing: string): void {
    this.#done.add(firing);
    for (const oldest of this.#done) {
      if (this.#done.size <= MAX_DONE_FIRINGS) break;
      this.#done.delete(oldest);
    }
    this.#write();
    this.#inProgress.delete(firing);
  }

  /** Allows another attempt after a failure. */
  release(firing: string): void {
    this.#inProgress.delete(firing);
  }

  /** Replaces the file atomically. The calls are synchronous, so two writes cannot overlap. */
  #write(): void {
    const state: State = { tokens: Object.fromEntries(this.#tokens), done: [...this.#done] };
    const temporary = `${this.#file}.new`;
    const out = openSync(temporary, "w");
    try {
      writeSync(out, JSON.stringify(state));
      fsyncSync(out);
    } finally {
      closeSync(out);
    }
    renameSync(temporary, this.#file);
  }
}
