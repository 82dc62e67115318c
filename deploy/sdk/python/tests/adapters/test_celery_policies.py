"""The fields that the settings give to the schedules of entries."""

import re
from datetime import timedelta
from typing import Any

import pytest
from in_process import RARE, Create, beat, create_fixture, ended, next_message, schedules, trigger  # noqa: F401

ENTRIES = {name: {"task": "add", "schedule": RARE, "args": [1, 2]} for name in ("backup", "other")}
POLICY = {
    "overlap": "skip",
    "expect_duration": timedelta(minutes=30),
    "notify": {"after_failures": 2, "inherit": True},
    "description": "See the runbook",
    "catch_up": {"window": "2h"},
    "labels": {"team": "data"},
}


def test_an_entry_differs_from_the_defaults_only_where_celery_does(create: Create) -> None:
    entries = {"crontab": {"task": "add", "schedule": RARE}, "other": {"task": "add", "schedule": timedelta(days=1000)}}
    app = create(beat_schedule=entries, beat_cron_starting_deadline=90)
    with beat(app):
        stored = schedules(app)
    assert (stored["other"]["overlap"], stored["other"]["retry"].get("until_next", False)) == ("allow", False)
    assert stored["other"]["catch_up"] == {"mode": "latest", "window": "unlimited", "in_queue": True}
    assert stored["crontab"]["catch_up"] == {"mode": "latest", "window": "1m30s", "in_queue": True}


def test_an_entry_has_its_policies_after_each_start_until_they_are_removed(create: Create) -> None:
    app = create(beat_schedule=ENTRIES, campanile_entry_policies={"backup": POLICY})
    for _ in range(2):
        with beat(app):
            stored = schedules(app)["backup"]
            assert (stored["overlap"], stored["expect_duration"], stored["revision"]) == ("skip", "30m", 1)
            assert (stored["notify"]["after_failures"], stored["description"]) == (2, "See the runbook")
            assert stored["catch_up"] == {"mode": "latest", "window": "2h", "in_queue": True}
            assert stored["labels"] == {**schedules(app)["other"]["labels"], "team": "data"}
            firing = trigger(app, "backup")
            app.backend.mark_as_done(next_message(app).headers["id"], 3)
            assert ended(firing)[0] == "succeeded"
    with beat(create(beat_schedule=ENTRIES)):
        stored = schedules(app)
        for field in POLICY:
            assert stored["backup"].get(field) == stored["other"].get(field)


@pytest.mark.parametrize(
    ("policy", "error"),
    [
        ({"target": {}}, "sets 'target', which beat controls; remove it, and route the task"),
        ({"specs": []}, "sets 'specs', .* change the entry's schedule"),
        ({"payload": 1}, "sets 'payload', .* args or kwargs"),
        ({"delivery": "at_most_once"}, "sets 'delivery', .* Celery's own retries"),
        ({"labels": {"application": "a"}}, "sets 'application' in 'labels', .* choose another label"),
        ({"labels": {"celery.database": "a"}}, "sets 'celery.database' in 'labels'"),
        ({"labels": {"campanile.environment": "a"}}, "sets 'campanile.environment' in 'labels'"),
        ({"labels": ["a"]}, "has 'labels' that are not a dictionary"),
        ({"overlaps": "skip"}, "sets 'overlaps', .* use one of .*overlap,"),
        ("skip", "is not a dictionary"),
    ],
)
def test_a_field_that_an_entry_cannot_have_ends_the_start(
    create: Create, policy: Any, error: str, caplog: pytest.LogCaptureFixture
) -> None:
    app = create(beat_schedule=ENTRIES, campanile_entry_policies={"backup": policy})
    with pytest.raises(SystemExit), beat(app):
        pass
    assert re.search(f"the entry 'backup' in campanile_entry_policies {error}", caplog.text)
    assert schedules(app) == {}


def test_a_value_that_the_cluster_rejects_ends_the_start(create: Create, caplog: pytest.LogCaptureFixture) -> None:
    app = create(beat_schedule=ENTRIES, campanile_entry_policies={"backup": {"overlap": "skp"}})
    with pytest.raises(SystemExit), beat(app):
        pass
    assert "backup/overlap" in caplog.text


def test_beat_warns_of_a_name_without_an_entry(create: Create, caplog: pytest.LogCaptureFixture) -> None:
    with beat(create(beat_schedule=ENTRIES, campanile_entry_policies={"bakup": POLICY, "other": POLICY})) as scheduler:
        scheduler.tick()
    assert caplog.text.count("no such entry") == 1
    assert "campanile_entry_policies names 'bakup', but beat has no such entry; did you mean 'backup'?" in caplog.text
