"""Runs each function without waiting for another one, in as few threads as that takes."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import Thread

from .fork import reset_after_fork, reset_if_forked

IDLE = 1.0
"""Seconds for which a thread without work stays."""


class ThreadPool:
    """While functions wait, at least one thread is spare, so a function that blocks holds up no other one.

    A thread that ends a short function takes the next one before a spare thread gets the interpreter. That saves a
    switch between threads, which costs more than a short job. `ThreadPoolExecutor` would start a thread for each
    function that waits, and keep the interpreter from exiting.

    What each job passes through must not wait for a shared lock. A thread that is handed a lock holds it until it gets
    the interpreter, so the others queue up behind it (a lock convoy), and each of them needs a spare thread.
    """

    def __init__(self, on_failure: Callable[[RuntimeError], None]) -> None:
        """If no thread can start, the caller runs `on_failure` and then the waiting functions."""
        self._on_failure = on_failure
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """Starts without functions. Those of the parent run in the parent."""
        self._waiting: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._spare: deque[None] = deque()
        """An atomic count of the threads that look for a function. Each ensures a successor when it stops looking."""

    def submit(self, function: Callable[[], None]) -> None:
        """Runs a function, which must not raise."""
        reset_if_forked()
        self._waiting.put(function)
        self._ensure_spare()

    def _run(self) -> None:
        while function := self._take():
            function()
            self._spare.append(None)

    def _take(self) -> Callable[[], None] | None:
        try:
            return self._waiting.get(timeout=IDLE)
        except Empty:
            return None
        finally:
            self._spare.pop()
            self._ensure_spare()

    def _ensure_spare(self) -> None:
        """Starts a thread if functions would wait without one. A race starts two, which is harmless."""
        if self._spare or self._waiting.empty():
            return
        self._spare.append(None)
        try:
            Thread(target=self._run, daemon=True).start()
        except RuntimeError as error:
            self._spare.pop()
            self._on_failure(error)
            with suppress(Empty):
                while True:
                    self._waiting.get_nowait()()
