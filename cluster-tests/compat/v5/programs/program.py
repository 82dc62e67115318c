"""An application with tasks and timers. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import logging
import sys
import time
from datetime import datetime, timedelta, timezone

from campanile import ApiError, Campanile, Health, Job, JobLogHandler, NewTimer, Schedule, Schedules, Task, Timer
from campanile.testing import InMemory, Result

NAME = sys.argv[1]
TOMORROW = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
logging.basicConfig(level=logging.INFO)
app = Campanile(NAME, namespace=NAME, namespaces=[NAME], drain_within=20.0, request_timeout=30.0, capture_logs=True)


def succeeded(job: Job) -> None:
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


@app.task
def remind(job: Job) -> None:
    assert (job.kind, job.timer, job.payload) == ("timer", "order 1", {"n": 7})
    logging.getLogger("shop").info("logged")
    succeeded(job)


@app.task(name="report", description="For each customer", retry={"max_attempts": 3}, labels={"team": "shop"})
async def report(job: Job) -> None:
    assert (job.schedule, job.timer) == (f"{NAME}/report-ada", None)
    assert job.payload == {"n": 8 if job.kind == "manual" else 9}
    succeeded(job)


def firings(name: str, count: int) -> list[str]:
    """Waits until this many firings of a schedule have succeeded, and returns their ids."""
    for _ in range(600):
        items = app.client.request("GET", f"/v1/schedules/{NAME}/{name}/firings?state=succeeded")["items"]
        if len(items) == count:
            return [item["id"] for item in items]
        time.sleep(0.1)
    raise TimeoutError(f"{name} has not {count} firings that succeeded")


def use_timers(task: Task) -> None:
    assert task.at(TOMORROW, key="a", payload={"n": 1}) == "a"
    task.later("2d", key="a", payload={"n": 2}, if_absent=True)
    kept: Timer | None = task.get("a")
    assert kept is not None and (kept.key, kept.at, kept.payload) == ("a", TOMORROW, {"n": 1})
    many = [NewTimer(delay=timedelta(days=2), key="b-1"), NewTimer(at=TOMORROW, key="b-2", payload=3, if_absent=True)]
    assert task.later_many(many) == ["b-1", "b-2"]
    assert [timer.key for timer in task.timers(prefix="b-")] == ["b-1", "b-2"]
    assert [task.cancel(key) for key in ("a", "b-1", "b-2", "a")] == [True, True, True, False]

    task.later("100ms", key="order 1", payload={"n": 7})
    [firing] = firings("remind", 1)
    assert "logged" in app.client.request("GET", f"/v1/firings/{firing}")["attempts"][-1]["output"]


def use_schedules(schedules: Schedules) -> None:
    created: Schedule = schedules.create("report-ada", report, cron="0 7 1 1 *", labels={"customer": "ada"})
    assert (created.namespace, created.name, created.state, created.timers) == (NAME, "report-ada", "active", 0)
    assert created.next and created.labels["team"] == "shop" and created.raw["name"] == "report-ada"
    try:
        schedules.create("report-ada", report, every="1000d")
        raise AssertionError("a schedule was created twice")
    except ApiError as error:
        assert error.code == "already_exists"
    schedules.put("report-ada", report, cron="0 7 1 1 *", time_zone="Asia/Tokyo", labels={"customer": "ada"})
    assert schedules.update("report-ada", {"payload": {"n": 9}}).payload == {"n": 9}
    assert schedules.pause("report-ada", note="away", until=TOMORROW).state == "paused"
    listed = schedules.list(namespace=NAME, labels={"customer": "ada"}, state="paused")
    assert [schedule.name for schedule in listed] == ["report-ada"]
    assert schedules.resume("report-ada", catch_up=False).state == "active"

    triggered = schedules.trigger("report-ada", payload={"n": 8}, overlap="allow")
    summers = [datetime(year, 6, 1, tzinfo=timezone.utc) for year in (2023, 2024)]
    assert schedules.backfill("report-ada", summers[0], summers[1]).startswith("bkf_")
    assert triggered in firings("report-ada", 2)
    schedules.delete("report-ada")
    assert schedules.get("report-ada") is None


async def main() -> None:
    async with app.running():
        await remind.later_async("1d", key="c")
        await remind.at_async(TOMORROW, key="c")
        assert [timer.at async for timer in remind.timers_async()] == [TOMORROW]
        assert await remind.cancel_async("c") and await remind.get_async("c") is None
        assert await app.schedules.get_async("remind") is not None
        await asyncio.to_thread(use_timers, remind)
        await asyncio.to_thread(use_schedules, app.schedules)
        assert any(isinstance(handler, JobLogHandler) for handler in logging.getLogger().handlers)
    health: Health = app.health()
    assert (health.state, health.ok, health.running) == ("stopped", False, 0), health.last_error


def without_a_node() -> None:
    offline = Campanile("offline")
    double = offline.task(name="double")(lambda job: job.payload * 2)
    with InMemory(offline, now=TOMORROW) as cluster:
        double.later("20m", key="k", payload=21)
        assert [timer.key for timer in cluster.timers(double)] == ["k"]
        result: Result = cluster.advance("20m")[0]
        assert (result.outcome, result.job.timer, result.error) == ("succeeded", "k", "") and "42" in result.output
        assert "8" in cluster.run(double, 4).output and cluster.now == TOMORROW + timedelta(minutes=20)


asyncio.run(main())
without_a_node()
