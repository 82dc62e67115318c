/** Stores the declared schedules, unless a newer version of the application runs. */

import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { type Client, MAX_DELAY, query, type RequestOptions } from "./client.js";
import { ApiError, isUnsupported, messageOf, UnavailableError } from "./errors.js";
import type { Logger } from "./job.js";
import type { Registry } from "./registry.js";
import type { Definition } from "./schedule.js";

/** Milliseconds between two claims. After 2 minutes without one, an older deployment can become current. */
const CLAIM_INTERVAL = 30_000;
const APPLY_TIMEOUT = 60_000;

/** What `apply` changed. Schedules are listed as `namespace/name`. */
export interface Changes {
  readonly created: readonly string[];
  readonly changed: readonly string[];
  readonly unchanged: readonly string[];
  /** Schedules that were deleted, because the application does not declare them anymore. */
  readonly pruned: readonly string[];
}

/** The answer to a claim. With `unsupported`, the cluster is too old for deployments. */
type Standing = "current" | "superseded" | "unsupported";

/** One version of the schedules of an application. */
export class Deployment {
  /** Why the last try to claim or to apply has failed, until one succeeds. */
  error: string | undefined;
  readonly #application: string;
  readonly #definitions: readonly Definition[];
  readonly #namespace: string;
  readonly #id: string;
  /** The answer to the last claim on which this process has acted. */
  #standing: Standing | undefined;

  constructor(
    private readonly client: Client,
    { application, namespace, definitions }: Registry,
    private readonly logger: Logger,
  ) {
    if (definitions.size === 0) throw new TypeError("no job is declared; import the modules with the jobs first");
    this.#application = application;
    this.#definitions = [...definitions.values()];
    const namespaces = this.#definitions.map((definition) => definition.namespace).sort();
    this.#namespace = namespaces.includes(namespace) ? namespace : (namespaces[0] ?? namespace);
    const sorted = [...definitions.keys()].sort().map((name) => definitions.get(name));
    this.#id = createHash("sha256").update(JSON.stringify(sorted)).digest("hex").slice(0, 32);
  }

  /** Makes this deployment the current one, and stores its schedules. */
  async force(): Promise<Changes> {
    return this.#apply({ isClaimed: (await this.#claim(true, { timeout: APPLY_TIMEOUT })) !== "unsupported" });
  }

  /** Returns what `force` would change. */
  dryRun(): Promise<Changes> {
    return this.#apply({ isClaimed: true, dryRun: true }).catch((error: unknown) => {
      if (!isUnsupported(error) && !isSuperseded(error)) throw error;
      return this.#apply({ isClaimed: false, dryRun: true });
    });
  }

  /** Claims, and applies if this deployment has become current. Retries while waiting can help, until `signal` aborts. */
  async reconcile(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.#reconcile(signal);
        this.error = undefined;
        return;
      } catch (error) {
        if (signal.aborted) return;
        const isUpgrade = error instanceof ApiError && error.code === "upgrade_required";
        if (!(error instanceof UnavailableError || isUpgrade)) throw error;
        if (this.error === undefined) this.logger.warn(`${this.#application} waits for the cluster: ${error.message}`);
        this.error = messageOf(error);
        // The client has already paused between its tries.
        if (isUpgrade) await sleep(MAX_DELAY, undefined, { signal }).catch(() => {});
      }
    }
  }

  /** Calls `reconcile` after each interval, until `signal` aborts. */
  async keep(signal: AbortSignal, interval = CLAIM_INTERVAL): Promise<void> {
    while (await sleep(interval, true, { signal }).catch(() => false)) await this.reconcile(signal);
  }

  async #reconcile(signal: AbortSignal): Promise<void> {
    let standing = await this.#claim(false, { signal, timeout: 10_000, nodeTimeout: 5_000 });
    const isDue = standing === "current" ? this.#standing !== "current" : standing === "unsupported" && !this.#standing;
    try {
      if (isDue) await this.#apply({ isClaimed: standing === "current", signal });
    } catch (error) {
      if (!isSuperseded(error)) throw error;
      standing = "superseded";
    }
    if (standing === "superseded" && this.#standing !== "superseded") {
      this.logger.info(`a newer deployment of ${this.#application} runs: this process works, and stores no schedules`);
    }
    this.#standing = standing;
  }

  async #claim(force: boolean, options: RequestOptions): Promise<Standing> {
    const application = [this.#namespace, this.#application].map(encodeURIComponent).join("/");
    const path = `/v1/applications/${application}/deployments/${this.#id}`;
    try {
      const claim = this.client.request<{ current: boolean }>(
        "PUT",
        path,
        { force },
        { ...options, idempotencyKey: null },
      );
      return (await claim).current ? "current" : "superseded";
    } catch (error) {
      if (isUnsupported(error)) return "unsupported";
      throw error;
    }
  }

  async #apply(options: { isClaimed: boolean; dryRun?: boolean; signal?: AbortSignal }): Promise<Changes> {
    const { isClaimed, dryRun = false, ...limits } = options;
    const application = this.#application;
    const path = `/v1/apply${query({ deployment: isClaimed ? `${this.#namespace}/${application}/${this.#id}` : [] })}`;
    const body = { schedules: this.#definitions, prune_label: { application }, dry_run: dryRun };
    type Response = Changes & { warnings: { pointer: string; message: string }[] };
    const { warnings, created, changed, unchanged, pruned } = await this.client
      .request<Response>("POST", path, body, { ...limits, timeout: APPLY_TIMEOUT })
      .catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
        const errors = error.errors.map((field) => ({ ...field, pointer: this.#withName(field.pointer) }));
        throw new ApiError(error.status, error.code, error.detail, errors);
      });
    for (const { pointer, message } of warnings)
      this.logger.warn(`${this.#withName(pointer) || application}: ${message}`);
    const counts = Object.entries({ created, changed, unchanged, pruned }).map(
      ([key, { length }]) => `${length} ${key}`,
    );
    this.logger.info(`schedules of ${application}: ${counts.join(", ")}`);
    return { created, changed, unchanged, pruned };
  }

  /** Replaces the index in a pointer such as `/schedules/0/specs/0/cron` with the name of the job. */
  #withName(pointer: string): string {
    return pointer.replace(/^(?:\/schedules)?\/(\d+)/, (all, index: string) => {
      const definition = this.#definitions[Number(index)];
      return definition ? `${definition.namespace}/${definition.name}` : all;
    });
  }
}

function isSuperseded(error: unknown): boolean {
  return error instanceof ApiError && error.code === "version_conflict";
}
