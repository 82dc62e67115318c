"""Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import sys
import time
from datetime import datetime, timedelta, timezone

from campanile import RETRY_FOR_HOURS, ApiError, Campanile, CatchUp, Job, NewTimer, Retry
from campanile.testing import InMemory

NAME = sys.argv[1]
TOMORROW = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
LATEST: CatchUp = {"mode": "latest", "window": "6h"}

old = Campanile(NAME, namespace=NAME)
remind = old.task(name="remind")(lambda: None)
unused = old.task(name="unused")(lambda: None)

app = Campanile(NAME, namespace=NAME, namespaces=[NAME])


def succeeded(job: Job) -> None:
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


@app.task(name="trial-end", formerly=["remind"], retry=RETRY_FOR_HOURS, deadline="12h")
def trial_end(job: Job | None = None) -> None:
    assert job is not None and (job.timer, job.payload, job.period) == ("ada", {"n": 7}, None)
    succeeded(job)


@app.task(catch_up=LATEST, retry={"max_attempts": 3, "initial": "2s"})
def report(job: Job) -> None:
    if job.schedule == f"{NAME}/summary":
        assert job.period is not None and job.period[1] - job.period[0] == timedelta(days=1)
    succeeded(job)


def wait_for_success(name: str) -> None:
    for _ in range(600):
        if app.client.request("GET", f"/v1/schedules/{NAME}/{name}/firings?state=succeeded")["items"]:
            return
        time.sleep(0.1)
    raise TimeoutError(f"no firing of {name} has succeeded")


def deploy() -> None:
    """The first deployment leaves a timer on each task. The second renames one task, and retires the other."""
    assert len(old.apply().created) == 2
    remind.at(TOMORROW, key="ada", payload={"n": 7}, timeout=30.0)
    assert unused.later_many([NewTimer(delay=86_400, key="kept")], timeout=30.0) == ["kept"]
    changes = app.apply()
    assert (changes.retired, changes.pruned) == ([f"{NAME}/unused"], []), changes
    for task in (trial_end, remind):
        kept = task.get("ada")
        assert kept is not None and (kept.at, kept.payload) == (TOMORROW, {"n": 7})
    renamed = app.schedules.get("trial-end")
    assert renamed is not None and renamed.raw["retry"]["max_attempts"] == 25


def exceed_a_limit() -> None:
    app.client.request("PUT", f"/v1/namespaces/{NAME}/limits", {"timers": 2})
    try:
        trial_end.later(3600, key="third")
        raise AssertionError("the limit has no effect")
    except ApiError as error:
        assert error.code == "too_many_timers", error
    assert unused.cancel("kept", timeout=30.0)


def run_jobs() -> None:
    trial_end.later(0.1, key="ada", payload={"n": 7}, timeout=30.0)
    wait_for_success("trial-end")

    follower = app.schedules.put("report-ada", report, cron="0 7 1 1 *", follow=True)
    assert follower.labels["campanile.settings"] == "task" and follower.raw["catch_up"]["window"] == "6h"
    app.schedules.create("summary", report, more={"specs": [], "after": [f"{NAME}/report-ada"]})
    app.schedules.trigger("report-ada")
    wait_for_success("summary")
    for name in ("summary", "report-ada"):
        app.schedules.delete(name)


async def main() -> None:
    async with app.running():
        await asyncio.to_thread(run_jobs)
        assert not await trial_end.cancel_async("ada", timeout=30.0)


def without_a_node() -> None:
    offline = Campanile("offline")

    @offline.task
    def busy() -> None:
        raise Retry("not yet", "5m")

    with InMemory(offline, now=TOMORROW) as cluster:
        busy.later(90, key="k")
        [result] = cluster.advance(90)
        assert (result.outcome, result.job.timer) == ("retry", "k") and "not yet" in result.error


deploy()
exceed_a_limit()
asyncio.run(main())
without_a_node()
