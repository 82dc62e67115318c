"""`TimerTask` with a real node."""

import socket
import time
from datetime import datetime, timezone
from typing import Any

import pytest
from in_process import (
    Create,
    add,
    attempts,
    beat,
    create_fixture,  # noqa: F401
    firings,
    next_message,
    next_messages,
    received,
    trigger,
)
from opentelemetry import trace
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.sdk.trace import TracerProvider

from campanile import Failed, UnavailableError
from campanile.celery import TimerTask, timer_client
from campanile.celery.settings import MAX_SENDING, TIMERS
from campanile.celery.timer_client import timer_client_of
from campanile.celery.timers import read_message
from campanile.lease_timer import parse_time
from test_cluster import TEST_TIMEOUT, wait_until


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, a slow answer must not give the call to Celery."""
    monkeypatch.setattr(timer_client, "TIMEOUT", TEST_TIMEOUT)


@pytest.mark.usefixtures("patient")
def test_a_call_for_later_is_a_timer(create: Create) -> None:
    app = create()
    add = app.tasks["add"]
    # Beat has never run, so this call stores the task for timers.
    far = add.apply_async((1, 2), countdown=3600)
    with beat(app):
        assert (add.cancel_timer(far.id), add.cancel_timer(far.id), received(app)) == (True, False, [])
        with pytest.raises(TypeError):
            add.apply_async((1,), countdown=60)

        now = datetime.now(timezone.utc)
        result = add.apply_async((now,), {"b": 2}, eta=now, expires=600, link=add.s(4))
        message = next_message(app)
        args, kwargs, embedded = message.decode()
        assert (args, kwargs, embedded["callbacks"][0]["args"]) == ([now], {"b": 2}, [4])
        assert (message.headers["id"], message.headers["eta"]) == (result.id, None)
        assert datetime.fromisoformat(message.headers["expires"]).timestamp() <= time.time() + 600


@pytest.mark.usefixtures("patient")
def test_a_periodic_entry_does_not_wait_behind_timers(create: Create) -> None:
    app = create(beat_schedule={"yearly": {"task": "add", "schedule": 365 * 86400, "args": (0, 0)}})
    with beat(app):
        pass
    count = 2 * MAX_SENDING
    for number in range(count):
        app.tasks["add"].apply_async((number, 1), countdown=0.001)
    wait_until(lambda: len(firings(app, TIMERS)) == count)
    entry = trigger(app, "yearly")
    with beat(app):
        next_messages(app, count + 1)

    def started_at(firing: str) -> datetime:
        return parse_time(attempts(firing)[0]["started_at"])

    assert started_at(entry) <= min(started_at(timer["id"]) for timer in firings(app, TIMERS))


def test_other_calls_stay_with_celery(create: Create, caplog: pytest.LogCaptureFixture) -> None:
    app = create()
    add = app.tasks["add"]
    add.delay(1, 2)
    add.apply_async((1, 2), countdown=60, retries=1)
    add.apply_async(("x" * 70_000, ""), countdown=60)
    assert [bool(message.headers["eta"]) for message in received(app)] == [False, True, True]
    assert "cannot be a timer" in caplog.text


def test_a_timer_is_read_only_in_an_accepted_format(create: Create) -> None:
    app = create()
    options = {"countdown": 1, "serializer": "pickle"}
    payload = app.tasks["add"]._timer(({1}, 2), {}, "id", options, has_own_id=True).payload
    for unreadable in (payload, None, {"order": 42}):
        with pytest.raises(Failed, match="can read"):
            read_message(app, unreadable)  # type: ignore[arg-type]
    app.conf.accept_content = ["pickle"]
    assert read_message(app, payload).args == ({1}, 2)


@pytest.mark.usefixtures("patient")
def test_the_apply_async_of_a_subclass_runs_once_for_a_call(create: Create) -> None:
    class Doubling(TimerTask):
        def apply_async(self, args: Any = None, *more: Any, **options: Any) -> Any:
            return super().apply_async([2 * args[0], 0], *more, **options)

    app = create()
    with beat(app):
        app.task(name="echo", base=Doubling, shared=False)(add).apply_async([1], countdown=0.001)
        assert next_message(app).decode()[0] == [2, 0]


def test_a_node_that_does_not_answer_delays_only_the_first_call(
    create: Create, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(timer_client.TimerClient, "_withdraw", lambda _: None)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("CAMPANILE_ENDPOINT", f"http://127.0.0.1:{silent.getsockname()[1]}")
        app, began = create(), time.monotonic()
        results = [app.tasks["add"].apply_async((1, 2), countdown=60) for _ in range(20)]
    # Twenty timeouts would take 36 seconds.
    assert time.monotonic() - began < 10
    messages = received(app)
    assert [message.headers["id"] for message in messages] == [result.id for result in results]
    assert all(message.headers["eta"] for message in messages)


@pytest.mark.usefixtures("patient")
def test_a_timer_whose_response_was_lost_is_cancelled(create: Create, monkeypatch: pytest.MonkeyPatch) -> None:
    app = create()
    client = timer_client_of(app)
    later = client.task.later

    def lose_response(*args: Any, **kwargs: Any) -> None:
        later(*args, **kwargs)
        raise UnavailableError

    with monkeypatch.context() as patch:
        patch.setattr(client.task, "later", lose_response)
        app.tasks["add"].apply_async((1, 2), countdown=3600)
    wait_until(lambda: not client._in_doubt)
    kept = app.tasks["add"].apply_async((1, 2), countdown=3600)
    assert (len(received(app)), [timer.key for timer in client.task.timers()]) == (1, [kept.id])


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("is_beat_instrumented", [False, True])
def test_the_task_of_a_timer_has_the_trace_of_its_caller(
    create: Create, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, is_beat_instrumented: bool
) -> None:
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", TracerProvider())
    if is_beat_instrumented:
        CeleryInstrumentor().instrument()
        request.addfinalizer(CeleryInstrumentor().uninstrument)
    app = create()
    with beat(app):
        with trace.get_tracer("web").start_as_current_span("POST /orders") as span:
            app.tasks["add"].apply_async((1, 2), countdown=0.001)
        assert next_message(app).headers["traceparent"].split("-")[1] == f"{span.get_span_context().trace_id:032x}"
