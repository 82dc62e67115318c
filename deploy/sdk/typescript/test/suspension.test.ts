/** Tests leases on a machine that is suspended, which moves all clocks except `performance.now()`. */

import assert from "node:assert/strict";
import { once } from "node:events";
import os from "node:os";
import { mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempt } from "../src/attempt.js";
import type { Client, Job, LeasedFiring, RequestOptions } from "../src/index.js";
import { leaseNow } from "../src/lease-clock.js";

const HOUR = 3_600_000;
const LEASED = { started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-02T03:00:00Z" } as LeasedFiring;
const QUIET = { info: () => {}, warn: () => {}, error: console.error };

let jumped = 0;
const { now } = Date;
const { uptime } = os;
mock.method(Date, "now", () => now() + jumped);
mock.method(os, "uptime", () => uptime() + jumped / 1_000);

test("the clock of leases counts only forward jumps", () => {
  const start = leaseNow();
  const elapsed = [1, -5, 1].map((hours) => {
    jumped += hours * HOUR;
    return Math.round((leaseNow() - start) / HOUR);
  });
  assert.deepEqual(elapsed, [1, 1, 2]);
});

for (const when of ["between heartbeats", "during a heartbeat"]) {
  test(`an exclusive job stops after a suspension ${when} that outlasts its lease`, { timeout: 50_000 }, async (t) => {
    let hasHeartbeat = false;
    const silent = {
      request: (_method: string, path: string, _body: unknown, { signal }: RequestOptions) => {
        hasHeartbeat ||= path.endsWith("/heartbeat");
        return sleep(HOUR, undefined, { signal });
      },
    } as Client;
    let reason: unknown;
    const handler = async ({ signal }: Job) => {
      if (when === "during a heartbeat") {
        jumped += HOUR / 2;
        while (!hasHeartbeat) await sleep(20, undefined, { signal: t.signal });
      }
      jumped += HOUR;
      await once(signal, "abort", { signal: t.signal });
      reason = signal.reason.reason;
    };
    await new Attempt(silent, LEASED, QUIET, HOUR, leaseNow(), async () => ({ state: "queued" })).run(
      handler,
      t.signal,
    );
    assert.equal(reason, "expired");
  });
}
