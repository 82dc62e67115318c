/** A clock that counts the time in which the machine was suspended. `performance.now()` does not, but leases expire. */

import os from "node:os";

/** Milliseconds after its end within which a suspension is noticed. */
export const SUSPENSION_CHECK = 500;
/** Milliseconds of difference between two clocks that do not count as a suspension. */
const NOISE = 100;
/** Milliseconds by which a clock must fall behind to count as set back. In a container, the uptime can be this coarse. */
const SET_BACK = 1_000;

let suspended = 0;
/** How far the continuous clock was ahead of `performance.now()` at its last jump. */
let offset = Number.POSITIVE_INFINITY;
let comparedAt = Number.NEGATIVE_INFINITY;

/** Returns `performance.now()` plus the milliseconds in which the machine was suspended. */
export function leaseNow(): number {
  // The uptime comes from a file, which is too slow for each call. A suspension also moves the wall clock.
  const wall = Date.now();
  if (Math.abs(wall - comparedAt) >= NOISE) {
    comparedAt = wall;
    compareClocks();
  }
  return performance.now() + suspended;
}

function compareClocks(): void {
  // With a reading on each side, a delay between the readings never looks like a suspension.
  const before = performance.now();
  const continuous = continuousClock();
  const jump = continuous - performance.now() - offset;
  if (jump > NOISE) suspended += jump;
  if (jump > NOISE || jump < -SET_BACK) offset = continuous - before;
}

/** The uptime of Linux is `CLOCK_BOOTTIME`. Elsewhere, a wall clock that is set forward also counts, which is safe. */
function continuousClock(): number {
  return process.platform === "linux" ? os.uptime() * 1_000 : Date.now();
}
