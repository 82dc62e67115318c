"""The clock of leases. `time.monotonic` stands still while the machine is suspended, but leases expire meanwhile."""

from __future__ import annotations

import time

THRESHOLD = 0.1
"""Seconds. A smaller jump of a clock is noise."""


def continuous_time() -> float:
    """Reads a clock that continues in a suspension. A wall clock that is set forward errs on the safe side."""
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    return time.time() if clock is None else time.clock_gettime(clock)


class LeaseClock:
    """`time.monotonic` plus all suspensions. It needs no lock, because it replaces its state as a whole."""

    def __init__(self) -> None:
        self._state = _offset_bounds()[1], 0.0
        """How far the continuous clock is ahead of the monotonic one, and the sum of its forward jumps."""

    def now(self) -> float:
        """Returns the time in seconds."""
        return self.suspended() + time.monotonic()

    def suspended(self) -> float:
        """Returns the seconds for which the machine was suspended so far."""
        offset, total = self._state
        # Each job asks several times, and nearly always nothing has changed.
        if abs(continuous_time() - time.monotonic() - offset) < THRESHOLD:
            return total
        lowest, highest = _offset_bounds()
        if lowest > offset + THRESHOLD:
            total += lowest - offset
            self._state = lowest, total
        elif highest < offset - THRESHOLD:
            self._state = highest, total
        return total


def _offset_bounds() -> tuple[float, float]:
    """Returns a range for the difference of the two clocks, so that a delay between the readings is not a jump."""
    before = time.monotonic()
    continuous = continuous_time()
    return continuous - time.monotonic(), continuous - before


CLOCK = LeaseClock()
