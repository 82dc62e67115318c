/** Extends leases from another thread while a function blocks the event loop, such as with `execSync`. */

import type { AgentOptions } from "node:https";
import { type MessagePort, Worker as Thread } from "node:worker_threads";

import { type Client, CREDENTIALS } from "./client.js";
import { messageOf } from "./errors.js";
import type { Logger } from "./job.js";

/** Milliseconds after which a blocked process counts as hung, and loses its leases. */
const MAX_BLOCKED = 600_000;

/** The last sign of life of the main thread. */
interface Message {
  readonly leases: readonly string[];
  readonly token: string;
}

interface Settings {
  readonly endpoints: readonly string[];
  readonly tls: AgentOptions;
  readonly ttl: number;
  readonly maxBlocked: number;
}

export class Watchdog {
  readonly #leases = new Set<string>();
  #thread: Thread | undefined;
  #timer: NodeJS.Timeout | undefined;
  #hasFailed = false;

  constructor(
    private readonly client: Client,
    private readonly ttl: number,
    private readonly logger: Logger,
  ) {}

  /** Protects a lease until the returned function is called. The first call starts the thread. */
  protect(lease: string): () => void {
    this.#leases.add(lease);
    this.#post();
    this.#timer ??= setInterval(() => this.#post(), this.ttl / 10).unref();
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

  #post(): void {
    if (this.#hasFailed) return;
    const { endpoints, tls, token } = this.client[CREDENTIALS]();
    try {
      this.#thread ??= this.#start({ endpoints, tls, ttl: this.ttl, maxBlocked: MAX_BLOCKED });
      this.#thread.postMessage({ leases: [...this.#leases], token } satisfies Message);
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
    const risk = `a job that blocks the event loop for ${this.ttl / 2} ms can run twice; raise ttl if one does`;
    this.logger.warn(`no thread extends the leases (${messageOf(error)}), so ${risk}`);
  }
}

/**
 * The thread runs the source text of this function, because a bundle has no file for it. So it uses nothing outside of
 * itself, and names no inner function, for which a bundler would call a helper.
 */
function extendLeases(
  port: MessagePort,
  { endpoints, tls, ttl, maxBlocked }: Settings,
  http: typeof import("node:http"),
  https: typeof import("node:https"),
): void {
  let last: Message = { leases: [], token: "" };
  let heardAt = 0;
  port.on("message", (message: Message) => {
    last = message;
    heardAt = performance.now();
  });
  setInterval(() => {
    const blocked = performance.now() - heardAt;
    if (blocked < ttl / 5 || blocked > maxBlocked) return;
    const headers = {
      "content-type": "application/json",
      ...(last.token && { authorization: `Bearer ${last.token}` }),
    };
    // Heartbeats can be repeated, so asking all nodes replaces a failover.
    for (const endpoint of endpoints) {
      for (const lease of last.leases) {
        const options = { ...tls, method: "POST", headers, signal: AbortSignal.timeout(ttl) };
        (endpoint.startsWith("https:") ? https : http)
          .request(`${endpoint}/v1/leases/${lease}/heartbeat`, options, (response) => response.resume())
          .on("error", () => {})
          .end(`{"ttl":"${ttl}ms"}`);
      }
    }
  }, ttl / 5);
}
