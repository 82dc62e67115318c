"""The scheduler for Celery with a real node."""

import json
import threading
from datetime import datetime, timedelta
from typing import Any

import pytest
from celery.beat import BeatLazyFunc
from celery.schedules import crontab
from in_process import (
    RARE,
    Create,
    attempts,
    beat,
    create_fixture,  # noqa: F401
    ended,
    firings,
    next_message,
    next_messages,
    path,
    received,
    schedules,
    store_paused,
    trigger,
)
from kombu.transport import memory

from campanile import ApiError, Client, Job, NewTimer, Retry
from campanile.celery import watcher, workers
from campanile.celery.delivery import HANDOVER_WITHOUT_RECORD
from campanile.celery.message import task_id_of
from campanile.celery.settings import application_of, valid_name
from campanile.celery.timer_client import timer_client_of
from campanile.lease_timer import parse_time
from test_cluster import running, wait_until

WORK = {"work": {"task": "add", "schedule": RARE, "args": [1, 2]}}


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watcher, "STALL_TIMEOUT", 0.1)
    monkeypatch.setattr(workers, "TICK", 0.05)
    monkeypatch.setattr(workers, "SURVEY_INTERVAL", 0.05)


@pytest.fixture(params=["checkpoints", "rejected checkpoints"])
def any_cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise ApiError(403, "forbidden", "no scope")

    if request.param == "rejected checkpoints":
        monkeypatch.setattr(Job, "save_checkpoint", refuse)


def test_an_entry_is_sent_with_its_options_and_its_firing_has_the_result(create: Create) -> None:
    options = {"queue": "sums", "priority": 3, "countdown": 5, "headers": {"team": "a"}}
    entry = {"task": "add", "schedule": RARE, "args": [BeatLazyFunc(int, "1")], "kwargs": {"b": 2}, "options": options}
    app = create(beat_schedule={"add two (daily)": entry})
    with beat(app):
        firing = trigger(app, valid_name("add two (daily)"))
        message = next_message(app, "sums")
        assert message.decode()[:2] == [[1], {"b": 2}]
        assert (message.headers["id"], message.headers["campanile_firing"]) == (task_id_of(firing), firing)
        assert (message.headers["team"], message.properties["priority"]) == ("a", 3)
        assert message.headers["eta"]
        app.backend.mark_as_done(task_id_of(firing), 3)
        assert ended(firing) == ("succeeded", f"task add[{task_id_of(firing)}]\n3\n")

        firing = trigger(app, valid_name("add two (daily)"))
        app.backend.mark_as_failure(next_message(app, "sums").headers["id"], OSError("disk full"), "Traceback: here")
        assert ended(firing) == ("failed", f"task add[{task_id_of(firing)}]\nTraceback: here\nOSError: disk full")


@pytest.mark.parametrize(
    ("status", "result", "state", "text"),
    [
        ("REVOKED", {"exc_type": "TaskRevokedError", "exc_message": ["revoked"]}, "cancelled", "revoked"),
        ("REVOKED", {"exc_type": "TaskRevokedError", "exc_message": ["expired"]}, "failed", "expired"),
        ("FAILURE", {"step": 3}, "failed", "the result cannot be read"),
    ],
)
def test_other_ends_of_a_task_end_its_firing(create: Create, status: str, result: Any, state: str, text: str) -> None:
    app = create(beat_schedule=WORK)
    with beat(app):
        firing = trigger(app, "work")
        key = app.backend.get_key_for_task(next_message(app).headers["id"])
        app.backend.set(key, json.dumps({"status": status, "result": result}))
        assert ended(firing)[0] == state
        assert text in ended(firing)[1]


@pytest.mark.usefixtures("any_cluster")
def test_the_next_copy_waits_for_the_result_and_does_not_send_again(create: Create) -> None:
    app = create(beat_schedule={"work": {"task": "elsewhere", "schedule": RARE}}, beat_cron_starting_deadline=300)
    with beat(app):
        firing = trigger(app, "work")
        task_id = next_message(app).headers["id"]
    with beat(app) as scheduler:
        wait_until(lambda: scheduler._delivery.watcher._watches)
        app.backend.mark_as_done(task_id, "done")
        assert ended(firing)[0] == "succeeded"
    assert received(app) == []


@pytest.mark.parametrize("error", [HANDOVER_WITHOUT_RECORD, "killed between the send and the checkpoint"])
def test_a_task_without_a_checkpoint_is_not_sent_again_if_anything_shows_that_it_was_sent(
    create: Create, error: str
) -> None:
    app = create(beat_schedule=WORK)
    earlier = application_of(app)

    @earlier.job(cron="0 0 29 2 *", name="work")
    def work(job: Job) -> None:
        earlier.stop()
        if error != HANDOVER_WITHOUT_RECORD:
            app.backend.mark_as_started(task_id_of(job.firing))
        raise Retry(error, "2s")

    with running(earlier):
        firing = trigger(app, "work")
        wait_until(lambda: attempts(firing))
    with beat(app) as scheduler:
        wait_until(lambda: scheduler._delivery.watcher._watches)
        app.backend.mark_as_done(task_id_of(firing), 3)
        assert ended(firing)[0] == "succeeded"
    assert received(app) == []


def test_a_backend_that_is_down_does_not_repeat_a_task(create: Create, monkeypatch: pytest.MonkeyPatch) -> None:
    app, errors = create(beat_schedule=WORK), []

    def fail(*_: object) -> None:
        errors.append(1)
        raise ConnectionError("the backend is down")

    with beat(app):
        with monkeypatch.context() as patch:
            patch.setattr(type(app.backend), "get", fail)
            patch.setattr(type(app.backend), "set", fail)
            firing = trigger(app, "work")
            wait_until(lambda: len(errors) > 1)
        app.backend.mark_as_done(next_message(app).headers["id"], 3)
        assert ended(firing)[0] == "succeeded"


@pytest.mark.usefixtures("impatient", "any_cluster")
@pytest.mark.parametrize("backend", ["cache+memory://", None])
def test_without_a_worker_attempts_fail_until_one_takes_the_only_message(create: Create, backend: str | None) -> None:
    app = create(beat_schedule=WORK, result_backend=backend)
    with beat(app):
        firing = trigger(app, "work")
        wait_until(lambda: len(attempts(firing)) > watcher.STALL_ATTEMPTS)
        assert attempts(firing)[-2]["error"] == f"no worker takes tasks from the queue {app.conf.task_default_queue}"
        task_id = next_message(app).headers["id"]
        if backend:
            app.backend.mark_as_done(task_id, 3)
        assert ended(firing)[0] == "succeeded"


@pytest.mark.usefixtures("impatient")
def test_a_lost_task_is_given_up_when_a_newer_time_has_succeeded(
    create: Create, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose(_: object, task: workers.Progress, __: object) -> None:
        task.stall, task.is_missing = "its worker has died", True

    monkeypatch.setattr(workers.WorkerMonitor, "_assess", lose)
    app = create(beat_schedule={"poll": {"task": "add", "schedule": 2, "args": [1, 2]}})
    with beat(app):
        lost = next_messages(app, 1)[0].headers["campanile_firing"]
        wait_until(lambda: len(attempts(lost)) > watcher.STALL_ATTEMPTS)
        app.backend.mark_as_done(next_messages(app, 1)[-1].headers["id"], 3)
        assert ended(lost)[0] == "cancelled"
        assert ended(lost)[1].endswith("its worker has died; a newer time has succeeded")


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"result_backend": None}, "no result backend"),
        ({"result_backend": "rpc://"}, "rpc"),
        ({"task_ignore_result": True}, "ignore_result"),
    ],
)
def test_without_a_result_a_firing_says_so(create: Create, settings: dict[str, Any], reason: str) -> None:
    app = create(beat_schedule=WORK, **settings)
    with beat(app):
        firing = trigger(app, "work")
        next_message(app)
        assert ended(firing)[0] == "succeeded"
        assert reason in ended(firing)[1]


def test_the_wait_for_a_result_ends_and_a_rerun_of_a_timer_ignores_the_earlier_result(create: Create) -> None:
    app = create(campanile_result_timeout="1ms")
    with beat(app):
        timer = app.tasks["add"]._timer((1, 2), {}, "again", {"countdown": 0.001}, has_own_id=False)
        timer_client_of(app).task.later(0, payload=timer.payload)
        next_message(app)
        firing = firings(app, "celery.timers")[0]["id"]
        assert "still PENDING" in ended(firing)[1]
        app.backend.mark_as_done("again", "the result of the run before")
        assert "still PENDING" in ended(Client().request("POST", f"/v1/firings/{firing}/rerun", {})["id"])[1]
    assert len(received(app)) == 1


@pytest.mark.usefixtures("impatient")
def test_many_waiting_results_need_no_threads_and_do_not_delay_the_next_task(create: Create) -> None:
    app, count = create(beat_schedule=WORK), 150
    timers = [
        NewTimer(
            delay=0,
            payload=app.tasks["add"]._timer((1, 2), {}, f"many-{n}", {"countdown": 1}, has_own_id=False).payload,
        )
        for n in range(count)
    ]
    with beat(app) as scheduler:
        threads = threading.active_count()
        timer_client_of(app).task.later_many(timers)
        wait_until(lambda: len(scheduler._delivery.watcher._watches) == count)
        wait_until(lambda: threading.active_count() < threads + 20)
        wait_until(lambda: any(len(f["attempts"]) > watcher.STALL_ATTEMPTS for f in firings(app, "celery.timers")))
        assert sum(len(firing["attempts"]) > 1 for firing in firings(app, "celery.timers")) < count / 2
        assert len(received(app)) == count
        firing = trigger(app, "work")
        app.backend.mark_as_done(next_message(app).headers["id"], 3)
        assert ended(firing)[0] == "succeeded"
        assert not any(firing["state"] == "succeeded" for firing in firings(app, "celery.timers"))
    assert received(app) == []


def test_after_an_outage_of_the_broker_only_the_newest_time_is_sent_and_expires_counts_from_then(
    create: Create, monkeypatch: pytest.MonkeyPatch
) -> None:
    entry = {"task": "add", "schedule": 2, "args": [1, 2], "options": {"expires": 600}}
    app = create(beat_schedule={"poll": entry}, task_publish_retry=False, result_backend=None)

    def refuse(*_: object, **__: object) -> None:
        raise ConnectionRefusedError("the broker is down")

    with monkeypatch.context() as patch:
        patch.setattr(memory.Channel, "_put", refuse)
        with beat(app):
            wait_until(lambda: any(firing["state"] == "failed" for firing in firings(app, "poll")))
            assert schedules(app)["poll"]["status"]["health"]["state"] == "unhealthy"
            # All but the newest one have a newer time.
            times = {firing["id"]: firing["scheduled_at"] for firing in firings(app, "poll")}
            outdated = sorted(times, key=times.__getitem__)[:-1]
            patch.undo()
            messages = next_messages(app, 1)
            assert {ended(firing)[0] for firing in outdated} <= {"failed", "cancelled"}
    started_at = parse_time(attempts(messages[0].headers["campanile_firing"])[0]["started_at"])
    assert datetime.fromisoformat(messages[0].headers["expires"]) > started_at + timedelta(seconds=600)


def test_only_an_error_of_the_broker_before_it_has_the_task_is_retried(
    create: Create, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = create(beat_schedule={**WORK, "wrong": {"task": "add", "schedule": RARE}}, task_publish_retry=False)
    task = app.tasks["add"]
    send, calls = task.apply_async, []

    def send_in_between(*args: Any, **kwargs: Any) -> None:
        calls.append(1)
        if len(calls) > 1:
            send(*args, **kwargs)
        raise ConnectionResetError

    with beat(app):
        firing = trigger(app, "wrong")
        assert (ended(firing)[0], len(attempts(firing))) == ("failed", 1)
        assert "TypeError" in ended(firing)[1]
        monkeypatch.setattr(task, "apply_async", send_in_between)
        firing = trigger(app, "work")
        app.backend.mark_as_done(next_message(app).headers["id"], 3)
        assert (ended(firing)[0], len(calls)) == ("succeeded", 2)


def test_an_entry_with_a_fixed_task_id_ignores_the_result_of_an_earlier_run(create: Create) -> None:
    app = create(beat_schedule={"work": {**WORK["work"], "options": {"task_id": "fixed"}}})
    app.backend.mark_as_failure("fixed", OSError())
    with beat(app):
        firing = trigger(app, "work")
        assert next_message(app).headers["id"] == "fixed"
        assert "all runs have the same `task_id`" in ended(firing)[1]


def test_generated_specs_cause_no_dst_warnings(create: Create, caplog: pytest.LogCaptureFixture) -> None:
    app = create(beat_schedule={"night": {"task": "add", "schedule": crontab(30, 2)}}, timezone="Europe/Berlin")
    with beat(app):
        assert "dst_gap" in str(Client().request("GET", path(app, "night"))["status"]["warnings"])
    assert "night" not in caplog.text


@pytest.mark.parametrize("name", ["bill-eu-0c7b792e", "bill-0c7b792e"], ids=["0.0.6", "0.1.0"])
def test_a_schedule_of_an_earlier_release_keeps_its_name_uid_and_pause(create: Create, name: str) -> None:
    app = create()
    app.add_periodic_task(RARE, app.signature("bill", ["eu"]))
    before = store_paused(app, name)
    with beat(app):
        after = schedules(app)
        assert after.keys() == {name, "celery.timers"}
        assert (after[name]["uid"], after[name]["status"]["state"]) == (before, "paused")
        trigger(app, name)
        assert next_message(app).decode()[0] == ["eu"]


def test_the_cluster_does_not_get_the_arguments_of_an_entry_without_a_name(create: Create) -> None:
    app = create()
    add = app.tasks["add"]
    for call in (add.s("secret", b=1), add.s("secret", b=2), add.s("secret", 1) | add.s(2)):
        app.add_periodic_task(RARE, call)
    with beat(app):
        assert len(schedules(app).keys() - {"celery.timers"}) == 3
        assert "secret" not in json.dumps(schedules(app))
