/**
 * Extends leases from another thread while a function blocks the event loop, such as with `execSync`.
 *
 * The main thread sends its leases at short intervals, and the thread acts only while these messages fail to arrive.
 * Short jobs cost one message for each response with leases.
 */

import type { AgentOptions } from "node:https";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker as Thread } from "node:worker_threads";

import { type Client, CREDENTIALS, type Target } from "./client.js";
import { messageOf } from "./errors.js";
import type { Logger } from "./job.js";
import { type LeaseTimer, type Ttl, ttlRange } from "./lease.js";
import { leaseNow } from "./lease-clock.js";

/** Milliseconds after which a blocked process counts as hung, and loses its leases. */
const MAX_BLOCKED = 600_000;
/** Maximum milliseconds between two messages. Shorter blocks do not keep the worker from sending its own heartbeats. */
const MAX_INTERVAL = 250;

/** A lease, when it arrived, and when it needs a heartbeat of the thread. All times are those of `leaseNow()`. */
type Entry = [lease: string, received: number, due: number];
/** The result of a heartbeat of the thread. */
type Extension = [lease: string, end: number];

/** A sign of life of the main thread. */
interface Message {
  readonly entries: Entry[];
  /** True if the entries replace the earlier ones, and false if they are added. */
  readonly isComplete: boolean;
  /** The difference between `leaseNow()` and `process.hrtime`, which all threads share. */
  readonly clockOffset: number;
  readonly targets: readonly Target[];
  readonly token: string;
}

interface Settings {
  readonly port: MessagePort;
  readonly tls: AgentOptions;
  /** The milliseconds of a new lease. */
  readonly ttl: number;
  readonly maxTtl: number;
  readonly maxBlocked: number;
  /** The milliseconds between two messages. */
  readonly interval: number;
}

export class Watchdog {
  readonly #timers = new Map<string, LeaseTimer>();
  /** The leases that the thread does not know yet. */
  readonly #added: Entry[] = [];
  #thread: Thread | undefined;
  #port: MessagePort | undefined;
  /** Runs while the thread has leases. */
  #pulse: NodeJS.Timeout | undefined;
  #hasFailed = false;

  constructor(
    private readonly client: Client,
    private readonly ttl: Ttl,
    private readonly logger: Logger,
  ) {}

  /** Registers a lease until `delete`. The caller must call `protectAdded` before any job starts. */
  add(lease: string, timer: LeaseTimer): void {
    this.#timers.set(lease, timer);
    this.#added.push(entryOf(lease, timer));
  }

  /** The thread learns of it with the next message. Until then, a node rejects a heartbeat for a lease that has ended. */
  delete(lease: string): void {
    this.#timers.delete(lease);
  }

  /** Passes the new leases to the thread. The first one starts it. */
  protectAdded(): void {
    if (this.#added.length === 0) return;
    this.#post(this.#added.splice(0), false);
    this.#pulse ??= setInterval(() => this.#postAll(), this.#interval).unref();
  }

  /** Applies the heartbeats of the thread to the timers. Without that, a lease looks expired after a long block. */
  updateTimers(): void {
    while (this.#port) {
      const extension: Extension | undefined = receiveMessageOnPort(this.#port)?.message;
      if (!extension) return;
      const [lease, end] = extension;
      this.#timers.get(lease)?.extendTo(end);
    }
  }

  async close(): Promise<void> {
    clearInterval(this.#pulse);
    await this.#thread?.terminate();
  }

  get #interval(): number {
    return Math.min(ttlRange(this.ttl).min / 20, MAX_INTERVAL);
  }

  #postAll(): void {
    this.updateTimers();
    const entries = Array.from(this.#timers, ([lease, timer]) => entryOf(lease, timer));
    this.#post(entries, true);
    if (entries.length > 0) return;
    clearInterval(this.#pulse);
    this.#pulse = undefined;
  }

  #post(entries: Entry[], isComplete: boolean): void {
    if (this.#hasFailed) return;
    try {
      const { targets, tls, token } = this.client[CREDENTIALS]();
      // In this order, a delay between the readings makes a lease end earlier here.
      const clockOffset = leaseNow() - Number(process.hrtime.bigint()) / 1e6;
      this.#port ??= this.#start(tls);
      this.#port.postMessage({ entries, isComplete, clockOffset, targets, token } satisfies Message);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Starts the thread, and returns a port to it. The thread's own port could not be read synchronously. */
  #start(tls: AgentOptions): MessagePort {
    if (tls.secureContext) throw new TypeError("a thread cannot share tls.secureContext");
    const { port1, port2: port } = new MessageChannel();
    const { min: ttl, max: maxTtl } = ttlRange(this.ttl);
    const workerData: Settings = { port, tls, ttl, maxTtl, maxBlocked: MAX_BLOCKED, interval: this.#interval };
    const code = `(${extendLeases})(require("node:worker_threads").workerData, require("node:http"), require("node:https"))`;
    // Without the options of this process, the thread loads no agent that they preload.
    this.#thread = new Thread(code, {
      eval: true,
      workerData,
      transferList: [port],
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: "" },
    });
    this.#thread.on("error", (error) => this.#fail(error)).unref();
    return port1;
  }

  #fail(error: unknown): void {
    this.#hasFailed = true;
    const risk = `a job that blocks the event loop for ${ttlRange(this.ttl).min / 2} ms can run twice; raise ttl if one does`;
    this.logger.warn(`no thread extends the leases (${messageOf(error)}), so ${risk}`);
  }
}

function entryOf(lease: string, { received, end, ttl, deadline }: LeaseTimer): Entry {
  return [lease, received, end < deadline ? end - (2 * ttl) / 3 : Number.POSITIVE_INFINITY];
}

/**
 * The thread runs the source text of this function, because a bundle has no file for it. So it uses nothing outside of
 * itself, and names no inner function, for which a bundler would call a helper.
 */
function extendLeases(
  { port, tls, ttl, maxTtl, maxBlocked, interval }: Settings,
  http: typeof import("node:http"),
  https: typeof import("node:https"),
): void {
  const entries = new Map<string, Entry>();
  let last: Message;
  let heardAt = 0;
  const check = setTimeout(() => {
    if (entries.size === 0 || performance.now() - heardAt > maxBlocked) return;
    check.refresh();
    const now = Number(process.hrtime.bigint()) / 1e6 + last.clockOffset;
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
    for (const [lease, received, due] of entries.values()) {
      if (now < due) continue;
      const asked = Math.min(Math.max(Math.floor((now - received) / 1_000) * 1_000, ttl), maxTtl);
      entries.set(lease, [lease, received, now + asked / 5]);
      for (const { url, to } of nodes) {
        const options = { ...tls, method: "POST", headers, ...to, signal: AbortSignal.timeout(asked) };
        (url.startsWith("https:") ? https : http)
          .request(`${url}/v1/leases/${lease}/heartbeat`, options, (response) => {
            // A proxy can respond with 200 too, but not with the header of a node.
            const isExtended = response.statusCode === 200 && "campanile-applied-index" in response.headers;
            if (isExtended) port.postMessage([lease, now + asked] satisfies Extension);
            response.resume();
          })
          .on("error", () => {})
          .end(`{"ttl":"${asked}ms"}`);
      }
    }
  }, 2 * interval);
  port.on("message", (message: Message) => {
    last = message;
    heardAt = performance.now();
    if (message.isComplete) entries.clear();
    for (const entry of message.entries) entries.set(entry[0], entry);
    check.refresh();
  });
}
