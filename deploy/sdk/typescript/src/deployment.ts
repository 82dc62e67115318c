/** Stores the declared schedules, unless a newer version of the application runs. */

import { createHash, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { MAX_DELAY, pathSegment, query, type Requester, type RequestOptions, shutdownTimeout } from "./client.js";
import { ApiError, hasCode, messageOf, UnavailableError } from "./errors.js";
import type { Logger } from "./job.js";
import type { Framework, Registry } from "./registry.js";
import type { Definition } from "./schedule.js";
import { withGrace } from "./wait.js";

/** Lets the claim of a process expire 20 seconds after it has died. */
const CLAIM_HEADERS = { prefer: "ttl=20" };
/** Milliseconds between two claims. */
const CLAIM_INTERVAL = 10_000;
/** The same while another deployment runs, so that its end takes effect soon. */
const WAITING_INTERVAL = 5_000;
/** Milliseconds between two requests in which a superseded process restores its stopped schedules. */
const RESTORE_INTERVAL = 600_000;
const APPLY_TIMEOUT = 60_000;

/** What `apply` changed. Schedules are listed as `namespace/name`. */
export interface Changes {
  readonly created: readonly string[];
  readonly changed: readonly string[];
  readonly unchanged: readonly string[];
  /** Schedules that were deleted, because the application does not declare them anymore. */
  readonly pruned: readonly string[];
  /**
   * Schedules that stay although they are not declared anymore, or stay active although they are declared as paused,
   * because they are still in use. Absent if there are none.
   */
  readonly retired?: readonly string[];
}

/** The answer to a claim. */
interface Claim {
  readonly current: boolean;
  /** True if no other deployment of the application runs. */
  readonly alone: boolean;
  /** Changes when another deployment may have changed or kept schedules. Only the claim of a process gets one. */
  readonly generation?: number;
}

/** One version of the schedules of an application. */
export class Deployment {
  /** Why the last try to claim or to apply has failed, until one succeeds. */
  error: string | undefined;
  readonly #application: string;
  readonly #definitions: readonly Definition[];
  readonly #namespace: string;
  readonly #id: string;
  /** The answer to the last claim on which this process has acted. */
  #last: Claim | undefined;
  readonly #process = randomUUID();
  /** True after a node has accepted a claim of this process. */
  #hasOwnClaim = false;
  /** The configured namespace. That of the deployment differs if no job is in it. */
  readonly #environment: string;
  /** When a superseded process next restores its schedules, as `performance.now()`. */
  #restoreAt = 0;

  constructor(
    private readonly client: Requester,
    { application, namespace, definitions }: Registry,
    private readonly logger: Logger,
    private readonly framework?: Framework,
  ) {
    // A framework finds its functions itself, so its empty set is not the result of a forgotten import.
    if (definitions.size === 0 && !framework) {
      throw new TypeError("no job is declared; import the modules with the jobs first");
    }
    this.#application = application;
    this.#environment = namespace;
    this.#definitions = [...definitions.values()];
    const namespaces = this.#definitions.map((definition) => definition.namespace).sort();
    this.#namespace = namespaces.includes(namespace) ? namespace : (namespaces[0] ?? namespace);
    const sorted = [...definitions.keys()].sort().map((name) => definitions.get(name));
    this.#id = createHash("sha256").update(JSON.stringify(sorted)).digest("hex").slice(0, 32);
  }

  /** True if another deployment of the application runs, so that the stored schedules can differ from the declared ones. */
  get hasOthers(): boolean {
    return this.#last?.current === false || this.#last?.alone === false;
  }

  /** Makes this deployment the current one, and stores its schedules. */
  async force(): Promise<Changes> {
    await this.#claim({ force: true }, { timeout: APPLY_TIMEOUT });
    return this.#apply({ isClaimed: true });
  }

  /** Returns what `force` would change. */
  dryRun(): Promise<Changes> {
    return this.#apply({ isClaimed: true, dryRun: true }).catch((error: unknown) => {
      if (!isSuperseded(error)) throw error;
      return this.#apply({ isClaimed: false, dryRun: true });
    });
  }

  /** Creates the declared tasks that do not exist, and changes nothing else. */
  async createMissingTasks(options: RequestOptions): Promise<void> {
    const { created } = await this.#post({ only: "missing_tasks" }, false, options);
    if (created.length > 0) this.logger.info(`missing tasks of ${this.#application}: ${created.length} created`);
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
        const isUpgrade = hasCode(error, "upgrade_required");
        if (!(error instanceof UnavailableError || isUpgrade)) throw error;
        if (this.error === undefined) this.logger.warn(`${this.#application} waits for the cluster: ${error.message}`);
        this.error = messageOf(error);
        // The client has already paused between its tries.
        if (isUpgrade) await sleep(MAX_DELAY, undefined, { signal }).catch(() => {});
      }
    }
  }

  /** Calls `reconcile` after each interval, until `signal` aborts. */
  async keep(signal: AbortSignal, interval?: number): Promise<void> {
    const usual = () => (this.hasOthers ? WAITING_INTERVAL : CLAIM_INTERVAL);
    // A script without jobs must still end by itself.
    const options = { signal, ref: !this.#isEmpty };
    while (await sleep(interval ?? usual(), true, options).catch(() => false)) await this.reconcile(signal);
  }

  /** Gives up the claim of this process. The caller must wait for `reconcile` and `keep` first. Never rejects. */
  async release(): Promise<void> {
    if (!this.#hasOwnClaim) return;
    const path = this.#path + query({ process: this.#process });
    // A claim that stays expires.
    await this.client
      .request("DELETE", path, undefined, { timeout: shutdownTimeout(this.client), idempotencyKey: null })
      .catch(() => {});
  }

  get #isEmpty(): boolean {
    return this.#definitions.length === 0;
  }

  get #name(): string {
    return `${this.#namespace}/${this.#application}/${this.#id}`;
  }

  get #path(): string {
    const application = [this.#namespace, this.#application].map(pathSegment).join("/");
    return `/v1/applications/${application}/deployments/${this.#id}`;
  }

  async #reconcile(signal: AbortSignal): Promise<void> {
    const claim = await this.#claimAsProcess(signal).catch((error: unknown) => {
      if (!(this.#hasOwnClaim && error instanceof ApiError && error.status === 404)) throw error;
    });
    // A proxy can lose the route for a while. An apply without the claim could undo a newer deployment.
    if (!claim) return;
    this.#hasOwnClaim = true;
    const last = this.#last;
    let { current } = claim;
    const isOutdated = claim.generation !== last?.generation;
    if (isOutdated) this.#restoreAt = 0;
    try {
      if (current && (!last?.current || isOutdated)) await this.#apply({ isClaimed: true, signal });
    } catch (error) {
      if (!isSuperseded(error)) throw error;
      current = false;
    }
    if (!current && !last && this.#definitions.some(({ target }) => target.queue.handler)) {
      await this.createMissingTasks({ signal, timeout: APPLY_TIMEOUT });
    }
    const wasSuperseded = last?.current === false;
    if (!current && !wasSuperseded) {
      this.logger.info(
        `a newer deployment of ${this.#application} runs: this process works, and keeps its jobs running`,
      );
    }
    // Not at the first such claim: in a rolling deployment, this process is about to stop.
    if (current) this.#restoreAt = 0;
    else if (wasSuperseded && performance.now() >= this.#restoreAt) await this.#restore(signal);
    this.#last = { ...claim, current };
  }

  /** Creates and activates the declared schedules that a newer deployment has stopped, and logs those that differ. */
  async #restore(signal: AbortSignal): Promise<void> {
    try {
      await this.#post({ only: "stopped", deployment: this.#name }, false, { signal, timeout: APPLY_TIMEOUT });
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The jobs that are stored still need this process.
      this.logger.warn(`${this.#application} cannot restore its jobs: ${error.message}`);
    }
    this.#restoreAt = performance.now() + RESTORE_INTERVAL;
  }

  /** A claim that `stop` cuts off could arrive after the release. So it can finish, unless no node answers. */
  #claimAsProcess(stop: AbortSignal): Promise<Claim> {
    const grace = () => (this.client.outage ? 0 : shutdownTimeout(this.client));
    return withGrace(stop, grace, (signal) => {
      const options = { signal, timeout: 10_000, nodeTimeout: 5_000, headers: CLAIM_HEADERS };
      return this.#claim({ force: false, process: this.#process }, options);
    });
  }

  #claim(body: { force: boolean; process?: string }, options: RequestOptions): Promise<Claim> {
    return this.client.request("PUT", this.#path, body, { ...options, idempotencyKey: null });
  }

  async #apply(options: { isClaimed: boolean; dryRun?: boolean; signal?: AbortSignal }): Promise<Changes> {
    const { isClaimed, dryRun = false, ...limits } = options;
    const parameters = isClaimed ? { deployment: this.#name } : {};
    const changes = await this.#post(parameters, dryRun, { ...limits, timeout: APPLY_TIMEOUT });
    const counts = Object.entries(changes).map(([key, { length }]) => `${length} ${key}`);
    this.logger.info(`schedules of ${this.#application}: ${counts.join(", ")}`);
    return changes;
  }

  /** Sends the declarations, and logs the warnings. */
  async #post(parameters: Parameters<typeof query>[0], dryRun: boolean, options: RequestOptions): Promise<Changes> {
    const application = this.#application;
    const body = { schedules: this.#definitions, prune_label: { application }, dry_run: dryRun };
    type Response = Changes & { warnings: { code: string; pointer: string; message: string }[] };
    const headers = { prefer: `environment=${encodeURIComponent(this.#environment)}` };
    const answer = await this.client
      .request<Response>("POST", `/v1/apply${query(parameters)}`, body, { ...options, headers })
      .catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
        const errors = error.errors.map((field) => ({ ...field, pointer: this.#withName(field.pointer) }));
        throw new ApiError(error.status, error.code, error.detail, errors);
      });
    const { warnings, created, changed, unchanged, pruned, retired } = answer;
    for (const { code, pointer, message } of warnings) {
      // An application that runs stores its schedules before it asks for work.
      if (code === "no_worker" && this.#hasOwnClaim) continue;
      if (this.framework?.ignoredWarnings.includes(code)) continue;
      this.logger.warn(`${this.#withName(pointer) || application}: ${message}`);
    }
    for (const name of dryRun ? [] : pruned) {
      this.logger.warn(`${name}: deleted, because the application no longer declares it`);
    }
    return { created, changed, unchanged, pruned, ...(retired && { retired }) };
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
  return hasCode(error, "version_conflict");
}
