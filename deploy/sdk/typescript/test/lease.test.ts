/** Tests the timer of a lease. Times are milliseconds. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { LeaseTimer } from "../src/lease.js";

const TTL = 60_000;
const START = { started_at: "2026-12-01T03:00:00Z" };

function leaseUntil(deadline: string, received: number): LeaseTimer {
  return new LeaseTimer({ ...START, deadline }, TTL, 0, received);
}

test("a lease is measured from the request, and heartbeats extend it", () => {
  const lease = leaseUntil("2026-12-01T04:00:00Z", 20_000);
  assert.deepEqual([lease.end, lease.nextHeartbeat, lease.stopsForDeadline()], [60_000, 20_000, false]);
  lease.renew(25_000);
  assert.deepEqual([lease.end, lease.nextHeartbeat], [85_000, 45_000]);
});

test("a deadline is measured from the response, and heartbeats do not extend it", () => {
  const lease = leaseUntil("2026-12-01T03:00:10Z", 20_000);
  assert.deepEqual([lease.end, lease.stopsForDeadline()], [30_000, true]);
  lease.renew(25_000);
  assert.equal(lease.end, 30_000);
});

test("a job that may outlive its lease continues until shortly before its deadline", () => {
  const leased = { ...START, deadline: "2026-12-01T04:00:00Z", may_outlive_lease: true };
  const lease = new LeaseTimer(leased, TTL, 0, 0);
  assert.deepEqual([lease.end, lease.stopAt, lease.stopsForDeadline()], [60_000, 3_589_000, true]);
});

test("every job stops before a near deadline by a tenth of its time", () => {
  for (const may_outlive_lease of [false, true]) {
    const lease = new LeaseTimer({ ...START, deadline: "2026-12-01T03:00:10Z", may_outlive_lease }, TTL, 0, 0);
    assert.deepEqual([lease.stopAt, lease.stopsForDeadline()], [9_000, true]);
  }
});

test("the last heartbeats extend a short lease to the deadline", () => {
  const lease = new LeaseTimer({ ...START, deadline: "2026-12-01T03:02:00Z" }, 3_000, 0, 0);
  lease.renew(97_000);
  assert.deepEqual([lease.end, lease.stopAt], [100_000, 100_000]);
  lease.renew(98_000);
  assert.deepEqual([lease.end, lease.stopAt, lease.latestStart], [120_000, 109_000, 109_000]);
});

test("an automatic ttl grows with the age of the job, but only when a heartbeat succeeds", () => {
  const lease = new LeaseTimer({ ...START, deadline: "2026-12-01T04:00:00Z" }, "auto", 0, 0);
  assert.deepEqual([lease.ttlAt(1_000), lease.ttlAt(30_500), lease.ttlAt(600_000)], [6_000, 30_000, 60_000]);
  assert.deepEqual([lease.end, lease.nextHeartbeat], [6_000, 1_000]);
  lease.renew(30_000);
  assert.deepEqual([lease.end, lease.nextHeartbeat], [60_000, 35_000]);
});

test("the time limit of a heartbeat grows from a sixth to half of the ttl", () => {
  const rounds = (ttl: number) => {
    const limit = new LeaseTimer({ ...START, deadline: "2026-12-01T06:00:00Z" }, ttl, 0, 0).heartbeatLimit();
    return [false, true, true].map((hasTimedOut) => {
      limit.hasTimedOut = hasTimedOut;
      limit.endRound();
      return limit.current;
    });
  };
  assert.deepEqual(rounds(1_000), [500, 500, 500]);
  assert.deepEqual(rounds(6_000), [1_000, 2_000, 3_000]);
  assert.deepEqual(rounds(96_000), [16_000, 30_000, 30_000]);
});
