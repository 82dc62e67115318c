/** Maps the requests of the conformance suite to calls of the SDK. `deploy/sdk/conformance/README.md` has the protocol. */

import { Console } from "node:console";
import { once } from "node:events";
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import {
  ApiError,
  Campanile,
  type Duration,
  type Job,
  type JobOptions,
  type NewTimer,
  PermanentError,
  RetryError,
  retryForHours,
  type Task,
  type TaskOptions,
  UnavailableError,
  type WorkOptions,
} from "../src/index.js";
import { TestMode } from "../src/testing.js";
import { all } from "./application.js";

interface Declaration {
  name: string;
  formerly?: string[];
  max_attempts?: number;
  retry_for_hours?: boolean;
  catch_up?: "all" | "latest" | "none";
  preset?: string;
  cron?: string;
  time_zone?: string;
  every?: number;
  fixed_delay?: number;
  paused?: boolean;
}

interface TimerFields {
  delay?: Duration;
  at?: number;
  key?: string;
  payload?: unknown;
  if_absent?: boolean;
}

interface Request extends Declaration, TimerFields {
  id: number;
  op: keyof typeof operations;
  app: string;
  namespace: string;
  tasks: Declaration[];
  jobs?: Declaration[];
  memory?: boolean;
  concurrency?: number;
  ttl?: number | "auto";
  drain_within?: number;
  task: string;
  key: string;
  timeout?: number;
  timers: TimerFields[];
  prefix: string;
  follow?: boolean;
  by: number;
}

interface Script {
  log?: string;
  repeat?: number;
  checkpoints?: unknown[];
  sleep?: number;
  hold?: "polite" | "deaf";
  attempts?: number;
  end?: keyof typeof endings;
  text: string;
  after: Duration;
}

let app: Campanile;
let mode: TestMode;
let workOptions: WorkOptions;
let tasks: Map<string, Task>;
const holds = new AbortController();
const released = once(holds.signal, "abort");

const operations = {
  open(request: Request): void {
    const { namespace, concurrency, ttl, drain_within: drainWithin } = request;
    app = new Campanile(request.app, { namespace, logger: new Console(process.stderr) });
    workOptions = present({ concurrency, ttl, drainWithin });
    tasks = new Map(request.tasks.map((task) => [task.name, app.task(task.name, optionsOf(task), handler(task))]));
    for (const job of request.jobs ?? []) app.job(job.name, optionsOf(job), handler(job));
    if (request.memory) mode = new TestMode(app);
  },
  apply: () => app.apply().then(() => null),
  run: () => app.run(workOptions),
  health: () => app.health().state,
  later(request: Request): Promise<string> {
    const timer = { ...timerOf(request), ...present<object>({ timeout: request.timeout }) };
    return "at" in timer ? taskOf(request).at(timer.at, timer) : taskOf(request).later(timer.delay, timer);
  },
  later_many: (request: Request) => taskOf(request).laterMany(request.timers.map(timerOf)),
  cancel: (request: Request) => taskOf(request).cancel(request.key),
  async get(request: Request): Promise<object | undefined> {
    const timer = await taskOf(request).get(request.key);
    return timer && { ...timer, at: timer.at.getTime() };
  },
  timers: async (request: Request) => (await all(taskOf(request).timers(request))).map(({ key }) => key),
  put: (request: Request) => store("put", request),
  create: (request: Request) => store("create", request),
  get_schedule: async ({ name }: Request) => (await app.schedules.get(name))?.raw,
  delete_schedule: ({ name }: Request) => app.schedules.delete(name),
  advance: async ({ by }: Request) =>
    (await mode.advance(by)).map(({ timer, outcome, error = "", output }) => ({ timer, outcome, error, output })),
  release: () => holds.abort(),
};

const endings = {
  return: ({ text, repeat = 1 }: Script): string => text.repeat(repeat),
  error: ({ text }: Script): never => raise(new Error(text)),
  permanent: ({ text }: Script): never => raise(new PermanentError(text)),
  retry: ({ text, after }: Script): never => raise(new RetryError(text, after)),
  panic: () => raise(undefined),
  not_an_error: () => raise(Object.create(null)),
  broken_error: () => raise(Object.defineProperty(new Error(), "message", { get: () => raise(new Error("broken")) })),
  empty_permanent: () => raise(new PermanentError(undefined)),
  empty_retry: () => raise(new RetryError("", 600_000)),
  broken_result(): object {
    const circular: { self?: object } = {};
    circular.self = circular;
    return circular;
  },
  not_utf8(_: Script, job: Job): never {
    job.log("a\udcffz");
    throw new PermanentError("a\udcffz");
  },
  exit: () => process.exit(9),
};

function handler({ name }: Declaration): (job: Job) => Promise<unknown> {
  return async (job) => {
    const { name: schedule, timer = null, idempotencyKey: firing, attempt, payload, checkpoint = null } = job;
    write({ event: "job", task: name, schedule, timer, firing, attempt, payload, checkpoint });
    const script = (payload ?? {}) as Script;
    for (let count = 0; script.log !== undefined && count < (script.repeat ?? 1); count += 1) job.log(script.log);
    if (script.checkpoints?.[attempt - 1]) {
      await job.saveCheckpoint(script.checkpoints[attempt - 1]);
      job.log(JSON.stringify({ saved: job.checkpoint }));
    }
    if (script.sleep) await sleep(script.sleep);
    if (script.hold === "deaf") await released;
    if (script.hold === "polite") {
      await Promise.race([released, job.signal.aborted || once(job.signal, "abort")]);
      job.signal.throwIfAborted();
    }
    if (attempt > (script.attempts ?? attempt)) return undefined;
    return script.end && endings[script.end](script, job);
  };
}

async function store(verb: "put" | "create", request: Request): Promise<object> {
  const options = { ...optionsOf(request), ...present<object>({ payload: request.payload, follow: request.follow }) };
  return (await app.schedules[verb](request.name, taskOf(request), options)).raw;
}

function optionsOf(given: Declaration): JobOptions & TaskOptions {
  const { formerly, max_attempts: maxAttempts, catch_up, cron, time_zone: timeZone } = given;
  const attempts = maxAttempts === undefined ? undefined : { maxAttempts };
  const retry = given.retry_for_hours ? { ...retryForHours, ...attempts } : attempts;
  const every = given.every === undefined ? undefined : `${given.every}ms`;
  const fixedDelay = given.fixed_delay === undefined ? undefined : `${given.fixed_delay}ms`;
  const more = present({ paused: given.paused, preset: given.preset });
  return present({ formerly, retry, catchUp: catch_up && { mode: catch_up }, cron, timeZone, every, fixedDelay, more });
}

function timerOf({ delay, at, key, payload, if_absent: ifAbsent }: TimerFields): NewTimer {
  return present({ delay, at: at === undefined ? at : new Date(at), key, payload, ifAbsent });
}

function taskOf({ task }: Request): Task {
  return tasks.get(task) ?? raise(new TypeError(`open has not declared ${task}`));
}

/** Removes the absent fields. The rest need not fit the type, as in JavaScript. */
function present<T>(fields: object): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}

function raise(error: unknown): never {
  throw error;
}

/** Writes a whole line before it returns, because the process can end next. */
function write(value: object): void {
  for (let rest = Buffer.from(`${JSON.stringify(value)}\n`); rest.length > 0; ) {
    rest = rest.subarray(writeSync(1, rest));
  }
}

async function answer(request: Request): Promise<void> {
  const { id, op } = request;
  try {
    write({ id, ok: (await operations[op](request)) ?? null });
  } catch (error) {
    const other = error instanceof UnavailableError ? "unavailable" : "argument";
    const kind = error instanceof ApiError ? { kind: "api", code: error.code } : { kind: other };
    write({ id, error: { ...kind, message: (error as Error).message } });
  }
  if (op === "run") process.exit(0);
}

for await (const line of createInterface(process.stdin)) void answer(JSON.parse(line));
process.exit(0);
