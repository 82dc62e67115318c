/** Explains why a NestJS application declares a job twice. */

import type { ModulesContainer } from "@nestjs/core";

const REMEDY = "provide it in one module, export it there, and import that module in the other";

/** Returns the cause and the remedy for a class that NestJS has created once for each of two modules. */
export function providedTwice(provider: string, first: string, second: string): string {
  return `${provider} is a provider of both ${first} and ${second}, so it exists twice; ${REMEDY}`;
}

/** Returns the cause of a second declaration of a name. Call it during that declaration, whose stack has the provider. */
export function explainDuplicate(modules: ModulesContainer): string {
  const callers = new Set(Array.from(new Error().stack?.matchAll(/at (?:new |async )?([\w$]+)/g) ?? [], (it) => it[1]));
  const moduleOf = new Map<unknown, string>();
  for (const module of modules.values()) {
    for (const provider of new Set(Array.from(module.providers.values(), ({ metatype }) => metatype))) {
      if (!provider || !callers.has(provider.name)) continue;
      const first = moduleOf.get(provider);
      if (first !== undefined) return providedTwice(provider.name, first, module.name);
      moduleOf.set(provider, module.name);
    }
  }
  return `rename one, or, if two modules list the provider that declares it, ${REMEDY}`;
}
