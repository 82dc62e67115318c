"""Calls functions after a short delay, with one thread for all of them."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

logger = logging.getLogger("campanile")


class Alarms:
    """For alarms that are mostly cancelled in time. All have the same delay, so a new one never wakes the thread."""

    def __init__(self, delay: float) -> None:
        self.delay = delay
        self._due: dict[Callable[[], None], float] = {}
        self._running = threading.Lock()
        """Is held while the thread runs. Nobody waits for it, for the reason that `ThreadPool` gives."""

    def set(self, function: Callable[[], None]) -> None:
        """Calls a function after the delay. It must return at once."""
        self._due[function] = time.monotonic() + self.delay
        if not self._running.acquire(blocking=False):
            return
        try:
            threading.Thread(target=self._run, daemon=True).start()
        except RuntimeError:
            self.cancel(function)
            self._running.release()
            raise

    def cancel(self, function: Callable[[], None]) -> None:
        """Removes an alarm. Its function can still be called if it is due."""
        self._due.pop(function, None)

    def _run(self) -> None:
        while True:
            for function, due in self._due.copy().items():
                self._call_at(function, due)
            self._running.release()
            # An alarm that was set before the release has started no thread.
            if not self._due or not self._running.acquire(blocking=False):
                return

    def _call_at(self, function: Callable[[], None], due: float) -> None:
        if function in self._due and (left := due - time.monotonic()) > 0:
            time.sleep(left)
        if self._due.pop(function, None) is None:
            return
        try:
            function()
        except Exception:
            logger.exception("a lease is not renewed")
