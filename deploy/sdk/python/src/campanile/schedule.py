"""When a job runs and how problems are handled, as a schedule of the HTTP API."""

from __future__ import annotations

import warnings
from datetime import datetime, timedelta
from typing import Any, Final, Literal, TypedDict

from .lease import duration_text

Duration = timedelta | str
"""A duration, or its text in the format of the API, such as `1h30m`."""
Overlap = Literal["auto", "allow", "skip", "queue_one", "queue_all", "replace", "terminate"]


class RetryPolicy(TypedDict, total=False):
    """The attempts after errors. By default they take about an hour, and end when the next run is due."""

    max_attempts: int
    """All attempts, including the first one. The default is 20, or 5 with a fixed delay."""
    initial: Duration
    """The longest wait before the second attempt. The default is `1s`."""
    max: Duration
    """The longest wait before any attempt. The default is `10m`, or `1m` with a fixed delay."""
    factor: int
    """Each longest wait is this many times the one before. The default is 2."""
    until_next: bool
    """Ends the retries when the next run is due, but not within their first 15 seconds.

    The default is true, except with the catch-up mode `all`, the overlap `queue_all` or a fixed delay.
    """
    auto: bool
    """Lets an `at_most_once` job ask for another attempt, by raising `Retry` with a delay.

    The default is true if the job sets neither `retry` nor `delivery`.
    """


RETRY_FOR_HOURS: Final[RetryPolicy] = {"max_attempts": 25, "initial": "2s", "factor": 2, "max": "1h"}
"""Tries for about 7 hours instead of one. The retries of a scheduled run still end when the next run is due."""


class CatchUp(TypedDict, total=False):
    """What happens to scheduled times that were missed in an outage. By default the latest one runs, however late."""

    mode: Literal["all", "latest", "none"]
    """The default is `latest`, or `all` if `window` is set."""
    window: Duration
    """How late a missed time can still run. The default is `unlimited`."""
    in_queue: bool
    """Applies the rule also to firings that wait for a worker, or with the overlap `auto` for the previous run.

    The default is true, except with `window`, the overlap `queue_all` or `max_firings`.
    """


def full_name(name: str, namespace: str) -> str:
    """Returns the name of a schedule with its namespace. `namespace` is for a name that has none."""
    return name if "/" in name else f"{namespace}/{name}"


def definition(name: str, application: str, target: dict[str, Any], fields: dict[str, Any]) -> dict[str, Any]:
    """Returns a schedule as the API expects it. Leaves out fields that are `None`. The cluster checks the values."""
    payload = fields.pop("payload", None)
    fields = {key: to_json(value) for key, value in fields.items() if value is not None}
    specs = take_specs(f"the job {name}", fields)
    namespace, _, short_name = name.partition("/")
    return {
        "namespace": namespace,
        "name": short_name,
        "specs": specs,
        "target": {"queue": target},
        "payload": payload,
        **fields,
        "labels": {**fields.get("labels", {}), "application": application},
    }


def take_specs(subject: str, fields: dict[str, Any]) -> list[dict[str, Any]]:
    """Removes `cron`, `time_zone`, `every`, `at` and `fixed_delay` from the fields, and returns them as specs."""
    cron, every, at = (fields.pop(key, None) for key in ("cron", "every", "at"))
    specs: list[dict[str, Any]] = [{"every": every}] if every else []
    if cron:
        specs.append({"cron": cron, "time_zone": fields.pop("time_zone", "UTC")})
    if at:
        specs.append({"at": at})
    if (delay := fields.pop("fixed_delay", None)) is not None:
        if specs:
            raise ValueError(f"{subject} has `fixed_delay` and another time; keep one")
        specs.append({"fixed_delay": delay})
    if not specs and "specs" not in fields:
        raise ValueError(f"{subject} needs `cron`, `every` or `at`")
    if "time_zone" in fields:
        raise ValueError(f"{subject} has a time zone, but no cron pattern")
    if len(specs) > 1:
        # Not an error, because released programs can rely on it.
        text = f"{subject} has several of `cron`, `every` and `at`, and each fires; keep one, or list them in `more`"
        warnings.warn(f'{text} as "specs"', FutureWarning, stacklevel=5)
    return specs


def to_json(value: Any) -> Any:
    """Replaces durations and times with their texts."""
    if isinstance(value, timedelta):
        return duration_text(value)
    if isinstance(value, datetime):
        if value.tzinfo is None:
            raise ValueError(f"{value} has no time zone; add one, such as `tzinfo=timezone.utc`")
        return value.isoformat(timespec="milliseconds")
    if isinstance(value, dict):
        return {key: to_json(item) for key, item in value.items()}
    if isinstance(value, list):
        return [to_json(item) for item in value]
    return value
