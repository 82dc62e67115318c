"""The requests of an application for its tasks and schedules."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote, urlencode

from .awaitable import PAGE_SIZE, queued_at
from .client import ApiError, Call, Client, UnavailableError, path_segment
from .fork import reset_after_fork, reset_if_forked


def schedule_path(name: str) -> str:
    """Returns the path of the schedule `namespace/name`."""
    namespace, _, short_name = name.partition("/")
    return f"/v1/schedules/{path_segment(namespace)}/{path_segment(short_name)}"


class Connection:
    """Sends requests after a first apply that is in progress, so that they find the declared schedules."""

    def __init__(self, client: Client, timeout: float) -> None:
        self.client = client
        self.timeout = timeout
        """Seconds for one call, with its retries."""
        self._has_applied = False
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """Lets requests continue, because an apply of the parent never ends in the child."""
        self._is_open = threading.Event()
        self._is_open.set()

    def begin_apply(self) -> None:
        """Makes requests wait, unless an apply has ended before."""
        reset_if_forked()
        if not self._has_applied:
            self._is_open.clear()

    def end_apply(self) -> None:
        """Lets requests continue, whatever the result of the apply was."""
        self._has_applied = True
        self._is_open.set()

    def deadline(self, timeout: float | None = None) -> float:
        """Returns the time of `time.monotonic` at which a call that starts now gives up."""
        return (queued_at.get() or time.monotonic()) + (self.timeout if timeout is None else timeout)

    def send(self, call: Call, until: float | None = None) -> Any:
        """Returns the JSON of the response."""
        reset_if_forked()
        until = until or self.deadline()
        if not self._is_open.wait(min(until - time.monotonic(), threading.TIMEOUT_MAX)):
            reason = self.client.outage.reason if self.client.outage else "`health()` has the last error"
            raise UnavailableError(f"the application has not stored its schedules yet: {reason}")
        return self.client.send(call, until)

    def find(self, path: str) -> Any:
        """Returns a resource, or `None` if it does not exist."""
        try:
            return self.send(Call("GET", path))
        except ApiError as error:
            if error.code == "not_found":
                return None
            raise

    def items(self, path: str, query: Mapping[str, object]) -> Iterator[Any]:
        """Returns the items of all pages of a list. Leaves out empty parameters."""
        token = None
        while True:
            given = {key: value for key, value in {**query, "limit": PAGE_SIZE, "page_token": token}.items() if value}
            page = self.send(Call("GET", f"{path}?{urlencode(given, doseq=True, quote_via=quote)}"))
            yield from page["items"]
            if not (token := page.get("next_page_token")):
                return
