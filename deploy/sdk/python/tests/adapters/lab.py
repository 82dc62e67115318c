"""Real servers and processes on free ports."""

import json
import os
import random
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, TypeVar

from campanile import CampanileError, Client
from campanile.connection import Connection

Value = TypeVar("Value")
Process = subprocess.Popen[bytes]

EXAMPLE = Path(__file__).parents[4] / "examples/celery"
TOKEN = "the-token-of-the-celery-test"
LIMIT = 180.0
"""Seconds for each wait."""
CONFIG = """data_dir = "node-{place}"
[api]
listen = "127.0.0.1:{port}"
advertise = "http://127.0.0.1:{port}"
token_file = "admin.token"
[peer]
listen = "{peer}"
secret_file = "cluster.secret"
[cluster]
name = "celery"
peers = {peers}
# Elections are slow, so that a busy machine causes few.
[raft]
heartbeat = "200ms"
election_min = "1500ms"
election_max = "2500ms"
"""


def wait_for(subject: str, condition: Callable[[], Value | None]) -> Value:
    until = time.monotonic() + LIMIT
    while True:
        with suppress(CampanileError):
            if value := condition():
                return value
        assert time.monotonic() < until, f"timed out: {subject}"
        time.sleep(0.25)


def seeded() -> random.Random:
    seed = int(os.environ.get("SEED") or random.randrange(2**32))
    print(f"SEED={seed}")
    return random.Random(seed)


def kill(process: Process) -> None:
    """Ends a process and its children without a warning."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Lab:
    """Redis and a cluster. The logs of all processes are in `folder`."""

    def __init__(self, folder: Path, clean_up: ExitStack, nodes: int = 3) -> None:
        self.folder, self.clean_up = folder, clean_up
        ports, self.redis_port = [self.free_port() for _ in range(nodes)], self.free_port()
        peers = [f"127.0.0.1:{self.free_port()}" for _ in ports]
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.client = Client(self.urls, TOKEN)
        self.environment = {
            **os.environ,
            "CAMPANILE_ENDPOINT": ",".join(self.urls),
            "CAMPANILE_TOKEN_FILE": str(folder / "admin.token"),
            "PYTHONPATH": os.pathsep.join([str(Path(__file__).parent), str(EXAMPLE)]),
            "REDIS_URL": f"redis://127.0.0.1:{self.redis_port}",
            "RUNS": str(folder / "runs"),
        }
        for name, text in [("admin.token", TOKEN), ("cluster.secret", "the-secret-of-the-celery-test"), ("runs", "")]:
            (folder / name).touch(0o600)
            (folder / name).write_text(text)
        for place, port in enumerate(ports):
            config = CONFIG.format(place=place, port=port, peer=peers[place], peers=json.dumps(peers))
            (folder / f"node-{place}.toml").write_text(config)
        self.redis = self.start_redis()
        self.nodes = [self.start_node(place) for place in range(nodes)]
        self.wait_for_nodes()

    def start(self, name: str, command: list[str], **variables: str) -> Process:
        with (self.folder / f"{name}.log").open("ab") as log:
            environment = {**self.environment, **variables}
            process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdout=log, stderr=log, start_new_session=True
            )
        self.clean_up.callback(kill, process)
        return process

    def start_redis(self) -> Process:
        """Redis saves its data when it gets SIGTERM."""
        return self.start("redis", ["redis-server", "--bind", "127.0.0.1", "--port", str(self.redis_port)])

    def start_node(self, place: int) -> Process:
        return self.start(f"node-{place}", [os.environ["CAMPANILE_BINARY"], "serve", "--config", f"node-{place}.toml"])

    def celery(self, module: str, command: str, *options: str, **variables: str) -> Process:
        words = [sys.executable, "-m", "celery", "-A", module, command, "--loglevel=INFO", *options]
        return self.start(command, words, **variables)

    def wait_for_nodes(self) -> None:
        for url in self.urls:
            Client([url], TOKEN).request("GET", "/v1/schedules", timeout=LIMIT)

    def leader(self) -> int:
        def leaders() -> list[int]:
            states = [Client([url], TOKEN).request("GET", "/v1/cluster") for url in self.urls]
            return [place for place, state in enumerate(states) if state["leader"] == state["node"]]

        return wait_for("a leader", leaders)[0]

    def firings(self, schedule: str) -> list[Any]:
        return list(Connection(self.client, LIMIT).items(f"/v1/schedules/{schedule}/firings", {}))

    def health(self, schedule: str) -> str:
        return str(self.client.request("GET", f"/v1/schedules/{schedule}")["status"]["health"]["state"])

    def runs(self, task: str) -> list[Any]:
        lines = (self.folder / "runs").read_text().split("\n")[:-1]
        return [run for run in map(json.loads, lines) if run["task"] == task]

    def free_port(self) -> int:
        with socket.create_server(("127.0.0.1", 0)) as server:
            # The open connection keeps the kernel from choosing the port again, also while its process is down.
            self.clean_up.enter_context(socket.create_connection(server.getsockname()))
            self.clean_up.enter_context(server.accept()[0])
            return int(server.getsockname()[1])
