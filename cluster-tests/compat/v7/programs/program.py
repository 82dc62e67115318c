"""A task that resumes from a checkpoint. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import pickle
import sys
import time

from campanile import ApiError, Campanile, Job, Retry
from campanile.testing import InMemory

NAME = sys.argv[1]
TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

app = Campanile(NAME, namespace=NAME)


def succeeded(job: Job) -> None:
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


@app.task
def export(job: Job) -> None:
    if job.checkpoint is None:
        job.save_checkpoint({"page": 2})
        raise Retry("interrupted", "1s")
    assert job.attempt > 1 and job.checkpoint == {"page": 2} and not job.inherits_trace
    succeeded(job)


@app.task
async def traced(job: Job) -> None:
    assert job.inherits_trace and job.traceparent == TRACEPARENT
    await job.save_checkpoint_async("sent")
    assert job.checkpoint == "sent"
    succeeded(job)


def wait_for_success(name: str) -> None:
    for _ in range(600):
        if app.client.request("GET", f"/v1/schedules/{NAME}/{name}/firings?state=succeeded")["items"]:
            return
        time.sleep(0.1)
    raise TimeoutError(f"no firing of {name} has succeeded")


def run_jobs() -> None:
    export.later(0.1, key="ada", timeout=30.0)
    # The SDK takes a trace context only from OpenTelemetry, which need not be installed.
    timer = {"key": "ada", "delay": "100ms", "traceparent": TRACEPARENT}
    app.client.request("POST", f"/v1/schedules/{NAME}/traced/timers", {"set": [timer]})
    for name in ("export", "traced"):
        wait_for_success(name)
    app.schedules.put("stepped", export, cron="10/20 3 29 2 *")
    app.schedules.delete("stepped")


def pickle_an_error() -> None:
    try:
        app.client.request("GET", f"/v1/schedules/{NAME}/missing")
        raise AssertionError("the schedule exists")
    except ApiError as error:
        assert pickle.loads(pickle.dumps(error)).code == error.code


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


assert len(app.apply().created) == 2
asyncio.run(main())
pickle_an_error()
without_a_node()
