"""A call of a Celery task, before and after the broker has accepted it."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

IDS = uuid.UUID("6f0c1f0e-5a0b-4d55-9d0c-63616d70616e")
"""The namespace of task ids. With another one, two versions would give one firing two ids."""


@dataclass(frozen=True)
class Message:
    """One call of a task."""

    task: str
    id: str
    args: Sequence[Any] = ()
    kwargs: Mapping[str, Any] = field(default_factory=dict)
    options: Mapping[str, Any] = field(default_factory=dict)
    entry: Any = None
    """The entry of beat, or `None` for a timer."""
    repeats: bool = False
    """True if the entry has further times."""
    has_own_id: bool = True
    """False if an earlier call can have had the same id, so that a stored result proves nothing."""


@dataclass(frozen=True)
class Sent:
    """A task that the broker has accepted. It is the checkpoint of a firing, so other versions read these fields."""

    id: str
    at: float
    """The Unix time from which the task can run: that of the send, or its `eta`."""
    task: str | None = None
    queue: str | None = None
    """`None` if the routing does not lead to one known queue."""
    no_result: str | None = None
    """Why the task stores no result."""


def task_id_of(firing: str) -> str:
    """Returns the id of the task of a scheduled firing. It is a UUID, which some result backends require."""
    return str(uuid.uuid5(IDS, firing))
