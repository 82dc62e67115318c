"""Gives entries the fields of a schedule from the settings, because the entries of other packages cannot be edited."""

from __future__ import annotations

import difflib
import logging
from collections.abc import Collection, Mapping
from typing import Any

from .settings import DATABASE, LATEST

logger = logging.getLogger("campanile")

SETTING = "campanile_entry_policies"

ALLOWED = (
    "catch_up",
    "concurrency_key",
    "deadline",
    "description",
    "display_name",
    "exclude",
    "expect_duration",
    "expect_success_within",
    "if_excluded",
    "jitter",
    "labels",
    "notify",
    "on_failure",
    "on_success",
    "overlap",
    "pause_after_failures",
    "queue_limit",
)
"""The fields that the adapter works with, whatever their values are. The cluster checks the values."""

REMEDIES = {
    ("target", "queue", "priority"): "route the task with the entry's options or with task_routes",
    ("payload",): "set the entry's args or kwargs",
    ("specs", "cron", "every", "at", "fixed_delay", "time_zone", "after", "period", "wait_for"): (
        "change the entry's schedule"
    ),
    ("start_at", "end_at", "max_firings", "after_completion"): "limit the entry's runs in django-celery-beat",
    ("name", "formerly"): "rename the entry",
    ("namespace",): "set campanile_namespace",
    ("paused",): "use `campanile schedule pause`, or disable the entry in django-celery-beat",
    # Further attempts pass a sent task on to another copy of beat, and outlast an outage of the broker.
    ("retry", "retry_on", "delivery", "preset"): "use Celery's own retries, such as the task's autoretry_for",
}
"""What to do instead of setting the fields that the adapter controls."""

OWNERSHIP_LABELS = ("application", DATABASE)
"""They decide which schedules a copy of beat deletes."""
CLUSTER_LABEL_PREFIX = "campanile."
"""Starts the labels with which the cluster records who owns a schedule, such as `campanile.environment`."""


class EntryPolicies:
    """The fields of `campanile_entry_policies`, by the name that an entry has in Celery."""

    def __init__(self, celery: Any) -> None:
        """Raises `ValueError` if the setting has the wrong shape, or a field that an entry cannot be given."""
        policies = celery.conf.get(SETTING) or {}
        if not isinstance(policies, Mapping):
            raise ValueError(f"{SETTING} is not a dictionary; write it as {{'entry': {{'overlap': 'skip'}}}}")
        for entry, fields in policies.items():
            if problem := _find_problem(fields):
                raise ValueError(f"the entry {entry!r} in {SETTING} {problem}")
        self._policies: Mapping[str, Mapping[str, Any]] = policies

    def of(self, entry: str) -> dict[str, Any]:
        """Returns the fields that the setting has for an entry. As in a schedule, `None` is the same as no value."""
        return {field: value for field, value in self._policies.get(entry, {}).items() if value is not None}

    def warn_of_unknown_entries(self, entries: Collection[str]) -> None:
        """Only warns, because a row of django-celery-beat can be added or deleted while the settings stay the same."""
        for name in self._policies:
            if name in entries:
                continue
            similar = difflib.get_close_matches(str(name), entries, n=1)
            remedy = f"did you mean {similar[0]!r}?" if similar else "use the entry's name in Celery, or remove it"
            logger.warning("%s names %r, but beat has no such entry; %s", SETTING, name, remedy)


def with_policy(fields: Mapping[str, Any], policy: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields of an entry's schedule with those of its policy. `catch_up` changes only in its given keys."""
    merged = {**fields, **policy}
    if isinstance(policy.get("catch_up"), Mapping):
        merged["catch_up"] = {**LATEST, **fields.get("catch_up", {}), **policy["catch_up"]}
    return merged


def _find_problem(fields: object) -> str | None:
    if not isinstance(fields, Mapping):
        return "is not a dictionary; write its fields as {'overlap': 'skip'}"
    for field in fields:
        for controlled, remedy in REMEDIES.items():
            if field in controlled:
                return f"sets {field!r}, which beat controls; remove it, and {remedy}"
        if field not in ALLOWED:
            return f"sets {field!r}, which an entry cannot have; use one of {', '.join(ALLOWED)}"
    return _find_problem_of_labels(fields.get("labels"))


def _find_problem_of_labels(labels: object) -> str | None:
    if labels is None:
        return None
    if not isinstance(labels, Mapping):
        return "has 'labels' that are not a dictionary; write them as {'team': 'shop'}"
    for label in labels:
        if label in OWNERSHIP_LABELS or str(label).startswith(CLUSTER_LABEL_PREFIX):
            return f"sets {label!r} in 'labels', which marks the schedules that beat owns; choose another label"
    return None
