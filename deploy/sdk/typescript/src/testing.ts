/**
 * Tests of an application without a node.
 *
 *     const mode = new TestMode(app);
 *     await remind.later("20m", { key: "42" });
 *     const [result] = await mode.advance("20m");
 */

import type { Campanile } from "./campanile.js";
import { checkpointOf } from "./checkpoint.js";
import type { RequestOptions } from "./client.js";
import { type Duration, millisOf } from "./duration.js";
import { ApiError } from "./errors.js";
import { execute } from "./execute.js";
import { LazyAbort } from "./lazy-abort.js";
import type { LeasedFiring } from "./lease.js";
import { JobOutput } from "./output.js";
import { internals, type Registry } from "./registry.js";
import { type Definition, fullName } from "./schedule.js";
import type { Task, Timer } from "./task.js";

/** Maximum number of timers that one `advance` runs. */
const MAX_RUNS = 20_000;
const MAX_NAME_LENGTH = 200;
const NAME_HINT = "a schedule is namespace/name, each of 1-200 letters, digits, '.', '_' and '-'";
const QUIET = { info: () => {}, warn: () => {}, error: () => {} };

/** The result of one call of a function. */
export interface TestResult {
  /** Name of the job or task, as `namespace/name`. */
  readonly name: string;
  /** The key of the timer, if one caused the call. */
  readonly timer: string | undefined;
  /** With `retry`, a cluster would try again. The test mode does not. */
  readonly outcome: "succeeded" | "failed" | "retry";
  readonly error: string | undefined;
  readonly output: string;
  /** The checkpoint that the next attempt would receive. Absent if there is none. */
  readonly checkpoint?: unknown;
}

export interface TestTimer<Payload = unknown> extends Timer<Payload> {
  /** Name of the task, as `namespace/name`. */
  readonly task: string;
}

interface Batch {
  set: { key: string; at?: string; delay?: string; payload?: unknown; if_absent?: boolean }[];
  cancel: string[];
}

/** Keeps the timers and schedules of an application in memory, with a clock that only `advance` moves. */
export class TestMode {
  readonly #registry: Registry;
  /** The timers by `task/key`. */
  readonly #timers = new Map<string, TestTimer>();
  /** The schedules that `app.schedules` has stored, by `namespace/name`. */
  readonly #schedules = new Map<string, Definition>();
  /** The scheduled time of the last successful run of each schedule, by `namespace/name`. */
  readonly #lastSuccesses = new Map<string, string>();
  #now: number;
  #runs = 0;

  /** Disconnects the tasks of an application from the cluster. A new test mode replaces the one before. */
  constructor(app: Campanile, { now = new Date() }: { readonly now?: Date } = {}) {
    const parts = internals.get(app);
    if (!parts) throw new TypeError("the test mode needs a Campanile of the same copy of this package");
    this.#registry = parts.registry;
    this.#now = now.getTime();
    parts.connection.substitute = (method, path, body, options) => this.#answer(method, path, body, options);
  }

  get now(): Date {
    return new Date(this.#now);
  }

  /** The declared jobs and tasks, as schedules of the HTTP API. */
  get jobs(): Definition[] {
    return [...this.#registry.definitions.values()];
  }

  /** Returns the timers that wait, of one task or of all, ordered by time. */
  timers<Payload = unknown>(task?: Task<Payload>): TestTimer<Payload>[] {
    const timers = [...this.#timers.values()].filter((timer) => !task || timer.task === task.name);
    return timers.sort((a, b) => a.at.getTime() - b.at.getTime()) as TestTimer<Payload>[];
  }

  /** Moves the clock, and runs the timers that become due, one after another. Jobs with a time do not run. */
  async advance(duration: Duration): Promise<TestResult[]> {
    const end = this.#now + millisOf(duration);
    const results: TestResult[] = [];
    for (let [timer] = this.timers(); timer && timer.at.getTime() <= end; [timer] = this.timers()) {
      if (results.length === MAX_RUNS) throw new RangeError(`more than ${MAX_RUNS} timers are due; check for a loop`);
      this.#timers.delete(`${timer.task}/${timer.key}`);
      this.#now = Math.max(this.#now, timer.at.getTime());
      results.push(await this.#run(timer.task, timer.payload, timer.key));
    }
    this.#now = end;
    return results;
  }

  /**
   * Calls the function of a task, or of the job, task or schedule with a name. The default payload is its own. With
   * `checkpoint`, the function resumes as if an earlier attempt had saved that value.
   */
  run<Payload, Given extends Payload>(
    task: Task<Payload> | string,
    payload?: Given,
    { checkpoint }: { readonly checkpoint?: unknown } = {},
  ): Promise<TestResult> {
    const name = typeof task === "string" ? fullName(task, this.#registry.namespace) : task.name;
    return this.#run(name, payload, undefined, checkpoint);
  }

  async #run(name: string, payload: unknown, timer?: string, earlier?: unknown): Promise<TestResult> {
    const declared = this.#registry.definitions.get(name) ?? this.#schedules.get(name);
    if (!declared) throw new TypeError(`${name} is not declared; import the module that declares it`);
    checkName(declared.namespace, declared.name);
    const output = new JobOutput();
    let saved = earlier == null ? {} : { checkpoint: checkpointOf(earlier) };
    const store = async (checkpoint: unknown) => {
      saved = { checkpoint: checkpointOf(checkpoint) };
    };
    const leased = { ...this.#lease(declared, payload, timer), ...structuredClone(saved) };
    const { outcome, error } = await execute(this.#registry.call, leased, new LazyAbort(), output, QUIET, store);
    if (outcome === "succeeded" && timer === undefined) this.#lastSuccesses.set(name, leased.scheduled_at);
    return { name, timer, outcome: outcome as TestResult["outcome"], error, output: output.text(), ...saved };
  }

  #lease(declared: Definition, payload: unknown, timer: string | undefined): LeasedFiring {
    this.#runs += 1;
    const schedule = `${declared.namespace}/${declared.name}`;
    const [now, end] = [this.now.toISOString(), new Date(this.#now + 3_600_000).toISOString()];
    return {
      lease: `lse_test_${this.#runs}`,
      firing: `frg_test_${this.#runs}`,
      schedule,
      uid: "sch_test",
      revision: 1,
      queue: declared.target.queue.name,
      scheduled_at: now,
      run: 0,
      kind: timer === undefined ? "manual" : "timer",
      cause: null,
      attempt: 1,
      fencing_token: this.#runs,
      started_at: now,
      until: end,
      deadline: end,
      traceparent: "",
      labels: declared.labels,
      // As from a cluster, where a date becomes a text.
      payload: JSON.parse(JSON.stringify(payload ?? declared.payload ?? null)),
      handler: declared.target.queue.handler ?? null,
      timer: timer ?? null,
      last_success: this.#lastSuccesses.get(schedule) ?? null,
      time_zone: timeZoneOf(declared) ?? null,
    };
  }

  #answer(method: string, path: string, body: unknown, options?: RequestOptions): unknown {
    const [route = "", filter] = path.split("?");
    if (route === "/v1/schedules") return { items: this.#list(new URLSearchParams(filter)) };
    const [, namespace, local] = /^\/v1\/schedules\/([^/]+)\/([^/]+)/.exec(route) ?? [];
    if (namespace && local) checkName(decodeURIComponent(namespace), decodeURIComponent(local));
    const name = decodeURIComponent(/^\/v1\/schedules\/([^/]+\/[^/]+)$/.exec(route)?.[1] ?? "");
    if (name && method === "PUT") return this.#put(name, body, options?.headers?.["if-none-match"] === "*");
    if (name && method === "GET") return this.#get(name);
    if (name && method === "DELETE" && !this.#registry.definitions.has(name)) {
      this.#lastSuccesses.delete(name);
      return this.#schedules.delete(name);
    }
    const [, task, search] = /^\/v1\/schedules\/([^/]+\/[^/]+)\/timers(?:\?(.*))?$/.exec(path) ?? [];
    if (!task) throw new TypeError("the test mode lacks this call; mock the method of app.schedules, or use a node");
    if (method === "POST") return this.#change(task, JSON.parse(String(body)));
    const prefix = new URLSearchParams(search).get("prefix");
    const items = this.timers().filter((timer) => timer.task === task && timer.key.startsWith(prefix ?? ""));
    if (prefix) items.sort((a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key)));
    return { items };
  }

  #put(name: string, body: unknown, mustBeNew: boolean): object {
    if (mustBeNew && this.#schedules.has(name)) throw new ApiError(409, "already_exists", `${name} exists`);
    const schedule: Definition = JSON.parse(JSON.stringify(body));
    checkTiming(schedule);
    this.#schedules.set(name, schedule);
    return this.#get(name);
  }

  /** Returns a schedule as the API does, but without its next times. */
  #get(name: string): Definition {
    const stored = this.#schedules.get(name) ?? this.#registry.definitions.get(name);
    if (!stored) throw new ApiError(404, "not_found", `${name} does not exist`);
    const timers = this.timers().filter(({ task }) => task === name).length;
    return JSON.parse(JSON.stringify({ ...stored, status: { state: "active", next: [], timers } }));
  }

  #list(filter: URLSearchParams): Definition[] {
    if ((filter.get("state") ?? "active") !== "active") return [];
    const names = new Set([...this.#registry.definitions.keys(), ...this.#schedules.keys()]);
    const schedules = [...names].sort().map((name) => this.#get(name));
    return schedules.filter(({ namespace, labels }) => {
      const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
      const hasLabels = filter.getAll("label").every((pair) => pairs.includes(pair));
      return hasLabels && (filter.get("namespace") ?? namespace) === namespace;
    });
  }

  #change(task: string, { set, cancel }: Batch): { existed: string[] } {
    const keys = [...set.map(({ key }) => key), ...cancel];
    if (new Set(keys).size < keys.length) {
      throw new ApiError(422, "invalid_schedule", "a key is in the request twice: keep its last change");
    }
    const existed = keys.filter((key) => this.#timers.has(`${task}/${key}`));
    for (const { key, at, delay = 0, payload = null, if_absent } of set) {
      if (if_absent && this.#timers.has(`${task}/${key}`)) continue;
      const time = Math.max(this.#now, at ? Date.parse(at) : this.#now + millisOf(delay));
      this.#timers.set(`${task}/${key}`, { task, key, at: new Date(time), payload });
    }
    for (const key of cancel) this.#timers.delete(`${task}/${key}`);
    return { existed };
  }
}

/** Throws the error of a node for an invalid name. */
function checkName(namespace: string, name: string): void {
  for (const [field, text] of Object.entries({ namespace, name })) {
    const why = whyInvalid(text);
    if (why === undefined) continue;
    const error = { pointer: `/${field}`, detail: `the ${field} ${why}`, hint: NAME_HINT };
    throw new ApiError(422, "invalid_schedule", `${error.pointer}: ${error.detail}`, [error]);
  }
}

function whyInvalid(text: string): string | undefined {
  if (text === "") return "is empty";
  if ([...text].length > MAX_NAME_LENGTH) return "is longer than 200 characters";
  if (/^\.+$/.test(text)) return "consists of dots only";
  if (text.includes("/")) return "has a slash too many: only a schedule has one, as namespace/name";
  if (/[^\w.-]/.test(text)) return "can only contain letters, digits, '.', '_' and '-'";
  return undefined;
}

/** Rejects what a node would, if a schedule has no time, two times, or a time zone that is empty or has no pattern. */
function checkTiming(schedule: Definition): void {
  const refuse = (detail: string) => new ApiError(422, "invalid_schedule", detail);
  const specs = schedule.specs as { time_zone?: unknown }[];
  if (specs.some(({ time_zone }) => time_zone === "")) throw refuse('the time zone is empty; use one such as "UTC"');
  if ("timeZone" in schedule) throw refuse("a time zone needs a cron pattern; remove it");
  // A second time stays outside of the specs.
  if (
    ["cron", "every", "at", "fixedDelay"].some((key) => key in schedule) ||
    specs.some((spec) => Object.keys(spec).length === 0)
  ) {
    throw refuse("a schedule needs exactly one of cron, every, at and specs");
  }
}

/** Returns the first zone other than UTC, as a node does. */
function timeZoneOf({ specs, period }: Definition): string | undefined {
  const all = [specs, period].flat() as ({ time_zone?: string } | undefined)[];
  return all.map((spec) => spec?.time_zone).find((zone) => zone && zone !== "UTC");
}
