"""Measures the remaining time of a lease with the monotonic clock of this process. No wall clock has to be correct.

The duration of a lease counts from before the request, so the timer never ends after the real lease. The deadline
counts from the response: no other attempt follows it, and a node can wait for work longer than the time until it.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any


def parse_time(text: str) -> datetime:
    """Reads a time of the API, such as `2026-12-01T01:30:00Z`."""
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


class LeaseTimer:
    """The end of a lease. All times are seconds of `time.monotonic`."""

    end: float
    stop_at: float
    """When the job must stop: at the end of the lease, or at the deadline if the job may outlive its lease."""
    next_heartbeat: float

    def __init__(self, leased: Mapping[str, Any], ttl: float, sent: float, received: float) -> None:
        """Starts the timer of a lease for `ttl` seconds, from the times of its request and its response."""
        self.ttl = ttl
        self.may_outlive = bool(leased.get("may_outlive_lease"))
        left = parse_time(leased["deadline"]) - parse_time(leased["started_at"])
        self._deadline = received + left.total_seconds()
        self.renew(sent)

    def renew(self, sent: float) -> None:
        """Extends the lease after a successful heartbeat that was sent at the time `sent`."""
        self.end = min(sent + self.ttl, self._deadline)
        self.stop_at = self._deadline if self.may_outlive else self.end
        self.next_heartbeat = sent + self.ttl / 3

    def reason(self) -> str:
        """Returns why the job must stop at `stop_at`."""
        if self.stop_at == self._deadline:
            return "the deadline has passed"
        return "no heartbeat succeeded before the lease ended"
