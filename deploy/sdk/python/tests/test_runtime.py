"""The start, the health and the shutdown of an application, with a fake node."""

import asyncio
import threading

import pytest

from campanile import Campanile, Job, UnavailableError, deployment, runtime
from fake_node import LEASED, UNAVAILABLE, Answer
from test_cluster import TEST_TIMEOUT, running, wait_until
from test_tasks import run_in_loop
from test_worker import StartNode

IDLE: Answer = (200, [])
CURRENT, SUPERSEDED = (200, {"current": True}), (200, {"current": False})


def test_the_start_waits_for_the_cluster_and_the_health_follows_it(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(deployment, "CLAIM_TIMEOUT", 0.3)
    monkeypatch.setattr(runtime, "UNREACHABLE_AFTER", 0.0)
    monkeypatch.setattr(runtime, "PROBE_INTERVAL", 0.02)
    node = fake_node(claim=[UNAVAILABLE], lease=[IDLE], GET=[UNAVAILABLE])
    app = Campanile("app", [node.url], request_timeout=0.05)
    remind = app.task(name="remind")(lambda: None)
    thread = threading.Thread(target=app.run, daemon=True)
    thread.start()
    wait_until(lambda: len(set(node.keys("claim"))) > 1 and "waiting for the cluster" in caplog.text)
    assert (app.health().state, app.health().ok) == ("starting", False)
    assert caplog.text.count("waiting for the cluster") == 1
    with pytest.raises(UnavailableError, match="has not stored its schedules yet"):
        remind.later("1s")

    monkeypatch.setattr(deployment, "CLAIM_TIMEOUT", TEST_TIMEOUT)
    node.answers |= {"claim": [CURRENT], "lease": [UNAVAILABLE]}
    wait_until(lambda: app.health().state == "unreachable")
    # A probe that times out on a busy machine replaces the reason until the next one.
    wait_until(lambda: "HTTP 503 no_quorum" in str(app.health().last_error))
    # The request for work gets no answer, as from a node that waits for work.
    node.hangs.set()
    node.answers["GET"] = [(200, None)]
    wait_until(lambda: app.health().ok)
    app.stop()
    thread.join(TEST_TIMEOUT)
    assert app.health().state == "stopped"


def test_a_deployment_applies_once_each_time_that_it_becomes_current(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(runtime, "CLAIM_INTERVAL", 0.01)
    monkeypatch.setattr(runtime, "SUPERSEDED_INTERVAL", 0.01)
    node = fake_node(claim=[CURRENT, CURRENT, SUPERSEDED, SUPERSEDED, CURRENT], lease=[IDLE])
    app = Campanile("app", [node.url])
    app.job(every="1m", name="b/work")(lambda: None)
    app.job(every="1m", name="a/work")(lambda: None)

    async def test() -> None:
        run = asyncio.create_task(app.run_async())
        await asyncio.to_thread(wait_until, lambda: len(node.bodies("claim")) > 6)
        run.cancel()
        with pytest.raises(asyncio.CancelledError):
            await run

    run_in_loop(test())
    kinds = [kind for kind, _, _ in node.requests if kind != "lease"]
    assert kinds[:10] == ["claim", "apply", "claim", "claim", "claim", "apply", "claim", "apply", "claim", "claim"]
    claimed, _, identity = node.paths[0].rpartition("/")
    assert (claimed, len(identity)) == ("/v1/applications/a/app/deployments", 32)
    queries = [path.removesuffix(f"deployment=a/app/{identity}") for path in node.paths if "apply" in path]
    assert queries == ["/v1/apply?", "/v1/apply?only=stopped&", "/v1/apply?"]
    assert caplog.text.count("a newer deployment runs") == 1
    assert app.health().state == "stopped"


def test_the_shutdown_interrupts_jobs_after_its_limit_and_leaves_those_that_go_on(fake_node: StartNode) -> None:
    node = fake_node(lease=[(200, [LEASED, {**LEASED, "lease": "lse_2", "schedule": "default/deaf"}]), IDLE])
    app = Campanile("app", [node.url], drain_within=0.1)
    end = threading.Event()

    @app.job(every="1m")
    async def work(job: Job) -> None:
        await asyncio.sleep(TEST_TIMEOUT)

    app.job(every="1m", name="deaf")(lambda: end.wait(TEST_TIMEOUT))
    with running(app):
        wait_until(lambda: app.health().running == 2)
    assert (app.health().state, app.health().running) == ("stopped", 1)
    end.set()
    wait_until(lambda: len(node.bodies("settle")) == 2)
    error = "the worker stopped before the job had ended"
    assert [(report["outcome"], report["error"]) for report in node.bodies("settle")] == [("retry", error)] * 2
