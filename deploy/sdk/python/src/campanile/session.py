"""Finds the leases that the cluster has granted to a worker but that never arrived, and requeues their firings.

No timeout can rule out such a lease, because a node can read or commit a request long after the worker has moved on. So
the worker lists the leases of its session, as a kubelet lists its pods, and compares them with those that it has.

A lease whose job has started, or may still start, is never requeued. A lease can only arrive in the response to an open
request, and one lock decides whether that response or the requeue comes first.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from .client import (
    RESPONSE_TIMEOUT,
    ApiError,
    Call,
    CampanileError,
    Client,
    UnavailableError,
    is_lease_lost,
    path_segment,
)
from .fork import reset_after_fork

logger = logging.getLogger("campanile")

INTERVAL, MISSING_INTERVAL = 2.0, 1.0
"""Seconds between two rounds: usually, and while a lease is missing."""
FIRST_GRACE, LONGEST_GRACE = 1.0, 60.0
"""Seconds for which a lease can be missing before it is requeued, because its response may be on its way."""
LAST_ROUND_TIMEOUT = 2.0
"""Seconds for the list, and again for all requeues, when the worker stops. Also for a lease that it gives back."""
CONCURRENT_REQUEUES = 16
MAX_RECEIVED = 100_000
"""Leases above which a new session starts. Only a list removes leases, and a session that is not recorded has none."""


@dataclass(eq=False)
class OpenRequest:
    """A request that can take leases, with all its tries."""

    headers: Mapping[str, str]
    requeued: set[str] = field(default_factory=set)
    """The leases that must not start if its response has them."""


class Session:
    """The leases of one worker in one queue. `preferences` are the items of the header `Prefer`."""

    def __init__(self, client: Client, queue: str, preferences: Sequence[str]) -> None:
        self.is_recorded = False
        """True after a response has confirmed the session, whose header a proxy can remove. Requests wait for that."""
        self._client = client
        self._queue = queue
        self._prefer = ", ".join(preferences)
        self._grace = FIRST_GRACE
        self._has_warned = False
        """True from a rejected round until one succeeds."""
        self._after_fork()
        reset_after_fork(self)

    def _after_fork(self) -> None:
        """Starts a new session, because the parent would requeue the leases that the child receives."""
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._requests: set[OpenRequest] = set()
        self._restart()

    def _restart(self) -> None:
        self._id = uuid.uuid4().hex
        self._received: dict[str, int] = {}
        """The fencing token of each lease. It stays after the job has ended, until a list shows the report."""
        self._missing_since: dict[str, float] = {}

    @contextmanager
    def request(self) -> Iterator[OpenRequest]:
        """Keeps a request open from before its first try until `receive`, or until it is given up."""
        with self._lock:
            request = OpenRequest({"prefer": self._prefer, "campanile-session": self._id})
            self._requests.add(request)
        try:
            yield request
        finally:
            with self._lock:
                self._requests.discard(request)

    def receive(
        self, request: OpenRequest, call: Call, leases: Sequence[Mapping[str, Any]], slots: int
    ) -> list[Mapping[str, Any]]:
        """Closes a request, and returns the leases of its response that the caller must start or give back."""
        if call.response_header("campanile-session") == "true":
            self.is_recorded = True
        with self._lock:
            self._requests.discard(request)
            valid = [leased for leased in leases if leased["lease"] not in request.requeued]
            if len(valid) < len(leases):
                # Otherwise a slow link would have all its leases requeued.
                self._grace = min(2 * self._grace, LONGEST_GRACE)
            elif any(leased["lease"] not in self._missing_since for leased in leases):
                self._grace = max(self._grace / 2, FIRST_GRACE)
            accepted = valid[:slots]
            self._received.update((leased["lease"], leased["fencing_token"]) for leased in accepted)
            if len(self._received) > MAX_RECEIVED:
                self._restart()
        return accepted

    def give_back(self, lease: str) -> None:
        """Requeues a lease whose job will never start. If the request fails, a later round repeats it."""
        with self._lock:
            self._received.pop(lease, None)
        with suppress(CampanileError):
            self._requeue(lease, time.monotonic() + LAST_ROUND_TIMEOUT, None)

    def run(self) -> None:
        """Requeues missing leases until `close`."""
        pause = INTERVAL
        while not self._closed.wait(pause):
            pause = self._round(self._grace, RESPONSE_TIMEOUT, self._closed)

    def close(self) -> None:
        """Ends `run`, and requeues all leases that are missing now. The worker must send no more requests for work."""
        self._closed.set()
        self._round(0, LAST_ROUND_TIMEOUT, None)

    def _round(self, grace: float, timeout: float, aborted: threading.Event | None) -> float:
        """Returns the seconds until the next round. Raises nothing, because jobs can run without these requests."""
        if not self.is_recorded:
            return INTERVAL
        session = self._id
        try:
            path = f"/v1/queues/{path_segment(self._queue)}/sessions/{session}"
            call = Call("GET", path, aborted=aborted, affects_health=False)
            listing = self._client.send(call, time.monotonic() + timeout)
            until = time.monotonic() + timeout
            overdue = self._compare(session, listing, grace)
            for first in range(0, len(overdue), CONCURRENT_REQUEUES):
                self._requeue_together(overdue[first : first + CONCURRENT_REQUEUES], until, aborted)
            self._has_warned = False
        except UnavailableError:
            # The next round lists the same leases again.
            pass
        except Exception as error:
            if not self._has_warned:
                logger.warning("queue %s: cannot check for leases that have not arrived: %s", self._queue, error)
            self._has_warned = True
        return MISSING_INTERVAL if self._missing_since else INTERVAL

    def _compare(self, session: str, listing: Mapping[str, Any], grace: float) -> list[str]:
        """Returns the leases to requeue, which no response can start from now on."""
        listed = dict.fromkeys(item["lease"] for item in listing["leases"])
        complete_through = listing["complete_through"]
        with self._lock:
            if session != self._id:
                return []
            # A node that lags behind does not know the leases with later tokens yet.
            self._received = {
                lease: token for lease, token in self._received.items() if lease in listed or token > complete_through
            }
            now = time.monotonic()
            missing = [lease for lease in listed if lease not in self._received]
            self._missing_since = {lease: self._missing_since.get(lease, now) for lease in missing}
            overdue = [lease for lease, since in self._missing_since.items() if now - since >= grace]
            for request in self._requests:
                request.requeued.update(overdue)
        return overdue

    def _requeue_together(self, leases: Sequence[str], until: float, aborted: threading.Event | None) -> None:
        """Requeues leases at the same time, so that they share a commit. Raises the first error."""
        errors: list[Exception] = []

        def requeue(lease: str) -> None:
            try:
                self._requeue(lease, until, aborted)
            except Exception as error:
                errors.append(error)

        # An executor would keep the interpreter from exiting.
        threads = [threading.Thread(target=requeue, args=(lease,), daemon=True) for lease in leases[1:]]
        for thread in threads:
            thread.start()
        requeue(leases[0])
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]

    def _requeue(self, lease: str, until: float, aborted: threading.Event | None) -> None:
        call = Call("POST", f"/v1/leases/{lease}/requeue", {}, aborted=aborted, affects_health=False)
        try:
            self._client.send(call, until)
        except ApiError as error:
            if is_lease_lost(error):
                return
            raise
        logger.warning("queue %s: requeued the lease %s, whose job has not started here", self._queue, lease)
