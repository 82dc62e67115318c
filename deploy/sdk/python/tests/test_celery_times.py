"""The times of a node are those of Celery. `SEED` chooses other patterns."""

import os
import random
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from celery import Celery
from celery.schedules import crontab

from campanile import Client
from campanile.celery.specs import specs_of
from campanile.lease_timer import parse_time
from lab import Node

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Sydney", "Asia/Kathmandu", "America/Santiago"]
IRREGULAR_ZONES = ["Australia/Lord_Howe", "America/Nuuk"]
YEAR = datetime.now(timezone.utc).year + 1
COUNT = 20


def celery_in(zone: str) -> Any:
    app = Celery(set_as_current=False)
    app.conf.timezone = zone
    return app


def times_of_celery(app: Any, fields: dict[str, Any], after: datetime) -> list[datetime]:
    """Follows beat, whose next run counts from its last one."""
    times = [after]
    schedule = crontab(**fields, app=app, nowfun=lambda: times[-1].astimezone(app.timezone))
    for _ in range(COUNT):
        times.append(times[-1] + schedule.remaining_estimate(schedule.now()))
    return times[1:]


def times_of_node(client: Client, specs: list[dict[str, Any]], after: datetime) -> list[datetime]:
    answer = client.request("POST", "/v1/preview", {"specs": specs, "after": after.isoformat(), "count": COUNT})
    return [parse_time(run["scheduled_at"]) for run in answer["next"]]


def field(rng: random.Random, low: int, high: int) -> Any:
    first, last, step = rng.randint(low, high), rng.randint(low, high), rng.randint(2, 7)
    some = rng.sample(range(low, high + 1), rng.randint(2, high - low))
    forms = [first, f"*/{step}", f"{first}-{last}", f"{first}-{last}/{step}", some, f"{first},{last}"]
    return rng.choice(forms)


def pattern(rng: random.Random) -> dict[str, Any]:
    return {
        "minute": rng.choice(["*", field(rng, 0, 59), field(rng, 0, 59), rng.randrange(60)]),
        "hour": rng.choice(["*", field(rng, 0, 23), rng.randrange(4)]),
        "day_of_week": rng.choice(["*", "*", field(rng, 0, 6), rng.choice(["mon-fri", "sun", "fri-mon"])]),
        "day_of_month": rng.choice(["*", "*", field(rng, 1, 31)]),
        "month_of_year": rng.choice(["*", "*", field(rng, 1, 12)]),
    }


def start(rng: random.Random, app: Any) -> datetime:
    """Returns any time, or often one shortly before a clock change."""
    days = [datetime(YEAR, 1, 1, 12, tzinfo=timezone.utc) + timedelta(days=day) for day in range(366)]
    offsets = [day.astimezone(app.timezone).utcoffset() for day in days]
    changes = [days[day] for day in range(365) if offsets[day] != offsets[day + 1]]
    return rng.choice(changes if changes and rng.random() < 0.7 else days) - timedelta(seconds=rng.randrange(86_400))


def test_generated_patterns_have_the_times_of_celery_or_are_polled(node: Node) -> None:
    seed = int(os.environ.get("SEED", "57"))
    print(f"SEED={seed}")
    rng, client = random.Random(seed), Client([node.url])
    apps = [celery_in(zone) for zone in ZONES + IRREGULAR_ZONES]
    equal = 0
    polled: list[str] = []
    while equal + len(polled) < 200:
        app, fields = rng.choice(apps), pattern(rng)
        after = start(rng, app)
        try:
            schedule, expected = crontab(**fields, app=app), times_of_celery(app, fields, after)
        except (ValueError, RuntimeError):
            continue  # Celery has no times for it.
        if not (specs := specs_of(schedule)):
            polled.append(app.conf.timezone)
            continue
        assert times_of_node(client, specs, after) == expected, (fields, specs, after)
        equal += 1
    print(f"{equal} equal, polled in {polled}")
    assert set(polled) <= set(IRREGULAR_ZONES)


def test_a_time_in_an_irregular_clock_change_is_polled() -> None:
    assert specs_of(crontab(minute=30, hour=23, app=celery_in("America/Nuuk"))) == []


@pytest.mark.parametrize("month", [3, 10])
@pytest.mark.parametrize(
    "fields",
    [
        {"minute": 30, "hour": 2},
        {"minute": "*/20", "hour": 2, "day_of_week": "sun"},
        {"minute": 30, "hour": "1-3", "day_of_week": "sun"},
        {"minute": "*/30", "hour": "*", "day_of_week": "sun"},
        {"minute": 0, "hour": 0, "day_of_month": 13, "day_of_week": "fri"},
    ],
)
def test_clock_changes_and_both_day_fields_follow_celery(node: Node, fields: dict[str, Any], month: int) -> None:
    app, after = celery_in("Europe/Berlin"), datetime(YEAR, month, 24, 22, tzinfo=timezone.utc)
    specs = specs_of(crontab(**fields, app=app))
    assert times_of_node(Client([node.url]), specs, after) == times_of_celery(app, fields, after)
