/** A client for schedules that an application creates while it runs. */

import type { Connection } from "./connection.js";
import { hasCode } from "./errors.js";
import type { Registry } from "./registry.js";
import { definition, fullName, type JobOptions, schedulePath, type TaskOptions } from "./schedule.js";
import type { Task } from "./task.js";
import { currentTraceparent } from "./tracing.js";

type Json = Readonly<Record<string, unknown>>;

/** The settings that a schedule with `follow` has from its task, by their names here and in the HTTP API. */
const FOLLOWED = [
  ...["queue", "priority", "overlap", "catchUp", "retry", "deadline"],
  ...["target", "queue_limit", "catch_up", "delivery", "pause_after_failures", "expect_duration"],
];

/** Options of a schedule that calls a task. */
export type ScheduleOptions<Payload = unknown> = JobOptions<Payload> & {
  /**
   * If true, the schedule has the queue, priority, overlap, catch-up, retry and deadline of its task, also after a
   * deployment has changed them. It must be in the namespace of the task, and cannot set its own.
   */
  readonly follow?: boolean;
};

export type ScheduleState = "active" | "paused" | "errored" | "finished";

export interface Schedule<Payload = unknown> {
  readonly namespace: string;
  /** The name within the namespace. */
  readonly name: string;
  readonly state: ScheduleState;
  /** The next scheduled times. A list has only the first one. */
  readonly next: readonly Date[];
  readonly payload: Payload | null;
  readonly labels: Readonly<Record<string, string>>;
  /** The number of timers that wait. */
  readonly timers: number;
  /** All fields of the API. */
  readonly raw: Json;
}

export interface ScheduleFilter {
  /** The default is all namespaces that the token allows. */
  readonly namespace?: string;
  /** Only schedules that have all these labels. */
  readonly labels?: Readonly<Record<string, string>>;
  readonly state?: ScheduleState;
}

export interface Firing {
  readonly id: string;
  readonly state: string;
  /** All fields of the API. */
  readonly raw: Json;
}

export interface BackfillOptions {
  /** The start of the range, exclusive. */
  readonly after: Date;
  /** The end of the range, inclusive. The default is now. */
  readonly until?: Date;
  /** If true, scheduled times that have already fired run again. */
  readonly refire?: boolean;
  readonly overlap?: TaskOptions["overlap"];
  /** Maximum number of unfinished firings of the backfill. */
  readonly maxInFlight?: number;
  /** Minimum time between two firings, such as `1s`. */
  readonly pace?: string;
}

export interface Backfill {
  readonly id: string;
  readonly state: string;
  /** The number of scheduled times in the range. */
  readonly instants: number;
  /** All fields of the API. */
  readonly raw: Json;
}

type RawSchedule = {
  namespace: string;
  name: string;
  payload?: unknown;
  labels?: Record<string, string> | null;
  status: { state: ScheduleState; next: string[]; timers?: number | null };
};

/** Reads and changes schedules. A name without a namespace is in that of the application. */
export class Schedules {
  constructor(
    private readonly connection: Connection,
    private readonly registry: Registry,
  ) {}

  /**
   * Creates a schedule that calls a task, with the options of the task as defaults. No apply deletes it. Rejects with
   * `already_exists` if the name is taken.
   */
  create<Payload, Given extends Payload>(
    name: string,
    task: Task<Payload>,
    options: ScheduleOptions<Given>,
  ): Promise<Schedule<Payload>> {
    return this.#store(name, task, options, { "if-none-match": "*" });
  }

  /** Like `create`, but replaces a schedule that has the name. */
  put<Payload, Given extends Payload>(
    name: string,
    task: Task<Payload>,
    options: ScheduleOptions<Given>,
  ): Promise<Schedule<Payload>> {
    return this.#store(name, task, options, {});
  }

  /** Returns a schedule, or nothing if it does not exist. */
  get<Payload = unknown>(name: string): Promise<Schedule<Payload> | undefined> {
    return this.#request<Payload>("GET", name).catch(unlessAbsent);
  }

  /** Returns schedules, ordered by name. */
  async *list<Payload = unknown>(filter: ScheduleFilter = {}): AsyncGenerator<Schedule<Payload>, void> {
    const { namespace, state, labels = {} } = filter;
    const label = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    for await (const raw of this.connection.items<RawSchedule>("/v1/schedules", { namespace, state, label })) {
      yield scheduleOf(raw);
    }
  }

  /** Changes some fields, by their names in the HTTP API. Objects are merged, and `null` removes a field. */
  update<Payload = unknown>(name: string, patch: Json): Promise<Schedule<Payload>> {
    return this.#request("PATCH", name, "", patch);
  }

  /** Pauses a schedule until `resume`, or until a time. Its timers wait meanwhile. */
  pause(name: string, options: { readonly note?: string; readonly until?: Date } = {}): Promise<Schedule> {
    return this.#request("POST", name, "/pause", options);
  }

  /** Ends a pause. With `catchUp`, the scheduled times in the pause run under the catch-up policy. */
  resume(name: string, { catchUp }: { readonly catchUp?: boolean } = {}): Promise<Schedule> {
    return this.#request("POST", name, "/resume", { catch_up: catchUp });
  }

  /** Runs a schedule now. */
  async trigger(name: string, options: Pick<TaskOptions, "payload" | "overlap"> = {}): Promise<Firing> {
    const path = `${schedulePath(this.#fullName(name))}/trigger`;
    const traceparent = currentTraceparent();
    const headers = traceparent ? { traceparent } : {};
    const raw = await this.connection.request<{ id: string; state: string }>("POST", path, options, { headers });
    return { id: raw.id, state: raw.state, raw };
  }

  /** Starts to run the scheduled times of a past range. */
  async backfill(name: string, { maxInFlight, ...options }: BackfillOptions): Promise<Backfill> {
    const body = { ...options, schedule: this.#fullName(name), max_in_flight: maxInFlight };
    const raw = await this.connection.request<{ id: string; state: string; instants: number }>(
      "POST",
      "/v1/backfills",
      body,
    );
    return { id: raw.id, state: raw.state, instants: raw.instants, raw };
  }

  /** Deletes a schedule, and cancels its timers. It is no error if it does not exist. */
  async delete(name: string): Promise<void> {
    await this.connection.request("DELETE", schedulePath(this.#fullName(name)));
  }

  async #store<Payload>(
    name: string,
    task: Task<Payload>,
    { follow, ...own }: ScheduleOptions,
    headers: Record<string, string>,
  ): Promise<Schedule<Payload>> {
    const full = this.#fullName(name);
    if (this.registry.names.has(full)) throw new TypeError(`the application declares ${full}; use another name`);
    if (follow) checkFollower(full, task, own);
    const { formerly: _formerly, ...inherited } = task.options;
    const options = {
      ...inherited,
      ...own,
      retry: { ...inherited.retry, ...own.retry },
      labels: { ...inherited.labels, ...own.labels, ...(follow && { "campanile.settings": "task" }) },
      more: { ...inherited.more, ...own.more },
    };
    const declared = definition(full, this.registry.application, options, task.handler);
    // With this label, the next apply would delete the schedule.
    const { application: _, ...labels }: Record<string, string> = declared.labels;
    const [owner = ""] = task.name.split("/");
    if (![owner, this.registry.namespace].includes(declared.namespace)) labels["campanile.owner"] = owner;
    return scheduleOf(await this.connection.request("PUT", schedulePath(full), { ...declared, labels }, { headers }));
  }

  async #request<Payload>(method: string, name: string, verb = "", body?: object): Promise<Schedule<Payload>> {
    return scheduleOf(await this.connection.request(method, schedulePath(this.#fullName(name)) + verb, body));
  }

  #fullName(name: string): string {
    return fullName(name, this.registry.namespace);
  }
}

function checkFollower(name: string, task: Pick<Task, "name">, own: JobOptions): void {
  const [setting] =
    [own, own.more ?? {}]
      .flatMap((fields) => Object.entries(fields))
      .find(([key, value]) => FOLLOWED.includes(key) && value !== undefined) ?? [];
  if (setting) throw new TypeError(`${name} follows its task, and sets its own ${setting}; remove one of the two`);
  if (name.split("/")[0] !== task.name.split("/")[0]) {
    throw new TypeError(`${name} cannot follow ${task.name}; put it into the namespace of the task`);
  }
}

function scheduleOf<Payload>(raw: RawSchedule): Schedule<Payload> {
  const { namespace, name, payload = null, labels, status } = raw;
  return {
    namespace,
    name,
    state: status.state,
    next: status.next.map((time) => new Date(time)),
    payload: payload as Payload | null,
    labels: labels ?? {},
    timers: status.timers ?? 0,
    raw,
  };
}

function unlessAbsent(error: unknown): undefined {
  if (hasCode(error, "not_found")) return undefined;
  throw error;
}
