"""The progress that an attempt saves for the next one."""

import pytest

from campanile import ApiError, Campanile, Cancelled, Job
from campanile.testing import InMemory
from fake_node import LEASE_LOST, Answer
from lab import Node
from test_cluster import NEVER, outcomes, running, trigger
from test_worker import StartNode, run_once


def test_the_next_attempt_continues_at_the_checkpoint_and_another_run_starts_without(node: Node) -> None:
    app = Campanile("checkpoints", [node.url], namespace="checkpoints")
    seen = []

    @app.job(cron=NEVER, retry={"initial": "1ms"})
    async def export(job: Job) -> None:
        seen.append(job.checkpoint)
        if job.attempt == 1:
            await job.save_checkpoint_async({"rows": (1, 2), "padding": "ü" * 1000})
            await job.save_checkpoint_async({"rows": (1, 2, 3)})
            seen.append(job.checkpoint)
        if job.attempt < 3:
            raise OSError("the disk is full")

    with running(app):
        for _ in range(2):
            assert len(outcomes(app, trigger(app, "checkpoints/export"))) == 3
    assert seen == [None, *[{"rows": [1, 2, 3]}] * 3] * 2


@pytest.mark.parametrize("value", [None, "x" * 2047, "ü" * 1024, {1, 2}, float("nan"), "\ud800"], ids=range(6))
def test_a_wrong_checkpoint_is_refused_with_the_limit(value: object) -> None:
    job = Job()
    job.save_checkpoint("x" * 2046)
    with pytest.raises(ValueError, match="2048 bytes"):
        job.save_checkpoint(value)
    assert job.checkpoint == "x" * 2046


@pytest.mark.parametrize(
    ("answer", "kind", "text"),
    [
        (LEASE_LOST, Cancelled, "lease is lost"),
        ((403, {"code": "forbidden", "detail": "no scope"}), ApiError, "no scope"),
    ],
)
def test_a_checkpoint_that_is_not_stored_raises(
    fake_node: StartNode, answer: Answer, kind: type[Exception], text: str
) -> None:
    seen = []

    def work(job: Job) -> None:
        with pytest.raises(kind, match=text):
            job.save_checkpoint(1)
        seen.append((job.checkpoint, job.cancelled.is_set()))

    run_once(work, fake_node(heartbeat=[answer]), ttl=60)
    assert seen == [(None, kind is Cancelled)]


def test_the_test_mode_passes_and_keeps_checkpoints() -> None:
    app = Campanile("app")
    count = app.task(name="count")(lambda job: job.save_checkpoint((job.checkpoint or 0) + 1))
    with InMemory(app) as cluster:
        assert [cluster.run(count).job.checkpoint, cluster.run(count, checkpoint=4).job.checkpoint] == [1, 5]
