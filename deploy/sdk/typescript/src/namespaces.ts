/** The namespaces in which a worker asks for leases. */

import { hasCode } from "./errors.js";
import type { Logger } from "./job.js";
import type { Registry } from "./registry.js";

/** Maximum number of namespaces in a request. */
const MAX_NAMESPACES = 32;
/** Milliseconds after which a worker tries again what its token or a proxy has not allowed. */
export const RECHECK = 60_000;

/** The namespaces that the user has listed, or else those of the application, as far as the cluster accepts them. */
export class Namespaces {
  #index = 0;
  /** When to try the first choice again, as `performance.now()`. */
  #until = Number.POSITIVE_INFINITY;

  /** Each choice replaces the one before if the cluster rejects that. An empty one means all that the token allows. */
  private constructor(
    private readonly choices: readonly (readonly string[])[],
    /** Values for the header `Prefer`. */
    readonly preferences: readonly string[] = [],
  ) {}

  static listed(namespaces: readonly string[]): Namespaces {
    return new Namespaces([namespaces]);
  }

  static of({ application, namespace, definitions }: Registry, logger: Logger): Namespaces {
    const declared = [...new Set(Array.from(definitions.values(), (definition) => definition.namespace))];
    // A token for the declared namespaces need not cover the default one.
    const own = declared.includes(namespace) ? [declared] : [[namespace, ...declared], declared];
    const choices = own.filter(({ length }) => length > 0 && length <= MAX_NAMESPACES);
    if (choices.length === 0) {
      logger.warn(`${application} has over ${MAX_NAMESPACES} namespaces, so it takes jobs of all; limit its token`);
    }
    // The node adds the schedules that the application has created in other namespaces.
    return new Namespaces([...choices, []], ["include-owned"]);
  }

  current(): readonly string[] {
    if (performance.now() >= this.#until) [this.#index, this.#until] = [0, Number.POSITIVE_INFINITY];
    return this.choices[this.#index] ?? [];
  }

  /** Moves to another choice after the cluster has rejected a request. Returns false if none can help. */
  replace(rejected: readonly string[], error: unknown): boolean {
    const [index, last] = [this.choices.indexOf(rejected), this.choices.length - 1];
    if (index === last || !hasCode(error, "forbidden")) return false;
    this.#index = index + 1;
    if (this.#index === last) this.#until = performance.now() + RECHECK;
    return true;
  }
}
