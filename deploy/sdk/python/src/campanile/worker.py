"""Takes runs from a queue and runs their functions until it is stopped."""

from __future__ import annotations

import logging
import math
import os
import socket
import threading
import time
import uuid
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache, partial
from queue import Empty, SimpleQueue
from typing import Any
from urllib.parse import urlencode

from .alarms import Alarms
from .client import RESPONSE_TIMEOUT, ApiError, Call, CampanileError, Client, Json, UnavailableError, path_segment
from .exclusive import Execution
from .hooks import Hooks
from .job import Detached, Failed, Job, Retry, read_job
from .lease import WATCH_DELAY, Lease, ReportSender, duration_text
from .lease_clock import CLOCK
from .lease_timer import MAX_AUTO_TTL, Ttl, first_ttl
from .namespaces import ServedNamespaces
from .reports import Reported, Reports
from .run_job import EventLoop, JobRun
from .session import Session
from .thread_pool import ThreadPool

logger = logging.getLogger("campanile")

MAX_LEASES = 100
"""Leases that the API grants in one response."""
MAX_POLLS = 10
"""Requests that wait for work at the same time."""
MAX_IN_QUERY = 100
"""Functions that the query of a request can name. More are named in the body."""
MAX_QUERY_LENGTH = 7000
"""Bytes of a query above which the functions are named in the body. nginx and Apache accept a request line of 8 KiB."""
MAX_HANDLERS = 5000
"""Functions that a request can name. A worker with more gets all firings of its queue."""
SIZE_RECHECK = 60.0
"""Seconds after which a worker tries again what was too large for a proxy, whose limit may have been raised."""
MAX_WAIT = 20.0
"""Seconds for which a node waits for work before it answers."""
IDLE = 1.0
"""Shortest time in seconds between two requests without a result. A node answers at once for a paused queue."""
SHUTDOWN_GRACE = 0.5
"""Seconds to wait for a pending request when the worker stops. The node may be granting leases at this moment."""
INTERRUPT_GRACE = 2.0
"""Seconds after `drain_within` in which interrupted jobs can end and be reported."""
SIGN_OFF_TIMEOUT = 2.0
"""Seconds for each of the last requests: the repeat of an aborted request for work, and the sign-off."""
UNKNOWN_DELAY = timedelta(seconds=30)
"""The wait before the next attempt of a job that this process does not know."""
ASK_AGAIN = "ask-again"
"""With this preference, a request that has waited gets no leases, because its worker may have died since. The node
tells the worker to send a new request instead."""


@dataclass
class QueueWorker:
    """Runs the jobs of one queue."""

    client: Client
    queue: str
    namespaces: ServedNamespaces
    functions: Mapping[str, Callable[[Job], object]]
    """The function of each task by its handler, and of each job by `namespace/name`."""
    concurrency: int
    ttl: Ttl
    drain_within: float | None
    event_loop: EventLoop
    stop: threading.Event
    error: Exception | None = None
    """An error that a retry cannot fix, such as a wrong token. It ends all workers of the process."""
    hooks: Hooks = field(default_factory=Hooks)

    def __post_init__(self) -> None:
        self._name = f"{socket.gethostname()}/{os.getpid()}"
        self._path = f"/v1/queues/{path_segment(self.queue)}"
        self._slots: SimpleQueue[None] = SimpleQueue()
        """One item for each free slot. A semaphore has a lock, which `ThreadPool` must avoid."""
        self._free_slots(self.concurrency)
        self._polls = min(max(self.concurrency // MAX_LEASES, 1), MAX_POLLS)
        """One for each 100 slots, because firings that are due together would otherwise need a commit for each 100."""
        self._requests: dict[int, Call] = {}
        """The last request for work of each thread that polls."""
        self._unnamed_until = 0.0
        self._in_query_until = 0.0
        self._max_query_length = MAX_QUERY_LENGTH
        preferences = [*self.namespaces.preferences, ASK_AGAIN, f"process={_process_id(os.getpid())}"]
        self._session = Session(self.client, self.queue, preferences)
        self._shares_name = False
        self._report_sender = ReportSender(self.client)
        self._threads = ThreadPool(self._fail_without_threads)
        self._lacks_threads = False
        self._reports = Reports(
            self._report_sender,
            self._report_request,
            self.stop,
            self._session,
            threads=self._threads,
            concurrency=self.concurrency,
        )
        self._alarms = Alarms(WATCH_DELAY)
        self._starting: set[Lease] = set()
        self._runs: set[JobRun] = set()
        self._is_interrupted = False

    def running(self) -> int:
        """Returns the number of jobs that run."""
        return len(self._runs)

    def run(self) -> None:
        """Runs jobs until `stop` is set, then waits for the running ones. Their heartbeats continue."""
        poller = threading.Thread(target=self._poll, args=(self._polls,), daemon=True)
        poller.start()
        threading.Thread(target=self._session.run, daemon=True).start()
        self.stop.wait()
        stopped = time.monotonic()
        poller.join(SHUTDOWN_GRACE)
        drain = threading.Thread(target=self._drain, args=(poller,), daemon=True)
        drain.start()
        drain.join(None if self.drain_within is None else stopped + self.drain_within - time.monotonic())
        if drain.is_alive():
            self._is_interrupted = True
            for lease in self._starting.copy():
                lease.abort_confirmation()
            for run in self._runs.copy():
                run.interrupt()
            drain.join(INTERRUPT_GRACE)
        if drain.is_alive():
            logger.warning("queue %s: %d jobs have not ended within `drain_within`", self.queue, self.running())
        self._session.close()
        # A worker that does not sign off leaves the list later.
        with suppress(CampanileError):
            path = f"{self._path}/workers/{path_segment(self._name)}"
            self.client.request("DELETE", path, timeout=SIGN_OFF_TIMEOUT)

    def _drain(self, poller: threading.Thread) -> None:
        while poller.is_alive():
            for request in self._requests.copy().values():
                request.abort()
            # The poller can wait for a slot, and then ends without a request.
            poller.join(SHUTDOWN_GRACE)
        logger.info("queue %s: stopped, waiting for running jobs", self.queue)
        for _ in range(self.concurrency):
            self._slots.get()

    def _free_slots(self, count: int) -> None:
        for _ in range(count):
            self._slots.put(None)

    def _poll(self, count: int) -> None:
        """Asks for work in this thread and `count - 1` others. Returns when all have ended."""
        others = threading.Thread(target=self._poll, args=(count - 1,), daemon=True)
        try:
            if count > 1:
                others.start()
            while not self.stop.is_set():
                self._fill_slots()
        except Exception as error:
            self._fail(error)
        if others.is_alive():
            others.join()

    def _fail(self, error: Exception) -> None:
        self.error = error
        self.stop.set()

    def _fail_without_threads(self, error: RuntimeError) -> None:
        """Starts no more jobs, because their heartbeats need threads too."""
        self._lacks_threads = True
        self._fail(error)

    def _fill_slots(self) -> None:
        """Waits for a free slot and leases work for all free slots."""
        self._slots.get()
        free = 1
        with suppress(Empty):
            while free < MAX_LEASES:
                self._slots.get_nowait()
                free += 1
        try:
            sent = CLOCK.now()
            for leased in [] if self.stop.is_set() else self._lease(free, sent):
                self._threads.submit(partial(self._use_slot, leased, sent))
                free -= 1
        finally:
            self._free_slots(free)

    def _route(self, action: str) -> tuple[str, dict[str, Any]]:
        """Returns the path of a request for work, and the fields of its body that name the functions."""
        now = time.monotonic()
        handlers = list(self.functions) if len(self.functions) <= MAX_HANDLERS and now >= self._unnamed_until else []
        namespaces = {"namespace": self.namespaces.names()}
        query = urlencode({**namespaces, "handler": handlers[:MAX_IN_QUERY]}, doseq=True)
        is_long = bool(handlers) and len(query) > self._max_query_length
        is_in_body = len(handlers) > MAX_IN_QUERY or (is_long and now >= self._in_query_until)
        if is_in_body:
            query = urlencode(namespaces, doseq=True)
        path = f"{self._path}/{action}?{query}".removesuffix("?")
        return path, {"handlers": handlers} if is_in_body else {}

    def _report_request(self, free: int) -> tuple[str, dict[str, Any]]:
        path, handlers = self._route("settle")
        return path, {"lease": self._order(free), **handlers}

    def _order(self, free: int) -> dict[str, Any]:
        return {"worker": self._name, "max": free, "ttl": duration_text(timedelta(seconds=first_ttl(self.ttl)))}

    def _lease(self, free: int, sent: float) -> list[Mapping[str, Any]]:
        # The timer of a lease starts before the wait. At least two thirds of it are then left. An automatic ttl
        # would make an idle worker ask every two seconds, so its maximum counts here.
        ttl = MAX_AUTO_TTL if self.ttl == "auto" else self.ttl
        wait = min(MAX_WAIT, ttl / 3)
        if self._polls > 1:
            # Of several requests, one would often be so old that its leases need a heartbeat before their jobs start.
            wait = min(wait, max(ttl / 4, IDLE))
        namespaces = self.namespaces.names()
        path, handlers = self._route("lease")
        body = {**self._order(free), "wait": duration_text(timedelta(seconds=wait)), **handlers}
        try:
            leases, call = self._take(path, body, wait + RESPONSE_TIMEOUT)
        except ApiError as error:
            if handlers or "handler=" in path:
                can_retry = self._move_handlers(error, were_in_body=bool(handlers))
                if can_retry:
                    return []
            if not self.namespaces.fall_back(namespaces, error):
                raise
            return []
        if not leases and call.response_header("preference-applied") != ASK_AGAIN:
            self.stop.wait(sent + IDLE - CLOCK.now())
        return leases

    def _take(self, path: str, body: Mapping[str, Any], timeout: float) -> tuple[list[Mapping[str, Any]], Call]:
        """Sends a request for work. Returns the leases to start, and the call that has the response."""
        with self._session.request() as request:
            call = Call("POST", path, body, timeout, headers=request.headers)
            self._requests[threading.get_ident()] = call
            try:
                # Only the same key gets the leases of a lost response, so the call is repeated until a node responds.
                leases = self.client.send(call, math.inf)
                self._note_shared_name(call.response_header("campanile-shared-name") == "true")
            except UnavailableError:
                leases, call = self._recover(call)
            return self._session.receive(request, call, leases, body["max"]), call

    def _move_handlers(self, error: ApiError, *, were_in_body: bool) -> bool:
        """Names the functions elsewhere, or omits them, if they are too long for a proxy. Returns false otherwise."""
        now = time.monotonic()
        is_url_too_long = error.status in (414, 431) and not were_in_body
        if is_url_too_long and now >= self._in_query_until:
            self._max_query_length = 0
        elif error.status == 413 and were_in_body and len(self.functions) <= MAX_IN_QUERY:
            self._in_query_until = now + SIZE_RECHECK
        elif is_url_too_long or error.status == 413:
            self._unnamed_until = now + SIZE_RECHECK
        else:
            return False
        return True

    def _note_shared_name(self, shares_name: bool) -> None:
        if shares_name and not self._shares_name:
            remedy = "give each machine its own host name"
            logger.warning("queue %s: another process works under the same name %s; %s", self.queue, self._name, remedy)
        self._shares_name = shares_name

    def _recover(self, aborted: Call) -> tuple[list[Mapping[str, Any]], Call]:
        """Returns the leases that were on their way when the stop closed the connection, and the new call."""
        separator = "&" if "?" in aborted.path else "?"
        call = Call(
            "POST", f"{aborted.path}{separator}immediate=true", Json(aborted.body or b""), headers=aborted.headers
        )
        call.key = aborted.key
        if self.client.outage:
            return [], call
        try:
            return self.client.send(call, time.monotonic() + SIGN_OFF_TIMEOUT), call
        except CampanileError:
            return [], call

    def _use_slot(self, leased: Mapping[str, Any], sent: float) -> None:
        """Runs a job. Its report keeps the slot, but needs no thread while it waits for the answer."""
        execution = None
        try:
            job = read_job(leased)
            run = JobRun(self._function_of(job, leased.get("handler")), job, self.event_loop, self.hooks)
            lease = Lease(
                self.client,
                leased,
                self.ttl,
                sent,
                output=job.output,
                stop=run.stop,
                alarms=self._alarms,
                reports=self._report_sender,
            )
            execution = Execution(job, run) if leased.get("exclusive") else None
            earlier = execution.claim() if execution else None
            if not self._may_start(lease):
                self._session.give_back(lease.id)
                report = None
            elif earlier:
                report = self._wait_for(earlier, job, lease)
            else:
                report = Context().run(self._run_job, run, job, lease, execution)
            if report:
                self._report(lease, report, execution)
                return
        except Exception:
            logger.exception("%s: the result was not reported", leased.get("firing"))
        if execution:
            execution.finish()
        self._free_slots(1)

    def _run_job(self, run: JobRun, job: Job, lease: Lease, execution: Execution | None) -> dict[str, Any] | None:
        """Returns the report, unless the job is detached."""
        job._attach(lease)
        self._runs.add(run)
        try:
            if self._is_interrupted:
                run.interrupt()
            with lease:
                outcome = run.run()
        except Detached as detached:
            lease.detach()
            detached.owner(lease)
            return None
        finally:
            self._runs.remove(run)
            if execution:
                execution.release()
        report = lease.finish(outcome.name, outcome.error, outcome.delay)
        if run.function is _reject_unknown and report["outcome"] == "retry":
            # Nothing has started, so another worker can get the firing without the loss of an attempt.
            report["refused"] = True
        return report

    def _wait_for(self, earlier: Execution, job: Job, lease: Lease) -> dict[str, Any] | None:
        """Keeps a lease until an earlier function has ended, and gives it back. Returns a refusal if that one hangs."""
        with lease:
            error = earlier.wait_for_end(job.cancelled, self.stop)
        if error:
            return {"outcome": "retry", "error": error, "refused": True}
        self._session.give_back(lease.id)
        return None

    def _may_start(self, lease: Lease) -> bool:
        self._starting.add(lease)
        try:
            # A job that starts after `drain_within` would be asked to stop immediately, and use up an attempt.
            if self._lacks_threads or self._is_interrupted:
                return False
            return lease.may_start(self.stop)
        finally:
            self._starting.remove(lease)

    def _report(self, lease: Lease, report: dict[str, Any], execution: Execution | None) -> None:
        pass_slot = partial(self._pass_slot, lease, report, execution)
        # A batch has no field for a refusal.
        if "refused" in report:
            pass_slot(Reported())
        else:
            self._reports.send(lease.id, report, lease.report_until(), pass_slot)

    def _pass_slot(self, lease: Lease, report: dict[str, Any], execution: Execution | None, answer: Reported) -> None:
        """Concludes a report. Then runs the lease that has come with its answer, or frees the slot."""
        try:
            self._conclude(lease, report, answer.state)
        except Exception:
            logger.exception("%s: the result was not reported", lease.name)
        if execution:
            execution.finish()
        if answer.next:
            self._use_slot(*answer.next)
        else:
            self._free_slots(1)

    def _conclude(self, lease: Lease, report: dict[str, Any], state: str | Exception | None) -> None:
        """Logs the state of an attempt. Sends its report alone first, if no batch has settled it."""
        try:
            state = state or lease.settle(report, self.stop)
        except CampanileError as error:
            state = error
        if isinstance(state, Exception):
            logger.warning("%s: the result %r does not count: %s", lease.name, report["outcome"], state)
        else:
            logger.info("%s: %s%s", lease.name, state, f": {report['error']}" if "error" in report else "")

    def _function_of(self, job: Job, handler: str | None) -> Callable[[Job], object]:
        # A notification has the name of the schedule that it reports about. It must not run that schedule again.
        if job.kind == "notification":
            return _reject_notification
        return self.functions.get(handler or job.schedule, _reject_unknown)


@cache
def _process_id(pid: int) -> str:
    """Returns a random id that tells this process from another one with the same name. A fork gets a new one."""
    return uuid.uuid4().hex


def _reject_notification(job: Job) -> None:
    raise Failed("a notification came to a queue for jobs; give `on_failure` and `on_success` another queue")


def _reject_unknown(job: Job) -> None:
    # While a new version is deployed, workers of the old one can get its jobs.
    raise Retry(f"this worker has no function for {job.schedule}", UNKNOWN_DELAY)
