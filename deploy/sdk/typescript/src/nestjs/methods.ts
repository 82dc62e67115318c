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
const INTERVAL = 3;
/** The longest delay of `setInterval`, in milliseconds. */
const MAX_INTERVAL = 2 ** 31 - 1;

export type Method = {
  /** The name in the decorator, or else `Class.method`. */
  readonly name: string;
  /** The name in the decorator. */
  readonly givenName: string | undefined;
  /** The class of the provider, and the name of the module that provides it. */
  readonly provider: { readonly name: string };
  readonly module: string;
  readonly call: () => unknown;
} & ({ readonly cron: CronOptions } | { readonly interval: number });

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
}

/** The provider that starts the timers of a process. */
interface Orchestrator {
  readonly schedulerRegistry: TimerRegistry;
  cronJobs: object;
  intervals: object;
  addCron(call: () => unknown, options: CronOptions): void;
  addInterval(call: () => unknown, millis: number, name?: string): void;
  onApplicationBootstrap(): void;
}

/** The options of `ScheduleModule.forRoot`. */
interface Enabled {
  readonly cronJobs?: boolean;
  readonly intervals?: boolean;
}

/** The `ScheduleModule` of an application. */
export class NestScheduler {
  readonly #orchestrators: Orchestrator[] = [];
  readonly #enabled: Enabled[] = [];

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
        hasExplorer ||= name === "ScheduleExplorer";
      }
    }
    // Version 3 has no options.
    if (hasExplorer && this.#enabled.length === 0) this.#enabled.push({ cronJobs: true, intervals: true });
    if (this.#enabled.length === 0 || this.#orchestrators.length === 0 || !this.#orchestrators.every(isKnown)) {
      throw new TypeError("CampanileModule needs ScheduleModule.forRoot() of @nestjs/schedule 3 or later; import both");
    }
  }

  /** Returns the methods that NestJS would run. Like NestJS, leaves out providers with the scope of a request. */
  methods(): Method[] {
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
      return this.scanner.getAllMethodNames(prototype).flatMap((key) => this.#method(instance, key, module) ?? []);
    });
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

  #method(instance: object, key: string, module: string): Method | undefined {
    const target: unknown = Reflect.get(instance, key);
    if (typeof target !== "function") return undefined;
    const cron: CronOptions | undefined = Reflect.getMetadata("SCHEDULE_CRON_OPTIONS", target);
    const interval: { timeout: number } | undefined = Reflect.getMetadata("SCHEDULE_INTERVAL_OPTIONS", target);
    const givenName: string | undefined = Reflect.getMetadata("SCHEDULER_NAME", target) || undefined;
    const method = {
      name: givenName ?? `${instance.constructor?.name}.${key}`,
      givenName,
      provider: instance.constructor,
      module,
      // Libraries for transactions or tracing replace methods in their own hooks.
      call: () => Reflect.get(instance, key).call(instance),
    };
    // Of several decorators, NestJS obeys the one that has set the type.
    const type: unknown = Reflect.getMetadata("SCHEDULER_TYPE", target);
    if (cron && type === CRON && this.#enabled.some((each) => each.cronJobs)) return { ...method, cron };
    if (interval && type === INTERVAL && this.#enabled.some((each) => each.intervals)) {
      return { ...method, interval: interval.timeout };
    }
    return undefined;
  }
}

function isKnown(orchestrator: Orchestrator): boolean {
  const { schedulerRegistry, cronJobs, intervals, addCron, addInterval, onApplicationBootstrap } = orchestrator;
  return [schedulerRegistry, cronJobs, intervals, addCron, addInterval, onApplicationBootstrap].every(Boolean);
}
