/** Extends leases from another thread while a function blocks the event loop, such as with `execSync`. */

import type { AgentOptions } from "node:https";
import { type MessagePort, Worker as Thread } from "node:worker_threads";

import { type Client, CREDENTIALS, type Target } from "./client.js";
import { messageOf } from "./errors.js";
import type { Logger } from "./job.js";
import { type Ttl, ttlRange } from "./lease.js";

/** Milliseconds after which a blocked process counts as hung, and loses its leases. */
const MAX_BLOCKED = 600_000;
/** Maximum milliseconds between two heartbeats. They replace the lists of the session, which show that a worker is alive. */
const MAX_INTERVAL = 1_500;

/** The last sign of life of the main thread. */
interface Message {
  /** Each lease with the milliseconds for which its job has run. */
  readonly leases: readonly (readonly [string, number])[];
  readonly targets: readonly Target[];
  readonly token: string;
}

interface Settings {
  readonly tls: AgentOptions;
  /** The milliseconds of a new lease. */
  readonly ttl: number;
  readonly maxTtl: number;
  readonly maxBlocked: number;
  /** The milliseconds between two heartbeats, and the silence of the main thread after which they begin. */
  readonly interval: number;
}

export class Watchdog {
  /** The start of each job, as `performance.now()`, by its lease. */
  readonly #leases = new Map<string, number>();
  #thread: Thread | undefined;
  #timer: NodeJS.Timeout | undefined;
  #hasFailed = false;

  constructor(
    private readonly client: Client,
    private readonly ttl: Ttl,
    private readonly logger: Logger,
  ) {}

  /** Protects a lease until the returned function is called. The first call starts the thread. */
  protect(lease: string): () => void {
    this.#leases.set(lease, performance.now());
    this.#post();
    this.#timer ??= setInterval(() => this.#post(), this.#interval / 2).unref();
    return () => {
      this.#leases.delete(lease);
      this.#post();
      if (this.#leases.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    };
  }

  async close(): Promise<void> {
    await this.#thread?.terminate();
  }

  get #interval(): number {
    return Math.min(ttlRange(this.ttl).min / 5, MAX_INTERVAL);
  }

  #post(): void {
    if (this.#hasFailed) return;
    const { targets, tls, token } = this.client[CREDENTIALS]();
    const { min, max } = ttlRange(this.ttl);
    const now = performance.now();
    const leases = Array.from(this.#leases, ([lease, started]) => [lease, now - started] as const);
    try {
      this.#thread ??= this.#start({ tls, ttl: min, maxTtl: max, maxBlocked: MAX_BLOCKED, interval: this.#interval });
      this.#thread.postMessage({ leases, targets, token } satisfies Message);
    } catch (error) {
      this.#fail(error);
    }
  }

  #start(workerData: Settings): Thread {
    if (workerData.tls.secureContext) throw new TypeError("a thread cannot share tls.secureContext");
    const modules = 'require("node:http"), require("node:https")';
    const code = `const { parentPort, workerData } = require("node:worker_threads");
      (${extendLeases})(parentPort, workerData, ${modules})`;
    // Without the options of this process, the thread loads no agent that they preload.
    const thread = new Thread(code, {
      eval: true,
      workerData,
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: "" },
    });
    thread.on("error", (error) => this.#fail(error)).unref();
    return thread;
  }

  #fail(error: unknown): void {
    this.#hasFailed = true;
    const risk = `a job that blocks the event loop for ${ttlRange(this.ttl).min / 2} ms can run twice; raise ttl if one does`;
    this.logger.warn(`no thread extends the leases (${messageOf(error)}), so ${risk}`);
  }
}

/**
 * The thread runs the source text of this function, because a bundle has no file for it. So it uses nothing outside of
 * itself, and names no inner function, for which a bundler would call a helper.
 */
function extendLeases(
  port: MessagePort,
  { tls, ttl, maxTtl, maxBlocked, interval }: Settings,
  http: typeof import("node:http"),
  https: typeof import("node:https"),
): void {
  let last: Message = { leases: [], targets: [], token: "" };
  let heardAt = 0;
  port.on("message", (message: Message) => {
    last = message;
    heardAt = performance.now();
  });
  setInterval(() => {
    const blocked = performance.now() - heardAt;
    if (blocked < interval || blocked > maxBlocked) return;
    const headers = {
      "content-type": "application/json",
      ...(last.token && { authorization: `Bearer ${last.token}` }),
    };
    // Heartbeats can be repeated, so asking all nodes replaces a failover.
    const nodes = last.targets.flatMap(({ url, addresses }) => {
      // A name can have an address for each node. Node.js takes the name for TLS from the header.
      const named = { ...headers, host: new URL(url).host };
      if (addresses.length < 2) return [{ url, to: {} }];
      return addresses.map((hostname) => ({ url, to: { hostname, headers: named } }));
    });
    for (const { url, to } of nodes) {
      for (const [lease, age] of last.leases) {
        const asked = Math.min(Math.max(Math.floor((age + blocked) / 1_000) * 1_000, ttl), maxTtl);
        const options = { ...tls, method: "POST", headers, ...to, signal: AbortSignal.timeout(ttl) };
        (url.startsWith("https:") ? https : http)
          .request(`${url}/v1/leases/${lease}/heartbeat`, options, (response) => response.resume())
          .on("error", () => {})
          .end(`{"ttl":"${asked}ms"}`);
      }
    }
  }, interval);
}
