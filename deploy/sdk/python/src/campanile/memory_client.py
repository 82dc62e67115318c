"""A client that answers requests for timers and schedules from memory, for `campanile.testing`."""

from __future__ import annotations

import json
import re
import threading
from collections import ChainMap
from collections.abc import Mapping
from datetime import datetime
from typing import Any
from urllib.parse import parse_qs, unquote

from .client import ApiError, Call, CampanileError, Client, FieldError
from .lease_timer import parse_time
from .payload import dumps
from .timer import Timer, read_delay

MAX_NAME = 200
NAME_HINT = "a schedule is namespace/name, each of 1-200 letters, digits, '.', '_' and '-'"


class MemoryClient(Client):
    """Sends nothing. It does not check definitions, except for names and an empty time zone."""

    def __init__(self, declared: dict[str, dict[str, Any]], now: datetime) -> None:
        super().__init__(["memory.invalid"], "")
        self.now = now
        self._created: dict[str, dict[str, Any]] = {}
        self.schedules = ChainMap(self._created, declared)
        self.last_successes: dict[str, datetime] = {}
        """The scheduled time of the last successful run of each schedule."""
        self._timers: dict[tuple[str, str], Timer] = {}
        self._lock = threading.RLock()

    def waiting(self, schedule: str | None) -> list[Timer]:
        """Returns the timers of one schedule or of all, by time."""
        with self._lock:
            timers = [timer for (name, _), timer in self._timers.items() if schedule in (None, name)]
        return sorted(timers, key=lambda timer: (timer.at, timer.key))

    def take_due(self, end: datetime) -> tuple[str, Timer] | None:
        """Moves the time to the first timer, and removes it. If none is due until `end`, moves the time to `end`."""
        with self._lock:
            first = min(self._timers, key=lambda place: (self._timers[place].at, place), default=None)
            if first is None or self._timers[first].at > end:
                self.now = end
                return None
            timer = self._timers.pop(first)
            self.now = max(self.now, timer.at)
            return first[0], timer

    def send(self, call: Call, until: float) -> Any:
        """Returns what a node would answer."""
        path, _, parameters = call.path.partition("?")
        query, body = parse_qs(parameters), json.loads(call.body or b"null")
        segments = [unquote(segment) for segment in path.split("/")[2:]]
        if len(segments) >= 3 and segments[0] == "schedules":
            check_name(segments[1], segments[2])
        with self._lock:
            match call.method, *segments:
                case "POST", "schedules", namespace, name, "timers":
                    answer: Any = self._change_timers(f"{namespace}/{name}", body)
                case "GET", "schedules", namespace, name, "timers":
                    answer = self._list_timers(f"{namespace}/{name}", query.get("prefix", [""])[0])
                case "GET", "schedules":
                    stored = map(self._schedule_json, sorted(self.schedules))
                    answer = {"items": [schedule for schedule in stored if _matches(schedule, query)]}
                case "GET" | "PUT" | "DELETE", "schedules", namespace, name:
                    answer = self._access_schedule(call, f"{namespace}/{name}", body)
                case _:
                    raise CampanileError(f"the test mode has no {call.method} {path}; test it with a node")
            return json.loads(dumps(answer))

    def _change_timers(self, name: str, body: Mapping[str, Any]) -> dict[str, Any]:
        keys = [new["key"] for new in body["set"]] + body["cancel"]
        existed = [key for key in keys if (name, key) in self._timers]
        for new in body["set"]:
            if not (new.get("if_absent") and (name, new["key"]) in self._timers):
                at = parse_time(new["at"]) if "at" in new else self.now + read_delay(new["delay"])
                self._timers[name, new["key"]] = Timer(new["key"], at, new["payload"])
        for key in body["cancel"]:
            self._timers.pop((name, key), None)
        return {"existed": existed}

    def _list_timers(self, name: str, prefix: str) -> dict[str, Any]:
        timers = [timer for timer in self.waiting(name) if timer.key.startswith(prefix)]
        if prefix:
            timers.sort(key=lambda timer: timer.key)
        return {"items": [_timer_json(timer) for timer in timers]}

    def _access_schedule(self, call: Call, name: str, body: dict[str, Any]) -> dict[str, Any] | None:
        if "if-none-match" in call.headers and name in self.schedules:
            raise ApiError(409, "already_exists", f"the schedule {name} already exists")
        if call.method == "PUT":
            if any(spec.get("time_zone") == "" for spec in body["specs"]):
                raise ApiError(422, "invalid_schedule", "the time zone is empty; use one such as Europe/Berlin")
            self._created[name] = body
        elif call.method == "DELETE":
            self._created.pop(name, None)
            self.last_successes.pop(name, None)
        return self._schedule_json(name) if name in self.schedules else None

    def _schedule_json(self, name: str) -> dict[str, Any]:
        namespace, _, short_name = name.partition("/")
        status = {"state": "active", "next": [], "timers": len(self.waiting(name))}
        return {**self.schedules[name], "namespace": namespace, "name": short_name, "status": status}


def check_name(namespace: str, name: str, *, pointer: str = "") -> None:
    """Raises the error of a node for a name that it refuses. `pointer` is put before the field in the error."""
    for field, text in (("namespace", namespace), ("name", name)):
        if problem := _problem_of(text):
            error = FieldError(f"{pointer}/{field}", f"the {field} {problem}", NAME_HINT)
            raise ApiError(422, "invalid_schedule", f"{error.pointer}: {error.detail}", [error])


def _problem_of(segment: str) -> str | None:
    """Follows `check_segment` of the node."""
    if not segment:
        return "is empty"
    if len(segment) > MAX_NAME:
        return f"is longer than {MAX_NAME} characters"
    if not segment.strip("."):
        return "consists of dots only"
    if "/" in segment:
        return "has a slash too many: only a schedule has one, as namespace/name"
    if not re.fullmatch("[A-Za-z0-9._-]+", segment):
        return "can only contain letters, digits, '.', '_' and '-'"
    return None


def _timer_json(timer: Timer) -> dict[str, Any]:
    return {"key": timer.key, "at": timer.at.isoformat(), "payload": timer.payload}


def _matches(schedule: Mapping[str, Any], query: Mapping[str, list[str]]) -> bool:
    labels = {f"{key}={value}" for key, value in schedule["labels"].items()}
    values = {"namespace": {schedule["namespace"]}, "state": {"active"}, "label": labels}
    return all(present.issuperset(query.get(parameter, [])) for parameter, present in values.items())
