"""A long job continues where an earlier attempt has stopped."""

import json

import pytest

from case import SHORT_TTL
from drivers import LIMIT
from lab import wait_for

pytestmark = pytest.mark.needs("checkpoints")

PROGRESS = {"page": 7, "after": "é <b>"}


def received(driver, key):
    return [job["checkpoint"] for job in driver.jobs if job["timer"] == key]


@pytest.mark.test_mode
@pytest.mark.parametrize("checkpoint", [PROGRESS, "x" * 2046, "é" * 1023], ids=["object", "longest", "not ASCII"])
def test_a_job_sees_the_checkpoint_that_it_has_saved(case, checkpoint):
    attempt = case.fire(case.worker(), {"checkpoints": [checkpoint]})
    assert attempt.outcome == "succeeded", attempt
    assert json.loads(attempt.output) == {"saved": checkpoint}


@pytest.mark.test_mode
def test_the_error_for_a_large_checkpoint_names_the_limit(case):
    attempt = case.fire(case.worker(), {"checkpoints": ["x" * 2047]})
    assert attempt.outcome == "retry"
    assert "2048" in attempt.error.replace(",", "")


def test_each_attempt_gets_the_last_checkpoint(case):
    app = case.worker()
    steps = {"checkpoints": [PROGRESS, None, [2]], "attempts": 3, "end": "error", "text": "again"}
    key = app.later(task="remind", delay=0, payload=steps)
    case.wait_for_success(app, key)
    assert received(app, key) == [None, PROGRESS, PROGRESS, [2]]


def test_a_checkpoint_outlives_its_process(case):
    first = case.start(ttl=SHORT_TTL)
    key = first.later(task="remind", delay=0, payload={"checkpoints": [PROGRESS] * 3, "attempts": 3, "end": "exit"})
    wait_for("the end of the process", lambda: first.process.poll() is not None, LIMIT)
    second = case.launch()
    assert case.wait_for_job(second, key)["checkpoint"] == PROGRESS
