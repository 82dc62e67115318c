"""The scheduler for `celery beat`."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any

from celery import beat

from ..application import Campanile
from ..job import Failed, Job
from .delivery import Delivery
from .entries import message_of, report_unsupported, schedule_fields, schedule_name, unsupported_fields
from .sender import publication
from .settings import DATABASE, RETRY, application_of, declare_timers
from .specs import specs_of
from .timers import read_message

if TYPE_CHECKING:
    from .database import Database

TICK = 1.0
"""Seconds after which beat notices that the application has ended."""
STARTING_TICK = 0.1
"""The same while beat waits for the database of django-celery-beat."""
STOP_TIMEOUT = 15.0
"""Seconds for which `close` waits for tasks that are being sent. It is longer than the shutdown of the application."""
HANDOVER_TIMEOUT = 10.0
"""Seconds for which it then passes firings on."""


class Scheduler(beat.Scheduler):  # type: ignore[misc]
    """Stores the entries of beat in the cluster, and sends the task of each firing. Any number of copies can run."""

    _application: Campanile | None = None
    _delivery: Delivery
    _database: Database | None = None
    _ended: Future[None] | None = None

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._unread: dict[str, tuple[Mapping[str, Any], str]] = {}
        """The entries that Celery's own class cannot read, each with the reason."""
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
            ApiError: the cluster rejected a schedule or the token.
        """
        if not self._application:
            self._application = application_of(self.app)
            self._delivery = Delivery(self, self._application.client)
            self._database = self._open_database(self._application)
        if self._database and self._database.adopted is None:
            return STARTING_TICK
        if not self._ended:
            self._declare(self._application)
            self._delivery.watcher.start()
            self._ended = self._application._start((), deploys=True)
        if self._ended.done():
            self._ended.result()
        return TICK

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
            self._application.stop()
            wait([self._ended], STOP_TIMEOUT)
            self._delivery.watcher.stop(HANDOVER_TIMEOUT)
        if self._database:
            self._database.stop()
        super().close()

    def _open_database(self, application: Campanile) -> Database | None:
        django = sys.modules.get("django.apps")
        is_installed = django and django.apps.ready and django.apps.is_installed("django_celery_beat")
        if not is_installed or self.app.conf.get("campanile_database_entries") is False:
            return None
        from .database import Database  # noqa: PLC0415

        keys = ("task", "schedule", "args", "kwargs", "options")
        code = {name: {key: getattr(entry, key) for key in keys} for name, entry in self.schedule.items()}
        unread = {name: fields for name, (fields, _) in self._unread.items()}
        return Database(self.app, application, self._delivery, {**code, **unread})

    def _declare(self, application: Campanile) -> None:
        declare_timers(
            application, lambda job: self._delivery.deliver(job, lambda: read_message(self.app, job.payload))
        )
        adopted: set[str] = set()
        if database := self._database:
            adopted = database.adopted or set()
            application.task(name=DATABASE, description="Runs the entries of django-celery-beat", retry=RETRY)(
                database.deliver
            )
        for name, entry in sorted(self.schedule.items()):
            if database and name in adopted:
                # An earlier deployment can have declared the schedule, and firings of that definition can wait.
                application._functions[f"{application.namespace}/{schedule_name(name, entry.task)}"] = database.deliver
            else:
                self._declare_entry(application, entry)
        for name, (fields, reason) in sorted(self._unread.items()):
            if name not in adopted:
                _declare_unsupported(application, name, fields.get("task", ""), reason)

    def _declare_entry(self, application: Campanile, entry: Any) -> None:
        try:
            fields = schedule_fields(entry, specs_of(entry.schedule))
        except ValueError as error:
            _declare_unsupported(application, entry.name, entry.task, str(error))
            return

        def send(job: Job) -> None:
            self._delivery.deliver(job, lambda: message_of(entry, job))

        application.job(name=schedule_name(entry.name, entry.task), more=fields)(send)


def _declare_unsupported(application: Campanile, name: str, task: str, reason: str) -> None:
    def fail() -> None:
        raise Failed(reason)

    report_unsupported(name, task, reason)
    application.job(name=schedule_name(name, task), more=unsupported_fields(reason))(fail)
