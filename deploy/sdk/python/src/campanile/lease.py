"""Renews a lease while its job runs, and reports the result."""

from __future__ import annotations

import itertools
import json
import logging
import math
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from types import TracebackType
from typing import Any

from .alarms import Alarms
from .client import (
    RESPONSE_TIMEOUT,
    ApiError,
    Call,
    CampanileError,
    Client,
    Json,
    UnavailableError,
    is_lease_lost,
)
from .lease_clock import CLOCK
from .lease_timer import DEADLINE_REASON, LeaseTimer, Ttl
from .output import JobOutput, OutputUpload

logger = logging.getLogger("campanile")

LAST_REPORT = 10.0
"""Shortest time in seconds for one request that reports a result. A worker that stops sends no further one."""

LONGEST_REPORT = 30.0
"""Seconds to which the time limit for one node grows while reports time out."""

WATCH_DELAY = 0.5
"""Seconds before the first upload, and before each request that waits for a cancellation. A shorter job sends none."""

WATCH_WAIT = 20
"""Seconds for which a node waits for a cancellation before it answers."""

SUSPENSION_CHECK = 1.0
"""Seconds within which a suspension of the machine is noticed after its end."""

LAST_UPLOAD = 5.0
"""Seconds for the upload of the rest of the output before the report."""


def duration_text(duration: timedelta) -> str:
    """Formats a duration for the API, such as `90s` or `1500ms`."""
    milliseconds = round(duration / timedelta(milliseconds=1))
    return f"{milliseconds}ms" if milliseconds % 1000 else f"{milliseconds // 1000}s"


class ReportSender:
    """Sends the reports of a worker, with a time limit that follows the speed of the cluster's commits."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._last_duration = 0.0
        """Seconds from the first try of the last successful report to its response."""

    def timeout(self, until: float) -> float:
        """Returns the seconds in which one node must respond at first.

        They leave time to try other nodes before `until`, unless commits are so slow that such a try would fail.
        """
        usual = min(max((until - time.monotonic()) / 6, 0.5), RESPONSE_TIMEOUT)
        return min(max(usual, 2 * self._last_duration), LONGEST_REPORT)

    def send(self, call: Call, until: float, shutdown: threading.Event) -> Any:
        """Repeats a call until a node responds. A worker that stops gives up, but not before `until`."""
        began = time.monotonic()
        while True:
            try:
                response = self._client.send(call, max(until, time.monotonic() + max(LAST_REPORT, call.timeout)))
            except UnavailableError:
                if shutdown.is_set():
                    raise
            else:
                self._last_duration = time.monotonic() - began
                return response


class Lease:
    """The right to work on one attempt. Within a `with` block, heartbeats extend it, and the output is uploaded."""

    def __init__(
        self,
        client: Client,
        leased: Mapping[str, Any],
        ttl: Ttl,
        sent: float,
        *,
        output: JobOutput,
        stop: Callable[[], None],
        alarms: Alarms,
        reports: ReportSender | None = None,
    ) -> None:
        """Takes a granted lease. `sent` is the `CLOCK` time of its request. `stop` asks the job to stop."""
        self.name = f"{leased['schedule']} {leased['firing']}, attempt {leased['attempt']}"
        self.id: str = leased["lease"]
        self._client = client
        self._path = f"/v1/leases/{self.id}"
        self._timer = LeaseTimer(leased, ttl, sent, CLOCK.now())
        self._output = output
        self._upload: OutputUpload | None = None
        """Most jobs are short and print little, and need none."""
        self._upload_lock = threading.Lock()
        self._stop = stop
        self._is_closed = False
        self._closed_events: list[threading.Event] = []
        self._alarms = alarms
        self._reports = reports or ReportSender(client)
        self._watch_call: Call | None = None
        self._confirmation: Call | None = None
        self._confirmation_aborted: threading.Event | None = None
        """Most leases need no confirmation, and an event is expensive."""
        self._must_abort_confirmation = False
        self._sequence = itertools.count(1)
        """Numbers the checkpoints, so that the cluster can ignore a request that arrives after a later one."""
        self._lost: str | None = None
        self._expired = False
        """True if the timer ended the lease. The cluster may not have ended it yet."""

    @property
    def _closed(self) -> threading.Event:
        """Is set when the job has ended, or the lease is lost. Most jobs end before anything needs this event."""
        # A race appends two, which is harmless. With a lock, the child of a fork could wait for ever.
        if not self._closed_events:
            self._closed_events.append(threading.Event())
        if self._is_closed:
            self._close()
        return self._closed_events[0]

    def _close(self) -> None:
        self._is_closed = True
        for event in self._closed_events:
            event.set()

    def may_start(self, shutdown: threading.Event) -> bool:
        """Confirms the lease if a heartbeat is due, as after a long wait for work. Returns false to drop the job."""
        if not self.is_renewal_due():
            return True
        obstacle = self._confirm(shutdown)
        if obstacle:
            logger.warning("%s: not started: %s", self.name, obstacle)
        return not obstacle

    def abort_confirmation(self) -> None:
        """Keeps `may_start` from waiting for a node when the worker stops."""
        self._must_abort_confirmation = True
        if self._confirmation_aborted:
            self._confirmation_aborted.set()
        if self._confirmation:
            self._confirmation.abort()

    def _confirm(self, shutdown: threading.Event) -> str | None:
        """Sends heartbeats until one leaves enough of the lease. Returns why the job must not start, if so."""
        aborted = self._confirmation_aborted = threading.Event()
        if self._must_abort_confirmation:
            aborted.set()
        while (now := time.monotonic()) < self._timer.cutoff:
            until = max(now + RESPONSE_TIMEOUT, 0 if self._timer.may_outlive else self._timer.end)
            sent = CLOCK.now()
            # An automatic ttl grows meanwhile, and so do these time limits, which lets a slow cluster respond.
            timeouts = self._timer.heartbeat_timeouts(self._timer.ttl_at(sent))
            self._confirmation = self._heartbeat_call({}, sent, timeouts, aborted, "starting")
            try:
                must_stop = self._send_heartbeat(self._confirmation, sent, min(until, self._timer.cutoff))
            except CampanileError as error:
                if is_lease_lost(error):
                    return str(error)
                aborted.wait(self._timer.next_heartbeat - time.monotonic())
            else:
                if must_stop:
                    return "the cluster has asked the job to stop"
                if self._timer.can_start(CLOCK.now()):
                    return None
            if shutdown.is_set():
                return "the worker stopped before a node had confirmed the lease"
        return DEADLINE_REASON

    def __enter__(self) -> None:
        """Starts the threads of the lease when the first one has work. Most jobs end before that."""
        if min(self._timer.next_heartbeat, self._timer.stop_at) > time.monotonic() + self._alarms.delay:
            self._alarms.set(self._start_keeping)
        else:
            self._start_keeping()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._close()
        self._alarms.cancel(self._start_keeping)
        # The job refers to its lease. With this circular reference, only the garbage collector could free them.
        self._stop = lambda: None
        if self._watch_call:
            self._watch_call.abort()

    def _start_keeping(self) -> None:
        threading.Thread(target=self._keep, daemon=True).start()

    def _keep(self) -> None:
        if self._is_closed:
            return
        for work in (self._expire, self._watch):
            threading.Thread(target=work, daemon=True).start()
        with self._upload_lock:
            # After the end of the job, only `finish` uploads.
            if not self._is_closed:
                self._upload = OutputUpload(self._client, self._path, self._output)
                self._upload.start()
        self._renew()

    def _renew(self) -> None:
        while not self._closed.wait(min(self._timer.next_heartbeat - time.monotonic(), SUSPENSION_CHECK)):
            if self.is_renewal_due():
                with suppress(CampanileError):
                    self._extend({}, self._timer.stop_at, self._closed)

    def _expire(self) -> None:
        """Stops the job when its time is up, even while a heartbeat waits for its response."""
        while not self._closed.wait(min(self._timer.stop_at - time.monotonic(), SUSPENSION_CHECK)):
            if time.monotonic() >= self._timer.stop_at:
                self._expired = True
                self._lose(self._timer.reason())

    def _watch(self) -> None:
        """Stops the job as soon as a node knows that it must stop, without waiting for the next heartbeat."""
        call = Call("GET", f"{self._path}?wait={WATCH_WAIT}s", timeout=WATCH_WAIT + RESPONSE_TIMEOUT)
        self._watch_call = call
        while not self._is_closed:
            try:
                response = self._client.send(call, math.inf)
            except CampanileError as error:
                # After any other error, heartbeats stop the job.
                if isinstance(error, ApiError) and error.code == "lease_lost":
                    self._lose(str(error))
                return
            if response["stop"] and not self._is_closed:
                self._stop()
                return
            self._closed.wait(WATCH_DELAY)

    def _extend(self, fields: Mapping[str, Any], until: float, aborted: threading.Event | None) -> bool:
        """Sends a heartbeat with further fields for a job that has started. Returns true if the job must stop."""
        sent = CLOCK.now()
        preference = f"sequence={next(self._sequence)}" if "checkpoint" in fields else None
        call = self._heartbeat_call(fields, sent, self._timer.heartbeat_timeouts(), aborted, preference)
        try:
            must_stop = self._send_heartbeat(call, sent, until)
        except CampanileError as error:
            if is_lease_lost(error):
                self._lose(str(error))
            raise
        if must_stop and not self._is_closed:
            self._stop()
        return must_stop

    def _heartbeat_call(
        self,
        fields: Mapping[str, Any],
        sent: float,
        timeouts: tuple[float, float],
        aborted: threading.Event | None,
        preference: str | None,
    ) -> Call:
        # A node counts the bytes of a checkpoint as they are sent, so letters must not be escaped.
        fields = {"ttl": duration_text(timedelta(seconds=self._timer.ttl_at(sent))), **fields}
        body = Json(json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode())
        headers = {"prefer": preference} if preference else None
        first, longest = timeouts
        return Call("POST", f"{self._path}/heartbeat", body, first, aborted, headers=headers, longest_timeout=longest)

    def _send_heartbeat(self, call: Call, sent: float, until: float) -> bool:
        """Moves the timer according to the result. Returns true if the job must stop."""
        began = time.monotonic()
        try:
            response = self._client.send(call, until)
        except CampanileError:
            # Unless it is lost, the lease is valid until its end, and the error may be temporary.
            self._timer.retry_heartbeat(CLOCK.now())
            raise
        self._timer.renew(sent, call.tried_at - began)
        return bool(response["stop"])

    def save_checkpoint(self, checkpoint: object) -> bool:
        """Sends a heartbeat with a checkpoint. Returns false if the lease is lost, or its job has ended."""
        until = max(self._timer.end, time.monotonic() + RESPONSE_TIMEOUT)
        try:
            self._extend({"checkpoint": checkpoint}, until, self._closed)
        except CampanileError:
            if self._is_closed:
                return False
            raise
        return True

    def set_ttl(self, ttl: float) -> None:
        """Sets the seconds by which later heartbeats extend the lease."""
        self._timer.ttl = ttl

    def detach(self) -> None:
        """Ends the last thread of the lease after the `with` block. The caller then uses `renew` and `finish`."""
        with self._upload_lock:
            upload = self._upload
        if upload:
            upload.finish(LAST_UPLOAD)
        self._upload = OutputUpload(self._client, self._path, self._output, upload.offset if upload else 0)

    def is_renewal_due(self) -> bool:
        """Returns true if the lease needs a heartbeat."""
        return time.monotonic() >= self._timer.next_heartbeat

    def renew(self) -> bool:
        """Extends a detached lease, and uploads new output. Returns false if the attempt was cancelled or is lost."""
        _, longest = self._timer.heartbeat_timeouts()
        try:
            if self._extend({}, time.monotonic() + max(RESPONSE_TIMEOUT, longest), None):
                return False
            if self._upload:
                self._upload.upload()
        except CampanileError as error:
            return not is_lease_lost(error)
        return True

    def _lose(self, reason: str) -> None:
        if not self._is_closed:
            self._lost = reason
            self._close()
            logger.warning("%s: the lease is lost, stopping the job: %s", self.name, reason)
            self._stop()

    def finish(self, outcome: str, error: str, delay: timedelta | None) -> dict[str, Any]:
        """Uploads the rest of the output, and returns the report of the result.

        After the lease was lost, the report only stores the output, and tells readers that it is complete.
        """
        # Most of the lease must be left for the report, also that of a job which was stopped for its deadline.
        left = (self._timer.end - time.monotonic()) / 4
        if self._lost and not (self._expired and left > 0):
            left = LAST_UPLOAD
        with self._upload_lock:
            upload = self._upload
        if upload or not self._output.is_short():
            (upload or OutputUpload(self._client, self._path, self._output)).finish(min(left, LAST_UPLOAD))
        # The cluster also accepts a success after the end of the lease.
        if self._lost and outcome != "succeeded":
            outcome, error, delay = "timed_out" if self._expired else "cancelled", error or self._lost, None
        report = {"outcome": outcome}
        if not self._output.is_empty():
            report["output"] = self._output.report()
        if error:
            report["error"] = error
        # Even a delay of zero asks for another attempt of a job that otherwise starts at most once.
        if delay is not None:
            report["retry_after"] = duration_text(delay)
        return report

    def report_until(self) -> float:
        """Returns the time until which a worker that stops tries to report."""
        return max(time.monotonic() + LAST_REPORT, 0 if self._lost else self._timer.end)

    def settle(self, report: dict[str, Any], shutdown: threading.Event) -> str:
        """Sends a report alone until a node answers, or the worker stops. Returns the state of the attempt."""
        try:
            return self._report(report, shutdown)
        except ApiError as error:
            if is_lease_lost(error):
                raise
            # The cluster does not accept the texts. Report at least the outcome.
            logger.warning("%s: the output was rejected: %s", self.name, error)
            return self._report({"outcome": report["outcome"]}, shutdown)

    def _report(self, report: dict[str, Any], shutdown: threading.Event) -> str:
        until = self.report_until()
        timeout = self._reports.timeout(until)
        call = Call("POST", f"{self._path}/settle", report, timeout, longest_timeout=LONGEST_REPORT)
        return str(self._reports.send(call, until, shutdown)["state"])
