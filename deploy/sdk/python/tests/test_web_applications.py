"""What a web application relies on: hooks, its own log, names and payloads from its data, proxies and new tokens."""

import asyncio
import logging
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from campanile import ApiError, Campanile, Cancelled, Failed, Job, NewTimer, Retry
from campanile.testing import InMemory
from fake_node import LEASED, SETTLED, Answer
from lab import Node
from test_cluster import wait_until
from test_tasks import application, run_in_loop
from test_worker import StartNode, raise_error

REJECTED: Answer = (401, {"code": "unauthenticated", "detail": "no such token"})
tenant: ContextVar[str] = ContextVar("tenant")


def fail() -> None:
    raise KeyError(tenant.get())


async def fail_async() -> None:
    fail()


@pytest.mark.parametrize("function", [fail, fail_async])
def test_hooks_surround_an_attempt_and_see_its_exception(function: Any) -> None:
    app = Campanile("app")
    seen: list[str] = []

    @app.around_attempt
    @contextmanager
    def outer(job: Job) -> Iterator[None]:
        tenant.set(job.payload)
        try:
            yield
        except KeyError as error:
            seen.append(f"outer {error}")
            raise

    @app.around_attempt
    @contextmanager
    def inner() -> Iterator[None]:
        try:
            yield
        finally:
            seen.append("inner")

    with InMemory(app) as cluster:
        result = cluster.run(app.task(function), "ada")
    assert (result.outcome, result.error, seen) == ("retry", "KeyError: 'ada'", ["inner", "outer 'ada'"])


def test_a_hook_can_suppress_an_exception_or_fail_the_attempt() -> None:
    app = Campanile("app")
    task = app.task(raise_error(KeyError()))
    app.around_attempt(lambda: suppress(KeyError))
    with InMemory(app) as cluster:
        assert cluster.run(task).outcome == "succeeded"
        app.around_attempt(lambda: Path("/no/such/file").open())  # noqa: SIM115
        assert cluster.run(task).error.startswith("FileNotFoundError")


def test_an_async_hook_is_refused() -> None:
    @asynccontextmanager
    async def hook() -> AsyncIterator[None]:
        yield

    with pytest.raises(TypeError, match="cannot be async"):
        Campanile("app").around_attempt(hook)  # type: ignore[type-var]


@pytest.mark.parametrize(
    ("error", "levels"),
    [(OSError("full"), [logging.ERROR]), (Failed("no"), [logging.WARNING]), (Retry("busy"), []), (Cancelled(), [])],
)
def test_a_failure_is_logged(error: Exception, levels: list[int], caplog: pytest.LogCaptureFixture) -> None:
    app = Campanile("app")
    with InMemory(app) as cluster:
        result = cluster.run(app.task(raise_error(error)))
    assert [(record.name, record.levelno) for record in caplog.records] == [("campanile", level) for level in levels]
    assert caplog.text.count("Traceback") == result.output.count("Traceback") == isinstance(error, OSError)


@pytest.mark.parametrize("name", ["ada@example.com", "a b/c", "a/b/c", "...", "ä", "a\n", "x" * 201])
def test_the_test_mode_refuses_a_name_like_a_node(node: Node, name: str) -> None:
    app = application(node, "names")
    report = app.task(name="report")(lambda: None)
    with pytest.raises(ApiError) as real:
        app.schedules.put(name, report, every="1h")
    with InMemory(app), pytest.raises(ApiError) as simulated:
        app.schedules.put(name, report, every="1h")
    assert vars(simulated.value) == vars(real.value)

    app.job(every="1h", name=name)(lambda: None)
    with pytest.raises(ApiError, match=real.value.errors[0].detail), InMemory(app):
        pass


class Model:
    def model_dump(self, *, mode: str) -> object:
        return {"mode": mode}


@dataclass
class Order:
    id: UUID
    at: datetime
    customer: Model
    price: Decimal = Decimal("1.10")


def test_each_payload_takes_common_objects(node: Node) -> None:
    order = Order(UUID(int=1), datetime(2030, 1, 2, tzinfo=timezone.utc), Model())
    plain = {"id": str(order.id), "at": "2030-01-02T00:00:00+00:00", "customer": {"mode": "json"}, "price": "1.10"}
    app = application(node, "payloads")
    task = app.task(name="ship", payload=order)(lambda: None)
    app.apply()
    task.later("1h", payload=order)
    assert [timer.payload for timer in task.timers()] == [plain]
    assert app.schedules.put("daily", task, every="1d").payload == plain
    with InMemory(app) as cluster:
        assert cluster.run(task).job.payload == plain
        assert [schedule.payload for schedule in app.schedules.list()] == [plain]
    with pytest.raises(TypeError, match="not JSON serializable"):
        task.later("1h", payload=Order)


@pytest.mark.parametrize(
    ("length", "refusals", "in_body"),
    [
        (70, [], [True]),
        (5, [(414, None)], [False, True]),
        (70, [(413, None)], [True, False]),
    ],
)
def test_long_names_move_into_the_body(
    fake_node: StartNode, length: int, refusals: list[Answer], in_body: list[bool]
) -> None:
    node = fake_node(lease=[*refusals, (200, [LEASED]), (200, [])])
    app = Campanile("app", [node.url], concurrency=1)
    app.job(every="1m", name="work")(app.stop)
    for number in range(99):
        app.job(every="1m", name=f"{number:0{length}}")(lambda: None)
    app.work()
    assert ["handlers" in body for body in node.bodies("lease")] == in_body
    assert ["handler=" not in path for path in node.paths if "/lease?" in path] == in_body


def test_running_waits_for_a_new_token_and_keeps_its_result(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("campanile.runtime.UNREACHABLE_AFTER", 0)
    monkeypatch.setenv("CAMPANILE_TOKEN_FILE", str(tmp_path / "token"))
    (tmp_path / "token").write_text("old")
    node = fake_node(lease=[(200, [LEASED]), REJECTED], settle=[REJECTED], reports=[REJECTED], GET=[REJECTED])
    app = Campanile("app", [node.url])
    app.job(every="1m", name="work")(lambda: None)

    def rotate() -> None:
        wait_until(lambda: app.health().state == "unreachable" and len(node.bodies("reports")) > 1)
        assert "no such token" in str(app.health().last_error)
        with pytest.raises(ApiError, match="no such token"):
            app.schedules.get("work")
        (tmp_path / "token").write_text("new")
        wait_until(lambda: "Bearer new" in node.tokens)
        settled = {"settled": [SETTLED[1]], "lost": [], "leases": []}
        node.answers |= {"lease": [(200, [])], "reports": [(200, settled)], "GET": [(200, {})]}
        wait_until(lambda: app.health().ok)

    async def serve() -> None:
        async with app.running():
            await asyncio.to_thread(rotate)

    run_in_loop(serve())
    assert (len(set(node.keys("reports"))), node.bodies("settle")) == (1, [])


@pytest.mark.parametrize(
    ("responses", "token"),
    [({"claim": [REJECTED]}, None), ({"lease": [(200, []), REJECTED]}, "fixed")],
    ids=["wrong at the start", "revoked, and not from a file"],
)
def test_a_rejected_token_ends_running(fake_node: StartNode, responses: dict[str, Any], token: str | None) -> None:
    app = Campanile("app", [fake_node(**responses).url], token)
    app.job(every="1m", name="work")(lambda: None)

    async def serve() -> None:
        async with app.running():
            await asyncio.to_thread(wait_until, lambda: app.health().state == "stopped")

    with pytest.raises(ApiError, match="no such token"):
        run_in_loop(serve())


@pytest.mark.parametrize(
    ("change", "logged"),
    [
        (lambda task: task.later("1h", key="a"), "setting the timer 'a' has failed: ApiError"),
        (lambda task: task.later("1h", payload=object()), "setting a timer has failed: TypeError"),
        (lambda task: task.at(datetime(2030, 1, 2), key="a"), "setting the timer 'a' has failed: ValueError"),
        (lambda task: run_in_loop(task.later_async("1h", key="a")), "setting the timer 'a' has failed: ApiError"),
        (lambda task: task.later_many([NewTimer(delay="1h")]), "setting timers has failed: ApiError"),
        (lambda task: task.cancel("a"), "cancelling the timer 'a' has failed: ApiError"),
        (lambda task: run_in_loop(task.cancel_async("a")), "cancelling the timer 'a' has failed: ApiError"),
    ],
)
def test_a_failed_change_of_a_timer_is_logged(
    fake_node: StartNode, change: Any, logged: str, caplog: pytest.LogCaptureFixture
) -> None:
    task = Campanile("app", [fake_node(timers=[REJECTED]).url]).task(name="remind")(lambda: None)
    with pytest.raises((ApiError, TypeError, ValueError)):
        change(task)
    [record] = caplog.records
    assert (record.name, record.levelno) == ("campanile", logging.WARNING)
    assert record.getMessage().startswith(f"default/remind: {logged}")
