"""A reverse proxy in front of a node, which can be slow, go silent, or respond in place of the node."""

import http.client
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from drivers import LIMIT

SILENCE = object()
"""A response that never comes, on a connection that stays open."""


class Proxy(ThreadingHTTPServer):
    """`respond` gets the path and a function that asks the node. It returns such a response, or `SILENCE`."""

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

    def count(self, word):
        """Returns the number of requests so far with this word in their path."""
        return sum(word in path for path in self.paths)

    def handle_error(self, *_):
        """A client that gives up closes its connection."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        body = self.rfile.read(int(self.headers["content-length"] or 0))

        def forward():
            with closing(http.client.HTTPConnection(self.server.node, timeout=LIMIT)) as node:
                node.request(self.command, self.path, body, dict(self.headers))
                response = node.getresponse()
                return response.status, dict(response.headers), response.read()

        self.server.paths.append(self.path)
        self.server.bodies.append((self.path, body))
        if (response := self.server.respond(self.path, forward)) is SILENCE:
            self.server.closed.wait()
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
