"""Keeps the firings of sent tasks running, and ends each with its result. The number of threads is fixed."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from celery import states
from celery.exceptions import BackendError
from kombu.exceptions import SerializationError

from ..client import CampanileError, Client
from ..connection import schedule_path
from ..django_connections import close_connections
from ..job import Job
from ..lease import Lease
from ..lease_timer import parse_time
from ..output import error_text
from ..timer import read_delay
from .message import Sent
from .settings import TTL, is_scheduled
from .workers import Progress, WorkerMonitor

logger = logging.getLogger("campanile")

TICK = 0.25
"""Seconds between two looks at the leases."""
FIRST_POLL, LONGEST_POLL = 0.05, 2.0
"""Seconds between two reads of one result. The wait doubles."""
READS, HEARTBEATS = 100, 12
"""Reads of results and heartbeats in a second. With more tasks, results are read less often and leases last longer."""
MAX_TTL = 600.0
BACKEND_TIMEOUT = 5.0
"""Seconds for which a firing waits for the result backend before it sends its task."""
STALL_TIMEOUT = 10.0
"""Seconds for which a task must be stalled before its attempt fails."""
STALL_ATTEMPTS = 3
"""Failed attempts that make a schedule unhealthy. The next attempt waits for as long as the task is stalled."""
STALL_PAUSE = 60.0
"""Seconds after such an attempt in which newer firings of its schedule do not fail theirs."""


@dataclass(eq=False)
class _Watch:
    job: Job
    lease: Lease
    progress: Progress
    read_at: float = 0.0
    """The time of `time.monotonic` for the next read of the result."""
    poll: float = FIRST_POLL
    stalled_since: float | None = None
    renewal: Future[None] | None = None


class Watcher:
    """Has one thread for all results, one for all leases, and a few for the requests to the cluster."""

    def __init__(self, celery: Any, client: Client) -> None:
        self._celery = celery
        self._client = client
        self._timeout = read_delay(celery.conf.get("campanile_result_timeout") or "1h").total_seconds()
        self._watches: dict[_Watch, None] = {}
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._has_news = threading.Event()
        self._stalls: dict[str, tuple[float, float]] = {}
        """For each schedule, when the last task with a failed attempt was sent, and until when newer ones wait."""
        self._backend_error: str | None = None
        self._reading_since: float | None = None
        # Celery opens a connection to the backend for each thread.
        self._backend = ThreadPoolExecutor(1, "campanile-results", celery.set_current)
        self._renewals = ThreadPoolExecutor(4, "campanile-renewals")
        self._reporters = ThreadPoolExecutor(8, "campanile-reports")
        self._reports: set[Future[None]] = set()
        self._monitor = WorkerMonitor(celery, lambda: [watch.progress for watch in self._all()], self._stopping)

    def start(self) -> None:
        """Starts the threads."""
        for loop in (self._read_results, self._keep_leases, self._monitor.run):
            threading.Thread(target=loop, daemon=True).start()

    def stop(self, timeout: float) -> None:
        """Passes the firings that wait to the other copies of beat. After the timeout, the rest wait for their ttl."""
        self._stopping.set()
        self._has_news.set()
        for watch in self._all():
            self._end(watch, "retry", "beat has stopped; the next attempt watches the task")
        wait(self._reports.copy(), timeout)
        for threads in (self._renewals, self._reporters, self._backend):
            threads.shutdown(wait=False, cancel_futures=True)

    def prepare(self, job: Job) -> None:
        """Sets the ttl for the heartbeat that saves the checkpoint."""
        if job._lease:
            job._lease.set_ttl(self._ttl())

    def watch(self, job: Job, lease: Lease, sent: Sent) -> None:
        """Takes over a detached lease."""
        with self._lock:
            self._watches[_Watch(job, lease, Progress(sent))] = None
        self._has_news.set()

    def has_state(self, task_id: str) -> bool:
        """Returns true if the backend says in time that a worker has had a task."""
        call = self._backend.submit(self._read, task_id)
        try:
            return bool(call.result(BACKEND_TIMEOUT)["status"] != states.PENDING)
        except Exception:
            call.cancel()
            return False

    def forget(self, task_id: str) -> None:
        """Deletes a result."""

        def forget() -> None:
            close_connections()
            with suppress(NotImplementedError):
                self._celery.backend.forget(task_id)

        self._backend.submit(forget).result(BACKEND_TIMEOUT)

    def _all(self) -> list[_Watch]:
        with self._lock:
            return list(self._watches)

    def _ttl(self) -> float:
        # A lease is renewed three times in its ttl.
        return min(max(TTL, 3 * len(self._watches) // HEARTBEATS), MAX_TTL)

    def _read_results(self) -> None:
        while not self._stopping.is_set():
            self._has_news.clear()
            watches = [watch for watch in self._all() if not watch.progress.sent.no_result]
            now = time.monotonic()
            # The newest come first, so that tasks without a worker do not delay the results of the others.
            due = sorted((watch for watch in watches if watch.read_at <= now), key=lambda watch: watch.poll)[:READS]
            for watch in sorted(due, key=lambda watch: watch.progress.sent.at):
                watch.read_at = time.monotonic() + watch.poll
                watch.poll = min(2 * watch.poll, max(LONGEST_POLL, len(watches) / READS))
                if not self._poll(watch):
                    self._stopping.wait(1)
                    break
            else:
                wake = min((watch.read_at for watch in watches), default=now + LONGEST_POLL)
                self._has_news.wait(wake - time.monotonic())
                self._stopping.wait(FIRST_POLL)

    def _poll(self, watch: _Watch) -> bool:
        """Ends a firing if its task has ended. Returns false after an error of the backend."""
        # A task can store its result and leave its worker after this moment.
        has_vanished = watch.progress.has_vanished
        self._reading_since = time.monotonic()
        try:
            meta = self._backend.submit(self._read, watch.progress.sent.id).result()
        except Exception as error:
            if not (self._backend_error or self._stopping.is_set()):
                logger.warning("waiting for the result backend: %r", error)
            self._backend_error = f"the result backend does not answer: {type(error).__name__}: {error}"
            self._check_timeout(watch)
            return False
        finally:
            self._reading_since = None
        self._backend_error = None
        watch.progress.state = meta["status"]
        if meta["status"] in states.READY_STATES:
            self._end_with_result(watch, meta)
        elif has_vanished:
            self._end(watch, "cancelled", "a worker has taken the task and stored no result, as after `Ignore`")
        else:
            self._check_timeout(watch)
        return True

    def _read(self, task_id: str) -> Mapping[str, Any]:
        try:
            return dict(self._celery.backend.get_task_meta(task_id, cache=False))
        except (KeyError, TypeError, ValueError, SerializationError) as error:
            # A task can store any value, as with `update_state(state="FAILURE", meta=…)`.
            return {"status": states.FAILURE, "result": BackendError(f"the result cannot be read: {error}")}
        except Exception:
            close_connections()
            raise

    def _end_with_result(self, watch: _Watch, meta: Mapping[str, Any]) -> None:
        result = meta.get("result")
        if meta["status"] == states.SUCCESS:
            if result is not None:
                watch.job.log(_text(lambda: str(result)))
            self._end(watch, "succeeded")
            return
        if meta.get("traceback"):
            watch.job.log(str(meta["traceback"]).rstrip())
        error = _text(lambda: f"{type(result).__name__}: {result}")
        # Celery also revokes a task that has expired in its queue, which nobody has asked for.
        is_revoked = meta["status"] == states.REVOKED and "expired" not in error
        self._end(watch, "cancelled" if is_revoked else "failed", error)

    def _check_timeout(self, watch: _Watch) -> None:
        if time.time() >= watch.progress.sent.at + self._timeout:
            error = f"the task is still {watch.progress.state} after {self._timeout:g} seconds"
            self._end(watch, "failed", "; ".join(filter(None, [error, self._stall_of(watch)])))

    def _stall_of(self, watch: _Watch) -> str | None:
        if watch.progress.stall or watch.progress.sent.no_result:
            return watch.progress.stall
        since = self._reading_since
        hangs = since is not None and time.monotonic() - since > STALL_TIMEOUT
        return "the result backend does not answer" if hangs else self._backend_error

    def _keep_leases(self) -> None:
        while not self._stopping.wait(TICK):
            for watch in self._all():
                self._keep(watch)

    def _keep(self, watch: _Watch) -> None:
        sent, now = watch.progress.sent, time.monotonic()
        if sent.no_result and (watch.progress.is_consumed or not sent.queue):
            watch.job.log(f"sent; the result is unknown, because {sent.no_result}")
            self._end(watch, "succeeded")
            return
        if sent.no_result:
            self._check_timeout(watch)
        stall = self._stall_of(watch)
        watch.stalled_since = (watch.stalled_since or now) if stall else None
        if stall and now - (watch.stalled_since or now) >= STALL_TIMEOUT and self._reports_stall(watch):
            self._end(watch, "retry", stall)
        elif watch.lease.is_renewal_due() and (not watch.renewal or watch.renewal.done()):
            watch.renewal = _submit(self._renewals, self._renew, watch)

    def _reports_stall(self, watch: _Watch) -> bool:
        """Chooses the oldest stalled firing of a schedule. The failed attempts of thousands would delay the sending."""
        now, sent_at = time.monotonic(), watch.progress.sent.at
        oldest, until = self._stalls.get(watch.job.schedule, (sent_at, now))
        if watch.job.attempt > STALL_ATTEMPTS or (sent_at > oldest and now < until):
            return False
        self._stalls = {schedule: stall for schedule, stall in self._stalls.items() if now < stall[1]}
        self._stalls[watch.job.schedule] = sent_at, now + STALL_PAUSE
        return True

    def _renew(self, watch: _Watch) -> None:
        watch.lease.set_ttl(self._ttl())
        if watch in self._watches and not watch.lease.renew():
            self._end(watch, "cancelled")
        elif (stall := watch.progress.stall) and watch.progress.is_missing and self._has_newer_success(watch):
            self._end(watch, "cancelled", f"{stall}; a newer time has succeeded")

    def _has_newer_success(self, watch: _Watch) -> bool:
        """The failed attempts of a lost task would make its schedule unhealthy again a minute after each success."""
        job, now = watch.job, time.monotonic()
        is_lasting = job.attempt > STALL_ATTEMPTS or now - (watch.stalled_since or now) > STALL_PAUSE
        if not is_scheduled(job) or not is_lasting:
            return False
        path = f"{schedule_path(job.schedule)}/firings?state=succeeded&limit=1"
        try:
            newest = self._client.request("GET", path, timeout=BACKEND_TIMEOUT)["items"]
        except CampanileError:
            return False
        return any(parse_time(firing["scheduled_at"]) > job.scheduled_at for firing in newest)

    def _end(self, watch: _Watch, outcome: str, error: str = "") -> None:
        with self._lock:
            if watch not in self._watches:
                return
            del self._watches[watch]
        if report := _submit(self._reporters, self._report, watch.lease, outcome, error):
            self._reports.add(report)
            report.add_done_callback(self._reports.discard)

    def _report(self, lease: Lease, outcome: str, error: str) -> None:
        try:
            state = lease.settle(lease.finish(outcome, error_text(error), None), self._stopping)
        except CampanileError as refusal:
            logger.warning("%s: the result %r does not count: %s", lease.name, outcome, refusal)
        else:
            logger.info("%s: %s%s", lease.name, state, f": {error}" if error else "")


def _submit(threads: ThreadPoolExecutor, request: Callable[..., None], *args: object) -> Future[None] | None:
    # After `stop`, the threads take no more work.
    with suppress(RuntimeError):
        return threads.submit(request, *args)
    return None


def _text(describe: Callable[[], str]) -> str:
    """The text of a result comes from the application, and must not end the loop."""
    try:
        return describe()
    except Exception as error:
        return f"a result whose text raised {type(error).__name__}"
