"""Reports results that are ready together in one request, which also asks for the next firings."""

from __future__ import annotations

import json
import threading
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Any

from .batcher import take_batch
from .client import ApiError, Call, Json
from .fork import reset_after_fork
from .lease import LONGEST_REPORT, ReportSender
from .lease_clock import CLOCK
from .session import Session
from .thread_pool import ThreadPool

MAX_REPORTS = 100
"""Reports that the API accepts in one request."""
MAX_BYTES = 1_000_000
"""Bytes of the reports in one request, whose body can have 1 MiB."""
MIN_IN_FLIGHT = 2
"""Batches that can be in flight. A worker with more than 200 slots has one for each 100."""


@dataclass(frozen=True)
class Reported:
    """The answer to one report."""

    state: str | Exception | None = None
    """The state of the attempt, or why the report does not count. `None` if it must be sent alone."""
    next: tuple[Mapping[str, Any], float] | None = None
    """A lease for the slot of the job that has ended, and the `CLOCK` time of its request."""


@dataclass
class _Report:
    lease: str
    body: bytes
    until: float
    on_answer: Callable[[Reported], None]


class Reports:
    """The reports for one queue. `request` returns the path, and the fields that lease for a number of slots."""

    def __init__(
        self,
        sender: ReportSender,
        request: Callable[[int], tuple[str, Mapping[str, Any]]],
        stop: threading.Event,
        session: Session,
        *,
        threads: ThreadPool,
        concurrency: int,
    ) -> None:
        self._sender = sender
        self._request = request
        self._stop = stop
        self._session = session
        self._threads = threads
        self._max_in_flight = max(MIN_IN_FLIGHT, concurrency // MAX_REPORTS)
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """Starts without reports. Those of the parent are sent by the parent."""
        self._waiting: deque[_Report] = deque()
        self._in_flight: deque[None] = deque()
        """An atomic count of the requests."""
        self._planned = threading.Lock()
        """Is held from when a batch is planned until it has taken its reports. Nobody waits for it."""

    def send(self, lease: str, report: Mapping[str, str], until: float, on_answer: Callable[[Reported], None]) -> None:
        """Queues a report. The pool calls `on_answer` with its answer.

        The state is an `UnavailableError` only if the worker stops, and not before `until`.
        """
        self._waiting.append(_Report(lease, json.dumps({"lease": lease, **report}).encode(), until, on_answer))
        self._plan_batch()

    def _plan_batch(self) -> None:
        """The pool first starts the jobs that wait, so short jobs from one response share a request."""
        if not self._waiting or len(self._in_flight) >= self._max_in_flight:
            return
        if self._planned.acquire(blocking=False):
            self._threads.submit(self._send_batch)

    def _send_batch(self) -> None:
        self._in_flight.append(None)
        reports = take_batch(self._waiting, MAX_REPORTS, MAX_BYTES)
        self._planned.release()
        self._plan_batch()
        answers = self._answers(reports) if reports else []
        self._in_flight.pop()
        self._plan_batch()
        for report, answer in zip(reports, answers, strict=True):
            self._threads.submit(partial(report.on_answer, answer))

    def _answers(self, reports: list[_Report]) -> list[Reported]:
        sent = CLOCK.now()
        try:
            states, leases = self._exchange(reports)
        except ApiError:
            # The error can concern a single report. To repeat the others is harmless.
            return [Reported()] * len(reports)
        except Exception as error:
            return [Reported(error)] * len(reports)
        return [Reported(state, (leased, sent) if leased else None) for state, leased in zip_longest(states, leases)]

    def _exchange(self, reports: list[_Report]) -> tuple[list[str | ApiError], list[Mapping[str, Any]]]:
        """Returns the state of each report, and at most one lease for each."""
        path, fields = self._request(len(reports))
        body = b'{"reports":[%b]' % b",".join(report.body for report in reports)
        body += b"}" if self._stop.is_set() else b"," + json.dumps(fields).encode()[1:]
        timeout = self._sender.timeout(min(report.until for report in reports))
        with self._session.request() as request:
            # All tries are the same call, so that a lost response loses no leases.
            call = Call("POST", path, Json(body), timeout, headers=request.headers, longest_timeout=LONGEST_REPORT)
            answer = self._sender.send(call, max(report.until for report in reports), self._stop)
            lost = {item["lease"]: ApiError(409, "lease_lost", item["detail"]) for item in answer["lost"]}
            settled = iter(answer["settled"])
            states = [lost.get(report.lease) or next(settled)["state"] for report in reports]
            return states, self._session.receive(request, call, answer["leases"], len(reports))
