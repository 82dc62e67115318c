"""Declarations, and schedules that an application creates while it runs."""

from datetime import timedelta

import pytest

from campanile.timer import read_delay
from case import DAY, HOUR, MINUTE, SOON, TASK, milliseconds
from drivers import Refused
from lab import wait_for

pytestmark = pytest.mark.needs("schedules")

DAILY = {"cron": "0 7 * * *"}
WRONG_TIMES = [
    pytest.param({}, id="no time"),
    pytest.param({**DAILY, "time_zone": ""}, id="empty zone"),
    pytest.param({"every": HOUR, "time_zone": "Asia/Tokyo"}, id="zone without cron"),
    pytest.param({**DAILY, "every": HOUR}, id="cron and every", marks=pytest.mark.only("python", "typescript", "go")),
]


@pytest.mark.test_mode
def test_a_schedule_is_created_replaced_and_deleted(case):
    app = case.stored({**TASK, "max_attempts": 3})
    created = app.create(name="ada", task="remind", **DAILY, time_zone="Asia/Tokyo", payload={"n": 1})
    assert (created["specs"][0]["time_zone"], created["payload"]) == ("Asia/Tokyo", {"n": 1})
    assert (created["target"]["queue"]["handler"], created["retry"]["max_attempts"]) == ("remind", 3)
    assert app.refusal("create", name="ada", task="remind", **DAILY).code == "already_exists"
    app.put(name="ada", task="remind", every=90 * MINUTE)
    [spec] = app.get_schedule(name="ada")["specs"]
    assert read_delay(spec["every"]) == timedelta(minutes=90)
    for _ in range(2):
        app.delete_schedule(name="ada")
        assert app.get_schedule(name="ada") is None


@pytest.mark.test_mode
def test_a_name_never_selects_another_route(case):
    app = case.stored()
    app.put(name="ada", task="remind", **DAILY)
    operations = {"put": {"task": "remind", **DAILY}, "get_schedule": {}, "delete_schedule": {}}
    for name in ["", ".", "..", "/", "../schedules", "./ada", f"{case.name}/./ada", "ada?", "ada#", "%61da", "%2e%2e"]:
        for op, fields in operations.items():
            error = app.refusal(op, name=name, **fields)
            assert error.kind == "argument" or error.code == "invalid_schedule", (op, name, error)
    assert app.get_schedule(name="ada")

    # The name of an application is also that of its queue.
    for name in [] if case.memory else ["", ".", "..", f"{case.name}/pause?", f"{case.name}/pause#", "%2e%2e"]:
        with pytest.raises(Refused, match="^(argument|api bad_request).* name"):
            case.launch(app=name).running.result(SOON)


@pytest.mark.test_mode
@pytest.mark.parametrize("times", WRONG_TIMES)
def test_a_schedule_with_a_wrong_time_is_an_error(case, times):
    app = case.stored()
    for op in ("put", "create"):
        assert app.refusal(op, name="ada", task="remind", **times).kind in ("argument", "api")
    assert app.get_schedule(name="ada") is None


@pytest.mark.parametrize("times", WRONG_TIMES)
def test_a_job_with_a_wrong_time_is_an_error_and_stores_nothing(case, times):
    with pytest.raises(Refused, match="^(argument|api)"):
        case.stored(jobs=[{"name": "nightly", **times}])
    assert case.schedules() == {}


@pytest.mark.parametrize(
    ("zone", "in_utc"), [({}, 7 * HOUR), ({"time_zone": "Asia/Kathmandu"}, HOUR + 15 * MINUTE)], ids=["UTC", "+05:45"]
)
def test_a_pattern_is_read_in_its_zone(case, zone, in_utc):
    app = case.stored(jobs=[{"name": "nightly", **DAILY, **zone}])
    for schedule in (app.put(name="ada", task="remind", **DAILY, **zone), app.get_schedule(name="nightly")):
        assert milliseconds(schedule["status"]["next"][0]) % DAY == in_utc


def test_an_unknown_zone_is_an_error_that_names_it(case):
    error = case.stored().refusal("put", name="ada", task="remind", **DAILY, time_zone="Mars/Olympus")
    assert (error.code, "Mars/Olympus" in error.message) == ("invalid_schedule", True), error


def test_a_schedule_runs_its_task(case):
    app = case.start()
    app.put(name="ada", task="remind", every=1000, payload={"n": 1})
    job = wait_for("a job", lambda: app.jobs)[0]
    app.delete_schedule(name="ada")
    assert (job["task"], job["schedule"], job["timer"], job["payload"]) == (
        "remind",
        f"{case.name}/ada",
        None,
        {"n": 1},
    )


@pytest.mark.test_mode
def test_a_schedule_gets_the_catch_up_rule_of_its_task(case):
    app = case.stored({**TASK, "catch_up": "none"})
    assert app.put(name="ada", task="remind", **DAILY)["catch_up"]["mode"] == "none"


@pytest.mark.test_mode
def test_the_named_retry_rule_lasts_for_hours(case):
    rule = case.stored({**TASK, "retry_for_hours": True}).get_schedule(name="remind")["retry"]
    assert (rule["max_attempts"], rule["factor"]) == (25, 2)
    assert (read_delay(rule["initial"]), read_delay(rule["max"])) == (timedelta(seconds=2), timedelta(hours=1))


@pytest.mark.test_mode
@pytest.mark.parametrize("name", ["remind", "nudge", "nightly", "{namespace}/remind"])
def test_a_schedule_cannot_take_a_declared_name(case, name):
    app = case.stored({**TASK, "formerly": ["nudge"]}, {"name": "report"}, jobs=[{"name": "nightly", **DAILY}])
    for op in ("put", "create"):
        assert app.refusal(op, name=name.format(namespace=case.name), task="report", **DAILY).kind == "argument"
    assert app.get_schedule(name="remind")["target"]["queue"]["handler"] == "remind"


def test_a_schedule_cannot_take_the_name_of_a_task_of_another_release(case):
    case.stored(TASK, {"name": "report"})
    assert case.open({"name": "report"}).refusal("put", name="remind", task="report", **DAILY).code == "conflict"
    assert case.schedules()["remind"]["specs"] == []


@pytest.mark.test_mode
@pytest.mark.parametrize(
    "other",
    [TASK, {"name": "nudge"}, {"name": "b", "formerly": ["remind"]}, {"name": "b", "formerly": ["nudge"]}],
    ids=["name twice", "former name declared", "declared name as former", "former name twice"],
)
def test_a_name_is_declared_once(case, other):
    declaration = case.declaration({**TASK, "formerly": ["nudge"]}, other)
    assert case.driver().refusal("open", **declaration).kind == "argument"


@pytest.mark.test_mode
def test_follow_adds_its_label_and_excludes_own_settings(case):
    app = case.stored({**TASK, "formerly": ["nudge"]})
    assert app.put(name="ada", task="remind", **DAILY, follow=True)["labels"] == {"campanile.settings": "task"}
    assert app.refusal("put", name="bob", task="remind", **DAILY, follow=True, max_attempts=2).kind == "argument"


def test_only_a_schedule_with_follow_gets_the_new_settings_of_its_task(case):
    app = case.stored({**TASK, "max_attempts": 3})
    app.put(name="copies", task="remind", **DAILY)
    app.put(name="follows", task="remind", **DAILY, follow=True)
    case.stored({**TASK, "max_attempts": 7})
    wait_for("the new settings", lambda: app.get_schedule(name="follows")["retry"]["max_attempts"] == 7, SOON)
    assert app.get_schedule(name="copies")["retry"]["max_attempts"] == 3
