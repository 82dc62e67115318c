/**
 * Finds the methods with `@Cron` or `@Interval`, and takes them away from the `ScheduleModule`.
 *
 * `@nestjs/schedule` has no public interface for this. Only this file knows its metadata and its providers.
 */

import type { MetadataScanner, ModulesContainer } from "@nestjs/core";

import type { CronOptions } from "./options.js";
import type { StandIn } from "./stand-in.js";

/** Values of `SchedulerType`. */
const CRON = 1;
const TIMEOUT = 2;
const INTERVAL = 3;
/** The longest delay of `setInterval`, in milliseconds. */
const MAX_INTERVAL = 2 ** 31 - 1;

/** A method of a provider. */
interface Member {
  /** The name in the decorator, or else `Class.method`. */
  readonly name: string;
  /** The name in the decorator. */
  readonly givenName: string | undefined;
  /** The class of the provider, and the name of the module that provides it. */
  readonly provider: { readonly name: string };
  readonly module: string;
  /** NestJS creates one for each module that lists the provider. */
  readonly instance: object;
  readonly call: () => unknown;
  /** Returns what a decorator has stored under this key. */
  readonly metadata: <T>(key: string) => T | undefined;
}

export type Method = Member & ({ readonly cron: CronOptions } | { readonly interval: number });

/** A job of the `cron` package. Version 4 has `isActive`, and version 3 has `running`. */
export interface CronJob {
  readonly cronTime: unknown;
  readonly isActive?: boolean;
  readonly running?: boolean;
  lastDate(): unknown;
  start(): void;
}

/** The `SchedulerRegistry`. */
export interface TimerRegistry {
  doesExist(type: "interval", name: string): boolean;
  getCronJob(name: string): CronJob;
  getInterval(name: string): NodeJS.Timeout;
  getTimeout(name: string): NodeJS.Timeout;
  getCronJobs(): Map<string, CronJob>;
  getIntervals(): string[];
  getTimeouts(): string[];
}

/** The timers of decorated methods by their names, which are random unless the decorator has one. */
type Mounted = Record<string, { readonly ref?: unknown }>;

/** The provider that starts the timers of a process. */
interface Orchestrator {
  readonly schedulerRegistry: TimerRegistry;
  cronJobs: Mounted;
  intervals: Mounted;
  readonly timeouts?: Mounted;
  addCron(call: () => unknown, options: CronOptions): void;
  addInterval(call: () => unknown, millis: number, name?: string): void;
  onApplicationBootstrap(): void;
}

/** The options of `ScheduleModule.forRoot`. */
interface Enabled {
  readonly cronJobs?: boolean;
  readonly intervals?: boolean;
  readonly timeouts?: boolean;
}

/** The `ScheduleModule` of an application. If the application does not import it, no method is scheduled. */
export class NestScheduler {
  readonly #orchestrators: Orchestrator[] = [];
  readonly #enabled: Enabled[] = [];
  readonly #registries = new Set<TimerRegistry>();

  constructor(
    private readonly modules: ModulesContainer,
    private readonly scanner: MetadataScanner,
  ) {
    let hasExplorer = false;
    // Each call of `forRoot` can make a module of its own.
    for (const { providers } of modules.values()) {
      const options = providers.get("SCHEDULE_MODULE_OPTIONS");
      if (options) this.#enabled.push(options.instance as Enabled);
      for (const { name, instance } of providers.values()) {
        if (name === "SchedulerOrchestrator") this.#orchestrators.push(instance as Orchestrator);
        // Tests replace this provider with mocks.
        if (name === "SchedulerRegistry" && instance?.constructor?.name === name)
          this.#registries.add(instance as TimerRegistry);
        hasExplorer ||= name === "ScheduleExplorer";
      }
    }
    // Version 3 has no options.
    if (hasExplorer && this.#enabled.length === 0)
      this.#enabled.push({ cronJobs: true, intervals: true, timeouts: true });
    if (this.isImported && (this.#orchestrators.length === 0 || !this.#orchestrators.every(isKnown))) {
      throw new TypeError("CampanileModule does not recognize this ScheduleModule; use @nestjs/schedule 3 or later");
    }
  }

  get isImported(): boolean {
    return this.#enabled.length > 0;
  }

  /** True if this process runs both kinds of methods, so that `methods` returns all that it has. */
  get runsAllMethods(): boolean {
    return this.#runs("cronJobs") && this.#runs("intervals");
  }

  /** Returns the methods with `@Cron` or `@Interval` that NestJS would run. */
  methods(): Method[] {
    return this.#members().flatMap((member): Method[] => {
      const cron = member.metadata<CronOptions>("SCHEDULE_CRON_OPTIONS");
      const interval = member.metadata<{ timeout: number }>("SCHEDULE_INTERVAL_OPTIONS");
      // Of several decorators, NestJS obeys the one that has set the type.
      const type = member.metadata("SCHEDULER_TYPE");
      if (cron && type === CRON && this.#runs("cronJobs")) return [{ ...member, cron }];
      if (interval && type === INTERVAL && this.#runs("intervals")) return [{ ...member, interval: interval.timeout }];
      return [];
    });
  }

  /** Returns the names of the methods with `@Timeout` that NestJS runs. */
  timeouts(): string[] {
    const members = this.#runs("timeouts") ? this.#members() : [];
    return members.filter(({ metadata }) => metadata("SCHEDULER_TYPE") === TIMEOUT).map(({ name }) => name);
  }

  /** Returns the names of the jobs that the application itself has added to a `SchedulerRegistry`. */
  dynamicJobs(): string[] {
    const mounted = this.#orchestrators.flatMap(({ cronJobs, intervals, timeouts = {} }) => [
      cronJobs,
      intervals,
      timeouts,
    ]);
    const decorated = new Set(mounted.flatMap((timers) => Object.values(timers).map(({ ref }) => ref)));
    const timers = [...this.#registries].flatMap((registry) => [
      ...registry.getCronJobs(),
      ...registry.getIntervals().map((name) => [name, registry.getInterval(name)] as const),
      ...registry.getTimeouts().map((name) => [name, registry.getTimeout(name)] as const),
    ]);
    return timers.filter(([, timer]) => !decorated.has(timer)).map(([name]) => name);
  }

  /** Makes NestJS start only these timers, and those of `@Timeout`. The application must not have started yet. */
  mountInstead(local: readonly Method[], standIns: readonly StandIn[]): void {
    for (const [index, orchestrator] of this.#orchestrators.entries()) {
      const start = orchestrator.onApplicationBootstrap;
      // NestJS may not have collected its methods yet, because the order of the modules is open.
      orchestrator.onApplicationBootstrap = () => {
        orchestrator.cronJobs = {};
        orchestrator.intervals = {};
        if (index > 0) return start.call(orchestrator);
        for (const method of local) {
          if ("cron" in method) orchestrator.addCron(method.call, method.cron);
          else orchestrator.addInterval(method.call, method.interval, method.givenName);
        }
        for (const { method, tick } of standIns) {
          if ("cron" in method) orchestrator.addCron(tick, { ...method.cron, name: method.name });
          else orchestrator.addInterval(tick, Math.min(method.interval, MAX_INTERVAL), method.name);
        }
        start.call(orchestrator);
        for (const standIn of standIns) standIn.attach(orchestrator.schedulerRegistry);
      };
    }
  }

  #runs(kind: keyof Enabled): boolean {
    return this.#enabled.some((each) => each[kind]);
  }

  /** Returns the methods of all providers. Like NestJS, leaves out providers with the scope of a request. */
  #members(): Member[] {
    // An alias has the instance of another provider.
    const moduleOf = new Map<object, string>();
    for (const { name, controllers, providers } of this.modules.values()) {
      for (const wrapper of [...controllers.values(), ...providers.values()]) {
        const { instance } = wrapper as { instance: unknown };
        // A provider can also be a text or a number.
        const isObject = (typeof instance === "object" || typeof instance === "function") && instance !== null;
        if (isObject && wrapper.isDependencyTreeStatic() && !moduleOf.has(instance)) moduleOf.set(instance, name);
      }
    }
    return [...moduleOf].flatMap(([instance, module]) => {
      const prototype = Object.getPrototypeOf(instance);
      if (!prototype) return [];
      return this.scanner.getAllMethodNames(prototype).flatMap((key) => memberOf(instance, key, module) ?? []);
    });
  }
}

function memberOf(instance: object, key: string, module: string): Member | undefined {
  const target: unknown = Reflect.get(instance, key);
  if (typeof target !== "function") return undefined;
  const givenName: string | undefined = Reflect.getMetadata("SCHEDULER_NAME", target) || undefined;
  return {
    name: givenName ?? `${instance.constructor?.name}.${key}`,
    givenName,
    provider: instance.constructor,
    module,
    instance,
    // Libraries for transactions or tracing replace methods in their own hooks.
    call: () => Reflect.get(instance, key).call(instance),
    metadata: (name) => Reflect.getMetadata(name, target),
  };
}

function isKnown(orchestrator: Orchestrator): boolean {
  const { schedulerRegistry, cronJobs, intervals, addCron, addInterval, onApplicationBootstrap } = orchestrator;
  return [schedulerRegistry, cronJobs, intervals, addCron, addInterval, onApplicationBootstrap].every(Boolean);
}
