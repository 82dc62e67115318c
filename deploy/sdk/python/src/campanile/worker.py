"""Takes runs from a queue and runs their functions until it is stopped."""

from __future__ import annotations

import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any
from urllib.parse import quote, urlencode

from .client import RESPONSE_TIMEOUT, Call, CampanileError, Client, UnavailableError
from .job import Failed, Job, Retry, read_job
from .lease import Lease, duration_text
from .run_job import EventLoop, JobRun

logger = logging.getLogger("campanile")

MAX_LEASES = 100
"""Leases that the API grants in one response."""
MAX_WAIT = 20.0
"""Seconds for which a node waits for work before it answers."""
IDLE = 1.0
"""Shortest time in seconds between two requests without a result. A node answers at once for a paused queue."""
SHUTDOWN_GRACE = 0.5
"""Seconds to wait for a pending request when the worker stops. The node may be granting leases at this moment."""
SIGN_OFF_TIMEOUT = 2.0
"""Seconds for the request that removes a worker from the list of the cluster."""
UNKNOWN_DELAY = timedelta(seconds=30)
"""The wait before the next attempt of a job that this process does not know."""


@dataclass
class QueueWorker:
    """Runs the jobs of one queue."""

    client: Client
    queue: str
    namespaces: Sequence[str]
    functions: Mapping[str, Callable[[Job], object]]
    """The function of each schedule, by its name with the namespace."""
    concurrency: int
    ttl: float
    event_loop: EventLoop
    stop: threading.Event
    error: Exception | None = None
    """An error that a retry cannot fix, such as a wrong token. It ends all workers of the process."""

    def __post_init__(self) -> None:
        self._name = f"{socket.gethostname()}/{os.getpid()}"
        self._slots = threading.Semaphore(self.concurrency)
        self._request: Call | None = None

    def run(self) -> None:
        """Runs jobs until `stop` is set, then waits for the running ones. Their heartbeats continue."""
        poller = threading.Thread(target=self._poll, daemon=True)
        poller.start()
        self.stop.wait()
        poller.join(SHUTDOWN_GRACE)
        while poller.is_alive():
            if self._request:
                self._request.abort()
            poller.join(SHUTDOWN_GRACE)
        logger.info("queue %s: stopped, waiting for running jobs", self.queue)
        for _ in range(self.concurrency):
            self._slots.acquire()
        # An old node does not have this route. A worker that does not sign off leaves the list later.
        with suppress(CampanileError):
            path = f"/v1/queues/{self.queue}/workers/{quote(self._name, safe='')}"
            self.client.request("DELETE", path, timeout=SIGN_OFF_TIMEOUT)

    def _poll(self) -> None:
        try:
            while not self.stop.is_set():
                self._fill_slots()
        except Exception as error:
            self.error = error
            self.stop.set()

    def _fill_slots(self) -> None:
        """Waits for a free slot and leases work for all free slots."""
        self._slots.acquire()
        free = 1
        while free < MAX_LEASES and self._slots.acquire(blocking=False):
            free += 1
        try:
            sent = time.monotonic()
            for leased in [] if self.stop.is_set() else self._lease(free, sent):
                threading.Thread(target=self._run_job, args=(leased, sent), daemon=True).start()
                free -= 1
        finally:
            for _ in range(free):
                self._slots.release()

    def _lease(self, free: int, sent: float) -> list[dict[str, Any]]:
        # The timer of a lease starts before the wait. At least two thirds of it are then left.
        wait = min(MAX_WAIT, self.ttl / 3)
        body = {
            "worker": self._name,
            "max": free,
            "ttl": duration_text(timedelta(seconds=self.ttl)),
            "wait": duration_text(timedelta(seconds=wait)),
        }
        timeout = wait + RESPONSE_TIMEOUT
        query = "?" + urlencode({"namespace": self.namespaces}, doseq=True) if self.namespaces else ""
        self._request = Call("POST", f"/v1/queues/{self.queue}/lease{query}", body, timeout)
        try:
            leases: list[dict[str, Any]] = self.client.send(self._request, sent + timeout)
        except UnavailableError as error:
            if not self.stop.is_set():
                logger.warning("queue %s: %s", self.queue, error)
            return []
        if not leases:
            self.stop.wait(sent + IDLE - time.monotonic())
        # A lease above the requested number would have no slot. It ends by itself.
        return leases[:free]

    def _run_job(self, leased: Mapping[str, Any], sent: float) -> None:
        try:
            job = read_job(leased)
            run = JobRun(self._function_of(job), job, self.event_loop)
            lease = Lease(self.client, leased, self.ttl, sent, output=job.output, stop=run.stop)
            if not lease.may_start():
                return
            with lease:
                outcome = run.run()
            lease.settle(outcome.name, outcome.error, outcome.delay, self.stop)
        except Exception:
            logger.exception("%s: the result was not reported", leased.get("firing"))
        finally:
            self._slots.release()

    def _function_of(self, job: Job) -> Callable[[Job], object]:
        # A notification has the name of the schedule that it reports about. It must not run that schedule again.
        if job.kind == "notification":
            return _reject_notification
        return self.functions.get(job.schedule, _reject_unknown)


def _reject_notification(job: Job) -> None:
    raise Failed("a notification came to a queue for jobs; give `on_failure` and `on_success` another queue")


def _reject_unknown(job: Job) -> None:
    # While a new version is deployed, workers of the old one can get its jobs.
    raise Retry(f"this worker has no function for {job.schedule}", UNKNOWN_DELAY)
