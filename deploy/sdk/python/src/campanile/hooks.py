"""The context managers in which each attempt runs."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass, field

from .job import Job

AttemptHook = Callable[[], AbstractContextManager[object]] | Callable[[Job], AbstractContextManager[object]]
"""Returns a new context manager for one attempt."""


@dataclass
class Hooks:
    """Functions that return context managers, the outermost first. The thread of the attempt calls all of them."""

    in_thread: list[Callable[[Job], AbstractContextManager[object]]] = field(default_factory=list)
    """Entered in the thread of the attempt, which also waits for an async function."""
    in_task: list[Callable[[Job], AbstractAsyncContextManager[object]]] = field(default_factory=list)
    """Entered in the task of an async function."""


PROCESS_HOOKS = Hooks()
"""Apply to all applications, outside their own hooks. `campanile.django` adds its hooks here."""
