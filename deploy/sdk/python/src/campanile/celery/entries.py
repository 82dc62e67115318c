"""Turns entries of beat into schedules, and their firings into messages."""

from __future__ import annotations

import copy
import logging
from collections.abc import Mapping
from typing import Any

from celery import schedules

from ..job import Job
from .message import Message, task_id_of
from .settings import RETRY, valid_name

logger = logging.getLogger("campanile")


def schedule_name(name: str, task: str) -> str:
    """Returns the name of the schedule of an entry, without the arguments that Celery puts into a default name."""
    is_call = name.startswith(f"{task}(") or (task.startswith("celery.") and "(" in name)
    return valid_name(name, readable=name.partition("(")[0] if is_call else name)


def schedule_fields(entry: Any, specs: list[dict[str, Any]]) -> dict[str, Any]:
    """Returns the fields of the schedule of an entry. Raises `ValueError` for an option that is not supported."""
    if "task_id" in entry.options:
        raise ValueError("the option `task_id` is not supported, because the id follows from the firing; remove it")
    deadline = entry.app.conf.get("beat_cron_starting_deadline")
    is_limited = deadline is not None and isinstance(entry.schedule, schedules.crontab)
    # After a pause of any length, beat runs an entry once.
    catch_up = {
        "mode": "latest",
        "window": f"{max(int(deadline), 1)}s" if is_limited else "unlimited",
        "in_queue": True,
    }
    return {"specs": specs, "description": f"Celery task {entry.task}", "retry": RETRY, "catch_up": catch_up}


def unsupported_fields(reason: str) -> dict[str, Any]:
    """Returns the fields of a schedule that stands for an entry that cannot run. It is unhealthy, so it is reported."""
    return {"specs": [], "description": f"This entry does not run: {reason}"[:500], "expect_success_within": "1s"}


def report_unsupported(name: str, task: str, reason: str) -> None:
    """Logs an entry that cannot run."""
    logger.error("the entry %r does not run (schedule %s): %s", name, schedule_name(name, task), reason)


def message_of(entry: Any, job: Job, *, repeats: bool = True, defaults: Mapping[str, Any] | None = None) -> Message:
    """Returns the call for a firing of an entry."""
    options = {**(defaults or {}), **entry.options}
    # The name of `expires` in django-celery-beat.
    if seconds := options.pop("expire_seconds", None):
        options.setdefault("expires", seconds)
    # Celery and Sentry write to the headers.
    headers = copy.deepcopy(options.get("headers") or {})
    options["headers"] = {**headers, "celery_beat_task": True, "campanile_firing": job.firing}
    return Message(entry.task, task_id_of(job.firing), entry.args or (), entry.kwargs, options, entry, repeats)
