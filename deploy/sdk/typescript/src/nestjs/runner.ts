/** Runs the scheduled methods of a NestJS application as jobs, from its start to its end. */

import { setTimeout as sleep } from "node:timers/promises";

import { type Campanile, limitsOf, type WorkOptions } from "../campanile.js";
import { messageOf } from "../errors.js";
import { type Logger, Refusal } from "../job.js";
import { type Framework, internals } from "../registry.js";
import { fullName, schedulePath } from "../schedule.js";
import { Calls } from "./calls.js";
import { providedTwice } from "./duplicates.js";
import type { Method, NestScheduler } from "./methods.js";
import { cronJob, intervalJob } from "./options.js";
import { type CampanileModuleOptions, checkDelivery, whyDisabled } from "./settings.js";
import { StandIn } from "./stand-in.js";

/** Milliseconds between two tries after the cluster has rejected the application. */
const RESTART_DELAY = 30_000;
/** Maximum milliseconds for which `failOnRejection` waits for the cluster. Then the application starts without it. */
const START_WAIT = 5_000;
const START_POLL = 20;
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
  #localMethods: readonly Method[] = [];
  /** Set once an enabled module is initialized. */
  #scheduler: NestScheduler | undefined;
  #isInitialized = false;
  #hasStarted = false;
  /** The last error with which the cluster has rejected the application. */
  #rejection: unknown;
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
    this.#work = { ...options, concurrency, ttl, waitForToken: true, signal: this.#stop.signal };
    // The start does not wait for the worker, so it would not see this error.
    limitsOf(this.#work);
    checkDelivery(options);
    this.#whyDisabled = whyDisabled(options);
    this.#calls = new Calls(logger, this.#stop.signal);
  }

  onModuleInit(): void {
    if (this.#isInitialized) return;
    this.#isInitialized = true;
    if (this.#whyDisabled)
      this.logger.info(`NestJS runs the methods itself, on every replica, because ${this.#whyDisabled}`);
    else this.#takeOverMethods();
  }

  /** Stores the schedules in the background, so that the hooks of other providers can use them. */
  onApplicationBootstrap(): void {
    if (this.#whyDisabled || this.#running) return;
    const { registry, run } = this.#internals;
    // A process that is set up to run no methods says nothing about those of the application, so it must not prune them.
    if (registry.definitions.size === 0 && !this.#scheduler?.runsAllMethods) return;
    this.#running = this.#keepRunning(async () => {
      if (registry.definitions.size > 0 || (await this.#hasStoredLocalMethod())) await run(this.#work, this.#framework);
    });
  }

  onModuleDestroy(): Promise<void> {
    return this.stop();
  }

  /** Lists the jobs, which the hooks of other providers can have changed, and lets the worker take firings. */
  async start(): Promise<void> {
    if (!this.#scheduler || this.#hasStarted) return;
    this.#hasStarted = true;
    this.#logJobs(this.#scheduler);
    const { application, namespace, definitions } = this.#internals.registry;
    if (definitions.size === 0) return this.logger.info("this process runs no job for the cluster");
    this.logger.info(`this process takes the firings of ${application} in namespace ${namespace}`);
    this.#resolveStarted();
    if (this.options.failOnRejection) await this.#waitForCluster();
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

  /**
   * Returns true if a local method still has a schedule. Without one, a process that has no job for the cluster may be the
   * web process of an application whose worker has them all.
   */
  async #hasStoredLocalMethod(): Promise<boolean> {
    const options = { signal: this.#stop.signal, timeout: START_WAIT };
    const names = this.#localMethods.map((it) => fullName(scheduleName(it), this.#internals.registry.namespace));
    const found = await Promise.allSettled(
      names.map(async (name) => this.app.client.request("GET", schedulePath(name), undefined, options)),
    );
    return found.some(({ status }) => status === "fulfilled");
  }

  /** Says where each job runs, because only a job that runs once in the cluster can do without a lock. */
  #logJobs(scheduler: NestScheduler): void {
    const dynamic = scheduler.dynamicJobs();
    for (const [schedule, definition] of this.#internals.registry.definitions) {
      const standIn = this.#standIns.get(schedule);
      const { name } = standIn?.method ?? definition;
      if (standIn?.runsLocally) dynamic.push(name);
      // The application can also replace the timer of a method with its own, under the same name.
      if (standIn?.runsLocally || (standIn && !standIn.takesFirings(true) && dynamic.includes(name))) continue;
      const delivery = definition.delivery ?? (standIn ? "at_most_once" : "at_least_once");
      const notes = `${delivery}${definition.paused ? ", disabled" : ""}`;
      this.logger.info(`${name} runs once in the cluster (${notes})`);
    }
    const local = this.#localMethods.map(({ name }) => name);
    for (const [reason, names] of Object.entries({
      local,
      "@Timeout": scheduler.timeouts(),
      SchedulerRegistry: dynamic,
    })) {
      for (const name of names) this.logger.info(`${name} runs on every replica (${reason})`);
    }
    if (!scheduler.isImported)
      this.logger.info("no method is scheduled, because ScheduleModule.forRoot() is not imported");
  }

  /** Throws if the cluster rejects the application. An absent cluster only delays the start. */
  async #waitForCluster(): Promise<void> {
    const until = performance.now() + START_WAIT;
    while (!this.app.health().ok && !this.#stop.signal.aborted) {
      if (this.#rejection) {
        await this.stop();
        throw this.#rejection;
      }
      if (performance.now() >= until)
        return this.logger.warn("the cluster has not responded yet; the methods run when it does");
      await sleep(START_POLL);
    }
  }

  /** Declares the jobs. Throws one error that names all methods that cannot become one. */
  #takeOverMethods(): void {
    const { local = [], deliveryByMethod = {} } = this.options;
    const scheduler = this.findScheduler();
    this.#scheduler = scheduler;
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
    for (const [option, names] of Object.entries({ local, deliveryByMethod: Object.keys(deliveryByMethod) })) {
      for (const name of names.filter((name) => !methods.some((method) => method.name === name))) {
        this.logger.warn(`"${option}" lists ${name}, but no scheduled method has this name`);
      }
    }
    this.#localMethods = methods.filter(isLocal);
    const guarded = this.#localMethods.map((method) => ({ ...method, call: () => this.#calls.locally(method) }));
    scheduler.mountInstead(guarded, [...this.#standIns.values()]);
  }

  #declare(method: Method): void {
    const translated = "cron" in method ? cronJob(method.cron) : intervalJob(method.interval);
    const delivery = this.options.deliveryByMethod?.[method.name] ?? this.options.delivery;
    // A method was written to run once, like a command.
    const options = { ...translated, more: { ...translated.more, preset: "cron", delivery } };
    const name = scheduleName(method);
    if (name.length > 200 || !/[a-z\d]/i.test(name)) {
      throw new RangeError("a name needs an ASCII letter or digit, and has at most 200 characters; rename it");
    }
    const schedule = fullName(name, this.#internals.registry.namespace);
    const twin = this.#standIns.get(schedule)?.method;
    if (twin && twin.provider === method.provider && twin.instance !== method.instance) {
      throw new TypeError(providedTwice(method.provider.name, twin.module, method.module));
    }
    const standIn = new StandIn(method, () => this.#calls.locally(method), this.logger);
    this.app.job(name, options, async (job) => {
      // Since the request for leases, the timer can have been stopped, or a new deployment can have resumed the schedule.
      const hasOthers = standIn.isDisabled && (await this.#internals.findsOtherDeployments());
      if (!standIn.takesFirings(hasOthers)) throw new Refusal(`${method.name} is stopped in this replica`, 0);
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
        this.#rejection = error;
        this.logger.error(`no scheduled method runs; next try in ${RESTART_DELAY / 1000} s: ${messageOf(error)}`);
        const ref = this.#internals.registry.definitions.size > 0;
        await sleep(RESTART_DELAY, undefined, { signal, ref }).catch(() => {});
      }
    }
  }
}

function scheduleName({ name }: Method): string {
  return name.replace(/[^\w.-]/g, "-");
}

/** Puts the module before a default name that a different class has too, such as `CleanupService.run`. */
function withUniqueName(method: Method, methods: readonly Method[]): Method {
  const isShared = methods.some(({ name, provider }) => name === method.name && provider !== method.provider);
  return isShared && !method.givenName ? { ...method, name: `${method.module}.${method.name}` } : method;
}
