"""The test mode, without any node."""

import asyncio
import logging
from datetime import timedelta

import pytest

from campanile import Campanile, CampanileError, Failed, Job
from campanile.testing import InMemory
from test_tasks import run_in_loop


def test_advance_runs_the_timers_that_are_due_in_their_order() -> None:
    app = Campanile("shop", ["http://127.0.0.1:1"])

    @app.task
    def remind(job: Job) -> object:
        if job.timer == "first":
            remind.later("5m", key="again", payload="twice")
        return job.payload

    with InMemory(app) as cluster:
        start = cluster.now
        for key, delay in [("late", "21m"), ("second", "20m"), ("first", "10m"), ("bought", "1m")]:
            remind.later(delay, key=key, payload=key)
        remind.later("1d", key="first", if_absent=True)
        assert remind.cancel("bought")
        results = cluster.advance("20m")
        assert [result.output for result in results] == ["first\n", "twice\n", "second\n"]
        assert results[1].job.scheduled_at == start + timedelta(minutes=15)
        assert cluster.timers() == list(remind.timers()) == [remind.get("late")]


def test_run_returns_the_outcome_and_the_output_of_a_task_a_job_or_a_schedule() -> None:
    app = Campanile("shop", ["http://127.0.0.1:1"])
    app.job(every="1h", name="sweep")(lambda: "swept")

    @app.task
    async def report(job: Job) -> None:
        logging.getLogger("shop").warning("customer %s", job.payload)
        raise Failed("no address")

    with InMemory(app) as cluster:
        assert list(cluster.jobs) == ["default/sweep", "default/report"]
        result = cluster.run(report, 7)
        assert (result.outcome, result.error, result.output) == ("failed", "no address", "WARNING shop: customer 7\n")
        assert cluster.run("sweep").output == "swept\n"
        app.schedules.put("c8", report, every="1h", payload=8, labels={"plan": "x"})
        assert [schedule.name for schedule in app.schedules.list(labels={"plan": "x"})] == ["c8"]
        assert cluster.run("c8").job.payload == 8
        app.schedules.delete("c8")
        assert app.schedules.get("c8") is None
        with pytest.raises(CampanileError, match="test it with a node"):
            app.schedules.pause("sweep")


def test_a_lifespan_can_start_twice_and_its_loop_runs_the_functions() -> None:
    app = Campanile("shop", ["http://127.0.0.1:1"])

    @app.task
    async def remind() -> int:
        return id(asyncio.get_running_loop())

    async def test(cluster: InMemory) -> None:
        async with app.running():
            assert app.health().ok
            await remind.later_async("1h")
            # The second form is that of a test client whose server has a thread of its own.
            results = [*await cluster.advance_async("1h"), await asyncio.to_thread(cluster.run, remind)]
            assert [result.output for result in results] == [f"{id(asyncio.get_running_loop())}\n"] * 2
            with pytest.raises(RuntimeError, match="_async"):
                cluster.advance("1h")

    with InMemory(app) as cluster:
        run_in_loop(test(cluster))
        run_in_loop(test(cluster))


def test_a_job_is_told_its_time_zone_and_the_last_run_that_succeeded_except_for_timers() -> None:
    app = Campanile("shop", ["http://127.0.0.1:1"])
    divide = app.task(name="divide")(lambda job: 1 / job.payload)
    with InMemory(app) as cluster:
        start = cluster.now
        first = cluster.run(divide, 1).job
        assert (first.last_success, first.time_zone) == (None, "UTC")
        divide.later("1m", payload=1)
        cluster.advance("1h")
        assert [cluster.run(divide, by).job.last_success for by in (0, 1, 1)] == [start, start, cluster.now]
        for _ in range(2):
            app.schedules.put("c8", divide, cron="0 3 * * *", time_zone="Asia/Tokyo", payload=1)
            job = cluster.run("c8").job
            assert (job.last_success, job.time_zone) == (None, "Asia/Tokyo")
            app.schedules.delete("c8")
