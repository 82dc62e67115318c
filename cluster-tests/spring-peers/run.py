"""Measures ShedLock, Quartz and Campanile through the loss of a replica and of the store: run.py [WORD...]

Measures the rows whose names have all the words. docs/comparison.md has the method.
"""

import json
import math
import os
import re
import shutil
import signal
import sys
import time
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from lab import TOKEN, Lab, Node, free_port, kill, wait_for

JAR = Path(__file__).resolve().parent / "target/spring-peers.jar"
JAVA = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-jar", JAR]
# The name, the profiles and the other properties of each row. Quartz has no fixed delay.
ROWS = [
    ("ShedLock, lock of 10 min", "shedlock", "cron", "--lock-at-most-for=10m"),
    ("ShedLock, lock of 10 s", "shedlock", "cron", "--lock-at-most-for=10s"),
    ("Quartz", "quartz", "cron"),
    ("Campanile", "campanile", "cron"),
    ("ShedLock, lock of 10 min", "shedlock", "fixedDelay", "--lock-at-most-for=10m"),
    ("ShedLock, lock of 10 s", "shedlock", "fixedDelay", "--lock-at-most-for=10s"),
    ("Campanile", "campanile", "fixedDelay"),
]
# Seconds since the start of a row. The store fails just before a run is due. Late runs have from LAST_DUE until END.
KILL, STORE_DOWN, STORE_UP, LAST_DUE, END = 6, 34.9, 44.9, 60, 80
# The method's fixed delay of one second, less the rounding of clocks.
SHORTEST_DELAY = 0.99


@dataclass
class Run:
    started: float
    scheduled: int
    finished: float | None


class Postgres:
    def __init__(self, lab):
        # PostgreSQL refuses to run as root, and Debian keeps its programs out of the path.
        self._lab = lab.enter_context(Lab(ordinary_user=True))
        initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        self._programs = Path(initdb).resolve().parent
        self._port = free_port()
        self.properties = [f"--spring.datasource.url=jdbc:postgresql://127.0.0.1:{self._port}/postgres?user=peers"]
        self._lab.run(initdb, "--no-sync", "--auth=trust", "--username=peers", "data")
        self.restart()
        lab.callback(self.fail)
        wait_for("PostgreSQL", lambda: self._lab.run(self._programs / "pg_isready", "-h127.0.0.1", f"-p{self._port}"))

    def fail(self):
        """Unlike SIGKILL, SIGQUIT also ends the server's children. They do not shut down cleanly either."""
        self._server.send_signal(signal.SIGQUIT)
        self._server.wait()

    def restart(self):
        options = ["--listen_addresses=127.0.0.1", f"--port={self._port}", "--unix_socket_directories="]
        # Otherwise the recovery syncs every file, which can make the outage much longer than Campanile's.
        options.append("--fsync=off")
        self._server = self._lab.start("postgres", self._programs / "postgres", "-Ddata", *options)


class ThreeNodes:
    """Has the default election timeouts, unlike `lab.Cluster`."""

    def __init__(self, lab):
        peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        token = lab.write("admin.token", TOKEN)
        token.chmod(0o600)
        lab.write("cluster.secret", "the-cluster-secret-of-the-benchmark").chmod(0o600)
        files = 'api.token_file = "admin.token"\npeer.secret_file = "cluster.secret"\n'
        lab.write("node.toml", f'{files}cluster = {{ name = "campanile", peers = {json.dumps(peers)} }}\n')
        self._nodes = [Node(lab, "--config=node.toml", f"--peer-listen={peer}") for peer in peers]
        for node in self._nodes:
            node.wait_until_ready()
        endpoints = ",".join(node.url for node in self._nodes)
        self.properties = [f"--campanile.endpoint={endpoints}", f"--campanile.token-file={token}"]

    def fail(self):
        self._failed = wait_for("a leader", self._leader)
        self._failed.kill()

    def restart(self):
        self._failed.start()

    def _leader(self):
        return next(
            (node for node in self._nodes if (state := node.get("/v1/cluster"))["leader"] == state["node"]), None
        )


class Replica:
    def __init__(self, lab, name, *properties):
        self._log = lab.folder / f"{name}.log"
        self.process = lab.start(name, *JAVA, *properties)
        wait_for(f"the replica {name}", lambda: "Started Application" in self._log.read_text())

    def runs(self):
        runs = []
        for event, millis, scheduled in re.findall(r"run (started|finished) (\d+) ?(\d*)\n", self._log.read_text()):
            if event == "started":
                runs.append(Run(int(millis) / 1000, int(scheduled), None))
            else:
                runs[-1].finished = int(millis) / 1000
        return runs


def sleep_until(moment):
    time.sleep(max(0, moment - time.time()))


def kill_inside_job(replicas):
    """Kills the replica that starts the next run, and returns the start of that run."""
    since = time.time()
    while time.time() < since + 10:
        for replica in replicas:
            if any(run.started >= since for run in replica.runs()):
                kill(replica.process)
                assert replica.runs()[-1].finished is None, "the kill missed the job; the machine is too busy"
                return replica.runs()[-1].started
        time.sleep(0.02)
    raise AssertionError("no replica runs the job")


def count_cron(runs, start):
    """Returns how many scheduled times have no finished run, and how many have several."""
    finished = Counter(run.scheduled for run in runs if run.finished)
    counts = [finished[second] for second in range(start, start + LAST_DUE)]
    return counts.count(0), sum(count > 1 for count in counts)


def count_fixed_delay(runs, start):
    """Returns how many runs did not finish, and how many started before the delay had passed."""
    runs = [run for run in runs if start <= run.started < start + LAST_DUE]
    early = [run for last, run in pairwise(runs) if last.finished and run.started - last.finished < SHORTEST_DELAY]
    return sum(not run.finished for run in runs), len(early)


def longest_pause(runs, since, until):
    """Returns the longest time between two starts, from the last start that is not after `since`."""
    before = max(run.started for run in runs if run.started <= since)
    after = [run.started for run in runs if since < run.started < until]
    if not after:
        return "no more runs"
    return f"{max(end - begin for begin, end in pairwise([before, *after, until])):.1f} s"


def measure(lab, system, method, *properties):
    """Returns the figures of one row."""
    store = ThreeNodes(lab) if system == "campanile" else Postgres(lab)
    properties = [f"--spring.profiles.active={system},{method}", *store.properties, *properties]
    # Quartz's script drops its tables, so only the first replica may run it.
    first = Replica(lab, "first", *properties, "--spring.quartz.jdbc.initialize-schema=always")
    replicas = [first, Replica(lab, "second", *properties)]
    start = math.ceil(time.time()) + 3

    sleep_until(start + KILL)
    killed = kill_inside_job(replicas)
    sleep_until(start + STORE_DOWN)
    store.fail()
    sleep_until(start + STORE_UP)
    store.restart()
    sleep_until(start + END)

    runs = sorted((run for replica in replicas for run in replica.runs()), key=lambda run: run.started)
    count = count_cron if method == "cron" else count_fixed_delay
    at_kill = longest_pause(runs, killed, start + STORE_DOWN)
    at_store = longest_pause(runs, start + STORE_DOWN, start + END)
    return *count(runs, start), at_kill, at_store


def main():
    print("| method | system | lost | doubled | pause: kill | pause: store |\n|---|---|---|---|---|---|", flush=True)
    loads = []
    for name, system, method, *properties in ROWS:
        if all(word in f"{method} {name}" for word in sys.argv[1:]):
            with Lab() as lab:
                figures = measure(lab, system, method, *properties)
            print(f"| `{method}` | {name} |", *(f"{figure} |" for figure in figures), flush=True)
            loads.append(f"{os.getloadavg()[0]:.1f}")
    print("\nload average after each row:", *loads)


if __name__ == "__main__":
    main()
