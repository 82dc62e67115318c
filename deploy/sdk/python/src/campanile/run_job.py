"""Calls the function of a job, in its thread or in the event loop, and turns the end into an outcome."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import logging
import math
import threading
import time
import traceback
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from .fork import ExitInChild
from .hooks import PROCESS_HOOKS, Hooks
from .job import Cancelled, Detached, Failed, Job, Retry
from .job_logging import current_job
from .output import error_text
from .timer import read_delay
from .tracing import consumer_span

logger = logging.getLogger("campanile")

TASK_CANCELLED = (asyncio.CancelledError, concurrent.futures.CancelledError)
MAX_RETRY_DELAY = timedelta(days=7)
"""Its milliseconds fit into the 9 digits of a duration."""
LOOP_START = 60.0
"""Seconds in which a new event loop must start."""


@dataclass(frozen=True)
class Outcome:
    """The end of an attempt."""

    name: str
    """`succeeded`, `failed`, `retry` or `cancelled`, as in the API."""
    error: str = ""
    delay: timedelta | None = None
    """The shortest wait before the next attempt."""


class EventLoop:
    """The event loop that the async functions of all jobs share: that of the caller, or one in a new thread."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._is_own = loop is None
        if loop:
            self.loop, self.thread = loop, threading.current_thread()
            return
        self._started = threading.Event()
        self.thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)
        self.thread.start()
        if not self._started.wait(LOOP_START):
            raise RuntimeError("the event loop for async functions has not started; check the limit of open files")

    async def _run(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._end = asyncio.Event()
        self._started.set()
        await self._end.wait()

    def close(self, timeout: float | None = None) -> None:
        """Ends a loop of its own after all jobs have ended."""
        if self._is_own:
            self.loop.call_soon_threadsafe(self._end.set)
            self.thread.join(timeout)


class JobRun:
    """One call of a function."""

    def __init__(self, function: Callable[[Job], object], job: Job, event_loop: EventLoop, hooks: Hooks) -> None:
        self.stopped_at = math.inf
        """The time of `time.monotonic` at which the function was first asked to stop."""
        self._hooks = hooks
        self.function = function
        self._job = job
        self._loop = event_loop.loop
        # Only the thread of the event loop uses these two.
        self._task: asyncio.Task[object] | None = None
        self._is_task_cancelled = False
        self._is_interrupted = False

    def run(self) -> Outcome:
        """Calls the function, and returns when it has ended. Of its exceptions, only `Detached` passes."""
        # The task of an async function gets a copy of the context.
        token = current_job.set(self._job)
        try:
            outcome = self._call()
        finally:
            current_job.reset(token)
        if self._is_interrupted and outcome.name == "cancelled":
            return Outcome("retry", "the worker stopped before the job had ended")
        if self._is_interrupted:
            # The error can be a result of the interruption, and a delay would start an `at_most_once` job again.
            return Outcome(outcome.name, outcome.error)
        return outcome

    def interrupt(self) -> None:
        """Asks the function to stop, so that another worker can run the next attempt."""
        if not self._job.cancelled.is_set():
            self._is_interrupted = True
            self.stop()

    def _call(self) -> Outcome:
        try:
            with consumer_span(self._job):
                result = self._call_within(PROCESS_HOOKS.in_thread + self._hooks.in_thread)
            if result is not None:
                self._log_result(result)
        except Detached:
            raise
        except BaseException as error:  # `SystemExit` must not end the thread before the result is reported.
            self._log_failure(error)
            try:
                return self._outcome_of(error)
            except BaseException as broken:  # The text and the delay of an exception come from the application.
                text = f"{type(error).__name__}, whose text or delay raised {type(broken).__name__}"
                return Outcome("failed" if isinstance(error, Failed) else "retry", error_text(text))
        # A function that has noticed the stop may have done only a part of its work. Any other one has succeeded, which
        # the cluster also accepts after the end of the lease.
        is_cut_short = self._is_interrupted or self._job.cancelled.was_noticed
        return Outcome("cancelled" if is_cut_short else "succeeded")

    def _call_within(self, hooks: Sequence[Callable[[Job], AbstractContextManager[object]]]) -> object:
        """Calls the function inside these hooks. With an `ExitStack`, a job without hooks would pay for them too."""
        if hooks:
            with hooks[0](self._job):
                return self._call_within(hooks[1:])
        else:
            with _ExitAsReturn(), ExitInChild():
                returned = self.function(self._job)
                return self._await(returned) if inspect.iscoroutine(returned) else returned
        return None  # The function has exited, or a hook has suppressed an exception.

    def _await(self, coroutine: Coroutine[Any, Any, object]) -> object:
        managers = [hook(self._job) for hook in [*PROCESS_HOOKS.in_task, *self._hooks.in_task]]
        return asyncio.run_coroutine_threadsafe(self._guard(coroutine, managers), self._loop).result()

    def _log_failure(self, error: BaseException) -> None:
        """Tells the application, which does not see the output of the run. That output omits this logger."""
        job = self._job
        # The arguments are separate, so that error trackers can group the records.
        attempt = (job.schedule, job.firing, job.attempt)
        # A handler or a filter of the application must not keep the result from being reported.
        with suppress(Exception):
            if isinstance(error, Failed):
                logger.warning("%s %s, attempt %d: the job has failed permanently: %s", *attempt, _text(error))
            elif not isinstance(error, Retry) and not self._is_cancellation(error):
                logger.error("%s %s, attempt %d: the job raised %s", *attempt, type(error).__name__, exc_info=error)

    def _is_cancellation(self, error: BaseException) -> bool:
        return isinstance(error, Cancelled) or (self._job.cancelled.is_set() and isinstance(error, TASK_CANCELLED))

    def _log_result(self, result: object) -> None:
        """The function has done its work, so a result without a text must not run it again."""
        try:
            self._job.log(result)
        except Exception as error:
            self._job.log(f"a result of the type {type(result).__name__}, whose text raised {type(error).__name__}")

    def _outcome_of(self, error: BaseException) -> Outcome:
        if isinstance(error, Failed):
            return Outcome("failed", _text(error))
        if self._is_cancellation(error):
            return Outcome("cancelled")
        if isinstance(error, Retry):
            return Outcome("retry", _text(error), _delay(error))
        self._job.log("".join(traceback.format_exception(error)).rstrip())
        return Outcome("retry", _text(error))

    def stop(self) -> None:
        """Asks the function to stop. An async function is cancelled as an asyncio task."""
        self.stopped_at = min(self.stopped_at, time.monotonic())
        self._job.cancelled.set()
        # A function that outlasts the shutdown also outlasts the loop.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._cancel_task)

    async def _guard(
        self, coroutine: Coroutine[Any, Any, object], managers: Sequence[AbstractAsyncContextManager[object]]
    ) -> object:
        self._task = asyncio.current_task()
        if self._job.cancelled.is_set():
            self._cancel_task()
        try:
            # If a hook fails, the coroutine never starts, and Python would warn about that.
            with closing(coroutine):
                async with AsyncExitStack() as stack:
                    for manager in managers:
                        await stack.enter_async_context(manager)
                    with _ExitAsReturn(), ExitInChild():
                        return await coroutine
            return None
        except (SystemExit, KeyboardInterrupt) as error:
            # asyncio would end the event loop.
            raise RuntimeError(repr(error)) from error

    def _cancel_task(self) -> None:
        # A second cancellation would interrupt the clean-up of the function.
        if self._task and not self._is_task_cancelled:
            self._is_task_cancelled = True
            self._job.cancelled.was_noticed = True
            self._task.cancel()


class _ExitAsReturn(AbstractContextManager[object]):
    """Suppresses `sys.exit()` and `sys.exit(0)`, with which code from a script reports a success."""

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return isinstance(error, SystemExit) and error.code in (None, 0)


def _delay(retry: Retry) -> timedelta | None:
    """Returns a delay that the API can read. A difference of two times can be negative."""
    if retry.delay is None:
        return None
    delay = retry.delay if isinstance(retry.delay, timedelta) else read_delay(retry.delay)
    return min(max(delay, timedelta(0)), MAX_RETRY_DELAY)


def _text(error: BaseException) -> str:
    text = str(error)
    if not isinstance(error, (Failed, Retry)):
        text = "".join(traceback.format_exception_only(type(error), error)).strip()
    return error_text(text)
