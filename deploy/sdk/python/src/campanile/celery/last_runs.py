"""The last run of an entry, in the cluster and in the state file of Celery's own scheduler."""

from __future__ import annotations

import dbm
import logging
import shelve
import time
from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from typing import Any

from celery.utils.time import maybe_make_aware

from ..client import Call
from ..connection import Connection, schedule_path
from ..lease_timer import parse_time

logger = logging.getLogger("campanile")

RECENT = 20
"""The number of firings of a schedule that are read. It exceeds the number that can wait for their first attempt."""
OPEN_ATTEMPTS, OPEN_PAUSE = 10, 0.1
"""Tries to open a state file that another copy of beat has locked, and the seconds between them."""


def recent_firings(connection: Connection, schedule: str) -> list[Any]:
    """Returns the newest firings and skipped times of the schedule `namespace/name`."""
    return list(connection.send(Call("GET", f"{schedule_path(schedule)}/firings?limit={RECENT}"))["items"])


def last_run(schedule: Mapping[str, Any], firings: list[Any]) -> datetime | None:
    """Returns the newest scheduled time. The status keeps the last firing when the ledger has dropped it."""
    runs = filter(None, [*firings, schedule["status"].get("last")])
    return latest(*(parse_time(run["scheduled_at"]) for run in runs))


def latest(*times: datetime | None) -> datetime | None:
    """Returns the latest of the times that are known."""
    return max(filter(None, times), default=None)


def to_schedule_clock(schedule: Any, instant: datetime) -> datetime:
    """Returns what `schedule.now()` returned at an instant, which is the form in which Celery keeps the last run."""
    zone = schedule.now().tzinfo
    return (instant.astimezone(timezone.utc) + _offset(schedule)).astimezone(zone or timezone.utc).replace(tzinfo=zone)


class StateFile:
    """The file `celerybeat-schedule`. It is never created, because Celery repeats no run if the file is missing."""

    def __init__(self, celery: Any, path: str | None) -> None:
        self._celery = celery
        self._path = str(path or "")

    def read(self) -> dict[str, datetime]:
        """Returns the last run for the name of each entry. A file that Celery would discard counts as empty."""
        if not self._path or not dbm.whichdb(self._path):
            return {}
        try:
            with self._open("r") as store:
                if (store["tz"], store["utc_enabled"]) != (self._celery.conf.timezone, self._celery.conf.enable_utc):
                    return {}
                return {name: _saved_run(entry) for name, entry in store["entries"].items()}
        except Exception as error:
            logger.warning("the last runs cannot be read from %s: %r", self._path, error)
            return {}

    def write(self, runs: Mapping[str, datetime]) -> None:
        """Moves the last runs of the entries in the file forward."""
        try:
            with self._open("w") as store:
                entries = store["entries"]
                for name in entries.keys() & runs.keys():
                    if runs[name] > _saved_run(entries[name]):
                        entries[name].last_run_at = to_schedule_clock(entries[name].schedule, runs[name])
                store["entries"] = entries
        except Exception as error:
            logger.warning("%s cannot be updated, so delete it before you go back to Celery: %r", self._path, error)

    def _open(self, flag: Any) -> shelve.Shelf[Any]:
        for _ in range(OPEN_ATTEMPTS - 1):
            try:
                return shelve.open(self._path, flag)
            except dbm.error:
                time.sleep(OPEN_PAUSE)
        return shelve.open(self._path, flag)


def _saved_run(entry: Any) -> datetime:
    instant: datetime = maybe_make_aware(entry.last_run_at).astimezone(timezone.utc)
    return instant - _offset(entry.schedule)


def _offset(schedule: Any) -> timedelta:
    """Returns by how much a `nowfun` is ahead of the real time. Rounding removes the duration of the call."""
    if not getattr(schedule, "nowfun", None):
        return timedelta(0)
    now = datetime.now(timezone.utc)
    return timedelta(seconds=int((maybe_make_aware(schedule.now()) - now).total_seconds()))
