"""One endpoint whose name has an address for each node."""

import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from campanile import Client
from campanile.client import Call
from lab import BINARY, free_port
from test_cluster import TEST_TIMEOUT, wait_until

NAME = "cluster.test"


class Server(ThreadingHTTPServer):
    """Responds with its address, and the `Host` of the request."""

    daemon_threads = True

    def __init__(self, address: str, port: int) -> None:
        super().__init__((address, port), Handler)
        self.address = address
        self.status = 200
        self.paths: list[str] = []
        self.is_awake = threading.Event()
        self.is_awake.set()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def do_GET(self) -> None:
        self.server.paths.append(self.path)
        self.server.is_awake.wait()
        body = "ok\n" if "readyz" in self.path else f'["{self.server.address}", "{self.headers["host"]}"]'
        with suppress(OSError):
            self.wfile.write(f"HTTP/1.1 {self.server.status} \r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Disables the access log."""


@pytest.fixture
def servers(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Server]]:
    """Returns the servers of `NAME`, which do not serve yet. Each lookup returns their addresses in another order."""
    port, resolve = free_port(), socket.getaddrinfo
    try:
        servers = [Server(f"127.0.0.{last}", port) for last in (2, 3, 4)]
    except OSError:
        pytest.skip("this system has only one loopback address")
    addresses = [server.address for server in servers]

    def shuffle(host: str, port: int, **options: Any) -> list[Any]:
        assert host == NAME
        found = [resolve(address, port, **options)[0] for address in addresses]
        addresses.append(addresses.pop(0))
        return found

    monkeypatch.setattr(socket, "getaddrinfo", shuffle)
    yield servers
    for server in servers:
        server.is_awake.set()
        server.shutdown()
        server.server_close()


def serve(servers: list[Server], tls: ssl.SSLContext | None = None) -> Client:
    for server in servers:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    return Client([f"{'https' if tls else 'http'}://{NAME}:{servers[0].server_port}"], "", tls)


def get(client: Client, path: str = "/", timeout: float = 2 * TEST_TIMEOUT) -> Any:
    """By default, a try outlasts the request, so only a health check can leave a silent node."""
    return client.send(Call("GET", path, timeout=timeout), time.monotonic() + TEST_TIMEOUT)


def test_a_client_leaves_silent_addresses_and_keeps_the_name_for_tls(servers: list[Server], tmp_path: Path) -> None:
    for command in ["init", f"node {NAME} --name node --no-localhost"]:
        subprocess.run([BINARY, "cert", *command.split(), "--dir", str(tmp_path)], check=True)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tmp_path / "node.pem", tmp_path / "node-key.pem")
    for server in servers:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    client = serve(servers, ssl.create_default_context(cafile=tmp_path / "ca.pem"))
    assert get(client)[0] == "127.0.0.2"
    for server in servers[:2]:
        server.is_awake.clear()
    assert get(client) == get(client) == ["127.0.0.4", f"{NAME}:{servers[0].server_port}"]
    assert [server.paths.count("/") for server in servers] == [2, 0, 2]


def test_a_failed_try_moves_to_the_next_address_that_accepts(servers: list[Server]) -> None:
    client = serve(servers)
    servers[0].status = 503
    servers[1].shutdown()
    servers[1].server_close()
    assert get(client)[0] == get(client)[0] == "127.0.0.4"
    assert servers[0].paths.count("/") == 1


def test_a_waiting_request_leaves_a_silent_address_after_another_request_has(servers: list[Server]) -> None:
    client = serve(servers)
    servers[0].is_awake.clear()
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(get, client, "/poll")
        wait_until(lambda: "/poll" in servers[0].paths)
        assert get(client, timeout=0.3)[0] != "127.0.0.2"
        assert waiting.result()[0] != "127.0.0.2"
