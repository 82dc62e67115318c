"""The threads and the memory of jobs, with a fake node."""

import gc
import threading
import weakref
from typing import Any

import pytest

from campanile import Campanile, Job
from fake_node import LEASED
from test_cluster import TEST_TIMEOUT, running, wait_until
from test_sessions import RECORDED, listing, requeued
from test_worker import StartNode, run_once


def leases(count: int) -> list[dict[str, Any]]:
    return [{**LEASED, "lease": f"lse_{number}"} for number in range(count)]


def test_jobs_that_block_hold_up_neither_other_jobs_nor_their_reports(fake_node: StartNode) -> None:
    short = {**LEASED, "lease": "lse_short", "schedule": "default/short"}
    node = fake_node(lease=[(200, [*leases(9), short]), (200, [])])
    app, reported = Campanile("app", [node.url]), threading.Event()
    app.job(every="1m", name="work")(lambda: reported.wait(TEST_TIMEOUT))
    app.job(every="1m", name="short")(lambda: None)
    with running(app):
        wait_until(lambda: node.bodies("settle") and app.health().running == 9)
        reported.set()
    assert len(node.bodies("settle")) == 10


def test_each_hundred_slots_have_a_request_for_work_that_the_stop_ends(fake_node: StartNode) -> None:
    node = fake_node()
    node.hangs.set()
    app = Campanile("app", [node.url], concurrency=300)
    app.job(every="1m", name="work")(lambda: None)
    with running(app):
        wait_until(lambda: len(node.bodies("lease")) == 3)
        assert [body["max"] for body in node.bodies("lease")] == [100] * 3


def test_a_worker_that_cannot_start_threads_gives_its_leases_back(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(**_: object) -> None:
        raise RuntimeError("can't start new thread")

    node = fake_node(lease=[(200, leases(2)), (200, [])], leases=[listing("lse_0", "lse_1")])
    node.lease_headers = [RECORDED]
    monkeypatch.setattr("campanile.thread_pool.Thread", refuse)
    app = Campanile("app", [node.url])
    app.job(every="1m", name="work")(lambda: None)
    with pytest.raises(RuntimeError, match="can't start"):
        app.work()
    assert (set(requeued(node)), node.bodies("settle")) == ({"lse_0", "lse_1"}, [])


def test_a_job_is_freed_without_the_garbage_collector(fake_node: StartNode) -> None:
    jobs: list[weakref.ref[Job]] = []
    gc.disable()
    try:
        run_once(lambda job: jobs.append(weakref.ref(job)), fake_node())
        wait_until(lambda: jobs[0]() is None)
    finally:
        gc.enable()
