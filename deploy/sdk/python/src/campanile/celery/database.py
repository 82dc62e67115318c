"""Follows the periodic tasks of django-celery-beat, and runs their firings."""

from __future__ import annotations

import logging
import math
import threading
import time
from collections import deque
from collections.abc import Mapping
from datetime import datetime, timezone
from typing import Any, NoReturn

from django.db import InterfaceError, OperationalError

from ..application import Campanile
from ..django_connections import close_connections
from ..job import Cancelled, Failed, Job, Retry
from . import database_rows as tables
from .database_rows import Row
from .database_schedules import RowSchedules
from .delivery import Delivery
from .entries import ScheduleNames, Timing, message_of
from .message import Message
from .policies import EntryPolicies
from .settings import DATABASE, TIMERS, is_scheduled

logger = logging.getLogger("campanile")

POLL = 1.0
"""Seconds between two looks for edits."""
RELOAD = 60.0
"""Seconds after which the rows are read again. `QuerySet.update` does not announce its changes."""
MAX_UNRECORDED = 10_000
"""Runs that wait for the database. Older ones are not counted in the admin."""
TIMEOUT = 10.0
"""Seconds for which a firing waits until its row has been read again, and a stop until the runs are recorded."""


class Database:
    """Has one thread for all queries, so that a database that is down delays no task."""

    def __init__(
        self,
        celery: Any,
        application: Campanile,
        delivery: Delivery,
        names: ScheduleNames,
        *,
        code: Mapping[str, Any],
        entries: Mapping[str, Any],
        policies: EntryPolicies,
    ) -> None:
        """`code` has the entries of `beat_schedule` as dictionaries, and `entries` those that can run without a row."""
        self._celery = celery
        self._delivery = delivery
        self._names = names
        self._code = code
        self._entries = {names.of(name, entry.task): entry for name, entry in entries.items()}
        self.adopted: set[str] | None = None
        """The entries of `beat_schedule` that have a row, and run from there. `None` until the database answers."""
        self._deleted: set[str] = set()
        """The adopted entries whose rows are gone."""
        self._rows: dict[str, Row] = {}
        self._loaded_at = -math.inf
        self._loaded = threading.Condition()
        self._last_change: object = None
        self._needs_load = False
        self._runs: deque[tuple[Row, datetime]] = deque(maxlen=MAX_UNRECORDED)
        self._last_error: str | None = None
        self._wake, self._stop = threading.Event(), threading.Event()
        self._schedules = RowSchedules(application, policies, self._stop)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Ends the thread after it has recorded the last runs."""
        self._stop.set()
        self._wake.set()
        self._thread.join(TIMEOUT if self._runs else POLL)

    def timings(self) -> dict[str, Timing]:
        """Returns the rows that can need polling, by the name of their schedule."""
        return {name: row.timing for name, row in self._rows.items() if row.timing}

    def deliver(self, job: Job) -> NoReturn:
        """Is the function of all its schedules."""
        name, found = job.schedule.partition("/")[2], []

        def prepare() -> Message:
            found.append(row := self._find(name))
            if not row and name in self._entries:
                # Each copy decides at its start whether an entry runs from a row. If the row was deleted or created
                # since then, a newer copy has stored the schedule in the other form, and all copies get its firings.
                return message_of(self._entries[name], job)
            if not row or not (row.model.enabled or not is_scheduled(job)):
                if row:
                    # Pauses a schedule that a user has resumed, which would otherwise look as if it ran.
                    self._schedules.store_again(name)
                job.log("not sent: the periodic task was disabled, deleted or moved")
                raise Cancelled
            if row.problem:
                raise Failed(row.problem)
            options = self._code.get(row.model.name, {}).get("options") or {}
            defaults = {key: value for key, value in options.items() if key not in tables.COLUMNS}
            return message_of(row.entry, job, repeats=not row.is_one_off, defaults=defaults)

        def record() -> None:
            if found[0] and is_scheduled(job):
                self._runs.append((found[0], max(datetime.now(timezone.utc), job.scheduled_at)))
                if found[0].is_one_off:
                    self._wake.set()

        self._delivery.deliver(job, prepare, record)

    def _find(self, name: str) -> Row | None:
        """Reads the rows again before it refuses one or runs a one-off task. Another copy can have newer ones."""
        if (row := self._rows.get(name)) and row.entry and row.model.enabled and not row.is_one_off:
            return row
        asked_at = time.monotonic()
        with self._loaded:
            self._needs_load = True
            self._wake.set()
            if not self._loaded.wait_for(lambda: self._loaded_at > asked_at, TIMEOUT):
                raise Retry(f"the periodic tasks cannot be read: {self._last_error or 'the database does not answer'}")
        return self._rows.get(name)

    def _run(self) -> None:
        self._celery.set_current()
        is_last = False
        while not is_last:
            self._wake.clear()
            is_last = self._stop.is_set()
            try:
                try:
                    self._record_runs()
                finally:
                    # A database that only refuses writes still has edits.
                    if not is_last:
                        self._synchronize()
                self._last_error = None
            except Exception as error:
                close_connections()
                text = f"{type(error).__name__}: {error}"
                if text != self._last_error and not self._stop.is_set():
                    logger.warning("edits of django-celery-beat do not take effect, trying again: %s", text)
                self._last_error = text
            if not self._stop.is_set():
                self._wake.wait(POLL)
        close_connections()

    def _synchronize(self) -> None:
        if self.adopted is None:
            self.adopted = self._adopt() if tables.has_tables() else set()
        if self._needs_load or tables.last_change() != self._last_change or time.monotonic() > self._loaded_at + RELOAD:
            self._load()
        self._schedules.update(self._rows, self._load)

    def _load(self) -> Mapping[str, Row]:
        self._needs_load = False
        now, change = time.monotonic(), tables.last_change()
        custom = {name: fields["schedule"] for name, fields in self._code.items() if tables.has_custom_schedule(fields)}
        rows = self._without_name_conflicts(tables.load(self._celery, self._names, custom))
        with self._loaded:
            self._rows, self._loaded_at, self._last_change = rows, now, change
            self._loaded.notify_all()
        self._warn_of_deleted_rows(rows)
        return rows

    def _warn_of_deleted_rows(self, rows: Mapping[str, Row]) -> None:
        """As with django-celery-beat, such entries stop although the code still has them."""
        missing = (self.adopted or set()) - {row.model.name for row in rows.values()}
        self._deleted &= missing
        if deleted := {name for name in missing - self._deleted if not tables.has_row(name)}:
            self._deleted |= deleted
            logger.warning(
                "the rows of these entries of beat_schedule were deleted, so they do not run: %s; "
                "restart a copy of beat to run them from the code, or remove them from beat_schedule",
                ", ".join(map(repr, sorted(deleted))),
            )

    def _adopt(self) -> set[str]:
        adopted = set()
        for name, fields in self._code.items():
            # Only a row can have fields such as `enabled` and `one_off`.
            needs_row = bool(fields.keys() - {"task", "schedule", "args", "kwargs", "options", "relative"})
            if needs_row or tables.has_row(name):
                try:
                    tables.store(self._celery, name, fields)
                except (InterfaceError, OperationalError):
                    raise
                except Exception as error:
                    logger.warning("the entry %r cannot be stored, so the admin does not control it: %r", name, error)
                else:
                    adopted.add(name)
        return adopted

    def _without_name_conflicts(self, rows: list[Row]) -> dict[str, Row]:
        declared = {name: entry for name, entry in self._code.items() if name not in (self.adopted or ())}
        taken = {TIMERS, DATABASE, *(self._names.of(name, entry.get("task", "")) for name, entry in declared.items())}
        for row in rows:
            if row.model.name in declared or row.name in taken:
                self._schedules.report(row, "an entry of `beat_schedule` or the adapter has this name; rename the row")
        return {row.name: row for row in rows if row.model.name not in declared and row.name not in taken}

    def _record_runs(self) -> None:
        while self._runs:
            tables.record_run(*self._runs[0])
            self._runs.popleft()
