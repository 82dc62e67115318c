"""HTTP client for a cluster. It retries each request on the other nodes, and through elections."""

from __future__ import annotations

import http.client
import json
import os
import random
import re
import socket
import ssl
import threading
import time
import uuid
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, quote, urlsplit

from .deadline import Deadline
from .health_check import PROBE_TIMEOUT, Alternative, UnhealthyError, find_replacement
from .payload import dumps
from .pool import Pool, Response, exchange

VERSION = "0.6.0"
REQUEST_TIMEOUT = 60.0
"""Seconds for a request with its retries."""
RESPONSE_TIMEOUT = 10.0
"""Seconds in which a node answers a write, also if it forwards the write to the leader."""
FIRST_WAIT, LONGEST_WAIT = 0.1, 2.0
"""Seconds between two rounds over all nodes. The wait doubles, but stays short: after an outage, the cluster may give a
worker only 10 seconds to renew its leases."""
SIZE_LIMITS = {413: "client_max_body_size", 414: "large_client_header_buffers", 431: "large_client_header_buffers"}
"""The statuses with which a proxy refuses a body, a URL or headers that are too long, and the settings of nginx."""
USER_AGENT = f"campanile-python/{VERSION}"


class CampanileError(Exception):
    """The base class of all errors of a request."""


class UnavailableError(CampanileError):
    """No node answered in time. A write may have taken effect."""


@dataclass(frozen=True)
class FieldError:
    """An error in one field of a request."""

    pointer: str
    """The JSON pointer to the field."""
    detail: str
    hint: str = ""
    """What to write instead."""


class ApiError(CampanileError):
    """The cluster rejected the request. The same request would be rejected again."""

    def __init__(self, status: int, code: str, detail: str, errors: Sequence[FieldError] = ()) -> None:
        lines = [f"{error.pointer}: {error.detail}" + (f" ({error.hint})" if error.hint else "") for error in errors]
        super().__init__("\n".join(lines) or detail or f"{code} (HTTP {status})")
        self.status = status
        self.code = code
        """The stable name of the error, such as `invalid_schedule`."""
        self.detail = detail
        self.errors = tuple(errors)

    def __reduce__(self) -> tuple[object, ...]:
        # Process pools and Celery pickle exceptions. By default, `__init__` would get only the message.
        return type(self), (self.status, self.code, self.detail, self.errors), self.__dict__


def is_lease_lost(error: CampanileError) -> bool:
    """Returns true if the lease has ended, or another worker has it."""
    return isinstance(error, ApiError) and error.code in ("lease_lost", "not_found")


def path_segment(name: str) -> str:
    """Escapes a name for a path. Raises `ValueError` for one that has no escape, and would select another route."""
    if name in ("", ".", ".."):
        raise ValueError(f'the name "{name}" cannot be part of a URL')
    return quote(name, safe="")


@dataclass(frozen=True)
class Outage:
    """A time in which no node answers."""

    since: float
    """A time of `time.monotonic`."""
    reason: str


class Json(bytes):
    """A body that is JSON already."""


class Call:
    """A request that the client can repeat. All tries have the same idempotency key, so it takes effect once."""

    def __init__(
        self,
        method: str,
        path: str,
        body: object = None,
        timeout: float = RESPONSE_TIMEOUT,
        aborted: threading.Event | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        longest_timeout: float = 0,
        affects_health: bool = True,
    ) -> None:
        self.method = method
        self.path = path
        self.body = body if body is None or isinstance(body, bytes) else dumps(body).encode()
        self.content_type = "application/json"
        if isinstance(body, bytes) and not isinstance(body, Json):
            self.content_type = "application/octet-stream"
        self.headers = headers or {}
        self.response_headers: http.client.HTTPMessage | None = None
        """Those of the successful response."""
        self.timeout = timeout
        """Seconds in which one node must answer."""
        self._longest_timeout = longest_timeout
        self._has_timed_out = False
        self.affects_health = affects_health
        """False if its result neither begins nor ends an outage, as when a node responds even without a quorum."""
        self.tried_at = 0.0
        """The start of the last try, as a time of `time.monotonic`."""
        self.key = uuid.uuid4().hex
        self.aborted = aborted or threading.Event()
        """Ends the retries."""
        self._connection: http.client.HTTPConnection | None = None
        self._lock = threading.Lock()
        """Keeps `abort` from closing a connection that the next call uses."""

    def response_header(self, name: str) -> str | None:
        """Returns a header of the successful response."""
        return self.response_headers.get(name) if self.response_headers else None

    def note_timeout(self) -> None:
        """Notes that a node has not responded in time."""
        self._has_timed_out = True

    def end_round(self) -> None:
        """Doubles `timeout` up to `longest_timeout` if a try has timed out, because the cluster may be slow."""
        if self._has_timed_out:
            self.timeout = max(self.timeout, min(2 * self.timeout, self._longest_timeout))
        self._has_timed_out = False

    def abort(self) -> None:
        """Ends the retries and closes the connection, so that the node stops waiting for work."""
        self.aborted.set()
        with self._lock:
            if (connection := self._connection) and (opened := connection.sock):
                # Not `SSLSocket.shutdown`, which drops the TLS state while another thread may be reading.
                with suppress(OSError):
                    socket.socket.shutdown(opened, socket.SHUT_RDWR)

    def send(self, pool: Pool, headers: dict[str, str], deadline: Deadline) -> Response:
        """Sends the request to one node."""
        headers = {**headers, **self.headers, "content-type": self.content_type}
        if self.method != "GET":
            headers["idempotency-key"] = self.key
        if kept := pool.take():
            try:
                return self._send_on(kept, pool, headers, deadline)
            except (OSError, http.client.HTTPException) as error:
                if self.aborted.is_set():
                    raise
                pool.clear()
                if isinstance(error, TimeoutError):
                    raise
                # The node may only have closed the idle connection, so it gets a second try on a new one.
        return self._send_on(pool.connect(deadline), pool, headers, deadline)

    def _send_on(
        self, connection: http.client.HTTPConnection, pool: Pool, headers: dict[str, str], deadline: Deadline
    ) -> Response:
        self._connection = connection
        path = pool.node.path.rstrip("/") + self.path
        try:
            # An abort before this point has found no connection to close.
            if self.aborted.is_set():
                raise ConnectionAbortedError("the request was aborted")
            return exchange(connection, (self.method, path, self.body, headers), deadline)
        except BaseException:
            connection.close()
            raise
        finally:
            with self._lock:
                self._connection = None
            if self.aborted.is_set():
                connection.close()
            pool.give_back(connection)


class Client:
    """Client for one cluster. Threads can share it. It keeps its connections, and a forked child opens its own.

    `endpoints` are the URLs of the nodes, such as `["http://node1:7700", "http://node2:7700"]`. The default is the
    environment variable `CAMPANILE_ENDPOINT` with commas between the URLs, or `http://127.0.0.1:7700`. `token` is the
    API token. The default is the content of the file that `CAMPANILE_TOKEN_FILE` names. The client reads it again
    if the cluster rejects the token.

    For `https`, `CAMPANILE_CA_FILE` names a file with CA certificates that are trusted in addition to those of the
    system. `CAMPANILE_CERT_FILE` and `CAMPANILE_KEY_FILE` name the client certificate, if the cluster requires one.
    `ssl_context` replaces these three.
    """

    def __init__(
        self,
        endpoints: Sequence[str] | None = None,
        token: str | None = None,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        if endpoints is None:
            endpoints = os.environ.get("CAMPANILE_ENDPOINT", "http://127.0.0.1:7700").split(",")
        self._token_file = os.environ.get("CAMPANILE_TOKEN_FILE") if token is None else None
        self._token = _read_token(self._token_file) if self._token_file else (token or "").strip()
        self._nodes = [_parse_endpoint(endpoint) for endpoint in endpoints]
        if not self._nodes:
            raise ValueError("the list of endpoints is empty")
        if ssl_context is None and any(node.scheme == "https" for node in self._nodes):
            ssl_context = _context_of_environment()
        self._pools = [Pool(node, ssl_context) for node in self._nodes]
        self._current = 0
        """The node that answered last. It is tried first."""
        self.outage: Outage | None = None
        """Set after a request has failed on every node, until one answers."""

    def request(self, method: str, path: str, body: object = None, timeout: float = REQUEST_TIMEOUT) -> Any:
        """Sends any request of the HTTP API, and returns the JSON of the response.

        Repeats the request until a node answers, for at most `timeout` seconds.

        Raises:
            ApiError: the cluster rejected the request.
            UnavailableError: no node answered in time.
        """
        return self.send(Call(method, path, body), time.monotonic() + timeout)

    def send(self, call: Call, until: float) -> Any:
        """Sends a call to one node after the other until one answers, or until a time of `time.monotonic`."""
        failures: dict[str, str] = {}
        wait = FIRST_WAIT
        while True:
            for _ in self._nodes:
                left = until - time.monotonic()
                if left <= 0 or call.aborted.is_set():
                    call.end_round()
                    self._note_outage(call, failures)
                    raise _unavailable(failures)
                index = self._current
                node, following = self._nodes[index], (index + 1) % len(self._nodes)
                pool = self._pools[index]
                try:
                    return self._try(call, index, pool, min(call.timeout, left))
                except UnhealthyError as error:
                    following, failures[node.geturl()] = error.replacement, str(error)
                except _RetryableError as error:
                    # The failure of a try that `until` cut short says less than the one before.
                    if left >= call.timeout or node.geturl() not in failures:
                        failures[node.geturl()] = str(error)
                if not call.aborted.is_set():
                    self._leave(index, pool, following)
            call.end_round()
            self._note_outage(call, failures)
            # A random wait, so that workers do not all retry at the same time.
            pause = wait * random.uniform(0.5, 1.0)
            if time.monotonic() + pause >= until or call.aborted.wait(pause):
                raise _unavailable(failures)
            wait = min(wait * 2, LONGEST_WAIT)

    def _leave(self, index: int, failed: Pool, following: int) -> None:
        """Moves to the next address and the next endpoint, unless another thread has done so already."""
        if others := failed.alternatives():
            self._replace(index, failed, others[0])
        if self._current == index:
            self._current = following

    def _replace(self, index: int, failed: Pool, other: Pool) -> None:
        if self._pools[index] is failed:
            other.has_identified = failed.has_identified
            self._pools[index] = other
            failed.retire()

    def _alternatives(self, index: int, own: Pool) -> list[Alternative]:
        """Returns the other endpoints, and the other addresses of this one."""
        found = [Alternative(at, partial(_is_ready, pool)) for at, pool in enumerate(self._pools) if at != index]
        for pool in own.alternatives():
            found.append(Alternative(index, partial(_is_ready, pool), partial(self._replace, index, own, pool)))
        # A single address can be a load balancer, so it is its own alternative.
        return found or [Alternative(index, partial(_is_ready, own))]

    def _note_outage(self, call: Call, failures: dict[str, str]) -> None:
        if call.affects_health and not call.aborted.is_set() and all(node.geturl() in failures for node in self._nodes):
            outage = self.outage
            self.outage = Outage(outage.since if outage else time.monotonic(), str(_unavailable(failures)))

    def _try(self, call: Call, index: int, pool: Pool, timeout: float) -> Any:
        check = partial(find_replacement, partial(_is_ready, pool), partial(self._alternatives, index, pool))
        headers = {"user-agent": USER_AGENT}
        if token := self._token:
            headers["authorization"] = f"Bearer {token}"
        call.tried_at = time.monotonic()
        try:
            response = call.send(pool, headers, Deadline(timeout, partial(pool.health.poll, check)))
        except UnhealthyError:
            raise
        except ssl.SSLCertVerificationError as error:
            hint = "set CAMPANILE_CA_FILE to the CA certificate of the cluster"
            raise _RetryableError(f"{error.verify_message}; {hint}") from None
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, TimeoutError):
                call.note_timeout()
            raise _RetryableError(str(error) or type(error).__name__) from None
        if response.status == 401 and self._token_file:
            try:
                self._token = _read_token(self._token_file) or token
            except OSError:
                pass
            except ValueError as error:
                raise ApiError(401, "unauthenticated", str(error)) from None
            if self._token != token:
                return self._try(call, index, pool, timeout)
        answer = _read(response, pool)
        if call.affects_health:
            self.outage = None
        if isinstance(answer, ApiError):
            raise answer
        call.response_headers = response.headers
        return answer


def _read(response: Response, pool: Pool) -> Any:
    """Returns the JSON of a success, or the `ApiError` of a rejection. Raises `_RetryableError` for all else."""
    status, url = response.status, pool.node.geturl()
    pool.has_identified |= response.is_identified
    try:
        answer, is_json = json.loads(response.body or b"null"), True
    except ValueError:
        answer, is_json = None, False
    if 200 <= status < 300 and is_json and (response.is_identified or not pool.has_identified):
        return answer
    problem = answer if isinstance(answer, dict) and status >= 400 else {}
    # API gateways have codes too, such as `NotFound` or 404.
    if not re.fullmatch("[a-z_]+", code := str(problem.get("code"))):
        if status in SIZE_LIMITS:
            remedy = f"raise that limit, such as {SIZE_LIMITS[status]} in nginx"
            detail = f"the request exceeds a size limit of a proxy at {url} (HTTP {status}); {remedy}"
            return ApiError(status, "unexpected_response", detail)
        # `/readyz` responds with plain text.
        if not response.is_identified and response.body != b"ok\n":
            raise _RetryableError(f"HTTP {status}, which is not from a Campanile node")
        code = "unexpected_response"
    # 503: there is no leader, or the cluster is held after a restore. 504: the request may have taken effect. 429: too
    # many requests, or a limit. The node sets `lasting` if waiting does not help, as with a quota that is used up.
    if (status >= 500 or status == 429) and not problem.get("lasting"):
        reason = f": {problem['detail']}" if problem.get("detail") else ""
        raise _RetryableError(f"HTTP {status} {code}{reason}")
    errors = [
        FieldError(error["pointer"], error["detail"], error.get("hint") or "") for error in problem.get("errors") or []
    ]
    return ApiError(status, code, str(problem.get("detail", f"unexpected response from {url} (HTTP {status})")), errors)


def _is_ready(pool: Pool) -> bool:
    try:
        response = Call("GET", "/readyz?for=clients").send(pool, {"user-agent": USER_AGENT}, Deadline(PROBE_TIMEOUT))
    except (OSError, ValueError, http.client.HTTPException):
        return False
    return response.body == b"ok\n"


class _RetryableError(Exception):
    """The same request can succeed later, or on another node."""


def _unavailable(failures: dict[str, str]) -> UnavailableError:
    tried = "; ".join(f"{node}: {why}" for node, why in failures.items())
    return UnavailableError(f"no node answered in time ({tried or 'none was tried'})")


def _read_token(file: str) -> str:
    token = Path(file).read_text("utf-8-sig", errors="replace").strip()
    if not (token.isascii() and token.isprintable()):
        raise ValueError(f"the token in {file} is not one line of ASCII; if the encoding is UTF-16, save it as UTF-8")
    return token


def _context_of_environment() -> ssl.SSLContext:
    context = ssl.create_default_context()
    if ca_file := os.environ.get("CAMPANILE_CA_FILE"):
        context.load_verify_locations(ca_file)
    if cert_file := os.environ.get("CAMPANILE_CERT_FILE"):
        context.load_cert_chain(cert_file, os.environ.get("CAMPANILE_KEY_FILE"))
    return context


def _parse_endpoint(text: str) -> SplitResult:
    text = text.strip()
    node = urlsplit(text if "://" in text else f"http://{text}")
    if node.scheme not in ("http", "https") or not node.hostname or node.username or node.query:
        raise ValueError(f"{node.hostname or text!r} is not an endpoint; use a URL such as http://node1:7700")
    return node
