"""Tasks, timers, schedules and deployments with a real node."""

import asyncio
import logging
import threading
from collections.abc import Coroutine
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

from campanile import ApiError, Campanile, Job, NewTimer, Timer
from lab import Node
from test_cluster import NEVER, TEST_TIMEOUT, outcomes, running, wait_until

FAR = datetime(2100, 1, 1, tzinfo=timezone.utc)


def application(node: Node, name: str, **options: Any) -> Campanile:
    return Campanile(name, [node.url], namespace=name, **options)


def run_in_loop(test: Coroutine[Any, Any, object]) -> None:
    asyncio.run(asyncio.wait_for(test, TEST_TIMEOUT))


def test_timers_are_set_moved_kept_listed_and_cancelled_without_a_worker(node: Node) -> None:
    app = application(node, "timers")
    remind = app.task(name="remind")(lambda: None)
    app.apply()
    for key in ["a/b ü?&#%+", ".."]:
        assert remind.later("1h", key=key) == key
        remind.at(FAR, key=key, payload={"id": 2**62})
        remind.later(timedelta(days=3650), key=key, if_absent=True)
        assert remind.get(key) == Timer(key, FAR, {"id": 2**62})
        assert [timer.key for timer in remind.timers(prefix=key)] == [key]
        assert (remind.cancel(key), remind.cancel(key), remind.get(key)) == (True, False, None)
    keys = remind.later_many(NewTimer(delay="1d") for _ in range(1500))
    assert sorted(timer.key for timer in remind.timers()) == sorted(keys)


def test_a_call_that_the_node_rejects_does_not_fail_the_others(node: Node) -> None:
    app = application(node, "split")
    remind = app.task(name="remind")(lambda: None)
    too_deep: object = 1
    for _ in range(70):
        too_deep = [too_deep]

    async def test() -> None:
        await app.apply_async()
        calls = [remind.later_async("1h", key=str(n), payload=too_deep if n == 30 else n) for n in range(40)]
        results = await asyncio.gather(*calls, return_exceptions=True)
        assert [n for n, result in enumerate(results) if isinstance(result, ApiError)] == [30]
        assert len([timer async for timer in remind.timers_async()]) == 39

    run_in_loop(test())


def test_timers_run_once_each_on_the_loop_of_the_caller_within_the_concurrency(node: Node) -> None:
    app = application(node, "loop", concurrency=5)
    fired: list[tuple[str | None, object, str]] = []
    loops, counts = set(), set()

    @app.task
    async def remind(job: Job) -> None:
        loops.add(asyncio.get_running_loop())
        counts.add(app.health().running)
        await asyncio.sleep(0.001)
        fired.append((job.timer, job.payload, job.kind))

    async def test() -> None:
        async with app.running():
            # These calls wait for the first apply.
            await asyncio.gather(*(remind.later_async("0s", key=str(n), payload=n) for n in range(100)))
            assert app.health().ok
            await asyncio.to_thread(wait_until, lambda: len(fired) >= 100)
        assert loops == {asyncio.get_running_loop()}

    run_in_loop(test())
    assert sorted(fired) == sorted((str(n), n, "timer") for n in range(100))
    assert max(counts) <= 5
    assert app.health().state == "stopped"
    assert len(app.client.request("GET", "/v1/schedules/loop/remind/firings?state=succeeded")["items"]) == 100


def test_a_created_schedule_runs_its_task_and_survives_apply(node: Node) -> None:
    app = application(node, "reports")
    payloads: list[object] = []
    report = app.task(name="report", retry={"max_attempts": 2}, labels={"team": "a"})(
        lambda job: payloads.append(job.payload)
    )
    schedules = app.schedules
    created = schedules.create("c1", report, cron=NEVER, time_zone="Asia/Tokyo", payload=1, labels={"plan": "x"})
    assert (created.namespace, created.name, created.state, created.timers) == ("reports", "c1", "active", 0)
    assert (created.labels, created.raw["retry"]["max_attempts"]) == ({"team": "a", "plan": "x"}, 2)
    assert (created.next[0].day, created.next[0].hour) == (28, 15)
    with pytest.raises(ApiError) as raised:
        schedules.create("c1", report, every="1h")
    assert raised.value.code == "already_exists"
    assert schedules.put("c2", report, at=FAR).next == [FAR]
    assert schedules.update("c1", {"payload": 2, "deadline": timedelta(hours=1)}).payload == 2
    assert schedules.pause("c2", note="unpaid").state == "paused"
    assert [found.name for found in schedules.list(namespace="reports", state="paused")] == ["c2"]
    assert [found.name for found in schedules.list(labels={"plan": "x"})] == ["c1"]
    assert schedules.resume("c2").state == "active"
    with running(app):
        assert outcomes(app, "/v1/firings/" + schedules.trigger("c1", payload=3)) == ["succeeded"]
        schedules.backfill("c1", datetime(2024, 1, 1, tzinfo=timezone.utc), datetime(2025, 1, 1, tzinfo=timezone.utc))
        wait_until(lambda: payloads == [3, 2])
    schedules.delete("c1")
    assert schedules.get("c1") is None
    assert schedules.get("reports/c2")


def test_an_old_replica_works_but_keeps_the_schedules_of_the_new_one(node: Node) -> None:
    def release(*names: str) -> Campanile:
        app = application(node, "rolling")
        for name in names:
            app.job(cron=NEVER, name=name)(lambda: None)
        return app

    def stored() -> list[str]:
        return [schedule.name for schedule in old.schedules.list(namespace="rolling")]

    old, new = release("both", "old"), release("both", "new")
    old.apply()
    new.apply()
    thread = threading.Thread(target=old.run, daemon=True)
    thread.start()
    unknown, known = (f"/v1/firings/{old.schedules.trigger(name)}" for name in ("new", "both"))
    assert outcomes(old, known) == ["succeeded"]
    old.stop()
    thread.join(TEST_TIMEOUT)
    assert old.client.request("GET", unknown)["attempts"] == []
    assert old.apply(dry_run=True).created == ["rolling/old"]
    assert stored() == ["both", "new"]
    old.apply()
    assert stored() == ["both", "old"]


def test_the_schedule_of_another_application_ends_the_start(node: Node) -> None:
    first, second = application(node, "first"), application(node, "second")
    for app in (first, second):
        app.job(cron=NEVER, name="first/cleanup")(lambda: None)
    first.apply()
    with pytest.raises(ApiError, match="first/cleanup belongs to application=first"):
        run_in_loop(second.run_async())
    assert second.health().state == "stopped"
    assert "belongs to" in str(second.health().last_error)


def test_concurrent_jobs_get_their_own_log_records(node: Node) -> None:
    app = application(node, "logs")
    log = logging.getLogger("shop")
    all_run = threading.Barrier(4, timeout=TEST_TIMEOUT)

    @app.task
    def blocking(job: Job) -> object:
        all_run.wait()
        log.warning("for %s", job.payload)
        return "done"

    @app.task
    async def awaiting(job: Job) -> object:
        await asyncio.to_thread(all_run.wait)
        log.warning("for %s", job.payload)
        return "done"

    with running(app):
        names = ["blocking", "awaiting"] * 2
        firings = [f"/v1/firings/{app.schedules.trigger(name, payload=n)}" for n, name in enumerate(names)]
        assert [outcomes(app, firing) for firing in firings] == [["succeeded"]] * 4
    outputs = [app.client.request("GET", firing)["attempts"][0]["output"] for firing in firings]
    assert outputs == [f"WARNING shop: for {n}\ndone\n" for n in range(4)]
