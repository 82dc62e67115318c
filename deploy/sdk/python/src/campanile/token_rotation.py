"""Lets a running application wait for a new token, because a token can be revoked before its file is replaced."""

from __future__ import annotations

import random
import time
from typing import Any

from .client import FIRST_WAIT, LONGEST_WAIT, REQUEST_TIMEOUT, ApiError, Call, Client, Outage, UnavailableError

READINESS_PATH = "/readyz?for=clients"
"""Needs no token."""
TOKEN_PATH = "/v1/schedules?limit=1"
"""Needs a token. A 403 also shows that the cluster knows the token."""


class RotationClient(Client):
    """Sends through another client, and treats a 401 as an outage while `waits_for_token` is true.

    Only workers and deployments use it, so the application's own calls still fail immediately with a wrong token.
    """

    def __init__(self, client: Client) -> None:
        # All connections and the token stay with `client`, which reads the token file again after each 401.
        self._client = client
        self.waits_for_token = False
        self.rejection: Outage | None = None
        """Set from a 401 until the cluster accepts a token."""

    @property
    def outage(self) -> Outage | None:  # type: ignore[override]
        """The outage of the cluster, or else the time without a valid token."""
        return self._client.outage or self.rejection

    def request(self, method: str, path: str, body: object = None, timeout: float = REQUEST_TIMEOUT) -> Any:
        """Does not wait for a token, because only the optional requests of a shutdown are sent this way."""
        return self._client.request(method, path, body, timeout)

    def send(self, call: Call, until: float) -> Any:
        """Repeats a call with exponential backoff until its token is accepted, or until a time of `time.monotonic`."""
        if not call.affects_health:
            return self._client.send(call, until)
        wait = FIRST_WAIT
        while True:
            try:
                response = self._client.send(call, until)
            except ApiError as error:
                if error.status != 401 or not self.waits_for_token:
                    self._note_accepted(call)
                    raise
                reason = f"the token is rejected ({error}); put a valid one into the file of CAMPANILE_TOKEN_FILE"
            else:
                self._note_accepted(call)
                return response
            rejection = self.rejection
            self.rejection = Outage(rejection.since if rejection else time.monotonic(), reason)
            pause = wait * random.uniform(0.5, 1.0)
            if time.monotonic() + pause >= until or call.aborted.wait(pause):
                raise UnavailableError(reason)
            wait = min(wait * 2, LONGEST_WAIT)

    def _note_accepted(self, call: Call) -> None:
        if call.path != READINESS_PATH:
            self.rejection = None
