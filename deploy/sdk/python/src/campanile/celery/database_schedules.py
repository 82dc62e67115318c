"""Keeps a schedule in the cluster for each periodic task of django-celery-beat.

These schedules are not part of a deployment, so an edit takes effect at once, whatever deployments run. Each copy of
beat stores what it has read. None prunes: with older rows, it would delete a new schedule, which would then run again.
"""

from __future__ import annotations

import logging
import re
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any

from ..application import Campanile
from ..client import ApiError, Call
from ..connection import Connection, schedule_path
from ..schedule import definition
from .database_rows import Row
from .entries import report_invalid
from .policies import SETTING, EntryPolicies, with_policy
from .settings import DATABASE

logger = logging.getLogger("campanile")

CONFIRM = 4.0
"""Seconds after which a change is stored again, because another copy can have stored an older row and then died."""
COMPARE = 300.0
"""Seconds after which all schedules are stored again."""
PLACEHOLDER = "This entry does not run"
"""Starts the description of a schedule that 0.1.0 has stored for an invalid row."""
TIMEOUT = 10.0
"""Seconds for one request, with its retries."""


class RowSchedules:
    """The schedules of one application. They have its name in the label `celery.database`."""

    def __init__(self, application: Campanile, policies: EntryPolicies, stop: threading.Event) -> None:
        self._application = application
        self._policies = policies
        self._connection = Connection(application.client, TIMEOUT)
        self._stop = stop
        self._known: Mapping[str, Row] = {}
        self._changed: set[str] = set()
        """The names that are still to be stored or deleted."""
        self._outdated: set[str] = set()
        """The names that other threads have passed to `store_again`."""
        self._unconfirmed: dict[str, float] = {}
        self._compare_at = 0.0
        self._problems: dict[str, str] = {}
        self._logged_rejections: set[str] = set()

    def update(self, rows: Mapping[str, Row], load: Callable[[], Mapping[str, Row]]) -> None:
        """Stores the changes since the last call. `load` reads the rows again."""
        now = time.monotonic()
        if now >= self._compare_at:
            # In this order, a schedule without a row cannot be a new one.
            stored, rows = self._stored(), load()
            self._changed |= stored.keys() | rows.keys()
            for name in stored.keys() & rows.keys():
                if rows[name].problem and (stored[name].get("description") or "").startswith(PLACEHOLDER):
                    self._delete(name)
            self._compare_at = now + COMPARE
        if rows is not self._known:
            self._changed |= self._known.keys() ^ rows.keys()
            self._changed |= {
                name for name in self._known.keys() & rows if rows[name].fields != self._known[name].fields
            }
            self._known = rows
        while self._outdated:
            self._changed.add(self._outdated.pop())
        names = self._changed | {name for name, at in self._unconfirmed.items() if at <= now}
        self._store({name: rows[name] for name in sorted(names & rows.keys())})
        for name in names - rows.keys():
            self._delete(name)
        self._unconfirmed = {name: at for name, at in self._unconfirmed.items() if at > now}
        self._unconfirmed |= dict.fromkeys(self._changed, time.monotonic() + CONFIRM)
        self._changed = set()

    def store_again(self, name: str) -> None:
        """Makes the next update store a schedule that differs from its row. Any thread can call it."""
        self._outdated.add(name)

    def report(self, row: Row, problem: str) -> None:
        """Logs once that a row does not run."""
        if row.model.enabled and self._problems.get(row.model.name) != problem:
            self._problems[row.model.name] = problem
            report_invalid(row.model.name, problem)

    def _store(self, rows: dict[str, Row]) -> None:
        """An apply is all or nothing, so it is repeated without the rows that it fails for."""
        for row in list(rows.values()):
            if row.problem:
                # An earlier schedule of the row stays, so that its runs fail with the reason.
                self.report(rows.pop(row.name), row.problem)
        policies = {name: self._policies.of(row.model.name) for name, row in rows.items()}
        while rows:
            try:
                body = {"schedules": [self._definition(row, policies[name]) for name, row in rows.items()]}
                self._connection.send(Call("POST", "/v1/apply", body, aborted=self._stop))
                break
            except ApiError as error:
                if not (problems := _rejected(error, list(rows))):
                    raise
                for name, (field, problem) in problems.items():
                    if field in policies[name]:
                        # A mistake in the settings must not delete the schedule of a valid row, with its history.
                        del policies[name][field]
                        self._report_rejected_field(rows[name], field, problem)
                    else:
                        self.report(rows.pop(name), problem)
                        self._delete(name)

    def _report_rejected_field(self, row: Row, field: str, problem: str) -> None:
        message = f"the entry {row.model.name!r} runs without its {field!r} from {SETTING}: {problem}"
        if message not in self._logged_rejections:
            self._logged_rejections.add(message)
            logger.error("%s", message)

    def _delete(self, name: str) -> None:
        """Deletes the schedule of a row, unless a newer copy of beat has declared it from the code by now."""
        path = schedule_path(f"{self._application.namespace}/{name}")
        read = Call("GET", path, aborted=self._stop)
        try:
            if DATABASE in self._connection.send(read).get("labels", {}):
                headers = {"if-match": read.response_header("etag") or "*"}
                self._connection.send(Call("DELETE", path, aborted=self._stop, headers=headers))
        except ApiError as error:
            # After a conflict, the confirmation of the change tries again.
            if error.code not in ("not_found", "version_conflict"):
                raise

    def _stored(self) -> dict[str, Any]:
        query = {"namespace": self._application.namespace, "label": f"{DATABASE}={self._application.name}"}
        return {schedule["name"]: schedule for schedule in self._connection.items("/v1/schedules", query)}

    def _definition(self, row: Row, policy: Mapping[str, Any]) -> dict[str, Any]:
        application = self._application
        target = {"name": application.name, "priority": 0, "handler": DATABASE}
        fields = with_policy(row.fields, policy)
        schedule = definition(f"{application.namespace}/{row.name}", application.name, target, fields)
        return {**schedule, "labels": {**policy.get("labels", {}), DATABASE: application.name}}


def _rejected(error: ApiError, names: list[str]) -> dict[str, tuple[str, str]]:
    """Returns a field and its problem for each schedule that an error is about. The field can be empty."""
    return {
        names[int(place[1])]: (place[2], f"{item.detail} ({item.hint})" if item.hint else item.detail)
        for item in error.errors
        if (place := re.match(r"/schedules/(\d+)/?([^/]*)", item.pointer))
    }
