"""The periodic tasks of django-celery-beat, in SQLite, with a real node."""

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Any

import django
import pytest
from celery.beat import BeatLazyFunc
from django.conf import settings
from django.core.management import call_command
from django.db import connections, transaction
from in_process import (
    RARE,
    Create,
    beat,
    create_fixture,  # noqa: F401
    ended,
    firings,
    next_message,
    next_messages,
    received,
    schedules,
    trigger,
)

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
    add_row(models, "sunrise", solar=models.SolarSchedule.objects.create(event="sunrise", latitude=1, longitude=1))
    add_row(models, "fraction", interval=models.IntervalSchedule.objects.create(every=5, period="microseconds"))
    add_row(models, "garbled", 60, args="[1,")
    add_row(models, "minute-61", crontab=models.CrontabSchedule.objects.create(minute="61"))
    # Only the cluster finds this mistake.
    later = datetime.now(timezone.utc) + HOUR
    add_row(models, "backwards", 60, start_time=later + HOUR, expires=later)
    broken = set(models.PeriodicTask.objects.values_list("name", flat=True))
    add_row(models, "fine", 1)

    def unhealthy() -> set[str]:
        return {name for name, item in schedules(app).items() if item["status"]["health"]["state"] == "unhealthy"}

    with beat(app):
        next_messages(app, 1)
        wait_until(lambda: unhealthy() >= broken)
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
