"""Finds out whether sent tasks make progress. A result backend has no state for a task until a worker stores one."""

from __future__ import annotations

import inspect
import logging
import math
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from celery import states

from .message import Sent

logger = logging.getLogger("campanile")

TICK = 1.0
"""Seconds between two looks at the queues in which tasks can wait."""
SURVEY_INTERVAL, IDLE_INTERVAL = 5.0, 15.0
"""Seconds between two broadcasts to the workers: while tasks wait, and while none do."""
REPLY_TIMEOUT = 2.0
REMEMBERED = 3600.0
"""Seconds for which a silent worker is known."""
MAX_QUERIED = 1000
"""Tasks in one question to the workers, the oldest first."""


@dataclass(eq=False)
class _Worker:
    """One run of a worker process."""

    name: str
    pid: object
    is_solo: bool
    """Such a worker does not reply while it runs a task."""
    uptime: float = 0.0
    seen_at: float = 0.0
    queues: set[str] = field(default_factory=set)


@dataclass
class Progress:
    """What is known of a sent task. The monitor writes all fields but `state`."""

    sent: Sent
    state: str = states.PENDING
    is_consumed: bool = False
    """True if workers have taken tasks from its queue since it was sent."""
    stall: str | None = None
    """Why it makes no progress."""
    is_missing: bool = False
    """True if it is stalled because it has left its queue, and no worker has it."""
    has_left_queue: bool = False
    holder: _Worker | None = None
    absences: int = 0
    """Surveys in a row in which all workers that can have taken it have denied that they have it."""

    @property
    def has_vanished(self) -> bool:
        """True if it has ended in a worker that is still alive."""
        return self.absences >= 2


@dataclass(frozen=True)
class _Queue:
    messages: int
    consumers: int | None
    """Only AMQP brokers know them."""
    measured_at: float
    shrank_at: float


class WorkerMonitor:
    """Asks the broker for the length of queues, and the workers for their queues and tasks, like `celery inspect`."""

    def __init__(self, celery: Any, tasks: Callable[[], Sequence[Progress]], stop: threading.Event) -> None:
        self._celery = celery
        self._tasks = tasks
        self._stop = stop
        self._began = time.time()
        self._surveyed_at = -math.inf
        self._workers: list[_Worker] = []
        self._queues: dict[str, _Queue] = {}
        self._has_warned = False

    def run(self) -> None:
        """Updates the progress of the tasks until the stop."""
        self._celery.set_current()
        while not self._stop.is_set():
            try:
                with self._celery.connection_for_write() as connection:
                    connection.ensure_connection(max_retries=0)
                    while not self._stop.is_set():
                        self._update(connection)
                        self._stop.wait(TICK)
            except Exception as error:
                for task in self._tasks():
                    task.absences, task.is_missing = 0, False
                    task.stall = f"the broker does not answer: {type(error).__name__}: {error}"
                self._stop.wait(TICK)

    def _update(self, connection: Any) -> None:
        now = time.time()
        tasks = [task for task in self._tasks() if task.sent.queue]
        self._queues = {name: self._measure(connection, name) for name in {str(task.sent.queue) for task in tasks}}
        for task in tasks:
            queue = self._queues[str(task.sent.queue)]
            task.has_left_queue |= not queue.messages or task.state not in (states.PENDING, states.RETRY)
            task.is_consumed |= task.has_left_queue or queue.shrank_at > task.sent.at
        # Most tasks end within a second.
        waiting = [task for task in tasks if task.sent.at < now - TICK]
        if now - self._surveyed_at < (SURVEY_INTERVAL if waiting else IDLE_INTERVAL):
            return
        self._surveyed_at = now
        queried = waiting[:MAX_QUERIED]
        holders = self._survey(connection, [task.sent.id for task in queried], now)
        for task in self._tasks():
            if not task.sent.queue or task.sent.at >= now - TICK:
                task.stall = None
        for place, task in enumerate(waiting):
            self._assess(task, holders if place < MAX_QUERIED else None)

    def _measure(self, connection: Any, name: str) -> _Queue:
        channel, now = connection.default_channel, time.time()
        messages, consumers = 0, None
        # Such a transport emulates AMQP. Its `queue_declare` fails for an empty queue, and reports no consumers.
        if hasattr(channel, "_size"):
            messages = channel._size(name)
        else:
            with suppress(*connection.channel_errors), connection.channel() as own:
                _, messages, consumers = own.queue_declare(name, passive=True)
        before = self._queues.get(name, _Queue(0, None, now, -math.inf))
        return _Queue(messages, consumers, now, before.measured_at if messages < before.messages else before.shrank_at)

    def _survey(self, connection: Any, task_ids: list[str], now: float) -> Mapping[str, _Worker] | None:
        """Updates the workers. Returns the one that has each task, or `None` without remote control."""
        if not (self._celery.conf.worker_enable_remote_control and connection.supports_exchange_type("fanout")):
            return None
        try:
            alive = {name: self._note(name, stats, now) for name, stats in self._ask(connection, "stats").items()}
            if alive and (task_ids or not all(worker.queues for worker in alive.values())):
                for name, queues in self._ask(connection, "active_queues", list(alive)).items():
                    alive[name].queues = {queue["name"] for queue in queues}
            held = self._ask(connection, "query_task", list(alive), ids=task_ids) if alive and task_ids else {}
        except connection.connection_errors:
            raise
        except Exception as error:
            if not self._has_warned:
                logger.warning("the workers cannot be inspected: %r", error)
            self._has_warned = True
            return None
        for name, worker in alive.items():
            if name in held or not task_ids:
                worker.seen_at = now
        self._workers = [worker for worker in self._workers if worker.seen_at > now - REMEMBERED]
        return {task_id: alive[name] for name, tasks in held.items() for task_id in tasks}

    def _ask(self, connection: Any, command: str, workers: list[str] | None = None, **arguments: Any) -> dict[str, Any]:
        control = self._celery.control
        replies = control.broadcast(command, arguments, workers, connection, reply=True, timeout=REPLY_TIMEOUT)
        # Kombu would keep late replies for ever.
        control.mailbox.unclaimed.clear()
        return {name: value for reply in replies or () for name, value in reply.items()}

    def _note(self, name: str, stats: Mapping[str, Any], now: float) -> _Worker:
        uptime, worker = stats.get("uptime", 0), None
        for known in self._workers:
            if known.name == name and known.pid == stats.get("pid") and known.uptime <= uptime:
                worker = known
            elif known.name == name and known.seen_at < now - uptime:
                # The worker has restarted, so its earlier run is not just busy.
                known.pid, known.is_solo = None, False
        if not worker:
            is_solo = "solo" in str(stats.get("pool", {}).get("implementation"))
            self._workers.append(worker := _Worker(name, stats.get("pid"), is_solo, seen_at=now - TICK))
        worker.uptime = uptime
        return worker

    def _assess(self, task: Progress, holders: Mapping[str, _Worker] | None) -> None:
        absences, stall, is_missing = 0, None, False
        queue, now = self._queues[str(task.sent.queue)], self._surveyed_at
        workers = [worker for worker in self._workers if task.sent.queue in worker.queues]
        is_served = queue.consumers or queue.shrank_at > now - IDLE_INTERVAL or any(w.seen_at == now for w in workers)
        no_worker = f"no worker takes tasks from the queue {task.sent.queue}"
        # These can have taken the task.
        workers = [w for w in workers if w.is_solo or w.seen_at > task.sent.at - 2 * IDLE_INTERVAL]
        silent = [w for w in workers if w.seen_at < now and (task.holder in (None, w) or task.state == states.RETRY)]
        if holders and task.sent.id in holders:
            task.holder, task.has_left_queue, task.is_consumed = holders[task.sent.id], True, True
        elif not task.has_left_queue:
            stall = None if is_served else no_worker
        elif holders is None or not workers or any(worker.is_solo for worker in silent):
            stall = no_worker if queue.consumers == 0 else None
        elif self._can_be_hidden(task) or (silent and queue.messages):
            # A worker that stops returns the tasks that it has not started to the queue.
            stall = None if is_served else no_worker
        elif silent:
            stall, is_missing = f"the worker {silent[0].name} does not reply, and no other one has the task", True
        elif task.sent.at < self._began and not task.holder:
            stall, is_missing = "no worker has the task, and it has no result", True
        else:
            absences = task.absences + 1
        task.absences, task.stall, task.is_missing = absences, stall, is_missing

    def _can_be_hidden(self, task: Progress) -> bool:
        """Workers do not list a task that waits for a retry or a rate limit, or that has replaced itself by others."""
        if task.state == states.RETRY or not (definition := self._celery.tasks.get(task.sent.task)):
            return True
        code = getattr(inspect.unwrap(definition.run), "__code__", None)
        return bool(definition.rate_limit or (inspect.ismethod(definition.run) and code and "replace" in code.co_names))
