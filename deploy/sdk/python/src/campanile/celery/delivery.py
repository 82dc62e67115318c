"""Runs a firing: sends its task unless an earlier attempt has, records that in the cluster, and starts to watch it."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields, replace
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn

from celery import schedules
from celery.utils.time import maybe_make_aware

from ..client import ApiError, Client, UnavailableError
from ..job import Cancelled, Detached, Failed, Job, Retry
from ..lease_timer import parse_time
from .message import Message, Sent, task_id_of
from .sender import RefusedError, Sender
from .settings import SCHEDULED
from .trace_headers import trace_continued
from .watcher import Watcher

LATE = timedelta(seconds=5)
"""The delay of a timer after which there can have been an outage of the cluster."""
RECORD = "sent: "
"""Starts the line in the output of an attempt that replaces a checkpoint."""
HANDOVER_WITHOUT_RECORD = "beat has stopped; the next attempt waits for the result"
"""The error by which the adapter of format version 6 passes on a task that it has sent."""


class Delivery:
    """Runs the firings of one process."""

    def __init__(self, scheduler: Any, client: Client) -> None:
        self._celery = scheduler.app
        self._client = client
        self._sender = Sender(scheduler)
        self.watcher = Watcher(scheduler.app, client)

    def deliver(self, job: Job, prepare: Callable[[], Message], on_sent: Callable[[], None] | None = None) -> NoReturn:
        """Is the function of a job. `prepare` is called only if the task is still to be sent."""
        has_checkpoint = job.checkpoint is not None
        if sent := _read_sent(job.checkpoint) if has_checkpoint else self._find_record(job):
            job.log(f"task {sent.task or ''}[{sent.id}]\nan earlier attempt has sent it")
            if not has_checkpoint:
                job.log(_record(sent))
        else:
            sent = self._send(job, prepare())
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
        if message.entry and job.kind in SCHEDULED:
            message = self._with_fixed_expiry(message, job.scheduled_at)
        try:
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

    def _with_fixed_expiry(self, message: Message, scheduled_at: datetime) -> Message:
        expires = message.options.get("expires", getattr(self._celery.tasks.get(message.task), "expires", None))
        if not isinstance(expires, int | float):
            return message
        return replace(message, options={**message.options, "expires": scheduled_at + timedelta(seconds=expires)})

    def _check(self, job: Job, message: Message) -> None:
        """Raises if the task must not be sent anymore."""
        job.check()
        if not message.entry or job.kind not in SCHEDULED:
            return
        was_held_up = job.attempt > 1 or self._sender.failed_at > job.scheduled_at.timestamp()
        if was_held_up and message.repeats and _has_newer_time(message.entry.schedule, job.scheduled_at):
            # A cancelled firing does not count for the health, which must be red for as long as the broker is down.
            if self._sender.is_failing:
                raise Failed("not sent: the broker has not taken the task before the next scheduled time")
            raise RefusedError("a newer scheduled time runs in its place")
        expires = message.options.get("expires")
        if isinstance(expires, datetime) and maybe_make_aware(expires) <= datetime.now(timezone.utc):
            raise Failed("not sent: the task has expired")

    def _save(self, job: Job, sent: Sent) -> None:
        """Records the send in the checkpoint, or else in the report of this attempt, which any cluster stores."""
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


def _has_newer_time(schedule: Any, scheduled_at: datetime) -> bool:
    if isinstance(schedule, schedules.crontab):
        return bool(schedule.remaining_estimate(scheduled_at.astimezone(schedule.tz)) <= timedelta(0))
    return bool(scheduled_at + schedule.run_every <= datetime.now(timezone.utc))
