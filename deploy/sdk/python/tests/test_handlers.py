"""What a function can be, and what it can raise."""

from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

from campanile import Campanile, Failed, Job, Retry
from campanile.testing import InMemory
from lab import Node
from test_tasks import application
from test_worker import StartNode, raise_error, run_once


@pytest.mark.parametrize(
    ("delay", "sent"),
    [("10m", "600s"), (600, "600s"), (1.5, "1500ms"), (timedelta(seconds=-5), "0s"), (timedelta.max, "604800s")],
)
def test_a_retry_takes_each_form_of_a_delay(fake_node: StartNode, delay: Any, sent: str | None) -> None:
    node = fake_node()
    run_once(raise_error(Retry("busy", delay)), node)
    assert [(body["error"], body.get("retry_after")) for body in node.bodies("settle")] == [("busy", sent)]


@pytest.mark.parametrize("delay", ["10 minutes", "", -1, True, float("nan"), float("inf"), [1]])
def test_a_retry_checks_its_delay(delay: Any) -> None:
    with pytest.raises(ValueError, match=r"not a duration|out of range"):
        Retry("busy", delay)


class UnprintableError(Failed):
    def __str__(self) -> str:
        raise RuntimeError("no text")


class OwnRetry(Retry):
    def __init__(self, delay: Any) -> None:
        self.delay = delay


@pytest.mark.parametrize(("error", "outcome"), [(UnprintableError(), "failed"), (OwnRetry("soon"), "retry")])
def test_a_broken_exception_is_reported(fake_node: StartNode, error: Exception, outcome: str) -> None:
    node = fake_node()
    run_once(raise_error(error), node)
    [report] = node.bodies("settle")
    assert report["outcome"] == outcome
    assert type(error).__name__ in report["error"]


def keyword_only(limit: int = 3, *, job: Any = None) -> object:
    return job.payload + limit


def annotated(run: Job | None = None, /) -> object:
    return run and run.payload


@pytest.mark.parametrize(
    ("function", "output"),
    [
        (lambda job=None: job.payload, "7\n"),
        (keyword_only, "10\n"),
        (annotated, "7\n"),
        (lambda limit=3: limit, "3\n"),
        (lambda since=None: str(since), "None\n"),
        (lambda job="bound": job, "bound\n"),
    ],
)
def test_only_an_optional_parameter_for_the_job_gets_it(function: Callable[..., object], output: str) -> None:
    app = Campanile("app")
    with InMemory(app) as cluster:
        assert cluster.run(app.task(name="work")(function), 7).output == output


def generator() -> Iterator[None]:
    yield


async def async_generator() -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize("function", [generator, async_generator])
def test_a_generator_function_is_refused(function: Callable[[], object]) -> None:
    app = Campanile("app")
    for declare in (app.task(), app.job(every="1m")):
        with pytest.raises(TypeError, match="generator"):
            declare(function)
    assert not InMemory(app).jobs


def test_the_schedules_of_a_task_get_its_catch_up_rule(node: Node) -> None:
    app = application(node, "catch-up")
    report = app.task(name="report", catch_up={"mode": "latest", "window": timedelta(hours=6)})(lambda: None)
    app.apply()
    rule = app.schedules.put("ada", report, cron="0 7 * * *").raw["catch_up"]
    assert (rule["mode"], rule["window"]) == ("latest", "6h")
