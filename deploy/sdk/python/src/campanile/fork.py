"""Resets objects in the child of a fork, which has the memory of its parent but none of its other threads."""

from __future__ import annotations

import os
import sys
import threading
import traceback
from contextlib import AbstractContextManager
from typing import Protocol
from weakref import WeakValueDictionary


class Resettable(Protocol):
    """An object with threads, locks or connections."""

    def _after_fork(self) -> None:
        """Replaces them. It must take no lock, because a thread of the parent can have held it."""


class ExitInChild(AbstractContextManager[None]):
    """Ends a child that was forked within the block when it leaves the block, as the end of a script would.

    Otherwise the child of a job would continue as a worker, and report a result for the attempt of its parent.
    """

    def __enter__(self) -> None:
        self._pid = os.getpid()

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if os.getpid() == self._pid:
            return
        code = 1
        try:
            code = _report_exit(error)
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(code)


_objects: WeakValueDictionary[int, Resettable] = WeakValueDictionary()
_pid = os.getpid()
"""The process to which the state of the objects belongs."""
_locks: dict[int, threading.Lock] = {}
"""One for each process, because a thread of the parent can have held that of the parent."""


def reset_after_fork(owner: Resettable) -> None:
    """Calls `_after_fork` of the object in each child, while the object exists."""
    reset_if_forked()
    _objects[id(owner)] = owner


def reset_if_forked() -> None:
    """Resets all objects at the first call in a child.

    Call it wherever a call of the application first uses such an object, because a server that forks in C, such as
    uWSGI, does not run the hook below.
    """
    global _pid  # noqa: PLW0603
    pid = os.getpid()
    if pid == _pid:
        return
    with _locks.setdefault(pid, threading.Lock()):
        if pid != _pid:
            for owner in list(_objects.values()):
                owner._after_fork()
            _pid = pid


def _report_exit(error: BaseException | None) -> int:
    """Prints what Python prints when a script ends in this way, and returns the exit code."""
    if error is None:
        return 0
    if not isinstance(error, SystemExit):
        traceback.print_exception(error)
        return 1
    if isinstance(error.code, int | None):
        return (error.code or 0) % 256
    print(error.code, file=sys.stderr)
    return 1


# Windows has no fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_if_forked)
