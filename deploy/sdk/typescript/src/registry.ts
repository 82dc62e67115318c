/** The jobs and tasks that an application declares. */

import type { Connection } from "./connection.js";
import type { JobHandler } from "./execute.js";
import { RetryError } from "./job.js";
import type { Definition } from "./schedule.js";

/** What the test mode needs of each application. */
export const internals = new WeakMap<object, { readonly registry: Registry; readonly connection: Connection }>();

export class Registry {
  /** The schedules by `namespace/name`, in the order of their declaration. */
  readonly definitions = new Map<string, Definition>();
  /** The functions by what selects them: the handler of a task, or `namespace/name` of a job. */
  readonly functions = new Map<string, JobHandler>();

  constructor(
    readonly application: string,
    /** The namespace of names that have none. */
    readonly namespace: string,
  ) {}

  add(definition: Definition, handler: JobHandler): void {
    const name = `${definition.namespace}/${definition.name}`;
    const selector = definition.target.queue.handler ?? name;
    if (this.definitions.has(name)) throw new TypeError(`two jobs have the name ${name}`);
    if (this.functions.has(selector)) throw new TypeError(`two tasks have the name ${selector}; rename one`);
    this.definitions.set(name, definition);
    this.functions.set(selector, handler);
  }

  /** Calls the function that a firing selects. */
  readonly call: JobHandler = (job) => {
    const { kind, handler } = job.leased;
    const selector = handler ?? job.name;
    // A notification about the end of a run has the name of that run's schedule, but is not a run of it.
    const declared = kind === "notification" ? undefined : this.functions.get(selector);
    // Another process of the application can have a newer version with this job.
    if (!declared) throw new RetryError(`${this.application} has no function for ${selector} (${kind})`, "30s");
    return declared(job);
  };
}
