/** Whether a process runs jobs. */

import { setTimeout as sleep } from "node:timers/promises";

import type { Client } from "./client.js";
import type { Deployment } from "./deployment.js";
import type { Worker } from "./worker.js";

/** Milliseconds for which requests can fail before the cluster counts as unreachable. An election takes less. */
const TOLERANCE = 3_000;
const PROBE_INTERVAL = 1_000;

export interface Health {
  /**
   * - `starting`: the worker has not reached the cluster yet.
   * - `ready`: it takes jobs.
   * - `unreachable`: no node has processed a request for 3 seconds, which with `waitForToken` includes a rejected
   *   token. The worker continues to try.
   * - `stopping`: it waits for the running jobs.
   * - `stopped`: `run` or `work` has ended.
   */
  readonly state: "starting" | "ready" | "unreachable" | "stopping" | "stopped";
  /** True if the state is `ready`. */
  readonly ok: boolean;
  /** The number of jobs that run in this process. */
  readonly running: number;
  /** Why the cluster cannot be used, or the error that has ended the worker. */
  readonly lastError: string | undefined;
}

/** One call of `run` or `work`. */
export interface Session {
  readonly stop: AbortSignal;
  readonly deployment: Deployment | undefined;
  readonly workers: readonly Worker[];
  hasEnded: boolean;
  error?: string;
}

export function healthOf({ outage }: Client, session: Session | undefined): Health {
  const workers = session?.workers ?? [];
  let state: Health["state"] = "ready";
  if (session?.hasEnded) state = "stopped";
  else if (session?.stop.aborted) state = "stopping";
  else if (!workers.some((worker) => worker.isConnected)) state = "starting";
  else if (outage && performance.now() - outage.since >= TOLERANCE) state = "unreachable";
  return {
    state,
    ok: state === "ready",
    running: workers.reduce((sum, worker) => sum + worker.running, 0),
    lastError: session?.error ?? outage?.detail ?? session?.deployment?.error,
  };
}

/** Finds the end of each outage until `signal` aborts. A request that waits for work shows it only much later. */
export async function probe(client: Client, signal: AbortSignal): Promise<void> {
  while (await sleep(PROBE_INTERVAL, true, { signal }).catch(() => false)) {
    if (client.outage) await client.request("GET", "/readyz", undefined, { signal }).catch(() => {});
  }
}
