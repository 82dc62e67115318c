/**
 * Starts the work after the hooks of all providers, and stops it before them.
 *
 * NestJS calls the hooks of one module after another, by descending distance from the root module. At a shutdown, version
 * 10 keeps that order, and later versions reverse it. So the adapter has a module at each end, and both stop the work.
 */

import type { DynamicModule } from "@nestjs/common";
import type { ModulesContainer } from "@nestjs/core";

interface Work {
  start(): Promise<void>;
  stop(): Promise<void>;
}

/** The provider of the module that NestJS starts last. */
export class LastHooks {
  readonly #work: Work[] = [];

  add(work: Work): void {
    this.#work.push(work);
  }

  async onApplicationBootstrap(): Promise<void> {
    await Promise.all(this.#work.map((work) => work.start()));
  }

  async onModuleDestroy(): Promise<void> {
    await Promise.all(this.#work.map((work) => work.stop()));
  }
}

class CampanileLifecycleModule {}

export const LAST_MODULE: DynamicModule = {
  module: CampanileLifecycleModule,
  providers: [LastHooks],
  exports: [LastHooks],
};

/** Moves the module of a provider to the front, and `LAST_MODULE` to the end. NestJS sorts them before the first hook. */
export function orderHooks(modules: ModulesContainer, first: object): void {
  for (const module of modules.values()) {
    // Other global modules have the greatest finite distance.
    if (module.providers.has(first.constructor)) module.distance = Number.POSITIVE_INFINITY;
    if (module.metatype === CampanileLifecycleModule) module.distance = -1;
  }
}
