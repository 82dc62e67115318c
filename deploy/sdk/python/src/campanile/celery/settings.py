"""The names and the rules that a Celery application has in the cluster."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from typing import Any

from ..application import Campanile
from ..job import Job
from ..schedule import CatchUp, RetryPolicy
from ..task import Task

MAX_SENDING = 20
"""Firings of one process whose tasks are being sent. Those that wait for a result do not count."""
TTL = 15.0
"""Seconds after which another process continues the firings of one that has died."""
RETRY: RetryPolicy = {"max_attempts": 1000, "initial": "1s", "max": "1m", "until_next": False}
"""Outlasts hours without a broker. A task that has failed is not sent again.

Attempts also pass a sent task on to another copy of beat, so the next run must not end them.
"""
LATEST: CatchUp = {"mode": "latest", "in_queue": True}
"""Beat runs an entry once after an outage. A `window` without these fields would run every missed time in it."""
DUE_AFTER = "due-after-"
"""Starts the key of the timer for a run that `is_due` has asked for. The time of the run before follows."""
TIMERS = "celery.timers"
"""The task that has the timers of all Celery tasks."""
DATABASE = "celery.database"
"""The task that the schedules of django-celery-beat call, and the key of their label."""


def application_of(celery: Any) -> Campanile:
    """Returns an application without jobs. The environment names the nodes."""
    name = celery.conf.get("campanile_application") or valid_name(f"celery-{celery.main or 'app'}")
    namespace = celery.conf.get("campanile_namespace") or name
    return Campanile(name, namespace=namespace, concurrency=MAX_SENDING, ttl=TTL, drain_within=10, capture_logs=False)


def declare_timers(application: Campanile, function: Callable[[Job], object]) -> Task:
    """Declares the task for timers. They yield to periodic entries, whose runs are cancelled if they wait too long."""
    description = "Celery tasks with an eta or a countdown"
    return application.task(name=TIMERS, description=description, retry=RETRY, priority=-1)(function)


def is_scheduled(job: Job) -> bool:
    """Returns true if a firing is for a time of its entry, and not one that a user has asked for."""
    return job.kind in ("scheduled", "catch_up") or (job.kind == "timer" and (job.timer or "").startswith(DUE_AFTER))


def valid_name(text: str, readable: str | None = None) -> str:
    """Returns the text if a schedule can have this name. Otherwise returns `readable` or the text, with a hash."""
    if re.fullmatch(r"[A-Za-z0-9._-]{1,200}", text) and text.strip("."):
        return text
    readable = re.sub(r"[^A-Za-z0-9._]+", "-", readable or text)[:190].strip("-") or "entry"
    return f"{readable}-{hashlib.sha256(text.encode()).hexdigest()[:8]}"
