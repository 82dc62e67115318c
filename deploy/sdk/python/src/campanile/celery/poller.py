"""Calls `is_due` for the runs that the cluster cannot compute, and sets a timer for each run that is due.

These are all runs of an entry without specs, and the first run of any other entry after a switch from Celery's own
scheduler. Every copy of beat polls. The key of a timer names the run before it, so that the copies agree on one timer.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from typing import Any

from ..application import Campanile
from ..client import ApiError, Call, CampanileError
from ..connection import Connection, schedule_path
from ..django_connections import close_connections
from ..lease_timer import parse_time
from .entries import Timing
from .last_runs import StateFile, last_run, latest, recent_firings, to_schedule_clock
from .settings import DUE_AFTER

logger = logging.getLogger("campanile")

TICK = 1.0
"""Seconds between two checks for new entries, and for an entry that is paused or has no schedule yet."""
SHORTEST_WAIT = 0.05
"""Seconds between two polls of an entry, if its schedule asks for less."""
ERROR_WAIT = 10.0
"""Seconds until the next poll after an error."""
SAVE_INTERVAL = 60.0
"""Seconds between two updates of the state file."""
TIMEOUT = 5.0
"""Seconds for one request, with its retries."""
SWITCH_WINDOW = timedelta(hours=1)
"""How long a new schedule makes up for a run from before its creation. Earlier releases have left stale last runs."""
IMMINENT = timedelta(seconds=10)
"""A first run is left to the cluster if its next scheduled time is this close."""


class Poller:
    """Polls in one thread, as Celery does, and keeps the state file up to date."""

    def __init__(
        self,
        scheduler: Any,
        application: Campanile,
        timings: Callable[[], Mapping[str, Timing]],
        sent_at: Mapping[str, datetime],
    ) -> None:
        """`timings` returns all entries, and `sent_at` has the last sends of this process, both by schedule name."""
        self._scheduler = scheduler
        self._application = application
        self._connection = Connection(application.client, TIMEOUT)
        self._timings = timings
        self._sent_at = sent_at
        self._file = StateFile(scheduler.app, scheduler.schedule_filename)
        self._saved = self._file.read()
        self._saved_at_start = dict(self._saved)
        self._saving = threading.Lock()
        self._polls: dict[str, tuple[object, float]] = {}
        """For each schedule, the version of its entry and the time of `time.monotonic` for its next poll."""
        self._requested: dict[str, tuple[float, float]] = {}
        """For each schedule, the Unix time of this copy's last timer, and the seconds to wait after that run."""
        self._errors: dict[str, str] = {}
        self._stop = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def stop(self) -> None:
        """Ends the polling."""
        self._stop.set()

    def was_sent_before_start(self, entry: str, scheduled_at: datetime) -> bool:
        """Returns true if the state file covers a run, as when Celery's own scheduler has been used in between."""
        return entry in self._saved_at_start and scheduled_at < self._saved_at_start[entry]

    def save(self) -> None:
        """Writes the runs of all copies to the state file, or those of this copy if the cluster is down."""
        names = {timing.entry.name: name for name, timing in self._timings().items()}
        names = {entry: name for entry, name in names.items() if entry in self._saved}
        runs = {entry: self._sent_at.get(name) for entry, name in names.items()}
        with suppress(CampanileError):
            for entry, name in names.items():
                if stored := self._connection.find(schedule_path(self._full_name(name))):
                    runs[entry] = latest(runs[entry], self._last_started(stored))
        with self._saving:
            if newer := {entry: run for entry, run in runs.items() if run and run > self._saved[entry]}:
                self._file.write(newer)
                self._saved |= newer

    def _last_started(self, stored: Mapping[str, Any]) -> datetime | None:
        firings = recent_firings(self._connection, self._full_name(stored["name"]))
        return last_run(stored, [firing for firing in firings if firing["attempts"]])

    def _run(self) -> None:
        self._scheduler.app.set_current()
        wake, save_at = 0.0, time.monotonic() + SAVE_INTERVAL
        while not self._stop.wait(max(wake - time.monotonic(), SHORTEST_WAIT)):
            if self._application.health().ok:
                self._poll_all()
                wake = min([time.monotonic() + TICK, *(at for _, at in self._polls.values())])
            if time.monotonic() >= save_at:
                self.save()
                save_at = time.monotonic() + SAVE_INTERVAL

    def _poll_all(self) -> None:
        polls = {}
        for name, timing in self._timings().items():
            version, at = self._polls.get(name, (None, 0.0))
            if (version != timing.version or at <= time.monotonic()) and not self._stop.is_set():
                at = time.monotonic() + self._try_poll(name, timing)
            polls[name] = timing.version, at
        self._polls = polls
        close_connections()

    def _try_poll(self, name: str, timing: Timing) -> float:
        """Returns the seconds until the next poll."""
        try:
            wait = self._poll_first_run(name, timing) if timing.has_specs else self._poll(name, timing)
        except Exception as error:
            if self._errors.get(name) != repr(error):
                logger.exception("cannot find out whether the entry %r is due, trying again", timing.entry.name)
            self._errors[name] = repr(error)
            return ERROR_WAIT
        self._errors.pop(name, None)
        return wait

    def _poll(self, name: str, timing: Timing) -> float:
        stored = self._connection.find(schedule_path(self._full_name(name)))
        if not stored or stored["specs"] or _is_held(stored) or not timing.is_active():
            return TICK
        previous = last_run(stored, recent_firings(self._connection, self._full_name(name)))
        if previous and timing.is_one_off:
            return math.inf
        last = latest(previous, self._inherited(timing)) or parse_time(stored["created_at"])
        is_due, wait = self._is_due(timing, last)
        if is_due:
            # A schedule that is still due right after a run relies on beat to wait, whichever copy has sent that run.
            stays_due, wait = self._is_due(timing, datetime.now(timezone.utc))
            if stays_due and previous and (left := self._remaining_wait(name, previous, wait)) > 0:
                wait = left
            else:
                self._set_timer(stored, previous)
                self._requested[name] = time.time(), wait
        return min(wait, float(self._scheduler.max_interval))

    def _remaining_wait(self, name: str, previous: datetime, current_wait: float) -> float:
        """Prefers the wait from the time of the previous run, if this copy knows it, because waits can vary."""
        requested_at, wait = self._requested.get(name, (0.0, 0.0))
        is_known = abs(requested_at - previous.timestamp()) < TIMEOUT
        return previous.timestamp() + (wait if is_known else current_wait) - time.time()

    def _poll_first_run(self, name: str, timing: Timing) -> float:
        if not (inherited := self._inherited(timing)):
            return math.inf
        if not timing.is_active():
            return TICK
        is_due, wait = self._is_due(timing, inherited)
        if not is_due:
            return wait
        if not (stored := self._connection.find(schedule_path(self._full_name(name)))):
            return TICK
        now, created_at = datetime.now(timezone.utc), parse_time(stored["created_at"])
        schedule = timing.entry.schedule
        due_at = now + schedule.remaining_estimate(to_schedule_clock(schedule, inherited))
        is_stale = due_at < created_at < now - SWITCH_WINDOW
        is_imminent = any(parse_time(at) <= now + IMMINENT for at in stored["status"]["next"])
        is_needed = not (is_stale or is_imminent or _is_held(stored) or stored["status"]["fired"])
        if is_needed and not last_run(stored, recent_firings(self._connection, self._full_name(name))):
            self._set_timer(stored, None)
        return math.inf

    def _inherited(self, timing: Timing) -> datetime | None:
        """Returns the last run that Celery or django-celery-beat would count from."""
        return latest(timing.last_run_at, self._saved.get(timing.entry.name))

    def _is_due(self, timing: Timing, last: datetime) -> tuple[bool, float]:
        schedule = timing.entry.schedule
        is_due, wait = schedule.is_due(to_schedule_clock(schedule, last))
        return bool(is_due), wait if isinstance(wait, int | float) else self._scheduler.max_interval

    def _set_timer(self, stored: Mapping[str, Any], previous: datetime | None) -> None:
        key = f"{DUE_AFTER}{previous or parse_time(stored['created_at']):%Y-%m-%dT%H:%M:%S.%fZ}"
        # The time comes from this clock, rounded up. With an earlier one as its last run, the entry would still be due.
        at = (datetime.now(timezone.utc) + timedelta(milliseconds=1)).isoformat(timespec="milliseconds")
        body = {"set": [{"key": key, "at": at, "if_absent": True}]}
        call = Call("POST", f"{schedule_path(self._full_name(stored['name']))}/timers", body)
        call.key = f"{stored['uid']}-{key}"
        try:
            self._connection.send(call)
        except ApiError as error:
            # Another copy was first.
            if error.code != "idempotency_mismatch":
                raise

    def _full_name(self, name: str) -> str:
        return f"{self._application.namespace}/{name}"


def _is_held(stored: Mapping[str, Any]) -> bool:
    return stored["status"]["state"] != "active" or bool(stored["status"].get("freeze"))
