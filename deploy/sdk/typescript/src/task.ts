/** A function without a time, and its timers. */

import { randomUUID } from "node:crypto";

import type { Connection } from "./connection.js";
import { type Duration, durationText } from "./duration.js";
import { schedulePath, type TaskOptions } from "./schedule.js";
import { type Change, TimerBatcher } from "./timer-batcher.js";
import { currentTraceparent } from "./tracing.js";
import { Limit, type WaitOptions } from "./wait.js";

const MAX_KEY = 256;
const MAX_PAYLOAD = 64 * 1024;
const MAX_TIMERS = 10_000;

export interface TimerOptions<Payload = unknown> {
  /** Any text of 1 to 256 bytes. A timer that waits under this key is replaced. The default is a random key. */
  readonly key?: string;
  /** Any JSON, up to 64 KiB. The default, also for `null`, is the payload of the task. */
  readonly payload?: Payload;
  /** If true, a timer that waits under this key stays as it is. */
  readonly ifAbsent?: boolean;
}

type When = { readonly delay: Duration } | { readonly at: Date };

/** An item of `laterMany`. */
export type NewTimer<Payload = unknown> = TimerOptions<Payload> & When;

/** A timer that waits. */
export interface Timer<Payload = unknown> {
  readonly key: string;
  readonly at: Date;
  /** `null` means the payload of the task. */
  readonly payload: Payload | null;
}

/**
 * A function that timers and schedules can call. `Campanile.task` declares one.
 *
 * The methods resolve when the cluster has committed the change. Calls that are made at the same time share requests.
 */
export class Task<Payload = unknown> {
  readonly #path: string;
  readonly #batcher: TimerBatcher;

  constructor(
    /** Name of its schedule, as `namespace/name`. */
    readonly name: string,
    /** The name by which schedules select the function. */
    readonly handler: string,
    readonly options: TaskOptions<Payload>,
    private readonly connection: Connection,
  ) {
    this.#path = `${schedulePath(name)}/timers`;
    this.#batcher = new TimerBatcher(connection, this.#path);
  }

  /** Runs the function once after a delay. Returns the key of the timer. */
  later(delay: Duration, options: TimerOptions<Payload> & WaitOptions = {}): Promise<string> {
    return this.#set({ delay }, options);
  }

  /** Runs the function once at a time, or now if it has passed. Returns the key of the timer. */
  at(time: Date, options: TimerOptions<Payload> & WaitOptions = {}): Promise<string> {
    return this.#set({ at: time }, options);
  }

  /** Sets up to 10,000 timers with different keys, all or none. Returns their keys. */
  async laterMany(timers: Iterable<NewTimer<Payload>>): Promise<string[]> {
    const changes = Array.from(timers, (timer) => changeOf(timer, timer));
    if (changes.length > MAX_TIMERS)
      throw new RangeError("laterMany sets at most 10,000 timers; call it for each part");
    if (changes.length > 0) await this.#batcher.changeAll(changes);
    return changes.map(({ key }) => key);
  }

  /** Cancels a timer. Returns false if none waited: it has fired, was cancelled or was never set. */
  async cancel(key: string): Promise<boolean> {
    return this.#batcher.change({ key, list: "cancel", json: JSON.stringify(checkKey(key)) });
  }

  /** Returns the timer that waits under a key. */
  async get(key: string): Promise<Timer<Payload> | undefined> {
    // Unlike the route for one timer, the list takes the key "..", and has a 404 only for a missing schedule.
    const { value } = await this.#list({ prefix: checkKey(key), limit: "1" }).next();
    return value && value.key === key ? value : undefined;
  }

  /** Returns the timers that wait, ordered by time. With `prefix`, returns those whose keys start so, ordered by key. */
  timers({ prefix }: { readonly prefix?: string } = {}): AsyncGenerator<Timer<Payload>, void> {
    return this.#list(prefix ? { prefix } : {});
  }

  async #set(when: When, options: TimerOptions<Payload> & WaitOptions): Promise<string> {
    const change = changeOf(when, options);
    const limit = Limit.of(options);
    await (limit ? this.#batcher.changeWithin(change, limit) : this.#batcher.change(change));
    return change.key;
  }

  async *#list(parameters: Record<string, string>): AsyncGenerator<Timer<Payload>, void> {
    const items = this.connection.items<{ key: string; at: string; payload?: Payload }>(this.#path, parameters);
    for await (const { key, at, payload = null } of items) yield { key, at: new Date(at), payload };
  }
}

/** Checks a timer, so that it does not fail the request that it shares with others. */
function changeOf(when: When, { key = randomUUID(), payload, ifAbsent }: TimerOptions): Change {
  const [delay, at] = "delay" in when ? [durationText(when.delay)] : [undefined, when.at.toISOString()];
  const json = JSON.stringify({ key: checkKey(key), delay, at, payload, if_absent: ifAbsent || undefined });
  const size = Buffer.byteLength(json) > MAX_PAYLOAD ? Buffer.byteLength(JSON.stringify(payload)) : 0;
  if (size > MAX_PAYLOAD) throw new RangeError(`a payload has at most ${MAX_PAYLOAD} bytes, not ${size}; send an id`);
  return { key, list: "set", json, traceparent: currentTraceparent() };
}

function checkKey(key: string): string {
  if (typeof key !== "string" || /\p{Surrogate}/u.test(key)) throw new TypeError("a key must be a well-formed text");
  const size = Buffer.byteLength(key);
  if (size >= 1 && size <= MAX_KEY) return key;
  throw new RangeError(`a key has 1 to ${MAX_KEY} bytes, not ${size}; use an id, or a hash of a longer text`);
}
