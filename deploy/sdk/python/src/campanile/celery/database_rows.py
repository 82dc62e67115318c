"""Reads and writes the tables of django-celery-beat. Import it only after Django has loaded its applications."""

from __future__ import annotations

import copy
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

from celery.utils.time import maybe_make_aware
from django.conf import settings
from django.core.exceptions import ValidationError
from django.db import connections, router
from django.db.models import F, Q
from django.utils import timezone as django_timezone
from django_celery_beat.models import IntervalSchedule, PeriodicTask, PeriodicTasks
from django_celery_beat.schedulers import ModelEntry
from kombu.utils.json import loads

from .entries import ScheduleNames, Timing, schedule_fields
from .last_runs import latest
from .specs import cron_specs, interval_specs

ONE_OFF_KEPT = timedelta(days=1)
"""How long the schedule of a one-off task stays after its run, with its result."""
COLUMNS = ("queue", "exchange", "routing_key", "priority", "headers", "expire_seconds")
"""The options that a row can store."""


@dataclass(frozen=True)
class Row:
    """A periodic task, and its schedule in the cluster."""

    model: Any
    name: str
    """The name of the schedule."""
    fields: Mapping[str, Any]
    entry: Any = None
    problem: str | None = None
    """Why it cannot run. It then has no entry and no fields."""
    timing: Timing | None = None
    """`None` if there is nothing to poll."""

    @property
    def is_one_off(self) -> bool:
        """True if it runs once."""
        return _is_one_off(self.model)


class _EntryWithoutSchedule(ModelEntry):  # type: ignore[misc]
    """Converts the other fields of an entry to columns."""

    model_schedules = ()

    @classmethod
    def to_model_schedule(cls, _: object) -> tuple[None, str]:
        return None, "interval"


def has_custom_schedule(fields: Mapping[str, Any]) -> bool:
    """Returns true if django-celery-beat has no table for the schedule of an entry of `beat_schedule`."""
    schedule = fields.get("schedule")
    return hasattr(schedule, "is_due") and not any(
        isinstance(schedule, kind) for kind, *_ in ModelEntry.model_schedules
    )


def has_tables() -> bool:
    """Returns false before the first `migrate`."""
    return PeriodicTask._meta.db_table in connections[router.db_for_read(PeriodicTask)].introspection.table_names()


def has_row(name: str) -> bool:
    """Returns true if a periodic task has this name."""
    return bool(PeriodicTask.objects.filter(name=name).exists())


def store(celery: Any, name: str, fields: Mapping[str, Any]) -> None:
    """Writes an entry of `beat_schedule` to its row, as the scheduler of django-celery-beat does at its start."""
    if has_custom_schedule(fields):
        columns = _EntryWithoutSchedule._unpack_fields(**fields)
        del columns["interval"]
        if not PeriodicTask.objects.filter(name=name).update(**columns):
            raise ValueError("django-celery-beat cannot create a row for its schedule class")
        return
    try:
        ModelEntry.from_entry(name, app=celery, **fields)
    except ValidationError:
        # Another copy of beat can have created the row at the same time.
        ModelEntry.from_entry(name, app=celery, **fields)


def last_change() -> object:
    """Returns a value that each edit changes."""
    return PeriodicTasks.last_change()


def load(celery: Any, names: ScheduleNames, custom: Mapping[str, Any]) -> list[Row]:
    """Returns the periodic tasks that need a schedule. `custom` has the Celery schedules that rows cannot store."""
    _update_ended()
    is_wanted = Q(one_off=False) | Q(enabled=True) | Q(last_run_at__gt=_now() - ONE_OFF_KEPT)
    models = PeriodicTask.objects.filter(is_wanted).select_related("interval", "crontab", "solar", "clocked")
    rows = []
    for model in models.order_by("pk"):
        name = names.of(model.name, model.task)
        try:
            rows.append(_read(celery, model, name, custom.get(model.name)))
        except Exception as error:
            problem = str(error) if isinstance(error, ValueError) else repr(error)
            rows.append(Row(model, name, {}, None, problem))
    return [row for row in rows if row.entry or row.model.enabled]


def record_run(row: Row, last: datetime) -> None:
    """Updates the columns that the admin shows. Other columns can have been edited since the row was read."""
    stored = PeriodicTask.objects.filter(pk=row.model.pk)
    if row.is_one_off:
        stored.filter(date_changed=row.model.date_changed).update(
            enabled=False, total_run_count=0, last_run_at=_for_database(last)
        )
        PeriodicTasks.update_changed()
    else:
        stored.update(total_run_count=F("total_run_count") + 1, last_run_at=_for_database(last))


def _update_ended() -> None:
    """Disables the rows that django-celery-beat would disable, and marks one-off tasks that were enabled again."""
    enabled = PeriodicTask.objects.filter(enabled=True)
    changes: list[tuple[Any, dict[str, object]]] = [
        (enabled.filter(one_off=True, total_run_count__gt=0), {"enabled": False, "total_run_count": 0}),
        (enabled.filter(expires__lte=_now()), {"enabled": False}),
    ]
    for rows, values in changes:
        if rows.exists():
            rows.update(**values, last_run_at=None)
            PeriodicTasks.update_changed()
    # The action "enable" of the admin does not set `date_changed`, from which the name of the schedule follows.
    if (again := enabled.filter(one_off=True, last_run_at__isnull=False)).exists():
        again.update(date_changed=django_timezone.now(), last_run_at=None)
        PeriodicTasks.update_changed()


def _read(celery: Any, model: Any, name: str, custom: Any) -> Row:
    entry = _entry(celery, model, custom or _schedule_of(model))
    start, end, last = (at and maybe_make_aware(at) for at in (model.start_time, model.expires, model.last_run_at))
    specs = [] if custom else _specs(model, entry.schedule, start)
    fields, timing = schedule_fields(entry, specs), None
    if specs and model.clocked:
        # The task runs even if its time has passed, which the cluster accepts only with a window that reaches it.
        fields["catch_up"] = {"mode": "latest", "window": "unlimited", "in_queue": False}
    elif specs:
        fields |= {"start_at": start and start.replace(microsecond=0), "max_firings": 1 if model.one_off else None}
        fields |= {"end_at": end}
    if model.enabled and not (specs and model.clocked):
        # Without `USE_TZ`, Django writes this column in local time.
        changed = model.date_changed.astimezone(timezone.utc)
        edit = changed, str(model.interval or model.crontab or model.solar)
        timing = Timing(entry, bool(specs), latest(last or changed, start), start, end, model.one_off, edit)
    if _is_one_off(model):
        # An edit must create a new schedule, because a finished one does not run again.
        version = hashlib.sha256(f"{model.pk} {model.date_changed} {specs}".encode()).hexdigest()[:8]
        return Row(model, f"{name[:190]}-{version}", fields, entry, timing=timing)
    return Row(model, name, {**fields, "paused": None if model.enabled else True}, entry, timing=timing)


def _schedule_of(model: Any) -> Any:
    """Returns the Celery schedule of a row. An application adds other kinds with a subclass of the model."""
    if model.interval or model.crontab or model.solar or model.clocked:
        return model.schedule
    for subclass in PeriodicTask.__subclasses__():
        if not subclass._meta.abstract and (
            schedule := getattr(subclass._base_manager.filter(pk=model.pk).first(), "schedule", None)
        ):
            return schedule
    raise ValueError("it has no schedule; give it one, or delete it")


def _entry(celery: Any, model: Any, schedule: Any) -> Any:
    # `ModelEntry` would disable the row.
    for column, kind in (("args", list), ("kwargs", dict), ("headers", dict)):
        if not _is_json_of(kind, getattr(model, column)):
            raise ValueError(f"its {column} are not a JSON {'array' if kind is list else 'object'}; correct them")
    # `ModelEntry` changes its model, and needs a schedule in one of the standard columns.
    standard = copy.copy(model)
    standard.interval = IntervalSchedule(every=1, period="days")
    entry = ModelEntry(standard, app=celery)
    entry.schedule = schedule
    return entry


def _specs(model: Any, schedule: Any, start: datetime | None) -> list[dict[str, Any]]:
    if model.interval:
        anchor = start or (maybe_make_aware(model.date_changed) if model.one_off else None)
        return interval_specs(schedule.seconds, anchor)
    if model.crontab:
        return cron_specs(schedule)
    return [{"at": max(schedule.clocked_time, start or schedule.clocked_time)}] if model.clocked else []


def _is_one_off(model: Any) -> bool:
    return bool(model.one_off or model.clocked)


def _is_json_of(kind: type, text: str | None) -> bool:
    try:
        value = loads(text or "null")
    except ValueError:
        return False
    return not value or isinstance(value, kind)


def _now() -> datetime:
    return _for_database(datetime.now(timezone.utc))


def _for_database(time: datetime) -> datetime:
    """django-celery-beat reads a time without a zone as UTC."""
    return time if settings.USE_TZ else time.replace(tzinfo=None)
