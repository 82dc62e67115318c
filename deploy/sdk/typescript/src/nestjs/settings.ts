/** The options of the module. */

import type { CampanileOptions, WorkOptions } from "../campanile.js";

const DELIVERIES = ["at_least_once", "at_most_once"] as const;

/** The delivery guarantee of a method. */
export type Delivery = (typeof DELIVERIES)[number];

export interface CampanileModuleOptions extends CampanileOptions, Pick<WorkOptions, "drainWithin" | "namespaces"> {
  /** Identifies the application in the cluster. All replicas have the same name and the same methods. */
  readonly name: string;
  /**
   * If false, the module stores no schedules and takes no firings, and NestJS runs the methods itself. The default is the
   * environment variable `CAMPANILE_ENABLED`, or else true except under Jest and Vitest.
   */
  readonly enabled?: boolean | undefined;
  /** Names of the methods that continue to run in every replica, such as `Prices.refreshCache`. */
  readonly local?: readonly string[];
  /**
   * By default a call is repeated only if the method throws a `RetryError`, and with `at_most_once` not even then. With
   * `at_least_once`, another replica also repeats a call whose replica has died. Does not apply to tasks.
   */
  readonly delivery?: Delivery;
  /** Overrides `delivery` for the methods with these names, such as `{ "Orders.export": "at_least_once" }`. */
  readonly deliveryByMethod?: Readonly<Record<string, Delivery>>;
  /**
   * If true, the start waits up to 5 seconds for the cluster, and fails if that rejects the token or a schedule. By
   * default, the application starts, and the module logs the error and retries.
   */
  readonly failOnRejection?: boolean;
  /** Maximum number of methods that run at the same time in one replica. The default is 100. */
  readonly concurrency?: number;
  /**
   * Milliseconds after which another replica can run the methods of a dead one. The default is 10,000. With `auto`, it is
   * the time that a method has already run, from 6 to 60 seconds.
   */
  readonly ttl?: number | "auto";
}

/** The class for `useClass` and `useExisting` of `forRootAsync`. */
export interface CampanileOptionsFactory {
  createCampanileOptions(): CampanileModuleOptions | Promise<CampanileModuleOptions>;
}

/** `ConfigService.get` returns `any`, so the compiler does not find a missing variable. */
export function checkName({ name }: CampanileModuleOptions): string {
  if (typeof name === "string" && name !== "") return name;
  throw new TypeError('CampanileModule needs the name of the application, such as { name: "billing" }');
}

/** Throws for a misspelled guarantee, which would otherwise let a method run twice. */
export function checkDelivery({ delivery, deliveryByMethod = {} }: CampanileModuleOptions): void {
  for (const value of [delivery ?? "at_most_once", ...Object.values(deliveryByMethod)]) {
    if (!DELIVERIES.includes(value)) throw new TypeError(`delivery must be ${DELIVERIES.join(" or ")}, not "${value}"`);
  }
}

/** Returns why the module is disabled, or nothing if it is enabled. */
export function whyDisabled({ enabled }: CampanileModuleOptions): string | undefined {
  const { CAMPANILE_ENABLED, JEST_WORKER_ID, VITEST } = process.env;
  const [source, value] = enabled == null ? ["CAMPANILE_ENABLED", CAMPANILE_ENABLED] : ["the option enabled", enabled];
  // `ConfigService` returns the text of a variable, and "false" would count as true.
  const text = String(value ?? "").toLowerCase();
  if (["true", "1"].includes(text)) return undefined;
  if (["false", "0"].includes(text)) return `${source} is false`;
  if (text !== "") throw new TypeError(`${source} must be true or false, not "${value}"`);
  return JEST_WORKER_ID || VITEST ? "this is a test run (set enabled: true to use the cluster)" : undefined;
}
