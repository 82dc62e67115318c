"""A function without a time, and its timers."""

from __future__ import annotations

import asyncio
import functools
import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import quote

from .awaitable import async_iterable, awaitable
from .batcher import Batcher
from .client import ApiError, Call, CampanileError, Json, UnavailableError
from .connection import Connection, schedule_path
from .pending import Pending
from .timer import Delay, NewTimer, Timer, encode_key, encode_timer, read_timer
from .tracing import current_traceparent

logger = logging.getLogger("campanile")

MAX_MANY = 10_000
"""Timers that the API accepts in one request."""
GRACE = 1.0
"""Seconds for which a call waits after its deadline. The error of its request says more than its own."""


class Task:
    """A function that timers and other schedules run. `Campanile.task` creates it. Calling it calls the function.

    Each method returns when the cluster has committed the change. Each has a form with `_async` for an event loop.
    Concurrent calls share requests.

    The methods raise `ValueError` for a wrong argument, `ApiError` if the cluster rejects the change, and
    `UnavailableError` if no node answers in time. After the last one, the change may have taken effect. A change
    that fails is also logged, because callers such as Django's `on_commit(robust=True)` hide the exception.
    """

    def __init__(
        self,
        function: Callable[..., object],
        definition: Mapping[str, Any],
        connection: Connection,
        create_missing_tasks: Callable[[float], None],
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self.name = f"{definition['namespace']}/{definition['name']}"
        """The name of its schedule, with the namespace."""
        self.definition = definition
        """Its schedule, as in the HTTP API."""
        self._function = function
        self._connection = connection
        self._create_missing_tasks = create_missing_tasks
        self._path = f"{schedule_path(self.name)}/timers"
        self._logs_failures = True
        # A node puts requests up to this size into a shared log entry.
        self._batcher = Batcher(self._send_waiting, max_items=500, max_bytes=60_000, max_in_flight=4)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._function(*args, **kwargs)

    def later(
        self,
        delay: Delay,
        *,
        key: str | None = None,
        payload: Any = None,
        if_absent: bool = False,
        timeout: float | None = None,
    ) -> str:
        """Sets a timer that runs the function once, after a delay such as `"20m"` or 1200. Returns its key.

        Args:
            key: any text of 1 to 256 bytes. A timer that waits under this key is replaced. The default is random.
            payload: any JSON, up to 64 KiB. The default is the payload of the task.
            if_absent: keeps a timer that waits under this key.
            timeout: seconds after which the call gives up. The default is `request_timeout` of the application.
        """
        with _FailureLog(self, "setting", key):
            key, body = _encode(NewTimer(delay=delay, key=key, payload=payload, if_absent=if_absent))
            self._call(key, body, timeout)
        return key

    def at(
        self,
        time: datetime,
        *,
        key: str | None = None,
        payload: Any = None,
        if_absent: bool = False,
        timeout: float | None = None,
    ) -> str:
        """Is like `later`, for a time with a time zone. A past time means now."""
        with _FailureLog(self, "setting", key):
            key, body = _encode(NewTimer(at=time, key=key, payload=payload, if_absent=if_absent))
            self._call(key, body, timeout)
        return key

    def cancel(self, key: str, *, timeout: float | None = None) -> bool:
        """Cancels a timer. Returns false if none waits under this key, for example because it has fired."""
        with _FailureLog(self, "cancelling", key):
            return self._call(key, encode_key(key), timeout)

    def later_many(self, timers: Iterable[NewTimer], *, timeout: float | None = None) -> list[str]:
        """Sets up to 10,000 timers with different keys, all or none. Returns their keys."""
        with _FailureLog(self, "setting", None, "timers"):
            encoded = [_encode(timer) for timer in timers]
            keys = [key for key, _ in encoded]
            if len(keys) > MAX_MANY:
                raise ValueError(f"one call sets at most {MAX_MANY} timers, not {len(keys)}; make several calls")
            if twice := [key for key, count in Counter(keys).items() if count > 1]:
                raise ValueError(f"several timers have the key {twice[0]!r}; keep one of them")
            if keys:
                self._change([body for _, body in encoded], [], self._connection.deadline(timeout))
        return keys

    def get(self, key: str) -> Timer | None:
        """Returns the timer that waits under a key."""
        encode_key(key)
        # A key is the first one with its own prefix. Unlike a path, a query can hold every key.
        page = self._connection.find(f"{self._path}?limit=1&prefix={quote(key, safe='')}") or {"items": []}
        return next((read_timer(timer) for timer in page["items"] if timer["key"] == key), None)

    def timers(self, *, prefix: str = "") -> Iterator[Timer]:
        """Returns the timers that wait, by time. With `prefix`, returns those whose key starts with it, by key."""
        return map(read_timer, self._connection.items(self._path, {"prefix": prefix}))

    async def later_async(
        self,
        delay: Delay,
        *,
        key: str | None = None,
        payload: Any = None,
        if_absent: bool = False,
        timeout: float | None = None,
    ) -> str:
        """Is `later` for an event loop."""
        with _FailureLog(self, "setting", key):
            key, body = _encode(NewTimer(delay=delay, key=key, payload=payload, if_absent=if_absent))
            await self._call_async(key, body, timeout)
        return key

    async def at_async(
        self,
        time: datetime,
        *,
        key: str | None = None,
        payload: Any = None,
        if_absent: bool = False,
        timeout: float | None = None,
    ) -> str:
        """Is `at` for an event loop."""
        with _FailureLog(self, "setting", key):
            key, body = _encode(NewTimer(at=time, key=key, payload=payload, if_absent=if_absent))
            await self._call_async(key, body, timeout)
        return key

    async def cancel_async(self, key: str, *, timeout: float | None = None) -> bool:
        """Is `cancel` for an event loop."""
        with _FailureLog(self, "cancelling", key):
            return await self._call_async(key, encode_key(key), timeout)

    later_many_async = awaitable(later_many)
    get_async = awaitable(get)
    timers_async = async_iterable(timers)

    def _call(self, key: str, body: bytes, timeout: float | None) -> bool:
        """Sends a timer to set, or a key to cancel. Returns true if a timer waited under the key."""
        until = self._connection.deadline(timeout)
        return self._batcher.submit(Pending(key, body, until)).wait(until + GRACE)

    async def _call_async(self, key: str, body: bytes, timeout: float | None) -> bool:
        until, loop = self._connection.deadline(timeout), asyncio.get_running_loop()
        return await self._batcher.submit(Pending(key, body, until, loop)).wait_async(until + GRACE)

    def _send_waiting(self, changes: list[Pending[bool]]) -> None:
        now = time.monotonic()
        for change in changes:
            if change.until <= now:
                change.outcome = UnavailableError("no node answered in time (earlier calls still waited)")
        self._send([change for change in changes if change.until > now])

    def _send(self, changes: list[Pending[bool]]) -> None:
        if not changes:
            return
        sets = [change for change in changes if change.body.startswith(b"{")]
        cancels = [change for change in changes if not change.body.startswith(b"{")]
        until = max(change.until for change in changes)
        try:
            existed = self._change([change.body for change in sets], [change.body for change in cancels], until)
        except ApiError as error:
            # A request is all or nothing, but one call must not fail the others.
            if error.status in (400, 413, 422) and len(changes) > 1:
                self._send(changes[: len(changes) // 2])
                self._send(changes[len(changes) // 2 :])
            elif error.code == "too_many_timers" and sets and cancels:
                self._send(cancels)
                self._send(sets)
            else:
                for change in changes:
                    change.outcome = error
        else:
            for change in changes:
                change.outcome = change.key in existed

    def _change(self, sets: Sequence[bytes], cancels: Sequence[bytes], until: float) -> set[str]:
        """Sends one change, and returns the keys that had a timer. Stores the task if it is missing."""
        body = Json(b'{"set":[%b],"cancel":[%b]}' % (b",".join(sets), b",".join(cancels)))
        is_repeat = False
        while True:
            try:
                return set(self._connection.send(Call("POST", self._path, body), until)["existed"])
            except ApiError as error:
                if error.code != "not_found":
                    raise
                remedy = f"store the task {self.name} with `apply` or `run` first"
                missing = ApiError(error.status, error.code, f"{error.detail}; {remedy}")
            if is_repeat:
                raise missing
            try:
                self._create_missing_tasks(until)
            except CampanileError as error:
                raise ApiError(missing.status, missing.code, f"{missing.detail} ({error})") from error
            is_repeat = True


@dataclass(slots=True)
class _FailureLog:
    """Logs the exception of its block. Each call has one, and `contextmanager` costs several times as much."""

    task: Task
    action: str
    key: str | None
    without_key: str = "a timer"

    def __enter__(self) -> None:
        pass

    def __exit__(self, _: object, error: BaseException | None, trace: object) -> None:
        # Any exception counts: gunicorn ends a request that takes too long with `SystemExit`.
        if error is not None and self.task._logs_failures:
            subject = self.without_key if self.key is None else f"the timer {self.key!r}"
            kind = type(error).__name__
            logger.warning("%s: %s %s has failed: %s: %s", self.task.name, self.action, subject, kind, error)


def _encode(timer: NewTimer) -> tuple[str, bytes]:
    """Runs in the caller, because the thread that sends a batch has no trace."""
    return encode_timer(timer, current_traceparent())
