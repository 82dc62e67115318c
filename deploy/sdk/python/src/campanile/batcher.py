"""Sends calls together that arrive while earlier ones are in flight. If none are, a call is sent at once."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from .fork import reset_after_fork, reset_if_forked
from .pending import Pending, wake

Result = TypeVar("Result")

IDLE = 1.0
"""Seconds for which a thread without calls stays. To start a thread blocks the caller, which can be an event loop."""


class Encoded(Protocol):
    """A call with its part of a request."""

    body: bytes


Item = TypeVar("Item", bound=Encoded)


def take_batch(waiting: deque[Item], max_items: int, max_bytes: int) -> list[Item]:
    """Removes the first calls that fit into one request. A call that is too large is sent alone."""
    batch: list[Item] = []
    size = 0
    while waiting and len(batch) < max_items:
        size += len(waiting[0].body) + 1
        if batch and size > max_bytes:
            break
        batch.append(waiting.popleft())
    return batch


class Batcher(Generic[Result]):
    """Passes batches to `send`, which sets the outcomes. Its exception is the outcome of the calls that have none.

    Calls with the same key are sent one after another, in their order.
    """

    def __init__(
        self, send: Callable[[list[Pending[Result]]], None], *, max_items: int, max_bytes: int, max_in_flight: int
    ) -> None:
        self._send = send
        self._max_items = max_items
        self._max_bytes = max_bytes
        self._max_in_flight = max_in_flight
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """Starts without calls. Those of the parent are sent by the parent."""
        self._lock = threading.Condition()
        self._ready: deque[Pending[Result]] = deque()
        self._later: dict[str, deque[Pending[Result]]] = {}
        """For each key that is ready or in flight, the calls that come after it."""
        self._senders = 0
        self._in_flight = 0
        self._calls_in_flight = 0

    def submit(self, item: Pending[Result]) -> Pending[Result]:
        """Queues a call. If its caller stops waiting before its turn, it is not sent."""
        reset_if_forked()
        with self._lock:
            if item.key in self._later:
                self._later[item.key].append(item)
                return item
            if self._is_due(len(self._ready) + 1):
                self._wake()
            self._later[item.key] = deque()
            self._ready.append(item)
        return item

    def _run(self) -> None:
        batch: list[Pending[Result]] = []
        while batch := self._next(batch):
            wanted = [item for item in batch if item.is_wanted]
            try:
                if wanted:
                    self._send(wanted)
            except Exception as error:
                for item in wanted:
                    if item.outcome is None:
                        item.outcome = error
            wake(wanted)

    def _next(self, sent: list[Pending[Result]]) -> list[Pending[Result]]:
        """Releases the keys of a batch, and returns the next batch. After an empty one, the thread must end."""
        with self._lock:
            for item in sent:
                if later := self._later[item.key]:
                    self._ready.append(later.popleft())
                else:
                    del self._later[item.key]
            self._in_flight -= bool(sent)
            self._calls_in_flight -= len(sent)
            if not self._lock.wait_for(lambda: self._is_due(len(self._ready)), IDLE):
                self._senders -= 1
                return []
            batch = take_batch(self._ready, self._max_items, self._max_bytes)
            self._in_flight += 1
            self._calls_in_flight += len(batch)
            if self._is_due(len(self._ready)):
                self._wake()
            return batch

    def _is_due(self, ready: int) -> bool:
        """A request costs as much as dozens of its calls, so a few calls do not start one beside a large one."""
        return ready >= max(min(self._calls_in_flight, self._max_items), 1)

    def _wake(self) -> None:
        """Finds a thread for the calls that are ready, unless the limit of batches is in flight."""
        if self._senders == self._in_flight < self._max_in_flight:
            threading.Thread(target=self._run, daemon=True).start()
            self._senders += 1
        self._lock.notify()
