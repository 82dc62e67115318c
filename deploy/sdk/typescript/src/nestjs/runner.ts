/** Runs the scheduled methods of a NestJS application as jobs, from its start to its end. */

import { setTimeout as sleep } from "node:timers/promises";

import { type Campanile, limitsOf, type WorkOptions } from "../campanile.js";
import { messageOf } from "../errors.js";
import { type Logger, RetryError } from "../job.js";
import { type Framework, internals } from "../registry.js";
import { fullName } from "../schedule.js";
import { Calls } from "./calls.js";
import type { Method, NestScheduler } from "./methods.js";
import { cronJob, intervalJob } from "./options.js";
import { type CampanileModuleOptions, whyDisabled } from "./settings.js";
import { StandIn } from "./stand-in.js";

/** Milliseconds between two tries after the cluster has rejected the application. */
const RESTART_DELAY = 30_000;
/** NestJS has no limit, so this is higher than the default of `run`. */
const CONCURRENCY = 100;
/** With the wait before the next attempt, a dead replica blocks a method for less than 15 seconds. */
const TTL = 10_000;

/** NestJS calls the hooks, before those of other modules. It can call each one twice, such as in a microservice. */
export class Runner {
  readonly #stop = new AbortController();
  readonly #calls: Calls;
  readonly #work: WorkOptions;
  readonly #whyDisabled: string | undefined;
  /** The methods that the cluster runs, by the names of their schedules. */
  readonly #standIns = new Map<string, StandIn>();
  #isInitialized = false;
  #running: Promise<void> | undefined;
  #resolveStarted = () => {};
  readonly #framework: Framework = {
    started: new Promise((resolve) => {
      this.#resolveStarted = resolve;
    }),
    // In NestJS, a cron expression usually begins with the seconds.
    ignoredWarnings: ["many_firings"],
    isUninterruptible: (name) => this.#standIns.has(name),
    takes: (name, hasOthers) => this.#standIns.get(name)?.takesFirings(hasOthers) ?? true,
  };

  constructor(
    private readonly app: Campanile,
    private readonly findScheduler: () => NestScheduler,
    private readonly options: CampanileModuleOptions,
    private readonly logger: Logger,
  ) {
    const { concurrency = CONCURRENCY, ttl = TTL } = options;
    this.#work = { ...options, concurrency, ttl, signal: this.#stop.signal };
    // The start does not wait for the worker, so it would not see this error.
    limitsOf(this.#work);
    this.#whyDisabled = whyDisabled(options);
    this.#calls = new Calls(logger, this.#stop.signal);
  }

  onModuleInit(): void {
    if (this.#isInitialized) return;
    this.#isInitialized = true;
    if (this.#whyDisabled) this.logger.info(`NestJS runs the methods itself, because ${this.#whyDisabled}`);
    else this.#takeOverMethods();
  }

  /** Stores the schedules in the background, so that the hooks of other providers can use them. */
  onApplicationBootstrap(): void {
    if (this.#whyDisabled || this.#running) return;
    const { registry, run } = this.#internals;
    if (registry.definitions.size === 0) this.logger.info("no method is scheduled");
    else this.#running = this.#keepRunning(() => run(this.#work, this.#framework));
  }

  onModuleDestroy(): Promise<void> {
    return this.stop();
  }

  /** Lets the worker take firings. */
  start(): void {
    if (!this.#running) return;
    const { application, namespace } = this.#internals.registry;
    this.logger.info(`this process takes the firings of ${application} in namespace ${namespace}`);
    this.#resolveStarted();
  }

  /** Takes no more firings, and waits for the running methods. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  get #internals() {
    const parts = internals.get(this.app);
    if (!parts) throw new TypeError("the provider Campanile was replaced; set enabled: false in such a test");
    return parts;
  }

  /** Declares the jobs. Throws one error that names all methods that cannot become one. */
  #takeOverMethods(): void {
    const { local = [] } = this.options;
    const scheduler = this.findScheduler();
    const found = scheduler.methods();
    const methods = found.map((method) => (local.includes(method.name) ? method : withUniqueName(method, found)));
    const isLocal = ({ name }: Method) => local.includes(name);
    const problems: string[] = [];
    for (const method of methods.filter((method) => !isLocal(method))) {
      try {
        this.#declare(method);
      } catch (error) {
        problems.push(`${method.name}: ${messageOf(error)}`);
      }
    }
    if (problems.length > 0) {
      throw new TypeError(
        ['Campanile cannot run these methods; change them, or list them in "local"', ...problems].join("\n  "),
      );
    }
    for (const name of local.filter((name) => !methods.some((method) => method.name === name))) {
      this.logger.warn(`"local" lists ${name}, but no scheduled method has this name`);
    }
    const own = methods.filter(isLocal);
    const guarded = own.map((method) => ({ ...method, call: () => this.#calls.locally(method) }));
    scheduler.mountInstead(guarded, [...this.#standIns.values()]);
  }

  #declare(method: Method): void {
    const options = "cron" in method ? cronJob(method.cron) : intervalJob(method.interval);
    const name = method.name.replace(/[^\w.-]/g, "-");
    if (name.length > 200 || !/[a-z\d]/i.test(name)) {
      throw new RangeError("a name needs an ASCII letter or digit, and has at most 200 characters; rename it");
    }
    const schedule = fullName(name, this.#internals.registry.namespace);
    const twin = this.#standIns.get(schedule)?.method;
    if (twin && twin.provider === method.provider && twin.module !== method.module) {
      const cause = `${method.provider.name} is a provider of both ${twin.module} and ${method.module}`;
      throw new TypeError(`${cause}, so it exists twice; provide it in one module, and import that in the other`);
    }
    const standIn = new StandIn(method, () => this.#calls.locally(method), this.logger);
    this.app.job(name, options, async (job) => {
      // Since the request for leases, the timer can have been stopped, or a new deployment can have resumed the schedule.
      const hasOthers = standIn.isDisabled && (await this.#internals.findsOtherDeployments());
      if (!standIn.takesFirings(hasOthers)) throw new RetryError(`${method.name} is stopped in this replica`, 0);
      return this.#calls.forJob(method, job);
    });
    this.#standIns.set(schedule, standIn);
  }

  /** A rejection by the cluster does not end the application, which also serves its users. */
  async #keepRunning(run: () => Promise<void>): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        return await run();
      } catch (error) {
        this.logger.error(`no scheduled method runs; next try in ${RESTART_DELAY / 1000} s: ${messageOf(error)}`);
        await sleep(RESTART_DELAY, undefined, { signal }).catch(() => {});
      }
    }
  }
}

/** Puts the module before a default name that a different class has too, such as `CleanupService.run`. */
function withUniqueName(method: Method, methods: readonly Method[]): Method {
  const isShared = methods.some(({ name, provider }) => name === method.name && provider !== method.provider);
  return isShared && !method.givenName ? { ...method, name: `${method.module}.${method.name}` } : method;
}
