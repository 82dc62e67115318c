"""An application whose functions are scheduled jobs."""

from __future__ import annotations

import asyncio
import inspect
import logging
import re
import ssl
import threading
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager, asynccontextmanager
from datetime import datetime
from typing import Any, TypeVar, cast, overload

from .awaitable import awaitable
from .client import Client
from .connection import Connection
from .deployment import Changes, Deployment
from .fork import reset_after_fork, reset_if_forked
from .hooks import AttemptHook, Hooks
from .job import Job
from .job_logging import logs_captured
from .lease_timer import Ttl
from .memory_client import MemoryClient
from .namespaces import ServedNamespaces
from .run_job import EventLoop
from .runtime import Health, Runtime
from .schedule import CatchUp, Duration, Overlap, RetryPolicy, definition, full_name
from .schedules import Schedules
from .signals import stop_on_signals
from .task import Task
from .token_rotation import RotationClient
from .worker import INTERRUPT_GRACE, QueueWorker

logger = logging.getLogger("campanile")

SIGNAL_CHECK = 0.2
"""Seconds after which the main thread handles a signal that the system has delivered to another thread."""

JobFunction = Callable[[], object] | Callable[[Job], object]
Function = TypeVar("Function", bound=JobFunction)
Hook = TypeVar("Hook", bound=AttemptHook)


class Campanile:
    """An application. Declare its functions with `job` and `task`, then call `run`.

    `name` identifies the application in the cluster: its schedules have the label `application` with this value, and
    its queue has this name. `endpoints`, `token` and `ssl_context` are those of `Client`. `concurrency` is the number
    of jobs of one queue that run at the same time in this process. If the process dies, its jobs start again after
    `ttl` seconds, from 1 to 3600. With `ttl="auto"`, that time is the age of each job, from 6 to 60 seconds.

    This process gets only the jobs of `namespaces`. `["*"]` means all. The default is `namespace`, those of the
    declared jobs and tasks, and the schedules that the application has created elsewhere.

    `namespace` is that of all names without one. After a stop, jobs that still run after `drain_within` seconds are
    interrupted and tried again elsewhere; by default there is no limit. Calls of tasks and of `schedules` give up after
    `request_timeout` seconds. With `capture_logs`, what a job logs with `logging` is added to its output.
    """

    def __init__(
        self,
        name: str,
        endpoints: Sequence[str] | None = None,
        token: str | None = None,
        *,
        ssl_context: ssl.SSLContext | None = None,
        concurrency: int = 10,
        ttl: Ttl = 60.0,
        namespaces: Sequence[str] = (),
        namespace: str = "default",
        drain_within: float | None = None,
        request_timeout: float = 60.0,
        capture_logs: bool = True,
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}, but must be at least 1")
        self.name = name
        self.concurrency = concurrency
        self.ttl = ttl
        self.namespaces = namespaces
        self.namespace = namespace
        self.drain_within = drain_within
        self.capture_logs = capture_logs
        self._connection = Connection(Client(endpoints, token, ssl_context), request_timeout)
        self._names: set[str] = set()
        """The names and the former names of the declared jobs and tasks, with their namespaces."""
        self.schedules = Schedules(self._connection, namespace, self._names, self._serves)
        """Creates, reads and changes schedules while the application runs."""
        self._schedules: dict[str, dict[str, Any]] = {}
        self._functions: dict[str, Callable[[Job], object]] = {}
        self._hooks = Hooks()
        self._stop = threading.Event()
        self._runtime: Runtime | None = None
        self._event_loop: EventLoop | None = None
        """The loop of async functions while the application runs."""
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """The application does not run in the child until the child starts it."""
        was_stopped, self._stop = self._stop.is_set(), threading.Event()
        if was_stopped:
            self._stop.set()
        self._runtime = self._event_loop = None

    @property
    def client(self) -> Client:
        """The client for any other request of the HTTP API."""
        return self._connection.client

    @client.setter
    def client(self, client: Client) -> None:
        self._connection.client = client

    def job(
        self,
        *,
        cron: str | None = None,
        time_zone: str | None = None,
        every: Duration | None = None,
        at: datetime | None = None,
        fixed_delay: Duration | None = None,
        name: str | None = None,
        formerly: Sequence[str] = (),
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
            fixed_delay: the time from the end of each run to the next, at least one second. The first run is at once.
            name: the name of the schedule, such as `report` or `billing/report`. The default is that of the function.
            formerly: up to 8 earlier names, without the namespace. The job keeps their history and their pause.
            payload: any JSON, up to 64 KiB. The function gets it as `job.payload`. UUIDs, datetimes, dataclasses and
                Pydantic models are converted to JSON.
            overlap: what happens at a scheduled time while another run of the job is active. With the default,
                `auto`, the new run waits. Timers, and triggers with a payload, start immediately.
            retry: the attempts after errors. The default is 20 attempts in about an hour, until the next run is due.
            deadline: the limit for a run with all its attempts.
            catch_up: what happens to scheduled times that were missed in an outage. By default the latest one runs.
            queue: the queue from which workers take the runs. The default is the name of the application.
            priority: -100 to 100. Runs with a higher priority start first.
            labels: labels to filter schedules by.
            more: any other fields of a schedule in the HTTP API, such as `{"pause_after_failures": 3}`.
        """
        former_names = _former_names(formerly)

        def declare(function: Function) -> Function:
            fields = {"cron": cron, "time_zone": time_zone, "every": every, "at": at, "payload": payload}
            fields |= {"fixed_delay": fixed_delay}
            fields |= {"overlap": overlap, "retry": retry, "deadline": deadline, "catch_up": catch_up, **former_names}
            target = {"name": queue or self.name, "priority": priority}
            self._declare(function, name, target, {**fields, "labels": labels, **(more or {})}, is_task=False)
            return function

        return declare

    @overload
    def task(self, function: JobFunction, /) -> Task: ...

    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        formerly: Sequence[str] = (),
        description: str | None = None,
        payload: Any = None,
        overlap: Overlap | None = None,
        retry: RetryPolicy | None = None,
        deadline: Duration | None = None,
        catch_up: CatchUp | None = None,
        queue: str | None = None,
        priority: int = 0,
        labels: Mapping[str, str] | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> Callable[[JobFunction], Task]: ...

    def task(
        self,
        function: JobFunction | None = None,
        /,
        *,
        name: str | None = None,
        formerly: Sequence[str] = (),
        description: str | None = None,
        payload: Any = None,
        overlap: Overlap | None = None,
        retry: RetryPolicy | None = None,
        deadline: Duration | None = None,
        catch_up: CatchUp | None = None,
        queue: str | None = None,
        priority: int = 0,
        labels: Mapping[str, str] | None = None,
        more: Mapping[str, Any] | None = None,
    ) -> Task | Callable[[JobFunction], Task]:
        """Declares a function without a time, as `@app.task` or `@app.task(...)`. Timers and `schedules` run it.

        The parameters are those of `job`. The default `description` is the first line of the docstring.
        `catch_up` is for the schedules that run the task. A timer fires however late it is.

        `formerly` has up to 8 earlier names of the task, without the namespace. The cluster renames the stored task,
        which keeps its timers, firings and schedules.
        """
        former_names = _former_names(formerly)

        def declare(function: JobFunction) -> Task:
            fields: dict[str, Any] = {"specs": [], "payload": payload, "overlap": overlap, "retry": retry}
            fields |= {"deadline": deadline, "catch_up": catch_up, "labels": labels, **former_names}
            fields |= {"description": description} if description else {}
            target = {"name": queue or self.name, "priority": priority}
            schedule = self._declare(function, name, target, {**fields, **(more or {})}, is_task=True)
            return Task(function, schedule, self._connection, self._create_missing_tasks)

        if function is not None and not callable(function):
            raise TypeError(f"{function!r} is not a function; write `@app.task(name={function!r})`")
        return declare if function is None else declare(function)

    def around_attempt(self, hook: Hook) -> Hook:
        """Runs each attempt within the context manager that `hook` returns, also in the test mode. Can be a decorator.

        The hook takes the `Job`, or nothing, as in `app.around_attempt(flask_app.app_context)`. The first hook is the
        outermost. The exception of a function passes through each hook, and an exception of a hook counts like one of
        the function.

        The context manager is an ordinary one for async functions too. It runs in a thread, where it can block, and the
        function gets a copy of the `contextvars` that it has set.
        """
        function = inspect.unwrap(hook)
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a hook cannot be async; use `@contextmanager`, which also works for async jobs")
        if inspect.isgeneratorfunction(hook):
            raise TypeError("a hook must return a context manager; add `@contextmanager` below `around_attempt`")
        self._hooks.in_thread.append(cast(Callable[[Job], AbstractContextManager[object]], _with_job(hook)))
        return hook

    def apply(self, *, dry_run: bool = False, timeout: float = 60.0) -> Changes:
        """Stores the declared jobs in the cluster, all or none.

        Deletes schedules that have the label of this application and are not declared anymore, except for tasks that
        are in use. Other schedules do not change. With `dry_run`, returns the changes without making them. Unlike
        `run`, it also replaces the schedules of a newer deployment.

        Raises:
            ApiError: a schedule is not valid or belongs to another application, or the token is wrong.
            UnavailableError: no node answered within `timeout` seconds.
        """
        self._check_declared()
        deployment = Deployment(self.client, self.name, self.namespace, self._schedules)
        if dry_run:
            return deployment.apply(True, time.monotonic() + timeout)
        self._connection.begin_apply()
        try:
            return deployment.apply(False, time.monotonic() + timeout)
        finally:
            self._connection.end_apply()

    apply_async = awaitable(apply)

    def work(self, *queues: str) -> None:
        """Runs jobs until `stop` is called or the process gets SIGTERM or SIGINT. Then waits for the running jobs.

        A second signal ends the process at once. The default for `queues` is the queues of all declared jobs.

        Raises:
            ApiError: the cluster rejected a request of the worker, for example because the token is wrong.
        """
        with stop_on_signals(self.stop):
            # This thread must not wait for `_stop`, because the signal handler runs in it and sets `_stop`.
            _join(self._start(queues, deploys=False))

    def run(self) -> None:
        """Stores the jobs, unless a newer deployment runs. Then runs them like `work`.

        Waits without a limit for a cluster that does not answer.

        Raises:
            ApiError: waiting does not help, as with an invalid definition or a wrong token.
        """
        with stop_on_signals(self.stop):
            _join(self._start((), deploys=True))

    async def run_async(self) -> None:
        """Is `run` on the event loop of the caller, where async functions then run. It handles no signals.

        If it is cancelled, it stops the application and waits for the running jobs.
        """
        ended = asyncio.wrap_future(self._start((), deploys=True, loop=asyncio.get_running_loop()))
        try:
            await asyncio.shield(ended)
        except asyncio.CancelledError:
            self.stop()
            await ended
            raise

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Runs the application like `run_async` within an `async with` block, such as the lifespan of a web server.

        The block starts at once, also without a cluster. Its end waits for the running jobs. An error that ends the
        application earlier is logged, shown by `health`, and raised at the end of the block. If the token comes
        from `CAMPANILE_TOKEN_FILE`, its rejection after the start counts as an outage: the application keeps trying,
        and reads the file again.
        """
        if self._stop.is_set():
            self._stop = threading.Event()
        ended = self._start((), deploys=True, loop=asyncio.get_running_loop(), waits_for_token=True)
        ended.add_done_callback(self._log_error)
        try:
            yield
        finally:
            self.stop()
            await asyncio.wrap_future(ended)

    def health(self) -> Health:
        """Returns the state of the application in this process. It sends no request, and does not block."""
        reset_if_forked()
        return self._runtime.health() if self._runtime else Health("stopped")

    def stop(self) -> None:
        """Makes `work` and `run` return after the running jobs have ended. It can be called from any thread."""
        reset_if_forked()
        self._stop.set()

    def _declare(
        self, function: JobFunction, name: str | None, target: dict[str, Any], fields: dict[str, Any], *, is_task: bool
    ) -> dict[str, Any]:
        name = full_name(name or getattr(function, "__name__", ""), self.namespace)
        namespace, _, short_name = name.partition("/")
        short_names = [short_name, *(fields.get("formerly") or ())]
        names = [f"{namespace}/{short}" for short in short_names]
        handlers = short_names if is_task else [name]
        if any(not former or "/" in former for former in short_names[1:]):
            raise ValueError(f"a former name of {name} is empty or has a namespace; write only the name")
        if twice := [taken for taken in names if taken in self._names or names.count(taken) > 1]:
            raise ValueError(f"two jobs have the name {twice[0]}, now or formerly")
        if twice := [handler for handler in handlers if handler in self._functions]:
            raise ValueError(f"two tasks have the name {twice[0]}; rename one, even if their namespaces differ")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{name} is a generator function, whose body would never run; remove `yield`")
        summary = (inspect.getdoc(function) or "").partition("\n")[0]
        target = {**target, "handler": short_name} if is_task else target
        self._schedules[name] = definition(name, self.name, target, {"description": summary or None, **fields})
        self._functions |= dict.fromkeys(handlers, _with_job(function))
        self._names.update(names)
        return self._schedules[name]

    def _queues(self) -> tuple[str, ...]:
        return tuple({job["target"]["queue"]["name"] for job in self._schedules.values()})

    def _served(self) -> ServedNamespaces:
        declared = {job["namespace"] for job in self._schedules.values()}
        return ServedNamespaces(self.namespaces, self.namespace, declared)

    def _serves(self, namespace: str) -> bool:
        served = self._served().names()
        return not (self.namespaces and served) or namespace in served

    def _create_missing_tasks(self, until: float) -> None:
        Deployment(self.client, self.name, self.namespace, self._schedules).create_missing_tasks(until)

    def _start(
        self,
        queues: Sequence[str],
        *,
        deploys: bool,
        loop: asyncio.AbstractEventLoop | None = None,
        waits_for_token: bool = False,
    ) -> Future[None]:
        """Runs the application in a thread. Returns its end."""
        reset_if_forked()
        self._check_declared()
        queues = queues or self._queues()
        if isinstance(self.client, MemoryClient):
            queues, deploys = (), False
        stop = self._stop
        # Only a token from a file can be replaced while the process runs.
        client = RotationClient(self.client) if waits_for_token and self.client._token_file else self.client
        deployment = Deployment(client, self.name, self.namespace, self._schedules, stop) if deploys else None
        event_loop = self._event_loop = EventLoop(loop)
        settings = (self._served(), self._functions, self.concurrency, self.ttl, self.drain_within, event_loop, stop)
        workers = [QueueWorker(client, queue, *settings, hooks=self._hooks) for queue in queues]
        runtime = self._runtime = Runtime(self._connection, client, deployment, workers, stop)
        ended: Future[None] = Future()
        ended.set_running_or_notify_cancel()

        def run() -> None:
            try:
                with logs_captured(self.capture_logs):
                    runtime.run()
                self._event_loop = None
                event_loop.close(None if self.drain_within is None else INTERRUPT_GRACE)
                if error := runtime.error():
                    raise error
            except Exception as error:
                ended.set_exception(error)
            else:
                ended.set_result(None)

        threading.Thread(target=run, daemon=True).start()
        return ended

    def _log_error(self, ended: Future[None]) -> None:
        if error := ended.exception():
            logger.error("application %s has stopped: %s", self.name, error)

    def _check_declared(self) -> None:
        # Without this check, a missing import would delete all jobs of the application.
        if not self._schedules:
            raise ValueError("no jobs are declared; import the modules that declare them")


def _with_job(function: Callable[..., object]) -> Callable[[Job], object]:
    """Returns a function that takes a job. A function without a parameter for it is called without it."""
    parameters = inspect.signature(function).parameters.values()
    if any(parameter.default is parameter.empty for parameter in parameters):
        return cast(Callable[[Job], object], function)
    for place, parameter in enumerate(parameters):
        # Other optional parameters keep their defaults.
        if parameter.default is None and (parameter.name == "job" or re.search(r"\bJob\b", str(parameter.annotation))):
            if parameter.kind is not parameter.POSITIONAL_ONLY:
                return lambda job: function(**{parameter.name: job})
            if place == 0:
                return function
    return lambda _: function()


def _join(ended: Future[None]) -> None:
    while not ended.done():
        wait([ended], SIGNAL_CHECK)
    ended.result()


def _former_names(formerly: Sequence[str]) -> dict[str, Any]:
    """Returns the field `formerly` unless it is empty, because the id of a deployment is a hash of its fields."""
    if isinstance(formerly, str):
        raise TypeError(f"`formerly` is a list of names; write `formerly=[{formerly!r}]`")
    return {"formerly": list(formerly)} if formerly else {}
