"""Reports results that are ready together in one request, which also asks for the next firings."""

from __future__ import annotations

import json
import math
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

from .batcher import Batcher
from .client import ApiError, Call, Json
from .lease import LONGEST_REPORT, ReportSender
from .lease_clock import CLOCK
from .pending import Pending
from .session import Session

MAX_REPORTS = 100
"""Reports that the API accepts in one request."""


@dataclass(frozen=True)
class Reported:
    """The answer to one report."""

    state: str | ApiError | None = None
    """The state of the attempt, or why the report does not count. `None` if it must be sent alone."""
    next: tuple[Mapping[str, Any], float] | None = None
    """A lease for the slot of the job that has ended, and the `CLOCK` time of its request."""


class Reports:
    """The reports for one queue. `request` returns the path, and the fields that lease for a number of slots."""

    def __init__(
        self,
        sender: ReportSender,
        request: Callable[[int], tuple[str, Mapping[str, Any]]],
        stop: threading.Event,
        session: Session,
    ) -> None:
        self._sender = sender
        self._request = request
        self._stop = stop
        self._session = session
        self._batcher = Batcher(self._send, max_items=MAX_REPORTS, max_bytes=1_000_000, max_in_flight=2)

    def send(self, lease: str, report: Mapping[str, str], until: float) -> Reported:
        """Waits for the answer. Raises `UnavailableError` only if the worker stops, and not before `until`."""
        body = json.dumps({"lease": lease, **report}).encode()
        return self._batcher.submit(Pending(lease, body, until)).wait(math.inf)

    def _send(self, reports: list[Pending[Reported]]) -> None:
        sent = CLOCK.now()
        try:
            states, leases = self._exchange(reports)
        except ApiError:
            # The error can concern a single report. To repeat the others is harmless.
            for report in reports:
                report.outcome = Reported()
            return
        for report, state, leased in zip_longest(reports, states, leases):
            report.outcome = Reported(state, (leased, sent) if leased else None)

    def _exchange(self, reports: list[Pending[Reported]]) -> tuple[list[str | ApiError], list[Mapping[str, Any]]]:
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
            states = [lost.get(report.key) or next(settled)["state"] for report in reports]
            return states, self._session.receive(request, call, answer["leases"], len(reports))
