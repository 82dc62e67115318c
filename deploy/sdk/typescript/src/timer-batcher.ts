/** Sends the changes of timers that are made at the same time in shared requests. */

import type { Connection } from "./connection.js";
import { ApiError, UnavailableError } from "./errors.js";
import { untraced } from "./tracing.js";
import { type Limit, within } from "./wait.js";

/** The limits within which requests share one log entry of the cluster. A larger timer is sent alone. */
const MAX_CHANGES = 500;
const MAX_BYTES = 60_000;
const MAX_IN_FLIGHT = 4;

export interface Change {
  readonly key: string;
  readonly list: "set" | "cancel";
  /** The item of that list. It is text, so that the caller can change its payload while the change waits. */
  readonly json: string;
  /** The trace of the caller that sets the timer. */
  readonly traceparent?: string | undefined;
}

interface Waiting extends Change {
  /** When the caller made the change, as `performance.now()`. */
  readonly since: number;
  resolve(existed: boolean): void;
  reject(error: unknown): void;
}

/** Changes the timers of one schedule. The changes of a key are committed in the order of their calls. */
export class TimerBatcher {
  readonly #waiting: Waiting[] = [];
  /** The end of the last change of each key that has an unfinished one. */
  readonly #last = new Map<string, Promise<void>>();
  #inFlight = 0;
  /** The last request that no node has processed, and when it was sent. */
  #failure: { readonly sent: number; readonly error: UnavailableError } | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly path: string,
  ) {}

  /** Commits a change. Returns true if the key had a timer. */
  change(change: Change): Promise<boolean> {
    const since = performance.now();
    const enqueue = () =>
      new Promise<boolean>((resolve, reject) => {
        // V8 is slow to add fields to an object that begins with a spread.
        if (this.#waiting.push({ since, resolve, reject, ...change }) === 1) queueMicrotask(() => this.#flush());
      });
    return this.#inOrder([change], enqueue);
  }

  /** Commits all changes or none, in a request of their own. */
  async changeAll(changes: readonly Change[]): Promise<void> {
    await this.#inOrder(changes, () => this.#request(changes));
  }

  /** Commits a change in a request of its own, so that the limit ends no change of another caller. */
  async changeWithin(change: Change, limit: Limit): Promise<void> {
    limit.signal?.throwIfAborted();
    try {
      await this.#inOrder([change], () => this.#request([change], limit), limit);
    } catch (error) {
      limit.signal?.throwIfAborted();
      throw error;
    }
  }

  /** Calls `send` after the earlier changes of these keys have ended. */
  #inOrder<T>(changes: readonly Change[], send: () => Promise<T>, limit?: Limit): Promise<T> {
    const earlier = changes.flatMap(({ key }) => this.#last.get(key) ?? []);
    const turn = earlier.length > 0 ? Promise.all(earlier) : undefined;
    const wait = turn && limit ? within(turn, limit.rest(), "an earlier change of this key has not ended") : turn;
    const result = wait ? wait.then(send) : send();
    const forget = () => {
      for (const { key } of changes) if (this.#last.get(key) === end) this.#last.delete(key);
    };
    // A change that gives up must not let later ones overtake the earlier ones.
    const end = result.then(forget, () => Promise.resolve(turn).then(forget));
    for (const { key } of changes) this.#last.set(key, end);
    return result;
  }

  #flush(): void {
    while (this.#waiting.length > 0 && this.#inFlight < MAX_IN_FLIGHT) {
      this.#inFlight += 1;
      void this.#send(this.#take()).then(() => {
        this.#inFlight -= 1;
        this.#flush();
      });
    }
  }

  /** Removes the changes of the next request. Fails those that have already waited for a whole request in vain. */
  #take(): Waiting[] {
    const batch: Waiting[] = [];
    let count = 0;
    let bytes = 0;
    for (const change of this.#waiting) {
      if (this.#failure && change.since <= this.#failure.sent) change.reject(this.#failure.error);
      else {
        bytes += Buffer.byteLength(tracedJson(change)) + 1;
        if (batch.length === MAX_CHANGES || (batch.length > 0 && bytes > MAX_BYTES)) break;
        batch.push(change);
      }
      count += 1;
    }
    this.#waiting.splice(0, count);
    return batch;
  }

  /** Sends a batch, and answers its callers. Never rejects. */
  async #send(batch: readonly Waiting[]): Promise<void> {
    if (batch.length === 0) return;
    const sent = performance.now();
    try {
      const existed = new Set((await this.#request(batch)).existed);
      for (const { key, resolve } of batch) resolve(existed.has(key));
    } catch (error) {
      if (error instanceof UnavailableError) this.#failure = { sent, error };
      const parts = split(batch, error);
      if (parts.some((part) => part.length === 0)) for (const { reject } of batch) reject(error);
      else for (const part of parts) await this.#send(part);
    }
  }

  /** A trace that all timers share goes into the header, which keeps the body small. */
  async #request(changes: readonly Change[], limit?: Limit): Promise<{ existed: string[] }> {
    const traces = new Set(changes.filter(({ list }) => list === "set").map(({ traceparent }) => traceparent));
    const [shared] = traces.size === 1 ? traces : [];
    const jsonOf = traces.size > 1 ? tracedJson : ({ json }: Change) => json;
    const items = (name: Change["list"]) => changes.filter(({ list }) => list === name).map(jsonOf);
    const body = Buffer.from(`{"set":[${items("set")}],"cancel":[${items("cancel")}]}`);
    return untraced(() => this.connection.changeTimers(this.path, body, shared, limit));
  }
}

function tracedJson({ json, traceparent }: Change): string {
  return traceparent ? `{"traceparent":"${traceparent}",${json.slice(1)}` : json;
}

/** Divides a refused batch into two parts of which one may succeed. One is empty if the error concerns all changes. */
function split(batch: readonly Waiting[], error: unknown): (readonly Waiting[])[] {
  if (!(error instanceof ApiError)) return [batch, []];
  if (error.code === "too_many_timers")
    return ["cancel", "set"].map((name) => batch.filter(({ list }) => list === name));
  const middle = [400, 413, 422].includes(error.status) ? batch.length >> 1 : 0;
  return [batch.slice(0, middle), batch.slice(middle)];
}
