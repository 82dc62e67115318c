/** NestJS applications for the tests. */

import type { TestContext } from "node:test";

import { type INestApplicationContext, Module, type ModuleMetadata, type Type } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ScheduleModule } from "@nestjs/schedule";

import { Campanile } from "../../src/index.js";
import { CampanileModule, type CampanileModuleOptions } from "../../src/nestjs/index.js";
import { until } from "../application.js";

export interface Replica {
  readonly nest: INestApplicationContext;
  readonly app: Campanile;
}

export function moduleOf(metadata: ModuleMetadata, name = "Feature"): Type {
  const module = Object.defineProperty(class {}, "name", { value: name });
  Module(metadata)(module);
  return module;
}

/** Returns both modules for an application in the namespace of its name. It logs its warnings and errors to `lines`. */
export function scheduling(
  name: string,
  url: string,
  options: Partial<CampanileModuleOptions> = {},
  lines: string[] = [],
) {
  const log = (level: string) => (line: string) => void lines.push(`${level} ${line}`);
  const logger = { info: () => {}, warn: log("warn"), error: log("error") };
  return [
    ScheduleModule.forRoot(),
    CampanileModule.forRoot({ name, namespace: name, endpoints: [url], logger, ...options }),
  ];
}

export async function create(t: TestContext, metadata: ModuleMetadata): Promise<Replica> {
  const options = { logger: false, abortOnError: false } as const;
  const nest = await NestFactory.createApplicationContext(moduleOf(metadata, "Application"), options);
  t.after(() => nest.close());
  return { nest, app: nest.get(Campanile) };
}

/** Like `create`, and waits until the application takes firings. */
export async function start(t: TestContext, metadata: ModuleMetadata): Promise<Replica> {
  const replica = await create(t, metadata);
  await until(t, () => replica.app.health().ok);
  return replica;
}

/** Returns a promise that a test resolves. */
export function gate(): { readonly opened: Promise<void>; open(): void } {
  let open = () => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}
