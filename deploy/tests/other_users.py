#!/usr/bin/env python3
"""Tests that a second user of the machine gets nothing from any port of `serve --dev --worker` or `demo`."""

import json
import os
import re
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from lab import BINARY, ORDINARY_USER, Lab, Process, free_port, wait_for

JOB = json.dumps({"specs": [{"every": "1d"}], "target": {"command": {"run": "true"}}})
HEAD = "HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n"
READ = f"GET /v1/schedules {HEAD}\r\n"
WRITE = f"PUT /v1/schedules/other/user {HEAD}content-length: {len(JOB)}\r\n\r\n{JOB}"
SECOND_USER = ORDINARY_USER + 1
NOBODY = 65534


@contextmanager
def as_user(uid: int) -> Iterator[None]:
    """A socket belongs to the user who has created it."""
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)


def send(uid: int, address: tuple[str, int], request: str, *, reads: bool = True) -> str:
    with as_user(uid), socket.create_connection(address, timeout=30) as client, suppress(ConnectionError):
        client.sendall(request.encode())
        return client.recv(65536).decode(errors="replace") if reads else ""
    return ""


def listening_ports(lab: Lab, process: Process) -> set[int]:
    """Returns the ports of a process and of its children."""
    pids = {str(process.pid), *lab.run("ps", "-o", "pid=", "--ppid", str(process.pid)).split()}
    lines = [line for line in lab.run("ss", "-Hltnp").splitlines() if pids & set(re.findall(r"pid=(\d+)", line))]
    return {int(line.split()[3].rsplit(":", 1)[1]) for line in lines}


def check(api: tuple[str, int], addresses: list[tuple[str, int]]) -> None:
    for address in addresses:
        for request in (READ, WRITE):
            response = send(SECOND_USER, address, request)
            assert not response.startswith("HTTP") or " 401 " in response, (address, response)
        for _ in range(200):
            send(SECOND_USER, address, WRITE, reads=False)
    assert "token" in send(SECOND_USER, api, READ)
    assert " 200 " in send(SECOND_USER, api, f"GET /readyz {HEAD}\r\n")
    assert " 404 " in send(ORDINARY_USER, api, f"GET /v1/schedules/other/user {HEAD}\r\n")
    assert " 201 " in send(ORDINARY_USER, api, WRITE)
    print(f"{len(addresses)} addresses are closed")


def is_ready(address: tuple[str, int]) -> bool:
    host = f"[{address[0]}]" if ":" in address[0] else address[0]
    with urllib.request.urlopen(f"http://{host}:{address[1]}/v1/schedules", timeout=10):
        return True


def test_serve(listen: str, hosts: list[str]) -> None:
    with Lab(ordinary_user=True) as lab:
        api = (hosts[0], free_port())
        flags = ["--dev", "--worker", f"--listen={listen}:{api[1]}", "--data-dir=data"]
        node = lab.start("node", BINARY, "serve", *flags)
        wait_for("the node", lambda: is_ready(api))
        others = [("127.0.0.1", port) for port in listening_ports(lab, node) - {api[1]}]
        check(api, [(host, api[1]) for host in hosts] + others)


def test_overflow_user() -> None:
    with Lab(ordinary_user=True) as lab:
        lab.user |= {"user": NOBODY, "group": NOBODY}
        os.chown(lab.folder, NOBODY, NOBODY)
        api = ("127.0.0.1", free_port())
        lab.start("node", BINARY, "serve", "--dev", f"--listen=127.0.0.1:{api[1]}", "--data-dir=data")
        wait_for("the node", lambda: " 200 " in send(NOBODY, api, f"GET /readyz {HEAD}\r\n"))
        assert " 401 " in send(NOBODY, api, READ)
        print("a node of the overflow user needs its token")


def test_demo() -> None:
    with Lab(ordinary_user=True) as lab:
        demo = lab.start("demo", BINARY, "demo")
        # Only the demo can stop its nodes, which have process groups of their own.
        lab.callback(demo.wait)
        lab.callback(demo.terminate)
        log = Path(lab.folder, "demo.log")
        port = wait_for("the demo", lambda: re.search(r"node 1.*http://127.0.0.1:(\d+)", log.read_text()))[1]
        api = ("127.0.0.1", int(port))
        wait_for("the node", lambda: is_ready(api))
        ports = listening_ports(lab, demo)
        assert len(ports) == 7, ports
        check(api, [(host, port) for host in ("127.0.0.1", "::ffff:127.0.0.1") for port in ports])


if __name__ == "__main__":
    if os.getuid() != 0:
        print("skipped: only root can act as two users")
    else:
        test_serve("127.0.0.1", ["127.0.0.1", "::ffff:127.0.0.1"])
        test_serve("[::1]", ["::1"])
        test_overflow_user()
        test_demo()
