"""Runs a schedule in another namespace. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import sys
import time

from campanile import Campanile, Job, Retry

NAME = sys.argv[1]
CUSTOMER = f"{NAME}-customer/report"

app = Campanile(NAME, namespace=NAME)
everywhere = Campanile(f"{NAME}-all", namespace=NAME, namespaces=["*"])


def succeeded(job: Job) -> None:
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


@app.task(catch_up={"mode": "latest", "window": "12h"})
def report(job: Job) -> None:
    assert job.payload == 7
    succeeded(job)


@everywhere.task
def export(job: Job) -> None:
    if job.checkpoint is None:
        for page in (1, 2, 3):
            job.save_checkpoint(page)
        raise Retry("interrupted", "1s")
    assert job.attempt > 1 and job.checkpoint == 3
    succeeded(job)


def wait_for_success(schedule: str) -> None:
    for _ in range(600):
        if app.client.request("GET", f"/v1/schedules/{schedule}/firings?state=succeeded")["items"]:
            return
        time.sleep(0.1)
    raise TimeoutError(f"no firing of {schedule} has succeeded")


def run_jobs() -> None:
    stored = app.schedules.put(CUSTOMER, report, cron="0 3 29 2 *", payload=7)
    assert stored.labels["campanile.owner"] == NAME
    app.schedules.trigger(CUSTOMER)
    # This schedule has another owner, so only a process that takes the runs of all namespaces gets it.
    foreign = f"{NAME}-other/export"
    target = {"queue": {"name": f"{NAME}-all", "handler": "export"}}
    labels = {"campanile.owner": f"{NAME}-other"}
    app.client.request("PUT", f"/v1/schedules/{foreign}", {"specs": [], "target": target, "labels": labels})
    everywhere.schedules.trigger(foreign)
    for schedule in (CUSTOMER, foreign):
        wait_for_success(schedule)
    app.schedules.delete(CUSTOMER)


async def main() -> None:
    async with app.running(), everywhere.running():
        await asyncio.to_thread(run_jobs)


assert len(app.apply().created) == 1
assert len(everywhere.apply().created) == 1
asyncio.run(main())
