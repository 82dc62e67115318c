"""Keeps the job of an exclusive lease from running beside itself in this process.

A function can outlast its lease, and the cluster may then lease the same schedule to this process again. That lease
never starts, even after the function has returned, because its last success can be outdated by then.
"""

from __future__ import annotations

import threading
import time

from .fork import reset_after_fork
from .job import Job
from .run_job import JobRun

STOP_TIMEOUT = 30.0
"""Seconds after the request to stop at which a function counts as hung."""
CHECK_INTERVAL = 0.05
"""Seconds between two looks at the earlier function."""


class Execution:
    """The call of a function for an exclusive lease. It occupies its schedule from the arrival of that lease."""

    def __init__(self, job: Job, run: JobRun) -> None:
        self._is_finished = False
        self._schedule = job.schedule
        self._firing = job.firing
        self._run = run

    def claim(self) -> Execution | None:
        """Occupies the schedule, or else returns the execution that does."""
        first = _executing.setdefault(self._schedule, self)
        return None if first is self else first

    def release(self) -> None:
        """Frees the schedule, because the function has returned or will never start."""
        if self._is_executing():
            del _executing[self._schedule]

    def finish(self) -> None:
        """Lets the leases that wait go back, because the report has been sent or given up."""
        self.release()
        self._is_finished = True

    def wait_for_end(self, cancelled: threading.Event, shutdown: threading.Event) -> str | None:
        """Waits on behalf of a later lease, until the function has returned and is reported, or an event is set.

        The caller must then give its lease back. If the function hangs, returns the error for a refusal instead.
        """
        while not (self._is_finished or cancelled.is_set() or shutdown.is_set()):
            if self._is_executing() and time.monotonic() - self._run.stopped_at >= STOP_TIMEOUT:
                problem = f"still runs {self._firing}, {STOP_TIMEOUT:g} seconds after it was asked to stop"
                return f"this process {problem}; make the function call job.check(), or restart the process"
            cancelled.wait(CHECK_INTERVAL)
        return None

    def _is_executing(self) -> bool:
        return _executing.get(self._schedule) is self


class _Executions(dict[str, Execution]):
    def _after_fork(self) -> None:
        """Forgets the functions of the parent, whose threads the child does not have."""
        self.clear()


_executing = _Executions()
"""The functions that have not returned, by `namespace/name`. It needs no lock, because `setdefault` is atomic."""
reset_after_fork(_executing)
