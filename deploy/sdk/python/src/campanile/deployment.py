"""Stores the declared schedules of an application, unless a newer deployment of it runs."""

from __future__ import annotations

import hashlib
import json
import logging
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote

from .client import ApiError, Call, Client, is_unsupported

logger = logging.getLogger("campanile")

CLAIM_TIMEOUT = 20.0
"""Seconds for a claim or an apply of a running application, with its retries."""
MAX_SILENCE = 100.0
"""Seconds without a claim after which an older deployment may have applied. The cluster allows that after 120."""


@dataclass(frozen=True)
class Changes:
    """What `Campanile.apply` changed. Each schedule is listed as `namespace/name`."""

    created: list[str]
    changed: list[str]
    unchanged: list[str]
    pruned: list[str]
    """Schedules that were deleted, because the application does not declare them anymore."""


class Deployment:
    """One version of the declared schedules. Its id is their hash. `stop` ends the retries of its requests."""

    def __init__(
        self,
        client: Client,
        application: str,
        namespace: str,
        schedules: Mapping[str, Mapping[str, Any]],
        stop: threading.Event | None = None,
    ) -> None:
        self._client = client
        self._application = application
        self._schedules = dict(schedules)
        self._stop = stop
        namespaces = {schedule["namespace"] for schedule in schedules.values()}
        self._namespace = quote(namespace if namespace in namespaces else min(namespaces), safe="")
        # Only after a round trip are all keys texts, which can be sorted.
        text = json.dumps(json.loads(json.dumps(self._schedules)), sort_keys=True, separators=(",", ":"))
        self._id = hashlib.sha256(text.encode()).hexdigest()[:32]
        self._has_applied = False
        self._is_superseded = False
        self._claimed_at = time.monotonic()

    def apply(self, dry_run: bool, until: float) -> Changes:
        """Makes this deployment the current one, and stores its schedules."""
        if not dry_run:
            return self._store(until, is_claimed=self._claim(until, force=True) is not None)
        try:
            return self._store(until, is_claimed=True, dry_run=True)
        except ApiError as error:
            # A dry run claims nothing, so a newer deployment can be current.
            if error.code != "version_conflict" and not is_unsupported(error):
                raise
            return self._store(until, is_claimed=False, dry_run=True)

    def renew(self) -> None:
        """Claims that this deployment runs. Stores its schedules once each time that it becomes current."""
        is_current = self._claim(time.monotonic() + CLAIM_TIMEOUT, force=False)
        if is_current and time.monotonic() - self._claimed_at > MAX_SILENCE:
            self._has_applied = False
        self._claimed_at = time.monotonic()
        if is_current is not False and not self._has_applied:
            try:
                self._store(time.monotonic() + CLAIM_TIMEOUT, is_claimed=bool(is_current))
            except ApiError as error:
                if error.code != "version_conflict":
                    raise
                is_current = False
        if is_current is False and not self._is_superseded:
            logger.warning("application %s: a newer deployment runs, and its schedules stay", self._application)
        self._is_superseded = is_current is False
        self._has_applied = not self._is_superseded

    def _claim(self, until: float, *, force: bool) -> bool | None:
        """Returns whether this deployment is current, or `None` if the nodes do not support deployments."""
        path = f"/v1/applications/{self._namespace}/{quote(self._application, safe='')}/deployments/{self._id}"
        try:
            return bool(self._client.send(Call("PUT", path, {"force": force}, aborted=self._stop), until)["current"])
        except ApiError as error:
            if is_unsupported(error):
                return None
            raise

    def _store(self, until: float, *, is_claimed: bool, dry_run: bool = False) -> Changes:
        names = list(self._schedules)
        body = {
            "schedules": list(self._schedules.values()),
            "prune_label": {"application": self._application},
            "dry_run": dry_run,
        }
        query = f"?deployment={self._namespace}/{quote(self._application, safe='')}/{self._id}" if is_claimed else ""
        try:
            answer = self._client.send(Call("POST", f"/v1/apply{query}", body, aborted=self._stop), until)
        except ApiError as error:
            errors = [replace(field, pointer=_with_name(field.pointer, names)) for field in error.errors]
            raise ApiError(error.status, error.code, error.detail, errors) from None
        for warning in answer["warnings"]:
            # An application that starts stores its schedules before it asks for work.
            if not (self._stop and warning.get("code") == "no_worker"):
                subject = _with_name(warning["pointer"], names) or f"application {self._application}"
                logger.warning("%s: %s", subject, warning["message"])
        changes = Changes(answer["created"], answer["changed"], answer["unchanged"], answer["pruned"])
        logger.info("application %s: %s", self._application, changes)
        return changes


def _with_name(pointer: str, names: list[str]) -> str:
    """Replaces the index in a pointer such as `/schedules/0/specs/0/cron` with the name of the job."""
    parts = pointer.removeprefix("/schedules").split("/", 2)
    if len(parts) > 1 and parts[1].isdigit() and int(parts[1]) < len(names):
        return "/".join([names[int(parts[1])], *parts[2:]])
    return pointer
