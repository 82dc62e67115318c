"""An exclusive lease that arrives while the function of an earlier one still runs, with a fake node."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field

import pytest

from campanile import Campanile, Job
from fake_node import LEASE_LOST, LEASED, RENEWED, STOP, Answer, FakeNode
from test_cluster import TEST_TIMEOUT, TTL, running, wait_until
from test_runtime import IDLE
from test_sessions import requeued
from test_worker import StartNode, run_once

EXCLUSIVE = {**LEASED, "exclusive": True, "may_outlive_lease": True}


@dataclass
class Overrun:
    """A worker that still runs the function of `lse_1`, although that lease is lost."""

    node: FakeNode
    app: Campanile
    jobs: list[Job] = field(default_factory=list)
    may_return: threading.Event = field(default_factory=threading.Event)

    def grant(self, **fields: object) -> None:
        self.node.answers["lease"] = [(200, [{**EXCLUSIVE, "lease": "lse_2", "firing": "frg_b", **fields}]), IDLE]

    def wait_for_heartbeat(self) -> None:
        before = self.node.paths.count("/v1/leases/lse_2/heartbeat")
        wait_until(lambda: self.node.paths.count("/v1/leases/lse_2/heartbeat") > before)


@pytest.fixture
def overrun(fake_node: StartNode, caplog: pytest.LogCaptureFixture) -> Iterator[Overrun]:
    node = fake_node(lease=[(200, [EXCLUSIVE]), IDLE], GET=[LEASE_LOST, RENEWED])
    node.hanging = "settle"
    overrun = Overrun(node, Campanile("app", [node.url], concurrency=2, ttl=TTL))

    def work(job: Job) -> None:
        overrun.jobs.append(job)
        if job.firing == "frg_a":
            overrun.may_return.wait(TEST_TIMEOUT)

    for name in ("work", "other"):
        overrun.app.job(every="1m", name=name)(work)
    with running(overrun.app):
        wait_until(lambda: "the lease is lost" in caplog.text)
        yield overrun
        node.hangs.clear()
        overrun.may_return.set()


def test_a_lease_is_kept_until_the_late_success_is_reported_and_is_then_requeued(overrun: Overrun) -> None:
    node = overrun.node
    overrun.grant()
    overrun.wait_for_heartbeat()
    node.hangs.set()
    overrun.may_return.set()
    assert node.is_hanging.wait(TEST_TIMEOUT)
    overrun.wait_for_heartbeat()
    assert requeued(node) == []
    node.hangs.clear()
    wait_until(lambda: requeued(node))
    outcomes = {report["outcome"] for report in node.bodies("settle")}
    assert (requeued(node), outcomes, len(overrun.jobs)) == (["lse_2"], {"succeeded"}, 1)


def test_a_lease_starts_while_the_report_of_an_earlier_one_is_under_way(overrun: Overrun) -> None:
    overrun.node.hangs.set()
    overrun.may_return.set()
    assert overrun.node.is_hanging.wait(TEST_TIMEOUT)
    overrun.grant()
    wait_until(lambda: len(overrun.jobs) == 2)


@pytest.mark.parametrize("fields", [{"exclusive": False}, {"schedule": "default/other"}], ids=str)
def test_other_leases_start_beside_the_function(overrun: Overrun, fields: dict[str, object]) -> None:
    overrun.grant(**fields)
    wait_until(lambda: len(overrun.jobs) == 2)


def test_a_lease_is_refused_if_the_function_hangs(overrun: Overrun, monkeypatch: pytest.MonkeyPatch) -> None:
    overrun.grant()
    overrun.wait_for_heartbeat()
    monkeypatch.setattr("campanile.exclusive.STOP_TIMEOUT", 0)
    wait_until(lambda: overrun.node.bodies("settle"))
    report = overrun.node.bodies("settle")[0]
    assert (report["outcome"], report["refused"], len(overrun.jobs)) == ("retry", True, 1)
    assert "frg_a" in report["error"]
    assert "restart the process" in report["error"]


@pytest.mark.parametrize("response", [LEASE_LOST, STOP, None], ids=["lost", "cancelled", "shutdown"])
def test_a_waiting_lease_goes_back_without_a_report(overrun: Overrun, response: Answer | None) -> None:
    overrun.grant()
    overrun.wait_for_heartbeat()
    if response:
        overrun.node.answers["heartbeat"] = [response]
    else:
        overrun.app.stop()
    wait_until(lambda: requeued(overrun.node))
    assert (requeued(overrun.node), overrun.node.bodies("settle"), len(overrun.jobs)) == (["lse_2"], [], 1)


def test_an_async_function_that_swallows_its_cancellation_has_not_succeeded(fake_node: StartNode) -> None:
    async def work(job: Job) -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(TEST_TIMEOUT)

    node = fake_node(GET=[LEASE_LOST])
    run_once(work, node)
    assert [report["outcome"] for report in node.bodies("settle")] == ["cancelled"]
