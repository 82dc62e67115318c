"""Turns entries of beat into schedules, and their firings into messages."""

from __future__ import annotations

import copy
import logging
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any

from celery import schedules

from ..job import Job
from .message import Message, task_id_of
from .settings import LATEST, RETRY, valid_name

logger = logging.getLogger("campanile")


@dataclass(frozen=True)
class Timing:
    """What the poller needs to know of an entry. Only rows of django-celery-beat have the optional fields."""

    entry: Any
    has_specs: bool
    last_run_at: datetime | None = None
    start_at: datetime | None = None
    end_at: datetime | None = None
    is_one_off: bool = False
    version: object = None
    """Changes with each edit, after which the entry is polled immediately."""

    def is_active(self) -> bool:
        """Returns true between its start and its end."""
        now = datetime.now(timezone.utc)
        return (self.start_at or now) <= now <= (self.end_at or now)


class ScheduleNames:
    """Names the schedules of entries. A stored schedule keeps its name, and so its uid, its history and its pause."""

    def __init__(self, stored: Mapping[str, Any]) -> None:
        """`stored` has the schedules of the namespace by name."""
        self._is_paused = {name: schedule["status"]["state"] == "paused" for name, schedule in stored.items()}

    def of(self, name: str, task: str) -> str:
        """Returns the name for an entry. Only names from 0.0.6 have the arguments that Celery puts into its own."""
        is_call = name.startswith(f"{task}(") or (task.startswith("celery.") and "(" in name)
        new = valid_name(name, readable=name.partition("(")[0] if is_call else name)
        stored = [candidate for candidate in (new, valid_name(name)) if candidate in self._is_paused]
        # Both exist while 0.0.6 and 0.1.0 run side by side.
        return max(stored, key=self._is_paused.__getitem__, default=new)


def schedule_fields(entry: Any, specs: list[dict[str, Any]]) -> dict[str, Any]:
    """Returns the fields of the schedule of an entry."""
    # Beat never waits for a task. One that a worker has lost would hold up its entry until the result timeout.
    fields = {"specs": specs, "description": f"Celery task {entry.task}", "overlap": "allow", "retry": RETRY}
    if not specs:
        return {**fields, "description": f"Celery task {entry.task}, when beat finds it due"}
    deadline = entry.app.conf.get("beat_cron_starting_deadline")
    if deadline is not None and isinstance(entry.schedule, schedules.crontab):
        fields["catch_up"] = {**LATEST, "window": f"{max(int(deadline), 1)}s"}
    return fields


def report_invalid(name: str, reason: str) -> None:
    """Logs an entry that cannot run."""
    logger.error("the entry %r does not run: %s", name, reason)


def message_of(entry: Any, job: Job, *, repeats: bool = True, defaults: Mapping[str, Any] | None = None) -> Message:
    """Returns the call for a firing of an entry."""
    options = {**(defaults or {}), **entry.options}
    # The name of `expires` in django-celery-beat.
    if seconds := options.pop("expire_seconds", None):
        options.setdefault("expires", seconds)
    # Celery and Sentry write to the headers.
    headers = copy.deepcopy(options.get("headers") or {})
    options["headers"] = {**headers, "celery_beat_task": True, "campanile_firing": job.firing}
    fixed_id = options.get("task_id")
    task_id = fixed_id or task_id_of(job.firing)
    return Message(entry.task, task_id, entry.args or (), entry.kwargs, options, entry, repeats, not fixed_id)
