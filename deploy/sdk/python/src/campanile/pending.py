"""A call that waits for a shared request. A `concurrent.futures.Future` would cost more than the rest of the call."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Generic, TypeVar

from .client import UnavailableError

Result = TypeVar("Result")

_limits: dict[tuple[asyncio.AbstractEventLoop, float], tuple[asyncio.TimerHandle, set[asyncio.Future[None]]]] = {}
"""Calls on one loop share a timer if their time limits end in the same tenth of a second. One for each is slow."""


class Pending(Generic[Result]):
    """One call of a thread, or of a task on the given loop."""

    def __init__(self, key: str, body: bytes, until: float, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self.key = key
        self.body = body
        """Its part of the request, as JSON."""
        self.until = until
        """The time of `time.monotonic` at which the caller gives up."""
        self.outcome: Result | Exception | None = None
        self.is_wanted = True
        """False after the caller has stopped waiting."""
        self._future: asyncio.Future[None] | None = loop.create_future() if loop else None
        self._blocked = threading.Lock()
        self._blocked.acquire()

    def wait(self, until: float) -> Result:
        """Returns or raises the outcome. Raises `UnavailableError` if there is none at a time of `time.monotonic`."""
        try:
            self._blocked.acquire(timeout=_left(until))
        finally:
            self.is_wanted = False
        return self._result()

    async def wait_async(self, until: float) -> Result:
        """Is `wait` for the loop of the call. It can give up a tenth of a second earlier or later."""
        assert self._future
        loop = self._future.get_loop()
        key = loop, round(until, 1)
        if key not in _limits:
            waiting: set[asyncio.Future[None]] = set()
            _limits[key] = loop.call_later(_left(until), _resolve, waiting), waiting
        timer, waiting = _limits[key]
        waiting.add(self._future)
        try:
            await self._future
        finally:
            self.is_wanted = False
            waiting.remove(self._future)
            if not waiting:
                timer.cancel()
                del _limits[key]
        return self._result()

    def _result(self) -> Result:
        if self.outcome is None:
            raise UnavailableError("no node answered in time (the request has not ended)")
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome


def wake(calls: Iterable[Pending[Any]]) -> None:
    """Ends the waits of calls that have their outcomes. Interrupts each loop only once."""
    futures = defaultdict(list)
    for call in calls:
        if call._future:
            futures[call._future.get_loop()].append(call._future)
        else:
            call._blocked.release()
    for loop, waiting in futures.items():
        # The loop may be closed.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(_resolve, waiting)


def _resolve(futures: Iterable[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def _left(until: float) -> float:
    return min(max(until - time.monotonic(), 0), threading.TIMEOUT_MAX)
