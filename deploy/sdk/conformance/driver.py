"""The driver of the Python SDK. README.md has the protocol."""

from __future__ import annotations

import json
import os
import queue
import sys
import threading
import time
import warnings
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn

import campanile
from campanile import ApiError, Campanile, Failed, Job, NewTimer, Retry, UnavailableError
from campanile.testing import InMemory

Fields = dict[str, Any]

EPOCH = datetime.fromtimestamp(0, timezone.utc)
MILLISECOND = timedelta(milliseconds=1)

released = threading.Event()
writing = threading.Lock()


class Unprintable(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no text")


def write(line: Fields) -> None:
    with writing:
        print(json.dumps(line), flush=True)


def duration(value: Any) -> Any:
    """Converts milliseconds to seconds. Only this driver also gets `{"timedelta": milliseconds}`."""
    if isinstance(value, dict):
        return value["timedelta"] * MILLISECOND
    return value / 1000 if isinstance(value, int) else value


def pick(fields: Fields, *names: str) -> Fields:
    return {name: fields[name] for name in names if name in fields}


def seconds(fields: Fields, *names: str) -> Fields:
    return {name: duration(value) for name, value in pick(fields, *names).items()}


def options(fields: Fields) -> Fields:
    """Returns the arguments of a job, a task or a schedule."""
    given = pick(fields, "name", "cron", "time_zone", "formerly", "follow", "payload")
    given |= {name: value * MILLISECOND for name, value in pick(fields, "every", "fixed_delay").items()}
    if more := pick(fields, "paused", "preset"):
        given["more"] = more
    if "catch_up" in fields:
        given["catch_up"] = {"mode": fields["catch_up"]}
    if "max_attempts" in fields:
        given["retry"] = pick(fields, "max_attempts")
    if fields.get("retry_for_hours"):
        given["retry"] = campanile.RETRY_FOR_HOURS
    return given


def timer(fields: Fields) -> Fields:
    when = {"at": EPOCH + fields["at"] * MILLISECOND} if "at" in fields else {"delay": duration(fields["delay"])}
    return when | pick(fields, "key", "payload", "if_absent")


def function(fields: Fields) -> Callable[..., object]:
    """Returns the function of a declaration. Only this driver gets the field `shape`."""

    def plain(job: Job) -> object:
        return follow(fields["name"], job)

    def optional(job=None):  # type: ignore[no-untyped-def]
        return plain(job)

    async def coroutine(job: Job) -> object:
        return plain(job)

    def generator(job: Job) -> object:
        yield plain(job)

    shapes: Fields = {"plain": plain, "optional": optional, "async": coroutine, "generator": generator}
    chosen: Callable[..., object] = shapes[fields.get("shape", "plain")]
    return chosen


def follow(task: str, job: Job) -> object:
    facts = {name: getattr(job, name) for name in ("schedule", "timer", "firing", "attempt", "payload", "checkpoint")}
    write({"event": "job", "task": task, **facts})
    steps = job.payload or {}
    for _ in range(steps.get("repeat", 1) if "log" in steps else 0):
        job.log(steps["log"])
    for checkpoint in steps.get("checkpoints", [])[job.attempt - 1 : job.attempt]:
        if checkpoint is not None:
            job.save_checkpoint(checkpoint)
            job.log(json.dumps({"saved": job.checkpoint}))
    time.sleep(steps.get("sleep", 0) / 1000)
    while "hold" in steps and not released.wait(0.05):
        if steps["hold"] == "polite":
            job.check()
    if job.attempt > steps.get("attempts", job.attempt):
        return None
    match steps.get("end"):
        case None:
            return None
        case "return":
            return steps["text"] * steps.get("repeat", 1)
        case "broken_result":
            return Unprintable()
    fail(job, steps)


def fail(job: Job, steps: Fields) -> NoReturn:
    match steps["end"]:
        case "error":
            raise ValueError(steps["text"])
        case "permanent":
            raise Failed(steps["text"])
        case "retry":
            raise Retry(steps["text"], duration(steps["after"]))
        case "panic":
            sys.exit(3)
        case "not_an_error":
            raise BaseException
        case "broken_error":
            raise Unprintable
        case "empty_permanent":
            raise Failed
        case "empty_retry":
            raise Retry("", 600)
        case "not_utf8":
            job.log("a\udcffz")
            raise Failed("a\udcffz")
    os._exit(9)


class Driver:
    """Has one method for each request."""

    def open(self, request: Fields) -> None:
        settings = pick(request, "namespace", "concurrency") | seconds(request, "ttl", "drain_within")
        self._app = Campanile(request["app"], **settings)
        for job in request.get("jobs", []):
            self._app.job(**options(job))(function(job))
        self._tasks = {task["name"]: self._app.task(**options(task))(function(task)) for task in request["tasks"]}
        if request.get("memory"):
            self._memory = InMemory(self._app).__enter__()

    def apply(self, _: Fields) -> None:
        self._app.apply()

    def run(self, _: Fields) -> None:
        self._app.run()

    def health(self, _: Fields) -> str:
        return self._app.health().state

    def later(self, request: Fields) -> str:
        task, fields = self._tasks[request["task"]], timer(request) | seconds(request, "timeout")
        return task.at(fields.pop("at"), **fields) if "at" in fields else task.later(**fields)

    def later_many(self, request: Fields) -> list[str]:
        return self._tasks[request["task"]].later_many(NewTimer(**timer(fields)) for fields in request["timers"])

    def cancel(self, request: Fields) -> bool:
        return self._tasks[request["task"]].cancel(request["key"])

    def get(self, request: Fields) -> Fields | None:
        if found := self._tasks[request["task"]].get(request["key"]):
            return {"key": found.key, "at": (found.at - EPOCH) // MILLISECOND, "payload": found.payload}
        return None

    def timers(self, request: Fields) -> list[str]:
        return [found.key for found in self._tasks[request["task"]].timers(prefix=request["prefix"])]

    def put(self, request: Fields) -> object:
        given = options(request)
        if "retry" in given:
            given["more"] = {"retry": given.pop("retry")}
        return getattr(self._app.schedules, request["op"])(task=self._tasks[request["task"]], **given).raw

    create = put

    def get_schedule(self, request: Fields) -> object:
        found = self._app.schedules.get(request["name"])
        return found.raw if found else None

    def delete_schedule(self, request: Fields) -> None:
        self._app.schedules.delete(request["name"])

    def advance(self, request: Fields) -> list[Fields]:
        return [
            {"timer": result.job.timer, "outcome": result.outcome, "error": result.error, "output": result.output}
            for result in self._memory.advance(request["by"] * MILLISECOND)
        ]

    def release(self, _: Fields) -> None:
        released.set()


def answer(driver: Driver, request: Fields) -> None:
    line: Fields
    try:
        line = {"ok": getattr(driver, request["op"])(request)}
    except ApiError as error:
        line = {"error": {"kind": "api", "code": error.code, "message": str(error)}}
    except Exception as error:
        kind = "unavailable" if isinstance(error, UnavailableError) else "argument"
        line = {"error": {"kind": kind, "message": str(error)}}
    write({"id": request["id"], **line})


def main() -> None:
    warnings.simplefilter("error", FutureWarning)
    driver, run = Driver(), queue.SimpleQueue[Fields]()

    def read() -> None:
        for request in map(json.loads, sys.stdin):
            if request["op"] == "run":
                run.put(request)
            else:
                threading.Thread(target=answer, args=(driver, request), daemon=True).start()
        os._exit(0)

    threading.Thread(target=read, daemon=True).start()
    # Only the main thread gets signals.
    answer(driver, run.get())
    # A normal exit would wait for the lock of stdin, which the reader has.
    os._exit(0)


if __name__ == "__main__":
    main()
