"""Helpers for beat in the process of the test. Broker and results are in memory, and the test is the worker."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import Any

import pytest
from celery import Celery
from celery.schedules import BaseSchedule, crontab, schedstate

from campanile import Client
from campanile.celery import Scheduler
from campanile.celery.settings import application_of
from lab import Node
from test_cluster import running, wait_until

RARE = crontab(minute=0, hour=0, day_of_month=29, month_of_year=2)
Create = Callable[..., Any]


class WhenDirty(BaseSchedule):  # type: ignore[misc]
    """Is due for as long as there is work, whenever its last run was."""

    def __init__(self, seconds: float = 0.2, *, is_dirty: bool = True) -> None:
        super().__init__()
        self.seconds, self.is_dirty = seconds, is_dirty
        self.last_runs: list[datetime] = []

    def is_due(self, last_run_at: datetime) -> Any:
        self.last_runs.append(last_run_at)
        return schedstate(self.is_dirty, self.seconds if self.is_dirty else 0.05)


def add(a: Any, b: Any) -> Any:
    return a + b


@pytest.fixture(name="create")
def create_fixture(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Create]:
    """Returns a function that creates an application. Its name is also its queue and its namespace."""
    monkeypatch.setenv("CAMPANILE_ENDPOINT", node.url)
    name = uuid.uuid4().hex[:12]
    apps = []

    def create(**settings: Any) -> Any:
        app = Celery(broker="memory://", set_as_current=False, task_cls="campanile.celery:TimerTask")
        app.conf.update(campanile_application=name, task_default_queue=name, result_backend="cache+memory://")
        app.conf.update(campanile_database_entries=False, worker_enable_remote_control=False)
        app.conf.update(settings)
        app.task(name="add", shared=False)(add)
        apps.append(app)
        return app

    yield create
    for app in apps:
        app.close()


@contextmanager
def beat(app: Any, state_file: str | None = None) -> Iterator[Any]:
    scheduler = Scheduler(app, schedule_filename=state_file)
    try:
        wait_until(lambda: scheduler.tick() and scheduler._application and scheduler._application.health().ok)
        yield scheduler
    finally:
        scheduler.close()


def received(app: Any, queue: str | None = None) -> list[Any]:
    """Takes all messages from a queue."""
    with app.connection_for_read() as connection:
        channel = connection.default_channel
        return list(iter(lambda: channel.basic_get(queue or app.conf.task_default_queue, no_ack=True), None))


def next_messages(app: Any, count: int, queue: str | None = None) -> list[Any]:
    messages: list[Any] = []

    def has_enough() -> bool:
        messages.extend(received(app, queue))
        return len(messages) >= count

    wait_until(has_enough)
    return messages


def next_message(app: Any, queue: str | None = None) -> Any:
    [message] = next_messages(app, 1, queue)
    return message


def path(app: Any, name: str) -> str:
    return f"/v1/schedules/{app.conf.campanile_application}/{name}"


def schedules(app: Any) -> dict[str, Any]:
    items = Client().request("GET", f"/v1/schedules?namespace={app.conf.campanile_application}")["items"]
    return {schedule["name"]: schedule for schedule in items}


def firings(app: Any, name: str) -> list[Any]:
    return list(Client().request("GET", f"{path(app, name)}/firings?limit=1000")["items"])


def trigger(app: Any, name: str) -> str:
    return str(Client().request("POST", f"{path(app, name)}/trigger", {})["id"])


def pause(app: Any, name: str) -> None:
    Client().request("POST", f"{path(app, name)}/pause", {})


def store_paused(app: Any, name: str) -> str:
    """Declares a schedule as an earlier deployment, and pauses it. Returns its uid."""
    earlier = application_of(app)
    earlier.job(cron="0 0 29 2 *", name=name)(lambda: None)
    with running(earlier):
        pause(app, name)
    return str(schedules(app)[name]["uid"])


def attempts(firing: str) -> list[Any]:
    return list(Client().request("GET", f"/v1/firings/{firing}")["attempts"])


def ended(firing: str) -> tuple[str, str]:
    """Waits for the end of a firing. Returns its state, and the output and the error of its last attempt."""
    client = Client()
    wait_until(lambda: client.request("GET", f"/v1/firings/{firing}")["state"] in ("succeeded", "failed", "cancelled"))
    last = attempts(firing)[-1]
    return client.request("GET", f"/v1/firings/{firing}")["state"], (last["output"] or "") + (last["error"] or "")
