/** Stores the declared schedules, unless a newer version of the application runs. */

import { createHash, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { MAX_DELAY, query, type Requester, type RequestOptions, shutdownTimeout } from "./client.js";
import { ApiError, hasCode, isUnsupported, messageOf, UnavailableError } from "./errors.js";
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

/** The answer to a claim. With `unsupported`, the cluster is too old for deployments. */
type Standing = "current" | "superseded" | "unsupported";

interface Claim {
  readonly standing: Standing;
  /** True if no other deployment of the application runs. Old nodes do not say. */
  readonly isAlone: boolean | undefined;
  /** Changes when another deployment may have changed or kept schedules. Old nodes have none. */
  readonly generation?: number | undefined;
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
  #standing: Standing | undefined;
  readonly #process = randomUUID();
  /** True after a node has accepted a claim of this process. */
  #hasOwnClaim = false;
  /** Also true if that node was too old to know processes. */
  #hasHeldClaim = false;
  /** The configured namespace. That of the deployment differs if no job is in it. */
  readonly #environment: string;
  /** What the last claim on which this process has acted says about other deployments. */
  #wasAlone: boolean | undefined;
  #generation: number | undefined;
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
    return this.#standing === "superseded" || this.#wasAlone === false;
  }

  /** Makes this deployment the current one, and stores its schedules. */
  async force(): Promise<Changes> {
    const { standing } = await this.#claim({ force: true }, { timeout: APPLY_TIMEOUT });
    return this.#apply({ isClaimed: standing !== "unsupported" });
  }

  /** Returns what `force` would change. */
  dryRun(): Promise<Changes> {
    return this.#apply({ isClaimed: true, dryRun: true }).catch((error: unknown) => {
      if (!isUnsupported(error) && !isSuperseded(error)) throw error;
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
    const application = [this.#namespace, this.#application].map(encodeURIComponent).join("/");
    return `/v1/applications/${application}/deployments/${this.#id}`;
  }

  async #reconcile(signal: AbortSignal): Promise<void> {
    let { standing, isAlone, generation } = await this.#claimAsProcess(signal);
    // An apply without the claim could delete the schedules of a newer deployment.
    if (standing === "unsupported" && this.#hasHeldClaim) return;
    this.#hasHeldClaim = standing !== "unsupported";
    const isOutdated = generation !== this.#generation || (this.#wasAlone === false && isAlone);
    if (isOutdated) this.#restoreAt = 0;
    const isDue =
      standing === "current"
        ? this.#standing !== "current" || isOutdated
        : standing === "unsupported" && !this.#standing;
    // Old nodes would let an empty set delete the jobs of replicas that still run.
    const mayApply = !this.#isEmpty || isAlone;
    try {
      if (isDue && mayApply) await this.#apply({ isClaimed: standing === "current", signal });
    } catch (error) {
      if (!isSuperseded(error)) throw error;
      standing = "superseded";
    }
    if (standing === "superseded" && !this.#standing && this.#definitions.some(({ target }) => target.queue.handler)) {
      await this.createMissingTasks({ signal, timeout: APPLY_TIMEOUT }).catch((error: unknown) => {
        if (!isUnsupported(error) && !hasCode(error, "unknown_field")) throw error;
      });
    }
    if (standing === "superseded" && this.#standing !== "superseded") {
      this.logger.info(
        `a newer deployment of ${this.#application} runs: this process works, and keeps its jobs running`,
      );
    }
    // Not at the first such claim: in a rolling deployment, this process is about to stop.
    if (standing !== "superseded") this.#restoreAt = 0;
    else if (this.#standing === "superseded" && performance.now() >= this.#restoreAt) await this.#restore(signal);
    this.#standing = standing;
    this.#wasAlone = isAlone;
    this.#generation = generation;
    // On an old node, a replica that this claim supersedes may be unable to restore its jobs.
    if (this.#isEmpty && generation === undefined) await this.release();
  }

  /** Creates and activates the declared schedules that a newer deployment has stopped, and logs those that differ. */
  async #restore(signal: AbortSignal): Promise<void> {
    try {
      await this.#post({ only: "stopped", deployment: this.#name }, false, { signal, timeout: APPLY_TIMEOUT });
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The jobs that are stored still need this process.
      if (!isUnsupported(error)) this.logger.warn(`${this.#application} cannot restore its jobs: ${error.message}`);
    }
    this.#restoreAt = performance.now() + RESTORE_INTERVAL;
  }

  /** A claim that `stop` cuts off could arrive after the release. So it can finish, unless no node answers. */
  #claimAsProcess(stop: AbortSignal): Promise<Claim> {
    const grace = () => (this.client.outage ? 0 : shutdownTimeout(this.client));
    return withGrace(stop, grace, async (signal) => {
      const options = { signal, timeout: 10_000, nodeTimeout: 5_000, headers: CLAIM_HEADERS };
      try {
        const claim = await this.#claim({ force: false, process: this.#process }, options);
        this.#hasOwnClaim ||= claim.standing !== "unsupported";
        return claim;
      } catch (error) {
        // An old node does not know processes.
        if (!hasCode(error, "unknown_field")) throw error;
        if (this.#isEmpty) return { standing: "unsupported", isAlone: undefined };
        return this.#claim({ force: false }, options);
      }
    });
  }

  async #claim(body: { force: boolean; process?: string }, options: RequestOptions): Promise<Claim> {
    type Response = { current: boolean; alone?: boolean; generation?: number };
    try {
      const answer = await this.client.request<Response>("PUT", this.#path, body, { ...options, idempotencyKey: null });
      const { current, alone: isAlone, generation } = answer;
      return { standing: current ? "current" : "superseded", isAlone, generation };
    } catch (error) {
      if (isUnsupported(error)) return { standing: "unsupported", isAlone: undefined };
      throw error;
    }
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
