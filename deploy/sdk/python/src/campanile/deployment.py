"""Stores the declared schedules of an application, unless a newer deployment of it runs."""

from __future__ import annotations

import hashlib
import json
import logging
import math
import re
import threading
import time
import uuid
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote

from .client import ApiError, Call, CampanileError, Client, path_segment
from .payload import dumps

logger = logging.getLogger("campanile")

CLAIM_HEADERS = {"prefer": "ttl=20"}
"""Lets the claim of a process expire 20 seconds after it has died."""
CLAIM_TIMEOUT = 20.0
"""Seconds for a claim or an apply of a running application, with its retries."""
RELEASE_TIMEOUT = 2.0
"""Seconds for the request that gives up a claim."""
RESTORE_INTERVAL = 600.0
"""Seconds between two requests of a superseded process that restore its stopped schedules."""


@dataclass(frozen=True)
class Changes:
    """What `Campanile.apply` changed. Each schedule is listed as `namespace/name`."""

    created: list[str]
    changed: list[str]
    unchanged: list[str]
    pruned: list[str]
    """Schedules that were deleted, because the application does not declare them anymore."""
    retired: list[str] = field(default_factory=list)
    """Schedules that are not deleted or paused yet, because they are in use or another deployment runs."""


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
        self._headers = {"prefer": f"environment={quote(namespace, safe='')}"}
        namespaces = {schedule["namespace"] for schedule in schedules.values()}
        self._namespace = path_segment(namespace if namespace in namespaces else min(namespaces))
        # Only after a round trip are all keys texts, which can be sorted.
        text = json.dumps(json.loads(dumps(self._schedules)), sort_keys=True, separators=(",", ":"))
        self._id = hashlib.sha256(text.encode()).hexdigest()[:32]
        self._path = f"/v1/applications/{self._namespace}/{path_segment(application)}/deployments/{self._id}"
        self._parameter = f"deployment={self._namespace}/{path_segment(application)}/{self._id}"
        self._process = uuid.uuid4().hex
        self._has_claim = False
        self._has_started = False
        self._has_applied = False
        self._is_superseded = False
        self.has_rivals = False
        """True while another deployment of the application is known to run."""
        self._generation: int | None = None
        self._restored_at = -math.inf

    def apply(self, dry_run: bool, until: float) -> Changes:
        """Makes this deployment the current one, and stores its schedules."""
        if not dry_run:
            self._claim({"force": True}, until)
            return self._store(until)
        try:
            return self._store(until, dry_run=True)
        except ApiError as error:
            # A dry run claims nothing, so a newer deployment can be current.
            if error.code != "version_conflict":
                raise
            return self._send(self._schedules, "", until, dry_run=True)

    def renew(self) -> None:
        """Claims that this process runs the deployment. Stores its schedules if the stored ones may differ."""
        try:
            claim = self._claim({"force": False, "process": self._process}, time.monotonic() + CLAIM_TIMEOUT)
        except ApiError as error:
            if error.status != 404 or not self._has_claim:
                raise
            # A proxy can lose the route for a while. An apply without the claim could undo a newer deployment.
            return
        self._has_claim = True
        is_current = claim["current"]
        if claim.get("generation") != self._generation:
            # Another deployment may have changed or kept schedules since the last claim.
            self._has_applied, self._restored_at = False, -math.inf
        self._generation = claim.get("generation")
        if is_current and not self._has_applied:
            try:
                self._store(time.monotonic() + CLAIM_TIMEOUT)
            except ApiError as error:
                if error.code != "version_conflict":
                    raise
                is_current = False
        if not is_current and not self._has_started:
            self.create_missing_tasks(time.monotonic() + CLAIM_TIMEOUT)
        if is_current:
            self._restored_at = -math.inf
        elif not self._is_superseded:
            logger.warning("application %s: a newer deployment runs, and its schedules stay", self._application)
        elif time.monotonic() - self._restored_at >= RESTORE_INTERVAL:
            self._restore_stopped()
        self._has_started, self._has_applied, self._is_superseded = True, is_current, not is_current
        self.has_rivals = not is_current or not claim.get("alone", True)

    def release(self) -> None:
        """Gives up the claim of this process. If that fails, the claim expires."""
        if self._has_claim:
            with suppress(CampanileError):
                self._client.request("DELETE", f"{self._path}?process={self._process}", timeout=RELEASE_TIMEOUT)

    def create_missing_tasks(self, until: float) -> None:
        """Stores the tasks that do not exist, and changes nothing else."""
        tasks = {name: task for name, task in self._schedules.items() if "handler" in task["target"].get("queue", {})}
        if tasks:
            self._send(tasks, "?only=missing_tasks", until)

    def _restore_stopped(self) -> None:
        """Keeps the jobs of this process running if the newer deployment has removed or paused them."""
        try:
            self._send(self._schedules, f"?only=stopped&{self._parameter}", time.monotonic() + CLAIM_TIMEOUT)
        except ApiError as error:
            logger.warning("application %s: its stopped schedules are not restored: %s", self._application, error)
        self._restored_at = time.monotonic()

    def _claim(self, body: Mapping[str, object], until: float) -> Any:
        return self._client.send(Call("PUT", self._path, body, aborted=self._stop, headers=CLAIM_HEADERS), until)

    def _store(self, until: float, *, dry_run: bool = False) -> Changes:
        return self._send(self._schedules, f"?{self._parameter}", until, dry_run=dry_run)

    def _send(self, schedules: Mapping[str, object], query: str, until: float, *, dry_run: bool = False) -> Changes:
        names = list(schedules)
        body = {
            "schedules": list(schedules.values()),
            "prune_label": {"application": self._application},
            "dry_run": dry_run,
        }
        try:
            call = Call("POST", f"/v1/apply{query}", body, aborted=self._stop, headers=self._headers)
            answer = self._client.send(call, until)
        except ApiError as error:
            errors = [replace(item, pointer=_with_name(item.pointer, names)) for item in error.errors]
            raise ApiError(error.status, error.code, error.detail, errors) from None
        for warning in answer["warnings"]:
            # An application that starts stores its schedules before it asks for work.
            if not (self._stop and warning.get("code") == "no_worker") and not _has_dst_rule(warning, schedules):
                is_of_job = warning["pointer"].startswith("/schedules/")
                subject = _with_name(warning["pointer"], names) if is_of_job else f"application {self._application}"
                logger.warning("%s: %s", subject, warning["message"].removeprefix(f"{subject} "))
        changes = Changes(*(answer.get(kind, []) for kind in ("created", "changed", "unchanged", "pruned", "retired")))
        for name in [] if dry_run else changes.pruned:
            logger.warning("%s: deleted, because the application no longer declares it", name)
        logger.info("application %s: %s", self._application, changes)
        return changes


def _has_dst_rule(warning: Mapping[str, str], schedules: Mapping[str, Any]) -> bool:
    """Returns true if a warning is about a clock change for which its spec has a rule, as those of the adapters do."""
    code, indexes = warning.get("code"), re.match(r"/schedules/(\d+)/specs/(\d+)", warning["pointer"])
    if code not in ("dst_gap", "dst_overlap") or not indexes:
        return False
    return code in list(schedules.values())[int(indexes[1])]["specs"][int(indexes[2])]


def _with_name(pointer: str, names: list[str]) -> str:
    """Replaces the index in a pointer such as `/schedules/0/specs/0/cron` with the name of the job."""
    parts = pointer.removeprefix("/schedules").split("/", 2)
    if len(parts) > 1 and parts[1].isdigit() and int(parts[1]) < len(names):
        return "/".join([names[int(parts[1])], *parts[2:]])
    return pointer
