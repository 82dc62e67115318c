"""A reverse proxy in front of a node, which can be slow, go silent, cut a response, or respond in place of the node."""

import http.client
import re
import threading
from contextlib import closing
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from drivers import LIMIT

SILENCE = object()
"""A response that never comes, on a connection that stays open."""
BREAK = b""
"""A connection that closes without a response."""


@dataclass
class Request:
    """A request of a client. A call sends it to the node, and returns the status, the headers and the body."""

    node: str
    method: str
    path: str
    headers: dict[str, str]
    body: bytes

    def __call__(self):
        with closing(http.client.HTTPConnection(self.node, timeout=LIMIT)) as node:
            node.request(self.method, self.path, self.body, self.headers)
            response = node.getresponse()
            return response.status, dict(response.headers), response.read()

    @property
    def key(self):
        return self.headers.get("idempotency-key")

    @property
    def action(self):
        """The last segment of the path, such as `lease` or `settle`."""
        return self.path.partition("?")[0].rpartition("/")[2]


class Proxy(ThreadingHTTPServer):
    """`respond` gets the path and the `Request`.

    It returns a response as the `Request` does, or `SILENCE`, or raw bytes after which the connection closes.
    """

    request_queue_size = 128

    def __init__(self, case):
        super().__init__(("127.0.0.1", 0), Handler)
        self.node = case.shared.node().url.removeprefix("http://")
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.respond = lambda _path, forward: forward()
        self.paths = []
        self.bodies = []
        """The path and the body of each request."""
        self.closed = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()
        for end in (self.server_close, self.shutdown, self.closed.set):
            case.callback(end)

    def aliases(self, count):
        """Returns endpoints that all lead here. Their path prefixes are removed from the requests."""
        return [f"{self.url}/alias{number}" for number in range(count)]

    def count(self, word):
        """Returns the number of requests so far with this word in their path."""
        return sum(word in path for path in self.paths)

    def handle_error(self, *_):
        """A client that gives up closes its connection."""


def use_proxy(case):
    """Returns a proxy that is the only endpoint of the case's further drivers."""
    proxy = Proxy(case)
    case.variables["CAMPANILE_ENDPOINT"] = proxy.url
    return proxy


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        body = self.rfile.read(int(self.headers["content-length"] or 0))
        path = re.sub(r"^/alias\d+", "", self.path)
        headers = {name.lower(): value for name, value in self.headers.items()}
        self.server.paths.append(path)
        self.server.bodies.append((path, body))
        response = self.server.respond(path, Request(self.server.node, self.command, path, headers, body))
        if response is SILENCE:
            self.server.closed.wait()
            response = BREAK
        if isinstance(response, bytes):
            self.wfile.write(response)
            self.close_connection = True
            return
        status, headers, content = response
        self.send_response_only(status)
        for name, value in (headers | {"content-length": len(content)}).items():
            if name != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_DELETE = serve  # noqa: N815
