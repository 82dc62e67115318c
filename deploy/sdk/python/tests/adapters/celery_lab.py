"""Redis, a cluster and processes of Celery."""

import json
import os
import random
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import lab
from campanile import CampanileError, Client
from campanile.connection import Connection
from lab import ROOT, TOKEN, Cluster, Lab, Process, Value, free_port

LIMIT = 180.0
"""Seconds for each wait."""


def wait_for(what: str, check: Callable[[], Value | None]) -> Value:
    return lab.wait_for(what, check, LIMIT, CampanileError)


def seeded() -> random.Random:
    seed = int(os.environ.get("SEED") or os.environ.get("SEED_BASE") or random.randrange(2**32))
    print(f"SEED={seed}")
    return random.Random(seed)


class CeleryLab(Lab):
    def start_servers(self, nodes: int = 3) -> None:
        self.redis_port = free_port()
        self.env |= {
            "PYTHONPATH": os.pathsep.join([str(Path(__file__).parent), str(ROOT / "deploy/examples/celery")]),
            "REDIS_URL": f"redis://127.0.0.1:{self.redis_port}",
            "RUNS": str(self.write("runs", "")),
        }
        self.start_redis()
        self.cluster = Cluster(self, nodes)
        self.client = Client(self.cluster.urls, TOKEN)

    def start_redis(self) -> None:
        """Redis saves its data when it gets SIGTERM."""
        self.redis = self.start("redis", "redis-server", "--bind", "127.0.0.1", "--port", str(self.redis_port))

    def celery(self, module: str, command: str, *options: str, **variables: str) -> Process:
        words = [sys.executable, "-m", "celery", "-A", module, command, "--loglevel=INFO", *options]
        return self.start(command, *words, env=variables)

    def firings(self, schedule: str) -> list[Any]:
        return list(Connection(self.client, LIMIT).items(f"/v1/schedules/{schedule}/firings", {}))

    def health(self, schedule: str) -> str:
        return str(self.client.request("GET", f"/v1/schedules/{schedule}")["status"]["health"]["state"])

    def runs(self, task: str) -> list[Any]:
        lines = (self.folder / "runs").read_text().split("\n")[:-1]
        return [run for run in map(json.loads, lines) if run["task"] == task]
