"""Decides whether a receiver processes a webhook request. It rejects duplicates and old fencing tokens.

A receiver must handle two cases:

- The same firing arrives twice, because the response to the first request was lost. It must not be processed again.
- A sender was suspended, and another one has replaced it. When the first one continues, its fencing token is lower than one
  that the receiver has already seen. The request must be rejected.

This example stores its state in a file and works for one process. If your job writes to a database, store the fencing token
and the firing there, in the same transaction as the job's data. Then both are saved, or neither is.

Fencing tokens are compared per schedule. This works if the runs of the schedule do not overlap (`overlap` is `skip`,
`queue_one`, `queue_all`, `replace` or `terminate`). With the default `auto` or with `allow`, two firings can arrive in any
order. In that case, compare them per firing: pass the firing to `admit` instead of the schedule.
"""

import json
import os
import threading
from enum import Enum
from pathlib import Path

MAX_DONE_FIRINGS = 1_000
"""Number of completed firings to remember, at 60 bytes each. The oldest are removed first."""


class Verdict(Enum):
    """What to do with a request."""

    NEW = "new"
    """Process it, then call `finish` or `release`."""
    DONE = "done"
    """The firing was already processed. Respond with success."""
    IN_PROGRESS = "in_progress"
    """Another thread is processing the firing. Respond with 503, so that the sender retries later."""
    STALE = "stale"
    """A higher fencing token was seen. Respond with 409. The sender has lost its lease and ignores the response."""


class Gate:
    """Admits each firing once, and rejects senders with an old fencing token. Threads can share it."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = threading.Lock()
        self._in_progress: set[str] = set()
        state = json.loads(file.read_text()) if file.exists() else {"tokens": {}, "done": []}
        self._tokens: dict[str, int] = state["tokens"]
        # A dict, because it keeps the insertion order and a set does not.
        self._done: dict[str, None] = dict.fromkeys(state["done"])

    def admit(self, schedule: str, firing: str, fencing_token: int) -> Verdict:
        """Returns what to do with a request. If it is new, marks the firing as in progress.

        `firing` must be the signed `webhook-id`. It is checked before the fencing token, which is not signed. Otherwise an
        attacker could replay a request with a very high token, and all later requests would be rejected.
        """
        with self._lock:
            if firing in self._done:
                return Verdict.DONE
            if fencing_token < self._tokens.get(schedule, 0):
                return Verdict.STALE
            if firing in self._in_progress:
                return Verdict.IN_PROGRESS
            self._tokens[schedule] = fencing_token
            # Save the token before the work starts, so that old senders are also rejected after a restart.
            self._write()
            self._in_progress.add(firing)
            return Verdict.NEW

    def finish(self, firing: str) -> None:
        """Records that the firing was processed."""
        with self._lock:
            self._done[firing] = None
            while len(self._done) > MAX_DONE_FIRINGS:
                del self._done[next(iter(self._done))]
            self._write()
            self._in_progress.discard(firing)

    def release(self, firing: str) -> None:
        """Allows another attempt after a failure."""
        with self._lock:
            self._in_progress.discard(firing)

    def _write(self) -> None:
        """Replaces the file atomically."""
        temporary = self._file.with_suffix(".new")
        with temporary.open("w") as out:
            json.dump({"tokens": self._tokens, "done": list(self._done)}, out)
            out.flush()
            os.fsync(out.fileno())
        temporary.replace(self._file)
