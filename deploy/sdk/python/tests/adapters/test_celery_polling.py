"""Entries whose `is_due` is polled, and the switch from Celery's own scheduler and back."""

from contextlib import closing
from datetime import datetime, timedelta, timezone
from itertools import pairwise
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from celery.beat import PersistentScheduler
from celery.schedules import BaseSchedule, crontab, schedule, solar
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
)

from campanile import Client, UnavailableError
from campanile.celery.last_runs import to_schedule_clock
from campanile.lease_timer import parse_time
from test_cluster import wait_until

DECADE = timedelta(days=3650)


class RestOfHour(BaseSchedule):  # type: ignore[misc]
    """Is always due, and asks beat to wait until an hour after the last run."""

    def is_due(self, last_run_at: datetime) -> tuple[bool, float]:
        return True, max(3600 - (self.now() - last_run_at).total_seconds(), 0)


def entries(**times: Any) -> dict[str, Any]:
    return {name: {"task": name, "schedule": value} for name, value in times.items()}


def run_times(app: Any, name: str) -> list[datetime]:
    return sorted(parse_time(firing["scheduled_at"]) for firing in firings(app, name))


def now_in_tokyo() -> datetime:
    return datetime.now(ZoneInfo("Asia/Tokyo"))


def state_file(app: Any, file: Path, **ages: timedelta) -> str:
    """Lets Celery's own scheduler save last runs of the given ages."""
    with closing(PersistentScheduler(app, schedule_filename=str(file))) as scheduler:
        for name, age in ages.items():
            scheduler.schedule[name].last_run_at -= age
    return str(file)


def due_in_celery(app: Any, file: str) -> set[str]:
    with closing(PersistentScheduler(app, schedule_filename=file)) as scheduler:
        return {name for name, entry in scheduler.schedule.items() if entry.is_due()[0]}


def test_two_copies_run_a_schedule_class_only_when_due_and_at_its_own_pace(create: Create) -> None:
    dirty = WhenDirty(is_dirty=False)
    app = create(beat_schedule=entries(index=dirty))
    with beat(app), beat(app):
        wait_until(lambda: len(dirty.last_runs) > 4)
        assert firings(app, "index") == []
        dirty.is_dirty = True
        next_messages(app, 5)
    assert min(b - a for a, b in pairwise(run_times(app, "index"))) >= timedelta(seconds=dirty.seconds)


def test_the_wait_after_a_run_counts_from_that_run(create: Create, tmp_path: Path) -> None:
    app = create(beat_schedule=entries(index=RestOfHour(), later=WhenDirty()))
    with beat(app, state_file(app, tmp_path / "state", index=timedelta(hours=1))):
        next_messages(app, 4)
    assert len(firings(app, "index")) == 1


def test_the_last_run_survives_a_restart(create: Create) -> None:
    app = create(beat_schedule=entries(index=WhenDirty(3600)))
    with beat(app):
        next_message(app)
    dirty = WhenDirty(3600)
    with beat(create(beat_schedule=entries(index=dirty, later=WhenDirty(3600)))):
        assert next_message(app).headers["task"] == "later"
    assert run_times(app, "index") == dirty.last_runs[:1]


def test_a_second_timer_for_the_same_run_sends_nothing(create: Create) -> None:
    app = create(beat_schedule=entries(index=WhenDirty(3600)))
    with beat(app):
        next_message(app)
        [first] = firings(app, "index")
        # As a copy with another token does, whose clock is behind.
        at = (parse_time(first["scheduled_at"]) - timedelta(seconds=1)).isoformat()
        Client().request("POST", f"{path(app, 'index')}/timers", {"set": [{"key": first["timer"], "at": at}]})
        wait_until(lambda: len(firings(app, "index")) == 2)
        [second] = {firing["id"] for firing in firings(app, "index")} - {first["id"]}
        assert ended(second)[0] == "cancelled"
    assert received(app) == []


def test_a_paused_entry_runs_only_after_its_resume(create: Create) -> None:
    app = create(beat_schedule=entries(index=WhenDirty(3600), later=WhenDirty(3600)))
    store_paused(app, "index")
    with beat(app):
        assert next_message(app).headers["task"] == "later"
        assert "timers" not in schedules(app)["index"]["status"]
        Client().request("POST", f"{path(app, 'index')}/resume", {})
        assert next_message(app).headers["task"] == "index"


def test_a_broken_entry_is_logged_and_stops_no_other(create: Create, caplog: pytest.LogCaptureFixture) -> None:
    misspelt = {"misspelt": {"task": "add", "schedule": 60, "kwarg": {}}}
    app = create(beat_schedule=entries(broken=BaseSchedule(), fraction=0.2) | misspelt)
    with beat(app):
        next_messages(app, 2)
    assert "misspelt" not in schedules(app)
    assert "the entry 'misspelt' does not run" in caplog.text
    assert "whether the entry 'broken' is due" in caplog.text


def test_the_switch_loses_no_run_and_the_way_back_repeats_none(create: Create, tmp_path: Path) -> None:
    overdue = entries(
        crontab=RARE,
        interval=DECADE,
        nowfun=crontab(0, 0, day_of_month=29, month_of_year=2, nowfun=now_in_tokyo),
        relative=schedule(timedelta(days=7), relative=True),
        solar=solar("sunrise", 1, 1),
    )
    app = create(beat_schedule=overdue | entries(recent=RARE, soon=DECADE))
    ages = dict.fromkeys(overdue, 2 * DECADE) | {"soon": DECADE - timedelta(seconds=1)}
    first, second, stale = (state_file(app, tmp_path / name, **ages) for name in ("first", "second", "stale"))
    assert due_in_celery(app, first) >= set(overdue)
    with beat(app, first), beat(app, second):
        messages = next_messages(app, len(ages))
    with beat(app, stale) as scheduler:
        wait_until(lambda: scheduler._poller._polls)
    assert sorted(message.headers["task"] for message in messages + received(app)) == sorted(ages)
    assert {len(firings(app, name)) for name in ages} == {1}
    assert due_in_celery(app, first) == due_in_celery(app, stale) == set()


def test_a_second_switch_repeats_no_run_that_celery_has_sent(create: Create, tmp_path: Path) -> None:
    app = create(beat_schedule=entries(tick=2))
    with beat(app):
        next_message(app)
    received(app)
    seen = {firing["id"] for firing in firings(app, "tick")}
    wait_until(lambda: len(firings(app, "tick")) > len(seen))
    seen = {firing["id"] for firing in firings(app, "tick") if not firing["attempts"]}
    with beat(app, state_file(app, tmp_path / "state")):
        assert next_message(app).headers["campanile_firing"] not in seen


def test_an_upgrade_long_after_the_switch_starts_no_run(
    create: Create, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("campanile.celery.poller.SWITCH_WINDOW", timedelta(0))
    app = create(beat_schedule=entries(invoices=RARE, later=WhenDirty(3600)))
    with beat(app, state_file(app, tmp_path / "state", invoices=DECADE)):
        assert next_message(app).headers["task"] == "later"
    assert firings(app, "invoices") == []


def test_the_way_back_needs_no_cluster(create: Create, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise UnavailableError("no node responds")

    app = create(beat_schedule=entries(report=RARE))
    file = state_file(app, tmp_path / "state", report=DECADE)
    with beat(app, file) as scheduler:
        next_message(app)
        monkeypatch.setattr(scheduler._poller._connection, "send", fail)
    assert due_in_celery(app, file) == set()


@pytest.mark.parametrize("has_zone", [True, False])
def test_a_schedule_gets_its_last_run_on_the_clock_of_its_nowfun(has_zone: bool) -> None:
    clock = crontab(nowfun=now_in_tokyo if has_zone else lambda: now_in_tokyo().replace(tzinfo=None))
    last_run = to_schedule_clock(clock, datetime(2026, 1, 1, tzinfo=timezone.utc))
    assert last_run.isoformat() == "2026-01-01T09:00:00" + ("+09:00" if has_zone else "")
