"""An application whose functions are scheduled jobs."""

from __future__ import annotations

import inspect
import logging
import signal
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, TypeVar, cast

from .client import ApiError, Client
from .job import Job
from .run_job import EventLoop
from .schedule import CatchUp, Duration, Overlap, RetryPolicy, definition, full_name
from .worker import QueueWorker

logger = logging.getLogger("campanile")

Function = TypeVar("Function", bound=Callable[[], object] | Callable[[Job], object])


@dataclass(frozen=True)
class Changes:
    """What `Campanile.apply` changed. Each schedule is listed as `namespace/name`."""

    created: list[str]
    changed: list[str]
    unchanged: list[str]
    pruned: list[str]
    """Schedules that were deleted, because the application does not declare them anymore."""


class Campanile:
    """An application. Declare its jobs with `job`, then call `run`.

    `name` identifies the application in the cluster: its schedules have the label `application` with this value, and
    its queue has this name. `endpoints`, `token` and `ssl_context` are those of `Client`. `concurrency` is the number
    of jobs of one queue that run at the same time in this process. If the process dies, its jobs start again after
    `ttl` seconds, from 1 to 3600. With `namespaces`, this process gets only the jobs of these namespaces.
    """

    def __init__(
        self,
        name: str,
        endpoints: Sequence[str] | None = None,
        token: str | None = None,
        *,
        ssl_context: ssl.SSLContext | None = None,
        concurrency: int = 10,
        ttl: float = 60.0,
        namespaces: Sequence[str] = (),
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}, but must be at least 1")
        self.name = name
        self.concurrency = concurrency
        self.ttl = ttl
        self.namespaces = namespaces
        self.client = Client(endpoints, token, ssl_context)
        self._schedules: dict[str, dict[str, Any]] = {}
        self._functions: dict[str, Callable[[Job], object]] = {}
        self._stop = threading.Event()

    def job(
        self,
        *,
        cron: str | None = None,
        time_zone: str | None = None,
        every: Duration | None = None,
        at: datetime | None = None,
        name: str | None = None,
        payload: Any = None,
        overlap: Overlap | None = None,
        retry: RetryPolicy | None = None,
        deadline: Duration | None = None,
        catch_up: CatchUp | None = None,
        queue: str | None = None,
        priority: int = 0,
        labels: Mapping[str, str] | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> Callable[[Function], Function]:
        """Returns a decorator that declares a function as a job. The function itself does not change.

        The function takes the `Job`, or nothing. It can be `async`. If it returns something other than `None`, that is
        added to the output of the run. After an exception the run is tried again while attempts are left. `Failed`
        ends it at once, and `Retry` sets the shortest wait.

        Args:
            cron: a cron pattern, such as `0 3 * * *`.
            time_zone: the IANA time zone of the pattern. The default is UTC.
            every: an interval of at least one second.
            at: a single time.
            name: the name of the schedule, such as `report` or `billing/report`. The default is that of the function.
            payload: any JSON, up to 64 KiB. The function gets it as `job.payload`.
            overlap: what happens at a scheduled time while another run of the job is active. The default is `allow`.
            retry: the attempts after errors. The default is 5 attempts.
            deadline: the limit for a run with all its attempts.
            catch_up: what happens to scheduled times that were missed while the cluster was down.
            queue: the queue from which workers take the runs. The default is the name of the application.
            priority: -100 to 100. Runs with a higher priority start first.
            labels: labels to filter schedules by.
            more: any other fields of a schedule in the HTTP API, such as `{"pause_after_failures": 3}`.
        """

        def declare(function: Function) -> Function:
            job_name = full_name(name or getattr(function, "__name__", ""))
            if job_name in self._functions:
                raise ValueError(f"two jobs have the name {job_name}")
            summary = (inspect.getdoc(function) or "").partition("\n")[0]
            fields = {"cron": cron, "time_zone": time_zone, "every": every, "at": at, "payload": payload}
            fields |= {"overlap": overlap, "retry": retry, "deadline": deadline, "catch_up": catch_up}
            fields |= {"labels": labels, "description": summary or None, **(more or {})}
            self._schedules[job_name] = definition(job_name, self.name, queue or self.name, priority, **fields)
            self._functions[job_name] = _with_job(function)
            return function

        return declare

    def apply(self, *, dry_run: bool = False, timeout: float = 60.0) -> Changes:
        """Stores the declared jobs in the cluster, all or none.

        Deletes schedules that have the label of this application and are not declared anymore. Other schedules do not
        change. With `dry_run`, returns the changes without making them.

        Raises:
            ApiError: a schedule is not valid, or the token is wrong.
            UnavailableError: no node answered within `timeout` seconds.
        """
        self._check_declared()
        names = list(self._schedules)
        body = {
            "schedules": list(self._schedules.values()),
            "prune_label": {"application": self.name},
            "dry_run": dry_run,
        }
        try:
            answer = self.client.request("POST", "/v1/apply", body, timeout)
        except ApiError as error:
            errors = [replace(field, pointer=_with_name(field.pointer, names)) for field in error.errors]
            raise ApiError(error.status, error.code, error.detail, errors) from None
        for warning in answer["warnings"]:
            logger.warning("%s: %s", _with_name(warning["pointer"], names), warning["message"])
        changes = Changes(answer["created"], answer["changed"], answer["unchanged"], answer["pruned"])
        logger.info("application %s: %s", self.name, changes)
        return changes

    def work(self, *queues: str) -> None:
        """Runs jobs until `stop` is called or the process gets SIGTERM or SIGINT. Then waits for the running jobs.

        A second signal ends the process at once. The default for `queues` is the queues of all declared jobs.

        Raises:
            ApiError: the cluster rejected a request of the worker, for example because the token is wrong.
        """
        self._check_declared()
        queues = queues or tuple({job["target"]["queue"]["name"] for job in self._schedules.values()})
        event_loop = EventLoop()
        workers = [
            QueueWorker(
                self.client, queue, self.namespaces, self._functions, self.concurrency, self.ttl, event_loop, self._stop
            )
            for queue in queues
        ]
        threads = [threading.Thread(target=worker.run, daemon=True) for worker in workers]
        with _stop_on_signals(self.stop):
            for thread in threads:
                thread.start()
            # This thread must not wait for `_stop`, because the signal handler runs in it and sets `_stop`.
            for thread in threads:
                thread.join()
        event_loop.close()
        for failed in workers:
            if failed.error:
                raise failed.error

    def run(self) -> None:
        """Stores the jobs with `apply`, then runs them with `work`."""
        self.apply()
        self.work()

    def stop(self) -> None:
        """Makes `work` and `run` return after the running jobs have ended. It can be called from any thread."""
        self._stop.set()

    def _check_declared(self) -> None:
        # Without this check, a missing import would delete all jobs of the application.
        if not self._schedules:
            raise ValueError("no jobs are declared; import the modules that declare them")


def _with_job(function: Callable[..., object]) -> Callable[[Job], object]:
    """Returns a function that takes a job. Functions without required parameters are called without it."""
    parameters = inspect.signature(function).parameters.values()
    if any(parameter.default is parameter.empty for parameter in parameters):
        return cast(Callable[[Job], object], function)
    return lambda _: function()


def _with_name(pointer: str, names: list[str]) -> str:
    """Replaces the index in a pointer such as `/schedules/0/specs/0/cron` with the name of the job."""
    parts = pointer.removeprefix("/schedules").split("/", 2)
    if len(parts) > 1 and parts[1].isdigit() and int(parts[1]) < len(names):
        return "/".join([names[int(parts[1])], *parts[2:]])
    return pointer


@contextmanager
def _stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Calls `stop` at the first SIGTERM or SIGINT. The second one has its usual effect."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT)}

    def restore() -> None:
        for number, handler in previous.items():
            signal.signal(number, handler or signal.SIG_DFL)

    def handle(*_: object) -> None:
        restore()
        stop()

    for number in previous:
        signal.signal(number, handle)
    try:
        yield
    finally:
        restore()
