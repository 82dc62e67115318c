"""Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import sys
import time

from campanile import Campanile, Job, Retry
from campanile.testing import InMemory

NAME = sys.argv[1]

old = Campanile(NAME, namespace=NAME)
old.job(name="tidy", cron="0 3 29 2 *")(lambda: None)

app = Campanile(NAME, namespace=NAME, ttl="auto")


def succeeded(job: Job) -> None:
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


@app.job(cron="0 3 29 2 *", formerly=["tidy"])
def clean(job: Job) -> None:
    job.log("nothing to do")


@app.job(fixed_delay="30d")
async def poll(job: Job) -> None:
    assert job.last_success is None
    succeeded(job)


@app.task
def export(job: Job) -> None:
    if job.checkpoint is None:
        job.save_checkpoint({"page": 2})
        raise Retry("interrupted", "1s")
    assert job.payload == 42 and job.checkpoint == {"page": 2}
    succeeded(job)


def wait_for_success(name: str) -> None:
    for _ in range(600):
        if app.client.request("GET", f"/v1/schedules/{NAME}/{name}/firings?state=succeeded")["items"]:
            return
        time.sleep(0.1)
    raise TimeoutError(f"no firing of {name} has succeeded")


def run_jobs() -> None:
    export.later("20m", key="cancelled")
    assert export.cancel("cancelled")
    app.schedules.put("export-42", export, cron="0 7 29 2 *", time_zone="Europe/Berlin", payload=42, follow=True)
    export.later("100ms", key="ada", payload=42)
    for name in ("poll", "export"):
        wait_for_success(name)


async def main() -> None:
    async with app.running():
        await asyncio.to_thread(run_jobs)


def without_a_node() -> None:
    offline = Campanile("offline")

    @offline.task
    def count(job: Job) -> None:
        job.save_checkpoint(job.checkpoint + 1)

    with InMemory(offline) as cluster:
        assert cluster.run(count, checkpoint=41).job.checkpoint == 42


assert len(old.apply().created) == 1
# The job `clean` is renamed, so only the other two are new.
assert len(app.apply().created) == 2
asyncio.run(main())
without_a_node()
