"""An application that uses the Python SDK. Its argument is its name. Prints a line for each attempt that succeeds."""

import ssl
import sys
import threading
import time
from datetime import datetime, timedelta, timezone
from os import environ
from pathlib import Path

from campanile import (
    ApiError,
    Campanile,
    CampanileError,
    Cancelled,
    CatchUp,
    Changes,
    Client,
    Failed,
    FieldError,
    Job,
    Retry,
    RetryPolicy,
    UnavailableError,
)

NAME = sys.argv[1]
endpoints = environ["CAMPANILE_ENDPOINT"].split(",")
token = Path(environ["CAMPANILE_TOKEN_FILE"]).read_text()
app = Campanile(NAME, endpoints, token, ssl_context=ssl.create_default_context(), concurrency=2, ttl=30.0)


@app.job(
    every=timedelta(seconds=1),
    name=f"{NAME}/tick",
    payload={"n": 7},
    overlap="allow",
    retry=RetryPolicy(max_attempts=4, initial="100ms", max=timedelta(seconds=1), factor=2, until_next=False),
    deadline="10m",
    catch_up=CatchUp(mode="all", window="unlimited"),
    queue=NAME,
    priority=5,
    labels={"team": "shop"},
    more={"max_firings": 2},
)
def tick(job: Job) -> str:
    job.check()
    if job.attempt == 1:
        raise Retry("once more", delay=timedelta(milliseconds=100))
    assert (job.payload, job.schedule, job.labels["team"]) == ({"n": 7}, f"{NAME}/tick", "shop")
    assert job.scheduled_at < job.deadline and job.kind and job.traceparent and not job.cancelled.is_set()
    job.log("logged")
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")
    return "returned"


@app.job(at=datetime.now(timezone.utc) + timedelta(seconds=2), name=f"{NAME}/fails")
async def fails() -> None:
    raise Failed("for good")


app.job(cron="0 3 29 2 *", time_zone="Europe/Berlin", name=f"{NAME}/rare")(lambda: None)


def firings(client: Client, name: str, state: str, count: int) -> list[str]:
    """Waits until a schedule has this many firings in a state, and returns their ids."""
    for _ in range(600):
        items = client.request("GET", f"/v1/schedules/{NAME}/{name}/firings?state={state}", timeout=30.0)["items"]
        if len(items) == count:
            return [item["id"] for item in items]
        time.sleep(0.1)
    raise TimeoutError(f"{name} has not {count} firings that {state}")


def main() -> None:
    planned: Changes = app.apply(dry_run=True, timeout=30.0)
    assert (len(planned.created), planned.changed, planned.unchanged, planned.pruned) == (3, [], [], [])
    worker = threading.Thread(target=app.run, daemon=True)
    app.apply()
    worker.start()
    succeeded = firings(Client(endpoints=endpoints, token=token, ssl_context=None), "tick", "succeeded", 2)
    firings(Client(), "fails", "failed", 1)
    app.stop()
    worker.join()
    app.work(NAME)
    output = app.client.request("GET", f"/v1/firings/{succeeded[0]}")["attempts"][-1]["output"]
    assert "logged" in output and "returned" in output, output

    try:
        app.client.request("PUT", f"/v1/schedules/{NAME}/invalid", body={"specs": [{"cron": "61 * * * *"}]})
        raise AssertionError("an invalid schedule was accepted")
    except ApiError as error:
        field: FieldError = error.errors[0]
        assert (error.status, error.code) == (422, "invalid_schedule") and error.detail
        assert field.pointer and field.detail and field.hint
    assert issubclass(ApiError, CampanileError) and issubclass(UnavailableError, CampanileError)

    stopped = Job(payload={"n": 7}, schedule="a/b", firing="frg_1", attempt=2, fencing_token=3, kind="manual")
    stopped.cancelled.set()
    try:
        tick(stopped)
        raise AssertionError("a cancelled job ran")
    except Cancelled:
        pass


main()
