"""A fake node that answers with fixed responses."""

from __future__ import annotations

import json
import socket
import ssl
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

LEASED = {
    "lease": "lse_1", "firing": "frg_a", "schedule": "default/work", "uid": "u", "revision": 1, "queue": "app",
    "scheduled_at": "2026-01-01T00:00:00Z", "run": 0, "kind": "scheduled", "cause": None, "attempt": 1,
    "fencing_token": 7, "started_at": "2026-01-01T00:00:00Z", "until": "2026-01-01T00:01:00Z",
    "deadline": "9999-12-31T23:59:59Z", "traceparent": "00-1-1-01", "labels": {}, "payload": {"n": 1},
}  # fmt: skip
RENEWED = (200, {"until": "2026-01-01T00:00:03Z", "deadline": "9999-12-31T23:59:59Z", "stop": False})
STOP = (200, {"until": "2026-01-01T00:00:03Z", "deadline": "9999-12-31T23:59:59Z", "stop": True})
SETTLED = (200, {"firing": "frg_a", "attempt": 1, "state": "settled", "retry_at": None})
APPLIED = (200, {"created": [], "changed": ["default/work"], "unchanged": [], "pruned": [], "warnings": []})
LEASE_LOST = (409, {"code": "lease_lost", "detail": "another attempt has started"})
NO_ROUTE = (404, {"code": "not_found"})
UNAVAILABLE = (503, {"code": "no_quorum"})

Answer = tuple[int, Any]


class FakeNode(ThreadingHTTPServer):
    """Answers the requests of a worker. Each kind has a list of answers, of which the last is repeated."""

    daemon_threads = True
    protocol = "HTTP/1.0"
    """With `HTTP/1.1`, connections stay open."""
    last_connection: socket.socket

    def __init__(self, **answers: list[Answer]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.answers: dict[str, list[Answer]] = {
            "lease": [(200, [LEASED]), (200, [])],
            "heartbeat": [RENEWED],
            "settle": [SETTLED],
            "apply": [APPLIED],
            "requeue": [SETTLED],
            "leases": [NO_ROUTE],
            "claim": [(200, {"current": True})],
            # After a rejected batch, each report is sent alone, and is recorded as `settle`.
            "reports": [NO_ROUTE],
            "GET": [NO_ROUTE],
            "DELETE": [NO_ROUTE],
            **answers,
        }
        self.requests: list[tuple[str, dict[str, Any], str]] = []
        self.paths: list[str] = []
        self.preferences: list[str | None] = []
        """The header `Prefer` of each request for work."""
        self.sessions: list[str | None] = []
        self.heartbeat_preferences: list[str | None] = []
        self.lease_headers: list[dict[str, str]] = []
        """Further headers of the next responses to such requests."""
        self.tokens: list[str | None] = []
        self.ports: list[int] = []
        """The port of the client in each request."""
        self.hangs = threading.Event()
        """While set, a request of the kind `hanging` gets no answer."""
        self.hanging = "lease"
        self.is_hanging = threading.Event()
        self.delays: dict[str, float] = {}
        """The seconds that each request of a kind takes, as with slow commits."""
        self.deleted: list[str] = []
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def bodies(self, kind: str) -> list[dict[str, Any]]:
        return [body for requested, body, _ in self.requests if requested == kind]

    def keys(self, kind: str) -> list[str]:
        return [key for requested, _, key in self.requests if requested == kind]

    def use_tls(self, folder: Path) -> None:
        """Accepts only clients with a certificate of the CA in `folder`."""
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(folder / "ca.pem"))
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(folder / "node.pem", folder / "node-key.pem")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = self.url.replace("http:", "https:")

    def close(self) -> None:
        self.hangs.clear()
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: FakeNode

    def setup(self) -> None:
        super().setup()
        self.protocol_version = self.server.protocol
        self.server.last_connection = self.connection

    def do_POST(self) -> None:
        path = self.path.partition("?")[0]
        is_batch = path.startswith("/v1/queues/") and path.endswith("/settle")
        self._record("reports" if is_batch else path.rpartition("/")[2])

    def do_PUT(self) -> None:
        if "/deployments/" in self.path:
            self._record("claim")
        else:
            self.send_error(501)

    def _record(self, kind: str) -> None:
        self.server.paths.append(self.path)
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if kind == "lease":
            self.server.sessions.append(self.headers["campanile-session"])
            self.server.preferences.append(self.headers["prefer"])
        if kind == "heartbeat":
            self.server.heartbeat_preferences.append(self.headers["prefer"])
        self.server.requests.append((kind, body, self.headers["idempotency-key"]))
        while kind == self.server.hanging and self.server.hangs.is_set():
            self.server.is_hanging.set()
            time.sleep(0.01)
        time.sleep(self.server.delays.get(kind, 0))
        self._answer(kind)

    def do_GET(self) -> None:
        if "/sessions/" in self.path:
            self.server.paths.append(self.path)
            self._answer("leases")
        else:
            self._answer(self.command)

    def do_DELETE(self) -> None:
        self.server.deleted.append(self.path)
        self._answer(self.command)

    def _answer(self, kind: str) -> None:
        self.server.tokens.append(self.headers["authorization"])
        self.server.ports.append(self.client_address[1])
        answers = self.server.answers[kind]
        status, answer = answers.pop(0) if len(answers) > 1 else answers[0]
        text = json.dumps(answer).encode()
        headers = self.server.lease_headers.pop(0) if kind == "lease" and self.server.lease_headers else {}
        # A worker that stops closes its connections.
        with suppress(ConnectionError):
            self.send_response(status)
            self.send_header("content-length", str(len(text)))
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(text)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Disables the access log."""
