"""The requests of a worker, with a fake node. Most are about the loss of a lease."""

import asyncio
import subprocess
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import ANY

import pytest

from campanile import ApiError, Campanile, Client, Failed, Job, Retry, UnavailableError
from campanile.lease_timer import Ttl
from fake_node import LEASE_LOST, LEASED, NO_ROUTE, RENEWED, STOP, UNAVAILABLE, FakeNode
from lab import BINARY
from test_cluster import TEST_TIMEOUT, TTL, wait_until

StartNode = Callable[..., FakeNode]


def run_once(function: Callable[[Job], object], *nodes: FakeNode, ttl: Ttl = 30) -> None:
    """Runs a worker until its first job has ended. With the default ttl, a slow machine repeats no report."""
    app = Campanile("app", [node.url for node in nodes], concurrency=1, ttl=ttl)

    def stop_after(job: Job) -> object:
        app.stop()
        return function(job)

    app.job(every="1m", name="work")(stop_after)
    app.work()


def test_a_result_is_reported_with_the_output(fake_node: StartNode) -> None:
    node = fake_node()

    def work(job: Job) -> str:
        job.log("started")
        return f"did {job.payload} for {job.scheduled_at:%Y-%m-%d} with token {job.fencing_token}"

    run_once(work, node)
    assert node.bodies("lease")[0] == {"worker": ANY, "max": 1, "ttl": "30s", "wait": "10s"}
    output = "started\ndid {'n': 1} for 2026-01-01 with token 7\n"
    assert node.bodies("settle") == [{"outcome": "succeeded", "output": output}]


def test_a_job_is_told_its_period(fake_node: StartNode) -> None:
    period = {"from": "2025-12-31T00:00:00Z", "until": "2026-01-01T00:00:00Z"}
    node = fake_node(lease=[(200, [{**LEASED, "period": period}]), (200, [])])
    run_once(lambda job: " ".join(f"{at:%Y-%m-%d}" for at in job.period or ()), node)
    assert node.bodies("settle")[0]["output"] == "2025-12-31 2026-01-01\n"


@pytest.mark.parametrize(
    ("fields", "output"),
    [
        ({}, "None UTC\n"),
        ({"last_success": "2025-12-31T00:00:00Z", "time_zone": "Asia/Tokyo"}, "2025-12-31 00:00:00+00:00 Asia/Tokyo\n"),
    ],
)
def test_a_job_is_told_its_last_success_and_time_zone(
    fake_node: StartNode, fields: dict[str, str], output: str
) -> None:
    node = fake_node(lease=[(200, [{**LEASED, **fields}]), (200, [])])
    run_once(lambda job: f"{job.last_success} {job.time_zone}", node)
    assert node.bodies("settle")[0]["output"] == output


def raise_exit(job: Job) -> None:
    raise SystemExit(3)


async def raise_exit_in_loop(job: Job) -> None:
    raise SystemExit(3)


def raise_error(error: Exception) -> Callable[[Job], None]:
    def work(job: Job) -> None:
        raise error

    return work


@pytest.mark.parametrize(
    ("function", "outcome", "error", "delay"),
    [
        (raise_error(OSError("disk full")), "retry", "OSError: disk full", None),
        (raise_error(Retry("not ready", timedelta(seconds=90))), "retry", "not ready", "90s"),
        (raise_error(Failed("no such invoice")), "failed", "no such invoice", None),
        (raise_exit, "retry", "SystemExit: 3", None),
        (raise_exit_in_loop, "retry", "RuntimeError: SystemExit(3)", None),
    ],
)
def test_an_exception_decides_about_a_retry(
    fake_node: StartNode, function: Callable[[Job], object], outcome: str, error: str, delay: str | None
) -> None:
    node = fake_node()
    run_once(function, node)
    report = node.bodies("settle")[0]
    assert (report["outcome"], report.get("error"), report.get("retry_after")) == (outcome, error or None, delay)


@pytest.mark.parametrize("code", [0, None])
@pytest.mark.parametrize("is_async", [False, True])
def test_an_exit_without_an_error_is_a_success(fake_node: StartNode, code: int | None, is_async: bool) -> None:
    def work(job: Job) -> None:
        raise SystemExit(code)

    async def work_in_loop(job: Job) -> None:
        work(job)

    node = fake_node()
    run_once(work_in_loop if is_async else work, node)
    report = node.bodies("settle")[0]
    assert report == {"outcome": "succeeded"}


def test_a_cancelled_function_stops_and_its_result_is_cancelled(fake_node: StartNode) -> None:
    def work(job: Job) -> None:
        assert job.cancelled.wait(TEST_TIMEOUT)
        job.check()

    async def work_in_loop(job: Job) -> None:
        try:
            await asyncio.sleep(TEST_TIMEOUT)
        finally:
            await asyncio.sleep(0)
            job.log("cleaned up")

    for function, output in [(work, {}), (work_in_loop, {"output": "cleaned up\n"})]:
        node = fake_node(heartbeat=[STOP])
        run_once(function, node, ttl=TTL)
        assert node.bodies("settle") == [{"outcome": "cancelled", **output}]


def wait_for_stop(job: Job) -> None:
    assert job.cancelled.wait(TEST_TIMEOUT)


def test_a_job_without_its_lease_stops_and_does_not_succeed(fake_node: StartNode) -> None:
    node = fake_node(heartbeat=[RENEWED, LEASE_LOST])
    run_once(wait_for_stop, node, ttl=TTL)
    assert [report["outcome"] for report in node.bodies("settle")] == ["cancelled"]


def test_a_job_that_may_outlive_its_lease_stops_before_its_deadline(fake_node: StartNode) -> None:
    leased = {**LEASED, "may_outlive_lease": True, "deadline": "2026-01-01T00:00:01.500Z"}
    node = fake_node(lease=[(200, [leased]), (200, [])], heartbeat=[UNAVAILABLE])
    run_once(wait_for_stop, node, ttl=1)
    assert node.bodies("settle") == [{"outcome": "timed_out", "error": "the deadline is about to pass"}]


def test_a_short_job_does_not_wait_for_a_cancellation(fake_node: StartNode, monkeypatch: pytest.MonkeyPatch) -> None:
    node = fake_node(GET=[STOP, NO_ROUTE])
    with monkeypatch.context() as patch:
        # On a busy machine, even an empty job can outlast the usual delay.
        patch.setattr("campanile.worker.WATCH_DELAY", 10)
        run_once(lambda _: None, node, ttl=60)
    assert node.answers["GET"] == [STOP, NO_ROUTE]
    node.answers["lease"] = [(200, [LEASED]), (200, [])]
    run_once(wait_for_stop, node, ttl=3600)
    assert [report["outcome"] for report in node.bodies("settle")] == ["succeeded", "cancelled"]


def test_a_lease_ends_if_no_node_answers_a_heartbeat(fake_node: StartNode) -> None:
    node = fake_node()

    def work(job: Job) -> None:
        # Not earlier, because a job that starts late needs a heartbeat first.
        node.answers["heartbeat"] = [UNAVAILABLE]
        job.log("partly done")
        wait_for_stop(job)

    started = time.monotonic()
    run_once(work, node, ttl=1)
    assert time.monotonic() - started >= 1
    report = node.bodies("settle")[0]
    assert (report["outcome"], report["output"]) == ("timed_out", "partly done\n")


def test_heartbeats_keep_a_lease_beyond_its_ttl(fake_node: StartNode) -> None:
    node = fake_node()
    run_once(lambda job: job.cancelled.wait(1.2 * TTL), node, ttl=TTL)
    assert node.bodies("settle")[0] == {"outcome": "succeeded", "output": "False\n"}


def test_the_next_node_gets_the_same_idempotency_key(fake_node: StartNode) -> None:
    down, without_leader, up = fake_node(), fake_node(settle=[UNAVAILABLE]), fake_node(lease=[(200, [])])
    down.close()
    run_once(lambda _: None, down, without_leader, up, ttl=60)
    assert len(up.keys("settle")) == 1
    assert up.keys("settle") == without_leader.keys("settle")


def test_unknown_jobs_are_retried_and_notifications_run_nothing(fake_node: StartNode) -> None:
    unknown = {**LEASED, "schedule": "default/new"}
    notification = {**LEASED, "kind": "notification"}
    node = fake_node(lease=[(200, [unknown, notification]), (200, [])])
    app = Campanile("app", [node.url])
    app.job(every="1m", name="work")(lambda: pytest.fail("a notification ran the job"))
    thread = threading.Thread(target=app.work)
    thread.start()
    wait_until(lambda: len(node.bodies("settle")) >= 2 or not thread.is_alive())
    app.stop()
    thread.join(TEST_TIMEOUT)
    assert sorted(body["outcome"] for body in node.bodies("settle")) == ["failed", "retry"]


def test_an_idle_worker_stops_while_a_node_waits_for_work(fake_node: StartNode) -> None:
    node = fake_node()
    node.hangs.set()
    app = Campanile("app", [node.url])
    app.job(every="1m")(wait_for_stop)
    thread = threading.Thread(target=app.work)
    thread.start()
    wait_until(lambda: node.requests)
    stopped = time.monotonic()
    app.stop()
    thread.join(TEST_TIMEOUT)
    assert time.monotonic() - stopped < 5


def test_a_wrong_token_ends_the_worker_with_the_error(fake_node: StartNode) -> None:
    node = fake_node(lease=[(401, {"code": "unauthenticated", "detail": "no such token"})])
    with pytest.raises(ApiError, match="no such token") as raised:
        run_once(lambda _: None, node)
    assert (raised.value.status, raised.value.code) == (401, "unauthenticated")


def test_the_token_file_is_read_again_after_a_401(
    fake_node: StartNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = fake_node(GET=[(401, {"code": "unauthenticated"})])
    file = tmp_path / "token"
    file.write_bytes("old\r\n".encode("utf-8-sig"))
    monkeypatch.setenv("CAMPANILE_TOKEN_FILE", str(file))
    client = Client([node.url])
    file.write_text("new\n")
    with pytest.raises(ApiError):
        client.request("GET", "/x")
    assert node.tokens == ["Bearer old", "Bearer new"]
    for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
        file.write_text("new\n", encoding)
        with pytest.raises(ApiError, match="UTF-16, save it as UTF-8"):
            client.request("GET", "/x")
        with pytest.raises(ValueError, match="UTF-16, save it as UTF-8"):
            Client([node.url])


def test_retries_end_at_the_timeout(fake_node: StartNode, monkeypatch: pytest.MonkeyPatch) -> None:
    node = fake_node(lease=[UNAVAILABLE])
    # For the client, each try takes ten seconds, so the speed of the machine does not decide their number.
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + 10 * len(node.requests))
    monkeypatch.setattr("campanile.client.time", clock)
    with pytest.raises(UnavailableError, match="HTTP 503 no_quorum"):
        Client([node.url]).request("POST", "/lease", {}, timeout=25)
    assert len(node.keys("lease")) > 1
    assert len(set(node.keys("lease"))) == 1


def test_the_last_try_does_not_replace_the_reason(fake_node: StartNode) -> None:
    node = fake_node(lease=[UNAVAILABLE])

    def hang_after_first_response() -> None:
        wait_until(lambda: node.tokens)
        node.hangs.set()

    threading.Thread(target=hang_after_first_response).start()
    with pytest.raises(UnavailableError, match="HTTP 503 no_quorum"):
        Client([node.url]).request("POST", "/lease", {}, timeout=3)


def test_the_environment_names_the_certificates(
    fake_node: StartNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for command in ["init", "node node", "client ci"]:
        subprocess.run([BINARY, "cert", *command.split(), "--dir", str(tmp_path)], check=True)
    node = fake_node(lease=[(200, [])])
    node.use_tls(tmp_path)
    with pytest.raises(UnavailableError, match="CAMPANILE_CA_FILE"):
        Client([node.url]).request("POST", "/lease", {}, timeout=2)
    for variable, file in [("CA", "ca.pem"), ("CERT", "ci.pem"), ("KEY", "ci-key.pem")]:
        monkeypatch.setenv(f"CAMPANILE_{variable}_FILE", str(tmp_path / file))
    assert Client([node.url]).request("POST", "/lease", {}, timeout=TEST_TIMEOUT) == []
