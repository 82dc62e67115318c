"""Compares the timers a second of this SDK and of an earlier commit, on three local nodes with TLS.

    export CAMPANILE_BINARY=target/release/campanile PYTHONPATH=deploy/tests
    python deploy/sdk/python/tests/benchmark.py [COMMIT]

The two SDKs take turns, each time in a new process. The result is the median of three rounds.
"""

import asyncio
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import Cluster, Lab

SDK = Path(__file__).resolve().parents[1]
CALLERS = 100
SET_SECONDS = 4.0
DUE = 10_000
"""Timers that are due when the worker starts."""
ROUNDS = 3
LIMIT = 300.0
"""Seconds for one round of one SDK."""


def measure(name: str) -> dict[str, float]:
    """Returns the rates of the SDK that `PYTHONPATH` names. Each call sets one timer, and the function is empty."""
    from campanile import Campanile, NewTimer  # noqa: PLC0415

    app = Campanile(name, namespace=name, concurrency=CALLERS)
    handled: list[None] = []
    task = app.task(name="task")(lambda: handled.append(None))
    app.apply()

    def call(until: float) -> int:
        count = 0
        while time.monotonic() < until:
            task.later("1d", payload={"customer": count})
            count += 1
        return count

    async def call_async(until: float) -> int:
        count = 0
        while time.monotonic() < until:
            await task.later_async("1d", payload={"customer": count})
            count += 1
        return count

    async def call_in_loop(until: float) -> list[int]:
        return await asyncio.gather(*(call_async(until) for _ in range(CALLERS)))

    rates = {}
    with ThreadPoolExecutor(CALLERS) as threads:
        start = time.monotonic()
        rates["set, threads"] = sum(threads.map(call, [start + SET_SECONDS] * CALLERS)) / (time.monotonic() - start)
    start = time.monotonic()
    rates["set, asyncio"] = sum(asyncio.run(call_in_loop(start + SET_SECONDS))) / (time.monotonic() - start)

    task.later_many(NewTimer(delay="0s", key=f"due-{number}") for number in range(DUE))
    while next(task.timers(prefix="due-"), None):
        time.sleep(0.1)
    worker, start = threading.Thread(target=app.work), time.monotonic()
    worker.start()
    while (len(handled) < DUE or app.health().running) and worker.is_alive():
        time.sleep(0.01)
    rates["handled"] = len(handled) / (time.monotonic() - start)
    app.stop()
    worker.join()
    app.schedules.delete("task")
    return rates


def compare(commit: str) -> None:
    with Lab() as lab:
        Cluster(lab, tls=True)
        archive = subprocess.check_output(["git", "archive", commit, "src"], cwd=SDK)
        subprocess.run(["tar", "-x", "-C", lab.folder], input=archive, check=True)
        sources = {"old": lab.folder / "src", "new": SDK / "src"}
        results: dict[str, list[dict[str, float]]] = {"old": [], "new": []}
        for number in range(ROUNDS):
            for sdk, source in sources.items():
                command = [sys.executable, "-B", __file__, "--measure", f"{sdk}-{number}"]
                env = lab.env | {"PYTHONPATH": os.pathsep.join([str(source), os.environ["PYTHONPATH"]])}
                rates = json.loads(subprocess.check_output(command, env=env, timeout=LIMIT))
                results[sdk].append(rates)
                shown = "; ".join(f"{row} {rate:,.0f}" for row, rate in rates.items())
                print(f"{sdk}: {shown}; load {os.getloadavg()[0]:.1f}", flush=True)
    print(f"\n{'timers a second':16}{commit:>10}{'now':>10}{'factor':>8}")
    for row in results["old"][0]:
        old, new = (statistics.median(rates[row] for rates in results[sdk]) for sdk in sources)
        print(f"{row:16}{old:10,.0f}{new:10,.0f}{new / old:8.1f}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        print(json.dumps(measure(sys.argv[2])))
    else:
        compare(sys.argv[1] if sys.argv[1:] else "cc6b0c45")
