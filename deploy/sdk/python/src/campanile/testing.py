"""Tests an application without a node.

```python
with InMemory(app) as cluster:
    remind.later("20m", key="order-42")
    assert [result.outcome for result in cluster.advance("20m")] == ["succeeded"]
```
"""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timezone
from itertools import count
from typing import Any

from .application import Campanile
from .checkpoint import as_checkpoint
from .job import Job
from .job_logging import logs_captured
from .memory_client import MemoryClient, check_name
from .payload import dumps
from .run_job import EventLoop, JobRun
from .schedule import full_name
from .task import Task
from .timer import Delay, Timer, read_delay

MAX_FIRINGS = 100_000
"""Timers that one `advance` runs. A task can set its own timer again without a delay."""


@dataclass(frozen=True)
class Result:
    """The end of one call of a function."""

    job: Job
    outcome: str
    """`succeeded`, `failed`, `retry` or `cancelled`."""
    output: str
    error: str


class InMemory:
    """Replaces the cluster of an application within a `with` block.

    Timers wait in memory until `advance` runs them. `app.schedules` can create, put, get, list and delete, but these
    schedules have no scheduled times. `run` and `running` of the application take no jobs, and are healthy. Each
    function is called once: there are no retries, deadlines or overlap rules. A name that a node would refuse raises
    the same `ApiError`, which for a declared job or task happens at the start of the block.
    """

    def __init__(self, app: Campanile, *, now: datetime | None = None) -> None:
        self._app = app
        self._client = MemoryClient(app._schedules, now or datetime.now(timezone.utc))
        self._firings = count(1)

    def __enter__(self) -> InMemory:
        for name in self._app._schedules:
            check_name(*name.split("/", 1), pointer=name)
        self._real_client, self._app.client = self._app.client, self._client
        return self

    def __exit__(self, *_: object) -> None:
        self._app.client = self._real_client

    @property
    def now(self) -> datetime:
        """The time of the timers. Only `advance` changes it."""
        return self._client.now

    @property
    def jobs(self) -> Mapping[str, Mapping[str, Any]]:
        """The definitions of the declared jobs and tasks, by `namespace/name`."""
        return dict(self._app._schedules)

    def timers(self, task: Task | None = None) -> list[Timer]:
        """Returns the timers that wait, by time: those of one task, or all."""
        return self._client.waiting(task.name if task else None)

    def advance(self, duration: Delay) -> list[Result]:
        """Moves the time forward, and runs the timers that become due in their order, also those that these set."""
        with closing(self._event_loop()) as event_loop:
            return self._advance(duration, event_loop)

    def run(self, task: Task | str, payload: Any = None, *, checkpoint: Any = None) -> Result:
        """Runs a task, or the job or schedule with this name. `checkpoint` is that of an earlier attempt."""
        with closing(self._event_loop()) as event_loop:
            return self._run(self._name(task), payload, None, event_loop, checkpoint)

    async def advance_async(self, duration: Delay) -> list[Result]:
        """Is `advance` for an event loop, on which async functions then run."""
        return await asyncio.to_thread(self._advance, duration, EventLoop(asyncio.get_running_loop()))

    async def run_async(self, task: Task | str, payload: Any = None, *, checkpoint: Any = None) -> Result:
        """Is `run` for an event loop, on which an async function then runs."""
        event_loop = EventLoop(asyncio.get_running_loop())
        return await asyncio.to_thread(self._run, self._name(task), payload, None, event_loop, checkpoint)

    def _name(self, task: Task | str) -> str:
        return task.name if isinstance(task, Task) else full_name(task, self._app.namespace)

    def _event_loop(self) -> EventLoop:
        """Returns the loop of `app.running()`, as in production, or else a new one."""
        running = self._app._event_loop
        if running and running.thread is threading.current_thread():
            raise RuntimeError("this call would block the loop of the application; use the form with `_async`")
        return EventLoop(running.loop if running else None)

    def _advance(self, duration: Delay, event_loop: EventLoop) -> list[Result]:
        end = self.now + read_delay(duration)
        results: list[Result] = []
        while due := self._client.take_due(end):
            if len(results) == MAX_FIRINGS:
                raise RuntimeError(f"more than {MAX_FIRINGS} timers were due; advance by less, or use longer delays")
            name, timer = due
            results.append(self._run(name, timer.payload, timer.key, event_loop))
        return results

    def _run(self, name: str, payload: Any, timer: str | None, event_loop: EventLoop, checkpoint: Any = None) -> Result:
        if not (schedule := self._client.schedules.get(name)):
            raise ValueError(f"there is no job, task or schedule {name}; use one of {sorted(self._client.schedules)}")
        job = Job(
            payload=json.loads(dumps(schedule["payload"] if payload is None else payload)),
            schedule=name,
            scheduled_at=self.now,
            firing=f"frg_test{next(self._firings)}",
            kind="timer" if timer else "manual",
            labels=schedule["labels"],
            timer=timer,
            checkpoint=None if checkpoint is None else as_checkpoint(checkpoint),
            last_success=self._client.last_successes.get(name),
            time_zone=_time_zone(schedule),
        )
        function = self._app._functions[schedule["target"]["queue"].get("handler", name)]
        with logs_captured(self._app.capture_logs):
            outcome = JobRun(function, job, event_loop, self._app._hooks).run()
        if outcome.name == "succeeded" and not timer:
            self._client.last_successes[name] = job.scheduled_at
        return Result(job, outcome.name, job.output.text(), outcome.error)


def _time_zone(schedule: Mapping[str, Any]) -> str:
    """Returns the first zone other than UTC, as a node does."""
    specs = [*schedule["specs"], schedule.get("period") or {}]
    zones = (spec.get("time_zone") for spec in specs)
    return next((zone for zone in zones if zone and zone != "UTC"), "UTC")
