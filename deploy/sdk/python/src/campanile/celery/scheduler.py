"""The scheduler for `celery beat`."""

from __future__ import annotations

import logging
import math
import sys
from collections.abc import Mapping
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any, NoReturn

from celery import beat

from ..application import Campanile
from ..client import ApiError, Call, UnavailableError
from ..connection import Connection, schedule_path
from ..job import Cancelled, Job
from .delivery import Delivery
from .entries import ScheduleNames, Timing, message_of, report_invalid, schedule_fields
from .policies import EntryPolicies, with_policy
from .poller import Poller
from .remedies import FILES_REMEDY, describe_rejection
from .sender import publication
from .settings import DATABASE, RETRY, application_of, declare_timers
from .sources import log_sources, warn_of_unread_sources
from .specs import specs_of
from .timers import read_message

if TYPE_CHECKING:
    from .database import Database

logger = logging.getLogger("campanile")

TICK = 1.0
"""Seconds after which beat notices that the application has ended."""
STARTING_TICK = 0.1
"""The same while beat waits for the database of django-celery-beat."""
START_TIMEOUT = 10.0
"""Seconds for one request of the start, after which beat logs that it waits for the cluster."""
STOP_TIMEOUT = 15.0
"""Seconds for which `close` waits for tasks that are being sent. It is longer than the shutdown of the application."""
HANDOVER_TIMEOUT = 10.0
"""Seconds for which it then passes firings on."""


class Scheduler(beat.Scheduler):  # type: ignore[misc]
    """Stores the entries of beat in the cluster, and sends the task of each firing. Any number of copies can run."""

    _application: Campanile | None = None
    _delivery: Delivery
    _names: ScheduleNames | None = None
    _policies: EntryPolicies
    _poller: Poller
    _database: Database | None = None
    _ended: Future[None] | None = None
    _has_logged_sources = False
    _has_failed = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._unread: dict[str, tuple[Mapping[str, Any], str]] = {}
        """The entries that Celery's own class cannot read, each with the reason."""
        self._timings: dict[str, Timing] = {}
        self._declared_before: set[str] = set()
        """The schedules that an earlier deployment has declared."""
        self.schedule_filename = kwargs.get("schedule_filename")
        super().__init__(*args, **kwargs)

    def setup_schedule(self) -> None:
        """Reads the entries in the same order as the default scheduler, which keeps Celery's own."""
        for name, fields in self.app.conf.beat_schedule.items():
            try:
                self.update_from_dict({name: fields})
            except (AttributeError, TypeError, ValueError) as error:
                self._unread[name] = fields, str(error)
        self.install_default_entries(self.schedule)

    def tick(self, *_: Any, **__: Any) -> float:
        """Starts at the first call, after the receivers of `beat_init` have added their entries.

        Raises:
            SystemExit: a setting is invalid, or the cluster rejected a schedule or the token. The reason is logged.
        """
        if not self._application:
            warn_of_unread_sources(self.app, type(self))
            try:
                self._policies = EntryPolicies(self.app)
                self._application = application_of(self.app)
            except ValueError as error:
                self._fail(str(error))
            except OSError as error:
                self._fail(f"{error}; {FILES_REMEDY}")
            self._delivery = Delivery(self, self._application.client)
        try:
            return self._tick(self._application)
        except ApiError as error:
            self._fail(describe_rejection(error, self._application))

    def apply_async(self, *args: Any, **kwargs: Any) -> Any:
        """Is that of Celery, and keeps the result or the error, which `apply_entry` drops."""
        if not (outcome := publication.get()):
            return super().apply_async(*args, **kwargs)
        try:
            outcome.result = super().apply_async(*args, **kwargs)
        except Exception as error:
            outcome.error = error
            raise
        return outcome.result

    def close(self) -> None:
        """Stops taking firings, and passes those that wait for a result to the other copies."""
        if self._application and self._ended:
            self._poller.stop()
            self._application.stop()
            wait([self._ended], STOP_TIMEOUT)
            self._delivery.watcher.stop(HANDOVER_TIMEOUT)
            self._poller.save()
        if self._database:
            self._database.stop()
        super().close()
        # Celery takes the exit of `tick` for a shutdown, after which it calls this method and exits with 0.
        if self._has_failed:
            raise SystemExit(1)

    def _tick(self, application: Campanile) -> float:
        if not self._ended:
            try:
                self._start(application)
            except UnavailableError as error:
                logger.warning("waiting for the cluster: %s", error)
            return STARTING_TICK
        self._log_sources()
        if self._ended.done():
            self._ended.result()
        return TICK

    def _fail(self, reason: str) -> NoReturn:
        """Ends beat with one line. For any other exception, Celery would print two tracebacks."""
        logger.critical("beat cannot run: %s", "; ".join(reason.splitlines()))
        self._has_failed = True
        raise SystemExit(1)

    def _start(self, application: Campanile) -> None:
        """Starts the application, unless the database has not responded yet."""
        connection = Connection(application.client, START_TIMEOUT)
        if not self._names:
            items = connection.items("/v1/schedules", {"namespace": application.namespace})
            stored = {schedule["name"]: schedule for schedule in items}
            self._declared_before = {
                name for name in stored if stored[name].get("labels", {}).get("application") == application.name
            }
            self._names = ScheduleNames(stored)
            self._database = self._open_database(application, self._names)
        adopted = self._database.adopted if self._database else set()
        if adopted is None:
            return
        for name in adopted & self.schedule.keys():
            if (schedule := self._names.of(name, self.schedule[name].task)) in self._declared_before:
                _transfer_to_row(connection, application, schedule)
        self._declare(application, self._names, adopted)
        self._delivery.watcher.start()
        self._poller = Poller(self, application, self._all_timings, self._delivery.sent_at)
        self._ended = application._start((), deploys=True)

    def _log_sources(self) -> None:
        """Logs them once, as soon as the rows of django-celery-beat are loaded."""
        database = self._database
        if self._has_logged_sources or (database and database._loaded_at == -math.inf):
            return
        self._has_logged_sources = True
        rows = [row.model.name for row in database._rows.values()] if database else None
        entries = self.schedule.keys() | self._unread.keys()
        log_sources(self.app, entries, rows)
        self._policies.warn_of_unknown_entries({*entries, *(rows or ())})

    def _all_timings(self) -> dict[str, Timing]:
        return self._timings | (self._database.timings() if self._database else {})

    def _open_database(self, application: Campanile, names: ScheduleNames) -> Database | None:
        django = sys.modules.get("django.apps")
        is_installed = django and django.apps.ready and django.apps.is_installed("django_celery_beat")
        if not is_installed or self.app.conf.get("campanile_database_entries") is False:
            return None
        from .database import Database  # noqa: PLC0415

        keys = ("task", "schedule", "args", "kwargs", "options")
        code = {name: {key: getattr(entry, key) for key in keys} for name, entry in self.schedule.items()}
        unread = {name: fields for name, (fields, _) in self._unread.items()}
        return Database(
            self.app,
            application,
            self._delivery,
            names,
            code=code | unread,
            entries=self.schedule,
            policies=self._policies,
        )

    def _declare(self, application: Campanile, names: ScheduleNames, adopted: set[str]) -> None:
        declare_timers(
            application, lambda job: self._delivery.deliver(job, lambda: read_message(self.app, job.payload))
        )
        if database := self._database:
            application.task(name=DATABASE, description="Runs the entries of django-celery-beat", retry=RETRY)(
                database.deliver
            )
        for name, entry in sorted(self.schedule.items()):
            if database and name in adopted:
                # An earlier deployment can have declared the schedule, and firings of that definition can wait.
                application._functions[f"{application.namespace}/{names.of(name, entry.task)}"] = database.deliver
            else:
                self._declare_entry(application, names.of(name, entry.task), entry)
        for name, (_, reason) in sorted(self._unread.items()):
            if name not in adopted:
                report_invalid(name, reason)

    def _declare_entry(self, application: Campanile, name: str, entry: Any) -> None:
        def send(job: Job) -> None:
            is_new = job.kind in ("scheduled", "catch_up") and job.attempt == 1
            if is_new and self._poller.was_sent_before_start(entry.name, job.scheduled_at):
                job.log("not sent: the state file has a later run")
                raise Cancelled
            self._delivery.deliver(job, lambda: message_of(entry, job))

        specs = specs_of(entry.schedule)
        self._timings[name] = Timing(entry, has_specs=bool(specs))
        fields = with_policy(schedule_fields(entry, specs), self._policies.of(entry.name))
        application.job(name=name, more=fields)(send)


def _transfer_to_row(connection: Connection, application: Campanile, name: str) -> None:
    """Keeps the deployment from pruning the schedule of an entry that now runs from its row."""
    labels = {"application": None, DATABASE: application.name}
    try:
        connection.send(Call("PATCH", schedule_path(f"{application.namespace}/{name}"), {"labels": labels}))
    except ApiError as error:
        if error.code != "not_found":
            raise
