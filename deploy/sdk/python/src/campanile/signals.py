"""Stops a worker at a signal, and keeps that handler from the processes that its jobs fork."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

_forking = threading.local()
"""`mask` has the signals that this thread had blocked before its fork."""


@contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Calls `stop` at the first SIGTERM or SIGINT. The second one has its usual effect, as has each in a child."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    handler = _StopHandler(stop)
    for number in STOP_SIGNALS:
        signal.signal(number, handler)
    try:
        yield
    finally:
        handler.restore()


class _StopHandler:
    def __init__(self, stop: Callable[[], None]) -> None:
        self._stop = stop
        self.previous = {number: signal.getsignal(number) or signal.SIG_DFL for number in STOP_SIGNALS}

    def __call__(self, *_: object) -> None:
        self.restore()
        self._stop()

    def restore(self) -> None:
        for number, handler in self.previous.items():
            signal.signal(number, handler)


def _block() -> None:
    """Delays the signals until the child has its handlers, because Python drops those that arrive earlier."""
    handled = [number for number in STOP_SIGNALS if isinstance(signal.getsignal(number), _StopHandler)]
    if handled:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, handled)


def _unblock() -> None:
    mask = vars(_forking).pop("mask", None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _restore_in_child() -> None:
    """With the handler of the worker, a child would survive the SIGTERM with which `multiprocessing` ends it."""
    try:
        for number in STOP_SIGNALS:
            if isinstance(handler := signal.getsignal(number), _StopHandler):
                signal.signal(number, handler.previous[number])
    finally:
        _unblock()


# Windows has no fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_restore_in_child)
