"""Sends tasks through Celery's own methods, and finds out what became of each call."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Any

from celery import beat, signals
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend
from celery.result import EagerResult
from kombu.exceptions import OperationalError

from ..django_connections import close_connections
from ..job import Failed, Retry
from .message import Message, Sent

QUEUE_TIMEOUT = 10.0
"""Seconds for which a message waits behind one that the broker does not take."""


class RefusedError(Exception):
    """The task did not send itself, as when a library such as celery-once finds that it runs already."""


@dataclass
class Publication:
    """What Celery did with a message. `apply_entry` returns nothing, and only logs errors."""

    task: str
    is_accepted: bool = False
    queue: str | None = None
    eta: float = 0.0
    result: Any = None
    error: BaseException | None = None


publication: ContextVar[Publication | None] = ContextVar("campanile_publication", default=None)
"""Set while the task of a firing is sent. That must not become a timer again."""


class Sender:
    """Sends in one thread, because Celery opens connections for each thread."""

    def __init__(self, scheduler: Any) -> None:
        self._scheduler = scheduler
        self._celery = scheduler.app
        self._thread = ThreadPoolExecutor(1, "campanile-broker", self._celery.set_current)
        self.failed_at = -math.inf
        """The Unix time of the last error of the broker."""
        self.is_failing = False
        """True if the last send has had such an error."""
        signals.before_task_publish.connect(_note_route)
        signals.after_task_publish.connect(_note_acceptance)

    def send(self, message: Message, check: Callable[[], None]) -> Sent:
        """Returns when the broker has accepted a message. `check` is called right before, and can raise.

        Raises:
            Retry: the broker does not answer, or has refused the message.
            RefusedError: the task has returned without a message.
            Failed: the call is wrong, so that another attempt would not help.
        """
        call = self._thread.submit(copy_context().run, self._send, message, check)
        wait([call], QUEUE_TIMEOUT)
        # A send that has begun can still succeed, so its firing must wait for it.
        if call.cancel():
            raise self._retry("it has not answered an earlier message")
        return call.result()

    def _send(self, message: Message, check: Callable[[], None]) -> Sent:
        check()
        publication.set(outcome := Publication(message.task))
        options = {**message.options, "task_id": message.id}
        try:
            if message.entry:
                call = {"task": message.task, "args": message.args, "kwargs": message.kwargs, "options": options}
                entry = beat.ScheduleEntry(
                    message.entry.name, schedule=message.entry.schedule, app=self._celery, **call
                )
                # Sentry's monitors wrap this method.
                self._scheduler.apply_entry(entry)
            elif task := self._celery.tasks.get(message.task):
                apply_async = getattr(task, "_apply_due_timer", task.apply_async)
                outcome.result = apply_async(message.args, message.kwargs, **options)
            else:
                outcome.result = self._celery.send_task(message.task, message.args, message.kwargs, **options)
        except Exception as error:
            outcome.error = error
        try:
            return self._read_outcome(message, outcome)
        finally:
            # A result unsubscribes from Redis when it is freed, which must happen in the thread of that connection.
            outcome.result = None
            close_connections()

    def _read_outcome(self, message: Message, outcome: Publication) -> Sent:
        task_id = getattr(outcome.result, "id", None)
        if outcome.is_accepted or task_id == message.id:
            self.is_failing = False
            if isinstance(outcome.result, EagerResult) and outcome.result.failed():
                raise Failed(_describe(outcome.result.result))
            at = max(time.time(), outcome.eta)
            return Sent(task_id or message.id, at, message.task, outcome.queue, self.why_no_result(message))
        if not outcome.error:
            raise RefusedError(f"the task {task_id} runs in its place" if task_id else "the task has declined the call")
        error = outcome.error
        if isinstance(error, beat.SchedulingError):
            error = error.__context__ or error
        if type(error).__name__ in ("AlreadyQueued", "DuplicateTaskError"):
            raise RefusedError(_describe(error))
        if self._celery.conf.task_always_eager:
            raise Failed(_describe(error))
        if any(isinstance(cause, self._broker_errors()) for cause in _causes(error)):
            raise self._retry(_describe(error))
        raise Failed(f"not sent: {_describe(error)}")

    def why_no_result(self, message: Message) -> str | None:
        """Returns why the task of a message stores no result, or `None` if it does."""
        if issubclass(self._backend_class, DisabledBackend):
            return "Celery has no result backend"
        if issubclass(self._backend_class, RPCBackend):
            return "the backend rpc stores no results"
        if self._celery.conf.task_always_eager:
            return "`task_always_eager` is set"
        if message.entry and not message.has_own_id:
            return "all runs have the same `task_id`"
        task = self._celery.tasks.get(message.task)
        if message.options.get("ignore_result", task.ignore_result if task else self._celery.conf.task_ignore_result):
            return "`ignore_result` is set"
        return None

    @cached_property
    def _backend_class(self) -> type:
        """Celery builds a backend for each thread that reads `backend`, which takes longer than to send a task."""
        return type(self._celery.backend)

    def _broker_errors(self) -> tuple[type[BaseException], ...]:
        """Includes the errors of a Redis backend, because Celery subscribes to the result before it sends a task."""
        with self._celery.connection_for_write() as connection:
            of_broker = (*connection.connection_errors, *connection.channel_errors)
        of_backend = getattr(self._celery.backend, "connection_errors", ())
        return (OperationalError, ConnectionError, TimeoutError, *of_broker, *of_backend)

    def _retry(self, reason: str) -> Retry:
        self.failed_at, self.is_failing = time.time(), True
        return Retry(f"the broker has not taken the task: {reason}")


def _note_route(sender: str, routing_key: str, declare: Any = None, headers: Any = None, **_: Any) -> None:
    if (outcome := publication.get()) and sender == outcome.task:
        # Celery declares the default queue also for a message that an exchange routes to another one.
        queues = [queue.name for queue in declare or () if routing_key in (queue.name, queue.routing_key)]
        outcome.queue = queues[0] if queues else None
        if eta := (headers or {}).get("eta"):
            outcome.eta = datetime.fromisoformat(eta.replace("Z", "+00:00")).timestamp()


def _note_acceptance(sender: str, **_: Any) -> None:
    if (outcome := publication.get()) and sender == outcome.task:
        outcome.is_accepted = True


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def _describe(error: object) -> str:
    return f"{type(error).__name__}: {error}"
