"""What a job function gets, and how it ends."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

from .awaitable import awaitable
from .checkpoint import as_checkpoint
from .lease_timer import parse_time
from .output import JobOutput
from .timer import Delay, read_delay

if TYPE_CHECKING:
    from .lease import Lease

NO_DEADLINE = datetime(9999, 12, 31, 23, 59, 59, tzinfo=timezone.utc)


class Failed(Exception):  # noqa: N818
    """Ends the run as failed. It is not tried again."""


class Retry(Exception):  # noqa: N818
    """Asks for another attempt, after `delay` at the earliest. Attempts are limited by `retry` of the job.

    `delay` is a timedelta, seconds, or a text such as `"10m"`. The cluster counts more than an hour as one hour.
    A job with the preset `cron` and no `retry` gets another attempt only if there is a `delay`, which can be zero.
    """

    def __init__(self, reason: str, delay: Delay | None = None) -> None:
        super().__init__(reason)
        self.delay = delay if delay is None or isinstance(delay, timedelta) else read_delay(delay)


class Cancelled(Exception):  # noqa: N818
    """Ends the run as cancelled. `Job.check` raises it."""


class Detached(Exception):  # noqa: N818
    """Frees the thread and the slot of a job whose attempt continues. `owner` must renew and settle the lease."""

    def __init__(self, owner: Callable[[Lease], None]) -> None:
        super().__init__()
        self.owner = owner


class StopEvent(threading.Event):
    """Remembers whether anyone has seen it set. Otherwise a function that returns cannot have ended early."""

    was_noticed = False

    def is_set(self) -> bool:
        """Returns true if the job must stop."""
        is_set = super().is_set()
        if is_set:
            self.was_noticed = True
        return is_set

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the job must stop, and returns false after the timeout."""
        return super().wait(timeout) and self.is_set()


@dataclass(frozen=True)
class Job:
    """One attempt of a run. To test a function, call it with `Job(payload=...)`."""

    payload: Any = None
    """The payload of the timer, or else of the schedule."""
    schedule: str = "default/test"
    """The name of the schedule, with its namespace."""
    scheduled_at: datetime = field(default_factory=lambda: datetime.now(timezone.utc))
    """The time for which the run was scheduled. It is the same in each attempt."""
    firing: str = "frg_test"
    """The id of the run. It is the same in each attempt, so you can use it as an idempotency key."""
    attempt: int = 1
    fencing_token: int = 1
    """A number that grows with each attempt of the schedule, so that other systems can reject writes of older attempts.

    Compare it per `firing`, because timers and triggers run concurrently. To compare it per resource, the schedule
    needs a concurrency key, or an `overlap` other than `auto` and `allow`.
    """
    kind: str = "scheduled"
    """Why it runs, such as `scheduled`, `catch_up`, `timer`, `manual` or `backfill`."""
    deadline: datetime = NO_DEADLINE
    """The time at which the job must end. It is in the year 9999 if the run has no deadline."""
    labels: Mapping[str, str] = field(default_factory=dict)
    traceparent: str = ""
    """The W3C trace context of the attempt."""
    cancelled: StopEvent = field(default_factory=StopEvent, repr=False, compare=False)
    """Set when the job must stop: the firing was cancelled, its deadline is near, or another worker may have it."""
    output: JobOutput = field(default_factory=JobOutput, repr=False, compare=False)
    timer: str | None = None
    """The key of the timer that has fired."""
    period: tuple[datetime, datetime] | None = None
    """The start and the end of the day, or of another period, that it runs for if its schedule has `after`."""
    checkpoint: Any = field(default=None, compare=False)
    """The last value that this attempt or an earlier one of the run gave to `save_checkpoint`, or `None`."""
    inherits_trace: bool = False
    """True if `traceparent` is that of the request that set the timer or trigger."""
    last_success: datetime | None = None
    """The latest `scheduled_at` of the schedule's successful runs, or `None`. It is the same in each attempt.

    An incremental job processes the span from there to its own `scheduled_at`. In a backfill, it can be the later time.
    """
    time_zone: str = "UTC"
    """The IANA time zone of the schedule, for `job.scheduled_at.astimezone(ZoneInfo(job.time_zone))`."""
    _lease: Lease | None = field(default=None, init=False, repr=False, compare=False)

    def log(self, text: object) -> None:
        """Adds a line to the output of the run, which can be read while the job runs.

        The cluster keeps the first and the last 64 KiB.
        """
        self.output.write(f"{text}\n")

    def check(self) -> None:
        """Raises `Cancelled` if the job must stop. Call it wherever the job can end early."""
        if self.cancelled.is_set():
            raise Cancelled("the job was asked to stop")

    def save_checkpoint(self, value: object) -> None:
        """Stores the progress of the run, which later attempts get as `checkpoint`. Returns when it is replicated.

        Raises:
            ValueError: the value is `None`, is not JSON, or has more than 2,048 bytes as JSON.
            Cancelled: the lease is lost, so another attempt may run.
            UnavailableError: no node answered before the lease ended. The value may be stored.
        """
        checkpoint = as_checkpoint(value)
        if self._lease and not self._lease.save_checkpoint(checkpoint):
            self.cancelled.was_noticed = True
            raise Cancelled("the checkpoint was not saved, because the lease is lost")
        object.__setattr__(self, "checkpoint", checkpoint)

    save_checkpoint_async = awaitable(save_checkpoint)

    def _attach(self, lease: Lease) -> None:
        object.__setattr__(self, "_lease", lease)


def read_job(leased: Mapping[str, Any]) -> Job:
    """Creates the job of a lease that a node has granted."""
    period = leased.get("period")
    last_success = leased.get("last_success")
    return Job(
        payload=leased.get("payload"),
        schedule=leased["schedule"],
        scheduled_at=parse_time(leased["scheduled_at"]),
        firing=leased["firing"],
        attempt=leased["attempt"],
        fencing_token=leased["fencing_token"],
        kind=leased["kind"],
        deadline=parse_time(leased["deadline"]),
        labels=leased.get("labels") or {},
        traceparent=leased.get("traceparent") or "",
        timer=leased.get("timer"),
        period=(parse_time(period["from"]), parse_time(period["until"])) if period else None,
        checkpoint=leased.get("checkpoint"),
        inherits_trace=bool(leased.get("inherits_trace")),
        last_success=parse_time(last_success) if last_success else None,
        time_zone=leased.get("time_zone") or "UTC",
    )
