"""Collects the output of a job, and uploads it while the job runs."""

from __future__ import annotations

import logging
import os
import threading
import time

from .client import ApiError, Call, Client, UnavailableError, is_lease_lost

logger = logging.getLogger("campanile")

KEPT = 64 * 1024
"""Bytes that are kept at the start and at the end of an output."""
MAX_REPORT = 2 * 1024
"""Bytes of an output or an error that the cluster stores with a result."""
MAX_GAP_LINE = 64
"""Longest line that replaces bytes in a report."""
UPLOAD_INTERVAL = 0.5
"""Seconds between two uploads while the job runs."""
MAX_TRIES = 10.0
"""Seconds for one request with its retries. After that, the next one has newer output."""
MAX_UPLOADS = 8
"""Requests in one upload. Two are usual: one for the start and one for the end of the output."""


class JobOutput:
    """The output of a job: the first 64 KiB, and at least the last 64 KiB."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._head = bytearray()
        self._tail = bytearray()
        self._total = 0
        self._pid = os.getpid()

    def is_inherited(self) -> bool:
        """Returns true in the child of a fork, whose copy nobody uploads."""
        return os.getpid() != self._pid

    def write(self, text: str) -> None:
        """Appends text, except in the child of a fork, where a thread of the parent can have held the lock."""
        if self.is_inherited():
            return
        new = text.encode(errors="replace")
        with self._lock:
            room = KEPT - len(self._head)
            self._head += new[:room]
            self._tail += new[room:]
            # Remove old bytes only after as many new ones were written.
            if len(self._tail) > 2 * KEPT:
                del self._tail[:-KEPT]
            self._total += len(new)

    def next(self, offset: int) -> tuple[int, bytes]:
        """Returns the first kept bytes at or after an offset, and their own offset."""
        with self._lock:
            if offset < len(self._head):
                return offset, bytes(self._head[offset:])
            tail_offset = self._total - len(self._tail)
            offset = max(offset, tail_offset)
            return offset, bytes(self._tail[offset - tail_offset :])

    def text(self) -> str:
        """Returns all that is kept."""
        with self._lock:
            return (self._head + self._tail).decode(errors="replace")

    def report(self) -> str:
        """Returns all of a short output, or its last whole lines below a line that says how much was left out."""
        with self._lock:
            text, total = bytes(self._head + self._tail), self._total
        if self.is_short():
            return text.decode()
        end = _tail(text, MAX_REPORT - MAX_GAP_LINE)
        end = end.partition(b"\n")[2] or end
        return f"[{total - len(end):,} bytes left out]\n{end.decode()}"

    def is_empty(self) -> bool:
        """Returns true if the job has written nothing."""
        return self._total == 0

    def is_short(self) -> bool:
        """Returns true if a report has the whole output."""
        return self._total <= MAX_REPORT


def error_text(text: str) -> str:
    """Returns the end of an error message that fits into a report."""
    return _tail(text.encode(errors="replace"), MAX_REPORT).decode()


def _tail(text: bytes, length: int) -> bytes:
    """Returns the last bytes of a text, without an incomplete character at the start."""
    return text[-length:].decode(errors="ignore").encode()


class OutputUpload:
    """Uploads the output of a running job every half second."""

    def __init__(self, client: Client, lease_path: str, output: JobOutput, offset: int = 0) -> None:
        self._client = client
        self._path = f"{lease_path}/output"
        self._output = output
        self.offset = offset
        """The offset of the next upload."""
        self._job_ended = threading.Event()
        self._aborted = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._starting = threading.Lock()

    def start(self) -> None:
        """Starts the thread that uploads, unless it has started."""
        with self._starting:
            if self._thread.ident is None:
                self._thread.start()

    def finish(self, timeout: float) -> None:
        """Uploads the rest after the job has ended, unless the report of the result has the whole output."""
        if self.offset or not self._output.is_short():
            self._job_ended.set()
            self.start()
            self._thread.join(max(0.0, timeout))
            if self._thread.is_alive():
                logger.warning("%s: the end of the output was not uploaded in time", self._path)
        self._aborted.set()
        self._job_ended.set()

    def _run(self) -> None:
        is_last, wait = False, 0.0
        while not is_last and not self._aborted.is_set():
            is_last, wait = self._job_ended.wait(wait), UPLOAD_INTERVAL
            try:
                self.upload()
            except UnavailableError:
                # `finish` limits the time.
                is_last = False
            except ApiError as error:
                if not is_lease_lost(error):
                    logger.warning("%s: the output is not uploaded: %s", self._path, error)
                return

    def upload(self) -> None:
        """Sends the output that the node does not have yet."""
        for count in range(MAX_UPLOADS):
            offset, part = self._output.next(self.offset)
            if not part:
                return
            skip = offset > self.offset
            if skip and count == 0:
                # This may be another node than before, which needs the start. Ask before bytes are left out.
                offset, part, skip = self.offset, b"", False
            path = f"{self._path}?offset={offset}&skip={str(skip).lower()}"
            call = Call("PUT", path, part, aborted=self._aborted)
            self.offset = self._client.send(call, time.monotonic() + MAX_TRIES)["next"]
