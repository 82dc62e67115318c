"""Limits the socket operations of one try of a request, by its time limit and by the health of its node."""

from __future__ import annotations

import math
import socket
import time
from collections.abc import Callable
from typing import TypeVar

from .health_check import INTERVAL

Result = TypeVar("Result")


class Deadline:
    """The end of one try. The timeout of a socket alone would start again with each byte."""

    def __init__(self, timeout: float, poll_health: Callable[[float], float] | None = None) -> None:
        """`poll_health` is `HealthCheck.poll` of the node."""
        self._sent = time.monotonic()
        self._until = self._sent + timeout
        self._poll_health = poll_health
        self._poll_at = self._sent + INTERVAL if poll_health else math.inf

    def run(self, opened: socket.socket, operation: Callable[[], Result], limit: float = math.inf) -> Result:
        """Repeats an operation while it times out, for at most `limit` seconds. Raises `TimeoutError`."""
        until = min(self._until, time.monotonic() + limit)
        while (now := time.monotonic()) < until:
            opened.settimeout(max(min(until, self._poll_at) - now, 0.001))
            try:
                return operation()
            except TimeoutError as error:
                # With a number, the kernel has given up the connection.
                if error.errno:
                    raise
            if self._poll_health:
                self._poll_at = self._poll_health(self._sent)
        raise TimeoutError("timed out")
