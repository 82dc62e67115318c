"""Notices a node that has gone silent, while requests wait for it.

A timeout cannot tell a dead node from a long poll or a slow cluster. So a client that waits checks the readiness of its
node every second, and leaves it only if another node passes the same check sooner. All SDKs follow this rule.
Another address of the same name counts as another node.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, as_completed, wait
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from .fork import reset_after_fork

INTERVAL = 1.0
"""Seconds between two checks, and before the first one."""
HEAD_START = 0.5
"""Seconds that the node can take before the others are asked."""
MARGIN = 0.25
"""Seconds that it can take after another has responded. Nodes that have stalled together resume in any order."""
PROBE_TIMEOUT = 3.0
"""Seconds for one probe."""
POLL = 0.1
"""Seconds between two looks of a waiting request at a check that is in progress."""


class Alternative(NamedTuple):
    """A node that can replace the one that is checked."""

    endpoint: int
    """The index of its endpoint."""
    is_ready: Callable[[], bool]
    adopt: Callable[[], None] | None = None
    """Moves the endpoint to this node, if that is at another address of its name."""


class UnhealthyError(TimeoutError):
    """The node has failed a check, and the endpoint with the index `replacement` is ready."""

    def __init__(self, replacement: int) -> None:
        super().__init__("it failed a health check")
        self.replacement = replacement


class HealthCheck:
    """Checks one node for all requests that wait for it. It has no thread until one has waited for a second."""

    def __init__(self) -> None:
        self._last: tuple[float, int | None] = (-math.inf, None)
        """The end of the last check, and the endpoint that it has found as a replacement."""
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        self._running = threading.Lock()

    def poll(self, check: Callable[[], int | None], sent: float) -> float:
        """Returns when to call this again for a request that waits since `sent`. Raises `UnhealthyError`."""
        (ended, replacement), now = self._last, time.monotonic()
        if ended > sent and replacement is not None:
            raise UnhealthyError(replacement)
        if (due := max(ended, sent) + INTERVAL) > now:
            return due
        if self._running.acquire(blocking=False):
            try:
                threading.Thread(target=self._run, args=(check,), daemon=True).start()
            except RuntimeError:
                # No thread can start while the interpreter exits.
                self._running.release()
        return now + POLL

    def _run(self, check: Callable[[], int | None]) -> None:
        replacement = None
        with suppress(RuntimeError):
            replacement = check()
        self._last = (time.monotonic(), replacement)
        self._running.release()


def find_replacement(is_ready: Callable[[], bool], alternatives: Callable[[], Sequence[Alternative]]) -> int | None:
    """Checks a node. Returns the endpoint of an alternative if that is ready and the node is not."""
    own = _start(is_ready)
    if _passes(own, HEAD_START):
        return None
    others = {_start(partial(_becomes_ready, other, own)): other for other in alternatives()}
    first = next((probe for probe in as_completed([own, *others]) if probe.result()), None)
    if first is None or _passes(own, MARGIN):
        return None
    if adopt := others[first].adopt:
        adopt()
    return others[first].endpoint


def _becomes_ready(other: Alternative, own: Future[bool]) -> bool:
    """Asks another node again while this one is silent, because it may be electing the successor."""
    while not other.is_ready():
        if wait([own], MARGIN).done:
            return False
    return True


def _start(probe: Callable[[], bool]) -> Future[bool]:
    result: Future[bool] = Future()
    threading.Thread(target=lambda: result.set_result(probe()), daemon=True).start()
    return result


def _passes(probe: Future[bool], within: float) -> bool:
    return bool(wait([probe], within).done) and probe.result()
