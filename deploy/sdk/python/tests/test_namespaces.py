"""Environments that share a cluster and a name."""

from urllib.parse import parse_qs, urlsplit

import pytest

from campanile import ApiError, Campanile
from fake_node import Answer
from lab import Node
from test_cluster import NEVER, running, wait_until
from test_runtime import IDLE
from test_worker import StartNode

FORBIDDEN: Answer = (403, {"code": "forbidden", "detail": "no access"})


def test_an_environment_keeps_its_jobs_and_timers_beside_another_one(node: Node) -> None:
    runs: list[tuple[str, str]] = []

    def environment(name: str) -> Campanile:
        app = Campanile("twins", [node.url], namespace=name)
        app.job(cron=NEVER, name="tick")(lambda: None)
        app.task(name="remind")(lambda job: runs.append((name, job.schedule))).later(0)
        return app

    production, staging = environment("production"), environment("staging")
    with running(staging):
        wait_until(lambda: runs)
        with running(production):
            wait_until(lambda: len(runs) == 2)
    assert runs == [("staging", "staging/remind"), ("production", "production/remind")]
    assert production.schedules.get("tick")
    assert staging.schedules.get("tick")


@pytest.mark.parametrize(
    ("listed", "answers", "asked"),
    [
        ([], [IDLE], [["billing", "default"]]),
        ([], [FORBIDDEN, FORBIDDEN, IDLE], [["billing", "default"], ["billing"], None]),
        (["old"], [IDLE], [["old"]]),
        (["*"], [IDLE], [None]),
    ],
)
def test_a_worker_asks_for_its_own_namespaces_as_far_as_its_token_has_them(
    fake_node: StartNode, listed: list[str], answers: list[Answer], asked: list[object]
) -> None:
    node = fake_node(lease=list(answers))
    app = Campanile("app", [node.url], namespaces=listed)
    app.job(every="1m", name="billing/work")(lambda: None)
    with running(app):
        wait_until(lambda: len(node.bodies("lease")) >= len(asked))
    queries = [parse_qs(urlsplit(path).query) for path in node.paths if "/lease" in path]
    assert [query.get("namespace") for query in queries[: len(asked)]] == asked


@pytest.mark.parametrize("listed", [[], ["old"]])
def test_a_token_without_any_access_ends_the_worker(fake_node: StartNode, listed: list[str]) -> None:
    app = Campanile("app", [fake_node(lease=[FORBIDDEN]).url], namespaces=listed)
    app.job(every="1m", name="work")(lambda: None)
    with pytest.raises(ApiError, match="no access"):
        app.work()


def test_a_schedule_in_a_namespace_without_a_worker_is_reported(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    app = Campanile("tenants", [node.url], namespace="tenants", namespaces=["tenants"])
    report = app.task(name="report")(lambda: None)
    app.schedules.put("own", report, cron=NEVER)
    app.schedules.put("ada/report", report, cron=NEVER)
    assert caplog.messages == ["ada/report runs only in a process that lists ada in `namespaces`"]
