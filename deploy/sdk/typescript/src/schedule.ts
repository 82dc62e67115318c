/** When a job runs and how problems are handled, as a schedule of the HTTP API. */

/** When a job runs. */
export type Timing =
  | {
      /** Five fields (minute, hour, day of month, month, day of week), six fields (seconds first), or `@daily`. */
      readonly cron: string;
      /** IANA name of the time zone of the pattern, such as `Europe/Berlin`. The default is `UTC`. */
      readonly timeZone?: string;
    }
  /** An interval of at least one second, such as `15m`. */
  | { readonly every: string }
  /** The time from the end of each run to the next, such as `10m`. The first run is at once. */
  | { readonly fixedDelay: string }
  /** A single time. */
  | { readonly at: Date }
  /** Up to 16 rules in the format of the HTTP API, such as `{ rrule: "FREQ=MONTHLY;BYDAY=-1FR", start: "…" }`. */
  | { readonly specs: readonly object[] };

/** A value for `retry` whose attempts take about 7 hours on average. Those of a scheduled run end at the next run. */
export const retryForHours = Object.freeze({ maxAttempts: 25, initial: "2s", factor: 2, max: "1h" });

/** Options of a job: a time, and settings. */
export type JobOptions<Payload = unknown> = Timing & TaskOptions<Payload>;

/** Options of a task. */
export type TaskOptions<Payload = unknown> = Settings<Payload> & {
  /** Up to 8 earlier names, without a namespace. The job or task keeps their history, pause and timers. */
  readonly formerly?: readonly string[];
};

/** What jobs and tasks share. Durations are texts such as `90s` or `1h30m`. The cluster has the defaults. */
export type Settings<Payload = unknown> = {
  /** Any JSON, up to 64 KiB. The function gets it as `job.payload`. */
  readonly payload?: Payload;
  /**
   * What happens at a scheduled time while another run of the job is active. With the default, `auto`, the new run
   * waits. Timers, and triggers with a payload, start immediately.
   */
  readonly overlap?: "auto" | "allow" | "skip" | "queue_one" | "queue_all" | "replace" | "terminate";
  /** The attempts after errors. By default they take about an hour, and end when the next run is due. */
  readonly retry?: {
    /** All attempts, including the first one. The default is 20, or 5 with a fixed delay. */
    readonly maxAttempts?: number;
    /** The longest wait before the second attempt. The default is `1s`. */
    readonly initial?: string;
    /** The longest wait before any attempt. The default is `10m`, or `1m` with a fixed delay. */
    readonly max?: string;
    /** Each longest wait is this many times the one before. The default is 2. */
    readonly factor?: number;
    /**
     * Lets an `at_most_once` job ask for another attempt with a `RetryError`. The default is true if the job sets
     * neither `retry` nor `delivery`.
     */
    readonly auto?: boolean;
  };
  /** Limits a run with all its attempts. The default is no limit. */
  readonly deadline?: string;
  /** What happens to scheduled times that were missed in an outage. By default the latest one runs, however late. */
  readonly catchUp?: {
    /** The default is `latest`, or `all` if `window` is set. */
    readonly mode?: "all" | "latest" | "none";
    /** How late a missed time can still run. The default is `unlimited`. */
    readonly window?: string;
    /**
     * Applies the rule also to firings that wait for a worker, or with the overlap `auto` for the previous run. The
     * default is true, except with the overlap `queue_all` or `max_firings`, and no `window`.
     */
    readonly inQueue?: boolean;
  };
  /** The queue from which workers take the runs. The default is the name of the application. */
  readonly queue?: string;
  /** -100 to 100. Runs with a higher priority start first. The default is 0. */
  readonly priority?: number;
  /** Labels to filter schedules by. */
  readonly labels?: Readonly<Record<string, string>>;
  readonly description?: string;
  /** Other fields of a schedule, by their names in the HTTP API, such as `{ pause_after_failures: 3 }`. */
  readonly more?: Readonly<Record<string, unknown>>;
};

/** A schedule as the API expects it. The cluster checks the values. */
export interface Definition {
  readonly namespace: string;
  readonly name: string;
  readonly target: { readonly queue: { readonly name: string; readonly priority: number; readonly handler?: string } };
  readonly labels: Readonly<Record<string, string>>;
  readonly formerly?: readonly string[];
  readonly [field: string]: unknown;
}

/** Returns the name of a schedule as `namespace/name`. */
export function fullName(name: string, namespace: string): string {
  return name.includes("/") ? name : `${namespace}/${name}`;
}

/** Returns the path of the schedule `namespace/name`. */
export function schedulePath(name: string): string {
  const segments = name.split("/");
  // Such a name would select another route. The cluster checks the other rules.
  if (segments.length !== 2 || segments.some((segment) => /^\.*$/.test(segment))) {
    throw new TypeError(`${JSON.stringify(name)} is not a name of a schedule; use "name" or "namespace/name"`);
  }
  return `/v1/schedules/${segments.map(encodeURIComponent).join("/")}`;
}

/** Returns the schedule `namespace/name`, with the label of its application. */
export function definition(name: string, application: string, options: JobOptions, handler?: string): Definition {
  const { queue = application, priority = 0, labels, retry, catchUp, formerly, more, ...fields } = options;
  const { maxAttempts, ...delays } = retry ?? {};
  const { inQueue, ...rule } = catchUp ?? {};
  const [namespace = "", shortName = ""] = name.split(/\/(.*)/s);
  return {
    ...withSpecs(fields),
    retry: unlessEmpty({ max_attempts: maxAttempts, ...delays }),
    catch_up: unlessEmpty({ in_queue: inQueue, ...rule }),
    ...more,
    ...(formerly?.length && { formerly }),
    namespace,
    name: shortName,
    target: { queue: { name: queue, priority, ...(handler !== undefined && { handler }) } },
    labels: { ...labels, application },
  };
}

function unlessEmpty(policy: object): object | undefined {
  return Object.values(policy).some((value) => value !== undefined) ? policy : undefined;
}

/** Moves the timing into `specs`. */
function withSpecs(fields: Timing): object {
  if ("specs" in fields) return fields;
  if ("cron" in fields) {
    const { cron, timeZone, ...rest } = fields;
    return { ...rest, specs: [{ cron, time_zone: timeZone }] };
  }
  if ("every" in fields) {
    const { every, ...rest } = fields;
    return { ...rest, specs: [{ every }] };
  }
  if ("fixedDelay" in fields) {
    const { fixedDelay, ...rest } = fields;
    return { ...rest, specs: [{ fixed_delay: fixedDelay }] };
  }
  const { at, ...rest } = fields;
  return { ...rest, specs: [{ at }] };
}
