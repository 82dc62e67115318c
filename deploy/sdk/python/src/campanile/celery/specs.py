"""Translates a schedule of Celery into specs with the same times. Where that is impossible, there are no specs."""

from __future__ import annotations

import calendar
import functools
from collections.abc import Collection, Iterator
from datetime import datetime, timedelta, timezone, tzinfo
from itertools import pairwise
from typing import Any
from zoneinfo import ZoneInfo

from celery import schedules

MINUTE, WEEK = timedelta(minutes=1), timedelta(weeks=1)
LEAP_YEAR = 2000
YEARS = 28
"""Years in which clock changes are examined. In that time, each date falls on each weekday."""


def specs_of(schedule: Any) -> list[dict[str, Any]]:
    """Returns the specs of a plain `crontab` or interval."""
    # A subclass can have any times.
    if type(schedule) not in (schedules.crontab, schedules.schedule) or schedule.nowfun:
        return []
    if isinstance(schedule, schedules.crontab):
        return cron_specs(schedule)
    return [] if schedule.relative else interval_specs(schedule.seconds)


def interval_specs(seconds: float, anchor: datetime | None = None) -> list[dict[str, Any]]:
    """Returns the specs of an interval that counts from `anchor`, or from the Unix epoch."""
    if seconds < 1 or seconds % 1:
        return []
    return [{"every": f"{int(seconds)}s", **({"anchor": anchor.replace(microsecond=0)} if anchor else {})}]


def cron_specs(crontab: Any) -> list[dict[str, Any]]:
    """Returns the specs of a `crontab`."""
    zone = _zone_name(crontab.tz)
    fields = [crontab.minute, crontab.hour, crontab.day_of_month, crontab.month_of_year, crontab.day_of_week]
    if not zone or not all(fields):
        return []
    if min(crontab.day_of_month) > max(calendar.monthrange(LEAP_YEAR, month)[1] for month in crontab.month_of_year):
        return []
    gaps = _gaps(zone, datetime.now(timezone.utc).year)
    if (moved := _moved_patterns(crontab, gaps)) is None:
        return []
    # Celery needs both day fields to match, and runs a repeated time once.
    rules = {"time_zone": zone, "day_match": "all", "dst_gap": "skip", "dst_overlap": "first"}
    return [{"cron": _pattern(pattern, has_clock_changes=bool(gaps)), **rules} for pattern in [fields, *moved]]


def _zone_name(zone: tzinfo) -> str | None:
    # `key` is that of zoneinfo, and `zone` that of pytz.
    return "UTC" if zone == timezone.utc else getattr(zone, "key", None) or getattr(zone, "zone", None)


@functools.cache
def _gaps(name: str, year: int) -> list[tuple[datetime, timedelta]]:
    """Returns the first local time and the length of each range that the clocks of a zone skip, from a year on."""
    zone = ZoneInfo(name)

    def offset(time: datetime) -> timedelta:
        return time.astimezone(zone).utcoffset() or timedelta(0)

    start = datetime(year, 1, 1, tzinfo=timezone.utc)
    gaps = []
    for before, after in pairwise(start + week * WEEK for week in range(YEARS * 53)):
        if offset(after) > offset(before):
            low, high = before, after
            while high - low > MINUTE:
                middle = low + (high - low) // MINUTE // 2 * MINUTE
                low, high = (middle, high) if offset(middle) == offset(before) else (low, middle)
            gaps.append(((high + offset(before)).replace(tzinfo=None), offset(after) - offset(before)))
    return gaps


def _moved_patterns(crontab: Any, gaps: list[tuple[datetime, timedelta]]) -> list[list[set[int]]] | None:
    """Returns a pattern for the days of clock changes, if one is needed. Celery then runs 02:30 at 03:30.

    Returns `None` if the clock changes are too irregular for a cron expression.
    """
    moved = set()
    for start, length in gaps:
        if first := next(_times(crontab, start, length), None):
            time = first + length
            # Celery also leaves out the times between the end of the gap and the moved one.
            if any(_times(crontab, start + length, first - start)):
                return None
            if not _matches(crontab, time):
                moved.add(time)
    if not moved:
        return []
    ends = [start + length for start, length in gaps]
    days = {end.day for end in ends}
    # A rule such as "the last Sunday of March" is one weekday within seven days of one month.
    is_weekly = len({(end.month, end.weekday(), end.time()) for end in ends}) == 1 and max(days) - min(days) == 6
    if not is_weekly or len(gaps) < YEARS or ends[0].date() != gaps[0][0].date():
        return None
    time = min(moved)
    return [[{time.minute}, {time.hour}, days & crontab.day_of_month, {time.month}, {time.isoweekday() % 7}]]


def _times(crontab: Any, start: datetime, length: timedelta) -> Iterator[datetime]:
    times = (start + minute * MINUTE for minute in range(length // MINUTE))
    return (time for time in times if _matches(crontab, time))


def _matches(crontab: Any, time: datetime) -> bool:
    return (
        time.minute in crontab.minute
        and time.hour in crontab.hour
        and time.day in crontab.day_of_month
        and time.month in crontab.month_of_year
        and time.isoweekday() % 7 in crontab.day_of_week
    )


def _pattern(fields: list[set[int]], *, has_clock_changes: bool) -> str:
    # With `*` as its minute or hour, a pattern would run a repeated time twice.
    sizes = [None, None, 31, 12, 7] if has_clock_changes else [60, 24, 31, 12, 7]
    return " ".join("*" if len(field) == size else _field(field) for field, size in zip(fields, sizes, strict=True))


def _field(values: Collection[int]) -> str:
    ordered = sorted(values)
    steps = {after - before for before, after in pairwise(ordered)}
    if len(ordered) > 2 and len(steps) == 1 and steps != {1}:
        return f"{ordered[0]}-{ordered[-1]}/{steps.pop()}"
    firsts = [value for value in ordered if value - 1 not in values]
    lasts = [value for value in ordered if value + 1 not in values]
    return ",".join(str(a) if a == b else f"{a}-{b}" for a, b in zip(firsts, lasts, strict=True))
