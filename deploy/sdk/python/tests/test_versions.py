"""Several versions of an application, with a fake node.

A deployment is one version of the schedules that an application declares. During a rolling update, two run side by
side. Each process claims its deployment when it starts, repeats the claim like a heartbeat, and releases it when it
stops. The answer to a claim says whether the deployment is the newest (`CURRENT`) or not (`SUPERSEDED`), and its
`generation` changes when another one ends. Only the newest may overwrite the schedules; a superseded one only adds what
it needs and the cluster lacks. A claim with `force` makes a deployment the newest.

The last tests check declarations alone, and need no node.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from campanile import ApiError, Campanile, deployment, runtime
from fake_node import APPLIED, NO_ROUTE, Answer, FakeNode
from test_cluster import TEST_TIMEOUT, wait_until
from test_runtime import CURRENT, IDLE, SUPERSEDED
from test_worker import StartNode

BAD_REQUEST: Answer = (400, {"code": "bad_request"})
WARNING = {"code": "other_deployment", "pointer": "/schedules/0", "message": "another deployment differs"}
DIFFERS: Answer = (200, {**APPLIED[1], "warnings": [WARNING]})


@contextmanager
def ready(node: FakeNode, tasks: int = 1) -> Iterator[Campanile]:
    """Runs an application with a job and some tasks."""
    app = Campanile("app", [node.url], concurrency=1)
    app.job(every="1m", name="work")(lambda: None)
    for number in range(tasks):
        app.task(name=f"t{number}")(lambda: None)
    thread = threading.Thread(target=app.run, daemon=True)
    thread.start()
    try:
        wait_until(lambda: app.health().ok)
        yield app
    finally:
        app.stop()
        thread.join(TEST_TIMEOUT)


def test_a_superseded_process_stores_only_its_missing_tasks(fake_node: StartNode) -> None:
    node = fake_node(claim=[SUPERSEDED], lease=[IDLE])
    with ready(node):
        assert sorted(node.bodies("claim")[0]) == ["force", "process"]
    assert [path for path in node.paths if "apply" in path] == ["/v1/apply?only=missing_tasks"]
    assert [[task["name"] for task in body["schedules"]] for body in node.bodies("apply")] == [["t0"]]


@pytest.mark.parametrize("start", [Campanile.run, Campanile.apply])
def test_a_rejected_first_claim_is_an_error_and_nothing_is_applied(fake_node: StartNode, start: Any) -> None:
    node = fake_node(claim=[NO_ROUTE])
    app = Campanile("app", [node.url])
    app.job(every="1m", name="work")(lambda: None)
    with pytest.raises(ApiError, match="HTTP 404"):
        start(app)
    assert not node.bodies("apply")


def test_the_release_follows_a_claim_that_is_in_flight(fake_node: StartNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runtime, "CLAIM_INTERVAL", 0.01)
    node = fake_node(claim=[CURRENT], lease=[IDLE])
    with ready(node) as app:
        node.hanging = "claim"
        node.hangs.set()
        wait_until(node.is_hanging.is_set)
        app.stop()
        # The first DELETE signs the worker off its queue. The second, the release, must wait for the claim.
        wait_until(lambda: node.deleted)
        assert (app.health().state, len(node.deleted)) == ("stopping", 1)
        node.hangs.clear()
    assert node.deleted[1:] == [f"{node.paths[0]}?process={node.bodies('claim')[0]['process']}"]


@pytest.mark.parametrize(("generations", "applies"), [([1], 1), ([1, 1, 2], 2), ([1, 1, 2, 2, 3], 3)])
def test_a_deployment_applies_again_each_time_that_the_others_have_gone(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch, generations: list[int], applies: int
) -> None:
    """An apply deletes no schedule while another deployment runs. The repeated one deletes those that are left."""
    monkeypatch.setattr(runtime, "CLAIM_INTERVAL", 0.01)
    monkeypatch.setattr(runtime, "SUPERSEDED_INTERVAL", 0.01)
    node = fake_node(claim=[(200, {"current": True, "generation": number}) for number in generations], lease=[IDLE])
    with ready(node):
        wait_until(lambda: len(node.bodies("claim")) > 7)
    assert len(node.bodies("apply")) == applies


@pytest.mark.parametrize(("answer", "interval"), [(DIFFERS, 600), (DIFFERS, 0), (BAD_REQUEST, 600)])
def test_a_superseded_process_restores_its_stopped_jobs_and_names_those_that_differ(
    fake_node: StartNode,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    answer: Answer,
    interval: int,
) -> None:
    """The newer deployment may have deleted or paused jobs that this one still runs. It creates or resumes those."""
    monkeypatch.setattr(runtime, "SUPERSEDED_INTERVAL", 0.01)
    monkeypatch.setattr(deployment, "RESTORE_INTERVAL", interval)
    node = fake_node(claim=[SUPERSEDED], apply=[answer], lease=[IDLE])
    with ready(node, tasks=0) as app:
        wait_until(lambda: len(node.bodies("claim")) > 5)
        assert app.health().ok
    # The first claim finds the deployment superseded. It acts only when the next one confirms that.
    assert [kind for kind, _, _ in node.requests if kind != "lease"][:3] == ["claim", "claim", "apply"]
    assert (len(node.bodies("apply")) == 1) == bool(interval)
    assert ("default/work: another deployment differs" in caplog.text) == (answer is DIFFERS)


@pytest.mark.parametrize(
    ("answer", "tries", "text"),
    [
        (APPLIED, 2, "first$"),
        ((403, {"code": "forbidden", "detail": "no scope"}), 1, r"\(no scope\)$"),
    ],
)
def test_a_task_that_stays_missing_is_an_error_with_its_remedy(
    fake_node: StartNode, answer: Answer, tries: int, text: str
) -> None:
    """If its task is unknown, `later` stores the task, and tries once more if that has worked. The error ends with the
    remedy, or with the reason why the task could not be stored."""
    node = fake_node(timers=[NO_ROUTE], apply=[answer])
    with pytest.raises(ApiError, match=f"store the task default/remind.*{text}") as raised:
        Campanile("app", [node.url]).task(name="remind")(lambda: None).later("1h")
    assert (raised.value.code, len(set(node.keys("timers"))), len(node.bodies("apply"))) == ("not_found", tries, 1)


@pytest.mark.parametrize(
    "formerly",
    [
        pytest.param("old", id="not a list"),
        pytest.param([""], id="empty"),
        pytest.param(["shop/old"], id="with a namespace, which a rename cannot change"),
        pytest.param(["new"], id="its own name"),
        pytest.param(["old", "old"], id="repeated"),
        pytest.param(["work"], id="the name of a job"),
        pytest.param(["gone"], id="the former name of another task"),
    ],
)
def test_a_wrong_former_name_is_refused(formerly: Any) -> None:
    app = Campanile("app")
    app.job(every="1m", name="work")(lambda: None)
    app.task(name="other/task", formerly=["gone"])(lambda: None)
    with pytest.raises((ValueError, TypeError), match="name"):
        app.task(name="new", formerly=formerly)(lambda: None)


def test_a_schedule_follows_only_a_task_of_its_namespace() -> None:
    """With `follow`, a schedule that calls a task inherits later changes of that task's settings."""
    app = Campanile("app", ["http://127.0.0.1:1"], request_timeout=0)
    with pytest.raises(ValueError, match="namespace of the task"):
        app.schedules.put("other/ada", app.task(name="report")(lambda: None), every="1h", follow=True)


def test_a_job_with_two_times_keeps_both_and_warns() -> None:
    """`cron` with `every` is usually a mistake, but earlier releases accept it, so it cannot be an error."""
    app = Campanile("app")
    with pytest.warns(FutureWarning, match="each fires") as caught:
        app.job(cron="0 3 * * *", every="1h", name="work")(lambda: None)
    assert (len(app._schedules["default/work"]["specs"]), caught[0].filename) == (2, __file__)
