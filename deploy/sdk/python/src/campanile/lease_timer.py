"""Measures the remaining time of a lease with the clock of this process. No wall clock has to be correct.

The duration of a lease counts from before the request, so the timer never ends after the real lease. The deadline
counts from the response: no other attempt follows it, and a node can wait for work longer than the time until it.

An automatic ttl is the age of the job, within limits. The timer uses the ttl of the last heartbeat that has succeeded,
because only that one is known to have extended the lease.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from functools import lru_cache
from typing import Any, Literal

from .client import REQUEST_TIMEOUT
from .lease_clock import CLOCK

Ttl = float | Literal["auto"]

MIN_AUTO_TTL, MAX_AUTO_TTL = 6.0, 60.0
"""Seconds. The minimum outlasts the time in which a worker leaves a failed node."""

MAX_NOTICE = 11.0
"""Seconds by which a job is stopped before its deadline at most: ten for the job to end, and one for its report."""

DEADLINE_REASON = "the deadline is about to pass"


@lru_cache(maxsize=64)
def parse_time(text: str) -> datetime:
    """Reads a time of the API, such as `2026-12-01T01:30:00Z`. The leases of one response share most of theirs."""
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def first_ttl(ttl: Ttl) -> float:
    """Returns the seconds that a request for work asks for."""
    return MIN_AUTO_TTL if ttl == "auto" else ttl


class LeaseTimer:
    """The end of a lease. It takes times of `CLOCK`, and returns times of `time.monotonic`, with which threads wait.

    A suspension of the machine therefore brings forward the times that it returns.
    """

    def __init__(self, leased: Mapping[str, Any], ttl: Ttl, sent: float, received: float) -> None:
        """Starts the timer of a lease for `ttl` seconds, from the times of its request and its response."""
        self.ttl = first_ttl(ttl)
        self._has_auto_ttl = ttl == "auto"
        self._received = received
        self.may_outlive = bool(leased.get("may_outlive_lease"))
        left = (parse_time(leased["deadline"]) - parse_time(leased["started_at"])).total_seconds()
        self._deadline = received + left
        self._notice = min(MAX_NOTICE, left / 10)
        self._cutoff = self._deadline - self._notice
        self.renew(sent)

    @property
    def end(self) -> float:
        """When the lease ends."""
        return self._end - CLOCK.suspended()

    @property
    def stop_at(self) -> float:
        """When the job must stop: at the cutoff, or at an earlier end of a lease that it may not outlive."""
        return (self._end if self._expires_first() else self._cutoff) - CLOCK.suspended()

    @property
    def cutoff(self) -> float:
        """When every job must stop, so that its report arrives before the deadline. Heartbeats do not move it."""
        return self._cutoff - CLOCK.suspended()

    @property
    def next_heartbeat(self) -> float:
        """When the next heartbeat is due."""
        return self._next_heartbeat - CLOCK.suspended()

    def ttl_at(self, now: float) -> float:
        """Returns the seconds that a heartbeat asks for at this time."""
        ttl = self.ttl
        if self._has_auto_ttl:
            ttl = min(max(int(now - self._received), MIN_AUTO_TTL), MAX_AUTO_TTL)
        if now < self._cutoff - self._notice:
            return ttl
        # Heartbeats end at the cutoff, so the last ones must extend even a short lease to the deadline.
        return max(ttl, 2 * self._notice)

    def can_start(self, now: float) -> bool:
        """Returns true before the cutoff, if the lease lasts until the deadline or a quarter of it is left."""
        if now >= self._cutoff:
            return False
        return self._end == self._deadline or self._end - now >= self.ttl / 4

    def heartbeat_timeouts(self, ttl: float | None = None) -> tuple[float, float]:
        """Returns the first and the longest time limit for one node. The first leaves time to try other nodes."""
        ttl = ttl or self.ttl
        first = max(ttl / 6, 0.5)
        return min(first, REQUEST_TIMEOUT), min(max(first, ttl / 2), REQUEST_TIMEOUT)

    def renew(self, sent: float, delay: float = 0) -> None:
        """Extends the lease after a heartbeat from the time `sent`, whose successful try began `delay` later."""
        self.ttl = self.ttl_at(sent)
        self._end = min(sent + delay + self.ttl, self._deadline)
        self._next_heartbeat = sent + delay + self.ttl / (6 if self._has_auto_ttl else 3)

    def retry_heartbeat(self, now: float) -> None:
        """Plans the next heartbeat after one that has failed."""
        self._next_heartbeat = now + min(self.ttl / 6, 1.0)

    def reason(self) -> str:
        """Returns why the job must stop at `stop_at`."""
        return "no heartbeat succeeded before the lease ended" if self._expires_first() else DEADLINE_REASON

    def _expires_first(self) -> bool:
        return not self.may_outlive and self._end < self._cutoff
