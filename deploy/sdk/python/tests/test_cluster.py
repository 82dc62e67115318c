"""Applications with a real node."""

import asyncio
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from campanile import ApiError, Campanile, Failed, Job, Retry
from lab import Node, free_port, wait_for

README = Path(__file__).parents[1] / "README.md"
GUIDE = Path(__file__).parents[4] / "docs/guides/sdks.md"
MANIFEST = Path(__file__).parents[1] / "pyproject.toml"
NEVER = "0 0 29 2 *"
TEST_TIMEOUT = 30.0
TTL = 3.0
"""Seconds. With three heartbeats per ttl, each one can take a second on a busy machine."""
SECOND = timedelta(seconds=1)


@contextmanager
def running(app: Campanile) -> Iterator[None]:
    """Stores the jobs of an application, and runs them in a thread."""
    app.apply()
    thread = threading.Thread(target=app.work)
    thread.start()
    try:
        yield
    finally:
        app.stop()
        thread.join(TEST_TIMEOUT)
    assert not thread.is_alive()


def wait_until(condition: Callable[[], object]) -> None:
    wait_for("the condition", condition, TEST_TIMEOUT)


def firings(app: Campanile, schedule: str) -> list[dict[str, Any]]:
    answer = app.client.request("GET", f"/v1/schedules/default/{schedule}/firings")
    items: list[dict[str, Any]] = answer["items"]
    return items


def trigger(app: Campanile, schedule: str) -> str:
    """Runs a schedule now, and returns the path of the firing."""
    return "/v1/firings/" + str(app.client.request("POST", f"/v1/schedules/{schedule}/trigger", {})["id"])


def outcomes(app: Campanile, firing: str) -> list[str]:
    """Waits until a firing has succeeded, and returns the outcomes of its attempts."""
    wait_until(lambda: app.client.request("GET", firing)["state"] == "succeeded")
    return [attempt["outcome"] for attempt in app.client.request("GET", firing)["attempts"]]


def test_an_outage_stops_only_exclusive_jobs_and_loses_no_result(node: Node) -> None:
    app = Campanile("outage", [node.url], ttl=TTL)
    started: list[str] = []
    stopped: list[str] = []
    is_down, is_back = threading.Event(), threading.Event()
    ends = {"long": is_back, "short": is_down, "exclusive-short": is_down, "exclusive-long": is_back}

    def work(job: Job) -> None:
        name = job.schedule.removeprefix("outage/")
        started.append(name)
        while not ends[name].is_set():
            if job.cancelled.wait(0.02):
                stopped.append(name)
                return

    for name in ends:
        app.job(cron=NEVER, name=f"outage/{name}", overlap="skip" if "exclusive" in name else "allow")(work)
    with running(app):
        paths = {name: trigger(app, f"outage/{name}") for name in ends}
        wait_until(lambda: len(started) == len(ends))
        node.kill()
        is_down.set()
        time.sleep(11)  # The length of the outage: more than the ttl, and than one request that reports a result.
        node.start()
        node.wait_until_ready()
        outcomes(app, paths["short"])
        is_back.set()
        ended = {name: outcomes(app, path) for name, path in paths.items()}
    assert stopped == ["exclusive-long"]
    assert ended == {name: ["succeeded"] for name in ends} | {"exclusive-long": ["timed_out", "succeeded"]}


def test_a_cancellation_arrives_before_the_next_heartbeat_and_completes_the_output(node: Node) -> None:
    app = Campanile("cancel", [node.url], ttl=3600)
    jobs: list[Job] = []

    @app.job(cron=NEVER, name="cancel/job")
    def work(job: Job) -> None:
        jobs.append(job)
        job.cancelled.wait(TEST_TIMEOUT)

    with running(app):
        firing = trigger(app, "cancel/job")
        wait_until(lambda: jobs)
        app.client.request("POST", f"{firing}/cancel", {})
        assert jobs[0].cancelled.wait(5)
    assert app.client.request("GET", firing)["state"] == "cancelled"
    with urlopen(f"{node.url}{firing}/output") as output:
        assert output.headers["campanile-output-complete"] == "true"


def test_a_worker_serves_its_namespaces_names_its_sdk_and_signs_off(node: Node) -> None:
    app = Campanile("teams", [node.url], namespaces=["a", "b"])
    for namespace in "abc":
        app.job(cron=NEVER, name=f"{namespace}/job", catch_up={"mode": "latest", "in_queue": True})(lambda: None)

    def workers() -> list[str]:
        return [worker["client"] for worker in app.client.request("GET", "/v1/workers?queue=teams")["items"]]

    with running(app):
        other = trigger(app, "c/job")
        assert [outcomes(app, trigger(app, name)) for name in ("a/job", "b/job")] == [["succeeded"]] * 2
        assert workers() == ["campanile-python/" + re.findall('^version = "(.*)"', MANIFEST.read_text(), re.M)[0]]
    assert workers() == []
    assert app.client.request("GET", other)["state"] == "queued"
    assert app.client.request("GET", "/v1/schedules/a/job")["catch_up"]["in_queue"]


def test_no_scheduled_time_is_missed_when_the_node_dies(node: Node) -> None:
    runs: list[tuple[datetime, int]] = []
    app = Campanile("ticker", [f"http://127.0.0.1:{free_port()}", node.url], concurrency=1, ttl=5)

    @app.job(every=SECOND)
    def tick(job: Job) -> None:
        runs.append((job.scheduled_at, job.fencing_token))

    with running(app):
        wait_until(lambda: len(runs) >= 3)
        node.kill()
        count = len(runs)
        time.sleep(2.5)  # The length of the outage: two or three scheduled times pass.
        node.start()
        node.wait_until_ready()
        wait_until(lambda: len(runs) >= count + 5)

    times = sorted({scheduled_at for scheduled_at, _ in runs})
    assert times == [times[0] + place * SECOND for place in range(len(times))]
    tokens = [token for _, token in runs]
    assert tokens == sorted(set(tokens))


def test_a_firing_with_a_deadline_shorter_than_the_long_poll_runs_each_time(node: Node) -> None:
    app = Campanile("deadline", [node.url])

    # Each request for work waits three seconds for a lease of two seconds.
    @app.job(every="3s", deadline="2s")
    def short(job: Job) -> None:
        job.cancelled.wait(0.2)
        job.check()

    with running(app):
        wait_until(lambda: len(firings(app, "short")) >= 4)
        # The first item is the newest run, which may not have ended.
        assert {firing["state"] for firing in firings(app, "short")[1:]} == {"succeeded"}


def test_functions_decide_how_their_runs_end(node: Node) -> None:
    app = Campanile("results", [node.url], ttl=6)
    attempts: list[int] = []

    @app.job(every="1s", retry={"initial": timedelta(milliseconds=10)}, more={"max_firings": 1})
    async def second_attempt(job: Job) -> str:
        attempts.append(job.attempt)
        await asyncio.sleep(0)
        if job.attempt == 1:
            raise Retry("not ready")
        return "ready"

    @app.job(every="1s", more={"max_firings": 1})
    def refused() -> None:
        raise Failed("no such invoice")

    @app.job(every="1s", more={"max_firings": 1})
    async def endless() -> None:
        await asyncio.sleep(TEST_TIMEOUT)

    def state(schedule: str) -> str:
        return next((str(firing["state"]) for firing in firings(app, schedule)), "none")

    with running(app):
        wait_until(lambda: state("endless") == "running")
        app.client.request("POST", f"/v1/firings/{firings(app, 'endless')[0]['id']}/cancel", {})
        expected = {"second_attempt": "succeeded", "refused": "failed", "endless": "cancelled"}
        wait_until(lambda: {name: state(name) for name in expected} == expected)
    assert attempts == [1, 2]


def test_apply_removes_only_the_jobs_that_the_application_no_longer_declares(node: Node) -> None:
    def apply(application: str, *jobs: str) -> tuple[list[str], list[str]]:
        app = Campanile(application, [node.url])
        for name in jobs:
            app.job(cron="0 3 * * *", time_zone="Europe/Berlin", name=name)(lambda: None)
        changes = app.apply()
        return changes.created, changes.pruned

    assert apply("shop", "a", "shop/b", "shop/c") == (["default/a", "shop/b", "shop/c"], [])
    assert apply("other", "c") == (["default/c"], [])
    assert apply("shop", "a", "shop/c") == ([], ["shop/b"])
    assert apply("shop", "a") == ([], ["shop/c"])
    assert apply("other", "c") == ([], [])
    with pytest.raises(ValueError, match="no jobs are declared"):
        Campanile("shop", [node.url]).apply()


def test_errors_name_the_job_and_the_field(node: Node) -> None:
    app = Campanile("invalid", [node.url])
    app.job(every="1m", name="good")(lambda: None)
    app.job(cron="61 * * * *", name="bad")(lambda: None)
    with pytest.raises(ApiError) as raised:
        app.apply()
    assert raised.value.code == "invalid_schedule"
    assert [error.pointer for error in raised.value.errors] == ["default/bad/specs/0/cron"]
    assert str(raised.value).startswith("default/bad/specs/0/cron: ")


@pytest.mark.parametrize("page", [README, GUIDE], ids=lambda page: page.name)
def test_the_program_of_the_documentation_runs_until_sigterm(page: Path, node: Node, tmp_path: Path) -> None:
    program = re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)[0]
    file = tmp_path / "jobs.py"
    file.write_text(program)
    paths = os.pathsep.join(path for path in sys.path if path)
    environment = {**os.environ, "CAMPANILE_ENDPOINT": node.url, "PYTHONPATH": paths}
    process = subprocess.Popen([sys.executable, str(file)], env=environment, stderr=subprocess.PIPE, text=True)
    assert process.stderr
    limit = threading.Timer(TEST_TIMEOUT, process.kill)
    limit.start()
    try:
        lines = iter(process.stderr.readline, "")
        assert any("succeeded" in line for line in lines)
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=TEST_TIMEOUT)
        assert process.returncode == 0
    finally:
        limit.cancel()
        process.kill()


def test_a_run_gets_the_scheduled_time_of_the_last_run_that_succeeded(node: Node) -> None:
    app = Campanile("incremental", [node.url], namespace="incremental")
    jobs: list[Job] = []

    @app.job(cron="* * * * * *", time_zone="Asia/Tokyo", overlap="queue_all")
    def export(job: Job) -> None:
        jobs.append(job)
        if len(jobs) == 2:
            raise Failed("no database")

    with running(app):
        wait_until(lambda: len(jobs) >= 3)
    first = jobs[0].scheduled_at
    assert [job.last_success for job in jobs[:3]] == [None, first, first]
    assert jobs[0].time_zone == "Asia/Tokyo"
