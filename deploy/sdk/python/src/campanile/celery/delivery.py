"""Runs a firing: sends its task unless an earlier attempt has, records that in the cluster, and starts to watch it."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn

from ..client import ApiError, Client, UnavailableError
from ..connection import Connection
from ..job import Cancelled, Detached, Failed, Job, Retry
from ..lease_timer import parse_time
from .last_runs import recent_firings
from .message import Message, Sent, task_id_of
from .sender import RefusedError, Sender
from .settings import is_scheduled
from .trace_headers import trace_continued
from .watcher import Watcher

LATE = timedelta(seconds=5)
"""The delay of a timer after which there can have been an outage of the cluster."""
TIMEOUT = 5.0
"""Seconds for reading the other firings of a schedule."""
RECORD = "sent: "
"""Starts the line in the output of an attempt that replaces a checkpoint."""
HANDOVER_WITHOUT_RECORD = "beat has stopped; the next attempt waits for the result"
"""The error by which the adapter of format version 6 passes on a task that it has sent."""


class Delivery:
    """Runs the firings of one process."""

    def __init__(self, scheduler: Any, client: Client) -> None:
        self._client = client
        self._sender = Sender(scheduler)
        self.watcher = Watcher(scheduler.app, client)
        self.sent_at: dict[str, datetime] = {}
        """When this process has last sent the task of a repeating entry, by the name of its schedule."""

    def deliver(self, job: Job, prepare: Callable[[], Message], on_sent: Callable[[], None] | None = None) -> NoReturn:
        """Is the function of a job. `prepare` is called only if the task is still to be sent."""
        has_checkpoint = job.checkpoint is not None
        if sent := _read_sent(job.checkpoint) if has_checkpoint else self._find_record(job):
            job.log(f"task {sent.task or ''}[{sent.id}]\nan earlier attempt has sent it")
            if not has_checkpoint:
                job.log(_record(sent))
        else:
            sent = self._send(job, message := prepare())
            if message.repeats and is_scheduled(job):
                self.sent_at[job.schedule.partition("/")[2]] = max(datetime.now(timezone.utc), job.scheduled_at)
            if on_sent:
                on_sent()
            self._save(job, sent)
        raise Detached(lambda lease: self.watcher.watch(job, lease, sent))

    def _send(self, job: Job, message: Message) -> Sent:
        job.log(f"task {message.task}[{message.id}]")
        if job.kind == "rerun" and not message.entry:
            # A timer keeps its task id, which has the result of the run before.
            self.watcher.forget(message.id)
        elif self._has_reached_worker(job, message):
            job.log("a worker has it already")
            return Sent(message.id, time.time(), message.task)
        try:
            if message.entry and self._is_duplicate(job):
                raise RefusedError("another copy of beat has started this run")
            self._check(job, message)
            with trace_continued(message.options.get("headers") or {}):
                return self._sender.send(message, lambda: self._check(job, message))
        except RefusedError as refusal:
            job.log(f"not sent: {refusal}")
            raise Cancelled from None

    def _has_reached_worker(self, job: Job, message: Message) -> bool:
        """Finds a task whose sender died before the checkpoint, or whose caller gave it to Celery in an outage."""
        is_late_timer = job.kind == "timer" and datetime.now(timezone.utc) - job.scheduled_at > LATE
        is_in_doubt = (job.attempt > 1 or is_late_timer) and message.has_own_id
        return is_in_doubt and not self._sender.why_no_result(message) and self.watcher.has_state(message.id)

    def _is_duplicate(self, job: Job) -> bool:
        """Copies of beat with different tokens share no idempotency keys, so each can set the timer for one run."""
        if not (job.timer and is_scheduled(job)):
            return False
        same = [firing for firing in self._recent_firings(job) if firing.get("timer") == job.timer]
        return any(parse_time(firing["scheduled_at"]) < job.scheduled_at for firing in same)

    def _has_newer_run(self, job: Job) -> bool:
        others = [firing for firing in self._recent_firings(job) if not job.timer or firing.get("timer") != job.timer]
        return any(parse_time(firing["scheduled_at"]) > job.scheduled_at for firing in others)

    def _recent_firings(self, job: Job) -> list[Any]:
        return recent_firings(Connection(self._client, TIMEOUT), job.schedule)

    def _check(self, job: Job, message: Message) -> None:
        """Raises if the task must not be sent anymore."""
        job.check()
        if not message.entry or not is_scheduled(job):
            return
        was_held_up = job.attempt > 1 or self._sender.failed_at > job.scheduled_at.timestamp()
        if was_held_up and message.repeats and self._has_newer_run(job):
            # A cancelled firing does not count for the health, which must be red for as long as the broker is down.
            if self._sender.is_failing:
                raise Failed("not sent: the broker has not taken the task before the next scheduled time")
            raise RefusedError("a newer scheduled time runs in its place")

    def _save(self, job: Job, sent: Sent) -> None:
        """Records the send in the checkpoint, or else in the report of this attempt."""
        self.watcher.prepare(job)
        while True:
            try:
                return job.save_checkpoint(asdict(sent))
            except UnavailableError:
                if not job.cancelled.is_set():
                    continue
            except (ApiError, ValueError):
                pass
            job.log(_record(sent))
            raise Retry("the task is sent, but the cluster has stored no checkpoint; the next attempt watches the task")

    def _find_record(self, job: Job) -> Sent | None:
        """Returns the send that an earlier attempt has reported without a checkpoint."""
        if job.attempt == 1:
            return None
        for attempt in reversed(self._client.request("GET", f"/v1/firings/{job.firing}")["attempts"]):
            for line in (attempt.get("output") or "").splitlines():
                if line.startswith(RECORD):
                    return _read_sent(json.loads(line.removeprefix(RECORD)))
            if attempt.get("error") == HANDOVER_WITHOUT_RECORD:
                return Sent(job.timer or task_id_of(job.firing), parse_time(attempt["started_at"]).timestamp())
        return None


def _record(sent: Sent) -> str:
    return RECORD + json.dumps(asdict(sent))


def _read_sent(value: Mapping[str, Any]) -> Sent:
    return Sent(**{field.name: value[field.name] for field in fields(Sent) if field.name in value})
