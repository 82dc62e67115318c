"""Responses that end early, with each way in which HTTP can mark the end of a body."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from campanile import ApiError, Client
from test_cluster import TEST_TIMEOUT

OK = b"HTTP/1.1 200 OK\r\ncampanile-applied-index: 7\r\n"
JSON = b"content-type: application/json\r\n"
BODY = '[{"name": "ü"}]'.encode()
RESULT = [{"name": "ü"}]
# The leading zero of a size looks like the last chunk if the stream ends there.
CHUNKS = b"4\r\n%b\r\n0%x\r\n%b\r\n0\r\n\r\n" % (BODY[:4], len(BODY) - 4, BODY[4:])


class Server(HTTPServer):
    """Sends the next of `responses`, and closes the connection."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.responses: list[bytes] = []
        self.keys: list[str] = []

    def request(self, *responses: bytes) -> object:
        self.responses = list(responses)
        # With an endpoint for each response, the client never backs off.
        client = Client([f"http://127.0.0.1:{self.server_port}"] * len(responses))
        return client.request("POST", "/", {}, TEST_TIMEOUT)


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.server.keys.append(self.headers["idempotency-key"])
        self.wfile.write(self.server.responses.pop(0))


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("response", "result"),
    [
        pytest.param(OK + JSON + b"content-length: %d\r\n\r\n%b" % (len(BODY), BODY), RESULT, id="length"),
        pytest.param(OK + JSON + b"transfer-encoding: chunked\r\n\r\n" + CHUNKS, RESULT, id="chunked"),
        pytest.param(OK + JSON + b"connection: close\r\n\r\n" + BODY, RESULT, id="close"),
        pytest.param(b"HTTP/1.1 204 No Content\r\ncampanile-applied-index: 7\r\n\r\n", None, id="no content"),
        pytest.param(OK + b"content-length: 0\r\n\r\n", None, id="empty"),
        pytest.param(OK + b"connection: close\r\n\r\n", None, id="empty without a length"),
    ],
)
def test_a_response_that_is_cut_at_any_byte_is_repeated_with_the_same_key(
    server: Server, response: bytes, result: object
) -> None:
    assert server.request(*(response[:end] for end in range(len(response) + 1))) == result
    assert server.keys == server.keys[:1] * (len(response) + 1)


def test_only_a_whole_rejection_is_final(server: Server) -> None:
    head = b"HTTP/1.0 409 Conflict\r\ncampanile-applied-index: 7\r\ncontent-type: application/problem+json\r\n\r\n"
    response = head + b'{"code": "lease_lost", "detail": "ended"}'
    with pytest.raises(ApiError, match="ended"):
        server.request(*(response[:end] for end in range(len(response) + 1)))


def test_text_without_a_length_is_complete(server: Server) -> None:
    with pytest.raises(ApiError, match="unexpected response"):
        server.request(OK + b"content-type: text/plain\r\n\r\noutput\n")
