/**
 * Runs the `@Cron` and `@Interval` methods of a NestJS application once across its replicas.
 *
 *     imports: [ScheduleModule.forRoot(), CampanileModule.forRoot({ name: "shop" })]
 *
 * Only this file loads NestJS, and it has no state. `build-commonjs.mjs` relies on both.
 */

import { ConfigurableModuleBuilder, Logger as NestLogger } from "@nestjs/common";
import { MetadataScanner, ModulesContainer } from "@nestjs/core";

import { Campanile } from "../campanile.js";
import { LAZY } from "../client.js";
import type { Logger } from "../job.js";
import { internals } from "../registry.js";
import { explainDuplicate } from "./duplicates.js";
import { LAST_MODULE, LastHooks, orderHooks } from "./lifecycle.js";
import { NestScheduler } from "./methods.js";
import { Runner } from "./runner.js";
import { type CampanileModuleOptions, checkName, whyDisabled } from "./settings.js";

export { currentJob } from "./calls.js";
export type { CampanileModuleOptions, CampanileOptionsFactory, Delivery } from "./settings.js";

const OPTIONS = "CAMPANILE_MODULE_OPTIONS";

const { ConfigurableModuleClass } = new ConfigurableModuleBuilder<CampanileModuleOptions>({
  optionsInjectionToken: OPTIONS,
})
  .setClassMethodName("forRoot")
  .setFactoryMethodName("createCampanileOptions")
  .setExtras({}, ({ module, imports = [], providers = [] }) => ({
    module,
    global: true,
    imports: [...imports, LAST_MODULE],
    providers: [
      ...providers,
      { provide: Campanile, inject: [OPTIONS, ModulesContainer], useFactory: createApplication },
      { provide: Runner, inject: [OPTIONS, Campanile, ModulesContainer, LastHooks], useFactory: createRunner },
    ],
    exports: [Campanile],
  }))
  .build();

/**
 * Import it once, with `forRoot` or `forRootAsync`, beside `ScheduleModule`. It provides the `Campanile` of the
 * application to all modules.
 */
export class CampanileModule extends ConfigurableModuleClass {}

function createApplication(options: CampanileModuleOptions, modules: ModulesContainer): Campanile {
  // Where the module is disabled, the files with the credentials often do not exist.
  const lazy = whyDisabled(options) ? { [LAZY]: true } : {};
  const app = new Campanile(checkName(options), { ...options, ...lazy, logger: loggerOf(options) });
  const registry = internals.get(app)?.registry;
  if (registry) registry.explainDuplicate = () => explainDuplicate(modules);
  return app;
}

function createRunner(
  options: CampanileModuleOptions,
  app: Campanile,
  modules: ModulesContainer,
  last: LastHooks,
): Runner {
  const scheduler = () => new NestScheduler(modules, new MetadataScanner());
  const runner = new Runner(app, scheduler, options, loggerOf(options));
  orderHooks(modules, runner);
  last.add(runner);
  return runner;
}

function loggerOf(options: CampanileModuleOptions): Logger {
  if (options.logger) return options.logger;
  const logger = new NestLogger("Campanile");
  return { info: (line) => logger.log(line), warn: (line) => logger.warn(line), error: (line) => logger.error(line) };
}
