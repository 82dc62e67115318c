"""The periodic tasks of django-celery-beat, in SQLite, with a real node."""

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Any
from unittest.mock import patch

import django
import pytest
from celery.beat import BeatLazyFunc
from django.conf import settings
from django.core.management import call_command
from django.db import connections, transaction
from in_process import (
    RARE,
    Create,
    WhenDirty,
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

from campanile import Client
from test_cluster import wait_until

HOUR = timedelta(hours=1)


@pytest.fixture(scope="module")
def migrated(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    options = {"timeout": 30, "transaction_mode": "IMMEDIATE"}
    database = {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": tmp_path_factory.mktemp("db") / "db",
        "OPTIONS": options,
    }
    settings.configure(
        INSTALLED_APPS=["django_celery_beat"],
        DATABASES={"default": database},
        MIGRATION_MODULES={"django_celery_beat": None},
    )
    django.setup()
    call_command("migrate", run_syncdb=True, verbosity=0)
    from django_celery_beat import models  # noqa: PLC0415

    yield models
    connections.close_all()


@pytest.fixture
def models(migrated: Any) -> Any:
    migrated.PeriodicTask.objects.all().delete()
    return migrated


def add_row(models: Any, name: str, seconds: int | None = None, **columns: Any) -> Any:
    if seconds:
        columns["interval"] = models.IntervalSchedule.objects.create(every=seconds, period="seconds")
    return models.PeriodicTask.objects.create(**{"name": name, "task": "add", "args": "[1, 2]", **columns})


def state(app: Any, name: str) -> Any:
    return schedules(app).get(name, {}).get("status", {}).get("state")


def test_a_row_runs_with_its_options_and_follows_edits_with_two_copies(create: Create, models: Any) -> None:
    app = create(campanile_database_entries=True)
    options = {"queue": "from-admin", "priority": 4, "headers": '{"team": "a"}', "expire_seconds": 600}
    with beat(app), beat(app):
        row = add_row(models, "sum", 1, **options)
        message = next_messages(app, 1, "from-admin")[0]
        assert (message.decode()[0], message.properties["priority"], message.headers["team"]) == ([1, 2], 4, "a")
        assert (message.headers["periodic_task_name"], bool(message.headers["expires"])) == ("sum", True)
        wait_until(lambda: models.PeriodicTask.objects.filter(total_run_count__gt=0, last_run_at__isnull=False))

        row.args = "[3, 4]"
        row.save()
        wait_until(lambda: [3, 4] in [message.decode()[0] for message in received(app, "from-admin")])
        for row.enabled, expected in [(False, "paused"), (True, "active")]:
            row.save()
            wait_until(lambda: state(app, "sum") == expected)  # noqa: B023
        row.delete()
        wait_until(lambda: not state(app, "sum"))


def test_a_row_has_its_policies_and_runs_without_one_that_the_cluster_rejects(
    create: Create, models: Any, caplog: pytest.LogCaptureFixture
) -> None:
    policy = {"overlap": "skip", "labels": {"team": "data"}, "expect_duration": "long"}
    app = create(campanile_database_entries=True, campanile_entry_policies={"backup": policy, "later": policy})
    add_row(models, "backup", 86400)
    with beat(app) as scheduler:
        wait_until(lambda: scheduler.tick() and "names 'later', but beat has no such entry" in caplog.text)
        add_row(models, "later", 86400)
        wait_until(lambda: state(app, "backup") and state(app, "later"))
        for name in ("backup", "later"):
            stored = schedules(app)[name]
            assert (stored["overlap"], stored.get("expect_duration")) == ("skip", None)
            assert stored["labels"] == {"team": "data", "celery.database": app.conf.campanile_application}
    assert caplog.text.count("the entry 'backup' runs without its 'expect_duration'") == 1
    assert "names 'backup'" not in caplog.text


def test_the_resumed_schedule_of_a_disabled_row_is_paused_again(create: Create, models: Any) -> None:
    app = create(campanile_database_entries=True)
    add_row(models, "off", 1, enabled=False)
    with beat(app) as scheduler:
        stored = scheduler._database._schedules
        wait_until(lambda: state(app, "off") == "paused" and not stored._changed and not stored._unconfirmed)
        Client().request("POST", f"{path(app, 'off')}/resume", {})
        wait_until(lambda: state(app, "off") == "paused")
    assert received(app) == []


def test_the_times_of_rows_carry_over(create: Create, models: Any) -> None:
    app = create(campanile_database_entries=True)
    start = datetime(2100, 1, 1, 0, 0, 7, tzinfo=timezone.utc)
    tokyo = models.CrontabSchedule.objects.create(minute="30", hour="9", timezone="Asia/Tokyo")
    add_row(models, "tokyo", crontab=tokyo, start_time=start)
    add_row(models, "hourly", 3600, start_time=start, expires=start + HOUR)
    expired = add_row(models, "expired", 1, expires=datetime.now(timezone.utc))
    with beat(app):
        wait_until(lambda: state(app, "tokyo"))
        stored = schedules(app)
    assert stored["tokyo"]["status"]["next"][0] == "2100-01-01T00:30:00Z"
    assert (stored["hourly"]["status"]["next"][0], stored["hourly"]["end_at"]) == (
        "2100-01-01T00:00:07Z",
        "2100-01-01T01:00:07Z",
    )
    expired.refresh_from_db()
    assert (expired.enabled, received(app)) == (False, [])


@pytest.mark.parametrize("kind", ["clocked", "overdue", "interval"])
def test_a_one_off_task_runs_once_each_time_that_it_is_enabled(create: Create, models: Any, kind: str) -> None:
    app = create(campanile_database_entries=True)
    at = datetime.now(timezone.utc) + (timedelta(seconds=2) if kind == "clocked" else -HOUR)
    times = (
        {"seconds": 1} if kind == "interval" else {"clocked": models.ClockedSchedule.objects.create(clocked_time=at)}
    )
    add_row(models, "once", one_off=True, **times)
    rows = models.PeriodicTask.objects
    with beat(app), beat(app):
        for is_again in (False, True):
            if is_again:
                # As the action of the admin does.
                rows.update(enabled=True)
                models.PeriodicTasks.update_changed()
            message = next_message(app)
            wait_until(lambda: rows.filter(enabled=False, last_run_at__isnull=False))
            app.backend.mark_as_done(message.headers["id"], 3)
            assert ended(message.headers["campanile_firing"])[0] == "succeeded"
    assert received(app) == []


def test_a_row_that_cannot_run_is_reported_by_name_and_stops_no_other(
    create: Create, models: Any, caplog: pytest.LogCaptureFixture
) -> None:
    app = create(campanile_database_entries=True)
    add_row(models, "garbled", 60, args="[1,")
    add_row(models, "minute-61", crontab=models.CrontabSchedule.objects.create(minute="61"))
    # Only the cluster finds this mistake.
    later = datetime.now(timezone.utc) + HOUR
    add_row(models, "backwards", 60, start_time=later + HOUR, expires=later)
    broken = set(models.PeriodicTask.objects.values_list("name", flat=True))
    add_row(models, "fine", 1)
    placeholder = {"specs": [], "description": "This entry does not run: …", "target": {"queue": {"name": "any"}}}
    Client().request(
        "PUT", path(app, "garbled"), {**placeholder, "labels": {"celery.database": app.conf.campanile_application}}
    )
    with beat(app):
        next_messages(app, 1)
        assert not broken & schedules(app).keys()
    assert [caplog.text.count(f"the entry {name!r} does not run") for name in broken] == [1] * len(broken)
    assert not models.PeriodicTask.objects.filter(enabled=False)


def test_an_entry_of_the_settings_that_has_a_row_runs_from_there(create: Create, models: Any) -> None:
    entries = {
        "both": {"task": "add", "schedule": RARE, "args": [5, 6], "options": {"time_limit": 7}},
        "code": {"task": "add", "schedule": RARE, "args": [BeatLazyFunc(int, "1"), 2]},
        "off": {"task": "add", "schedule": 1, "enabled": False},
    }
    row = add_row(models, "both", 3600)
    # A deployment without the rows has declared the same schedule.
    with beat(create(beat_schedule={"both": entries["both"]})):
        app = create(campanile_database_entries=True, beat_schedule=entries)
    with beat(app):
        wait_until(lambda: "celery.database" in schedules(app).get("both", {}).get("labels", {}))
        assert (state(app, "code"), state(app, "off")) == ("active", "paused")
        trigger(app, "both")
        message = next_message(app)
        assert (message.decode()[0], message.headers["timelimit"][0], len(firings(app, "both"))) == ([5, 6], 7, 1)
        row.refresh_from_db()
        row.enabled = False
        row.save()
        wait_until(lambda: state(app, "both") == "paused")


@pytest.mark.parametrize("had_row", [True, False])
def test_an_old_copy_sends_an_entry_whose_row_was_deleted_or_created(
    create: Create, models: Any, had_row: bool, caplog: pytest.LogCaptureFixture
) -> None:
    entries = {"sum": {"task": "add", "schedule": RARE, "args": [5, 6]}}
    app = create(campanile_database_entries=True, beat_schedule=entries)
    if had_row:
        add_row(models, "sum", 3600)
    with beat(app) as old:
        wait_until(lambda: state(app, "sum"))
        if had_row:
            models.PeriodicTask.objects.all().delete()
            wait_until(lambda: not state(app, "sum"))
        else:
            add_row(models, "sum", 3600)
        with beat(app):
            wait_until(lambda: ("celery.database" in str(schedules(app)["sum"]["target"])) != had_row)
            # The old copy repeats its deletion, which must spare the new schedule.
            wait_until(lambda: not old._database._schedules._unconfirmed)

            def is_sent_by_old() -> bool:
                firing = trigger(app, "sum")
                message = next_message(app)
                assert (message.decode()[0], message.headers["campanile_firing"]) == ([5, 6], firing)
                return bool(sent_by_old.call_count)

            with patch.object(old, "apply_entry", wraps=old.apply_entry) as sent_by_old:
                wait_until(is_sent_by_old)
    assert caplog.text.count("were deleted, so they do not run: 'sum'") == had_row


def test_a_row_keeps_the_schedule_that_an_earlier_release_declared_for_its_entry(create: Create, models: Any) -> None:
    app, name = create(campanile_database_entries=True), "bill-eu-0c7b792e"
    add_row(models, app.add_periodic_task(RARE, app.signature("bill", ["eu"])), 60)
    uid = store_paused(app, name)
    with beat(app):
        wait_until(lambda: "celery.database" in str(schedules(app).get(name, {}).get("target")))
        assert (schedules(app)[name]["uid"], state(app, name)) == (uid, "paused")


def test_rows_that_are_due_at_the_switch_run_once_and_are_not_due_after_the_way_back(
    create: Create, models: Any
) -> None:
    from django_celery_beat.schedulers import ModelEntry  # noqa: PLC0415

    app, now = create(campanile_database_entries=True), datetime.now(timezone.utc)
    long_ago = now - timedelta(days=3000)
    leap_day = models.CrontabSchedule.objects.create(minute="0", hour="0", day_of_month="29", month_of_year="2")
    sunrise = models.SolarSchedule.objects.create(event="sunrise", latitude=1, longitude=1)
    fraction = models.IntervalSchedule.objects.create(every=5, period="microseconds")
    add_row(models, "recent", crontab=leap_day, last_run_at=now)
    add_row(models, "not-started", interval=fraction, start_time=now + HOUR)
    add_row(models, "crontab", crontab=leap_day, last_run_at=long_ago)
    add_row(models, "solar", solar=sunrise, last_run_at=long_ago)
    add_row(models, "once", interval=fraction, one_off=True)
    with beat(app), beat(app):
        messages = next_messages(app, 3)
    sent = sorted(message.headers["periodic_task_name"] for message in messages + received(app))
    assert sent == ["crontab", "once", "solar"]
    assert not [row.name for row in models.PeriodicTask.objects.all() if ModelEntry(row, app).is_due()[0]]


def test_rows_control_entries_with_their_own_schedule_class(create: Create, models: Any) -> None:
    meta = type("Meta", (), {"proxy": True, "app_label": "shop"})
    schedule = property(lambda row: WhenDirty(3600) if row.name == "subclass" else None)
    type("CustomTask", (models.PeriodicTask,), {"__module__": __name__, "Meta": meta, "schedule": schedule})
    entries = {name: {"task": "add", "schedule": WhenDirty(3600), "args": [5, 6]} for name in ("on", "off")}
    for name in ("off", "on", "subclass"):
        add_row(models, name, 60, enabled=name != "off")
    models.PeriodicTask.objects.update(interval=None)
    app = create(campanile_database_entries=True, beat_schedule=entries)
    with beat(app):
        sent = {message.headers["periodic_task_name"]: message.decode()[0] for message in next_messages(app, 2)}
    assert (sent, state(app, "off")) == ({"on": [5, 6], "subclass": [1, 2]}, "paused")
    assert models.PeriodicTask.objects.filter(last_run_at__isnull=False).count() == 2


def test_environments_keep_their_own_rows(create: Create, models: Any) -> None:
    production = create(campanile_database_entries=True)
    row = add_row(models, "report", 86_400)
    with beat(production):
        wait_until(lambda: state(production, "report"))
    row.delete()
    with beat(create(campanile_database_entries=True, campanile_namespace="staging")) as staging:
        wait_until(lambda: staging._database._schedules._compare_at)
    assert state(production, "report") == "active"


@pytest.mark.usefixtures("models")
def test_a_timer_task_can_wait_for_the_commit(create: Create) -> None:
    app = create()
    with transaction.atomic():
        app.tasks["add"].delay_on_commit(1, b=2)
        app.tasks["add"].apply_async_on_commit((3, 4))
        assert received(app) == []
    assert [message.decode()[:2] for message in received(app)] == [[[1], {"b": 2}], [[3, 4], {}]]
