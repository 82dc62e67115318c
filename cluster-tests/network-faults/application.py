"""The application of `workers.rs`. Its argument is `default` or `auto`, the kind of its leases."""

import os
import sys
import time
from pathlib import Path

from campanile import Campanile, Job

kind, machine = sys.argv[1], os.environ["MACHINE"]
app = Campanile(f"python-{kind}", namespace=f"python-{kind}", ttl="auto" if kind == "auto" else 60)


def record(name: str, job: Job) -> None:
    with open(f"{name}.runs", "a") as file:
        file.write(f"{job.firing} {job.attempt} {machine} {time.time_ns() // 1_000_000}\n")


def run(name: str, job: Job) -> None:
    record(name, job)
    while Path(f"{machine}.hold").exists():
        time.sleep(0.1)
        job.check()
        record(name, job)


@app.job(every="1s", overlap="skip")
def exclusive(job: Job) -> None:
    run(f"python-{kind}", job)


if kind == "default":

    @app.job(every="1s")
    def plain(job: Job) -> None:
        run("python-plain", job)

    @app.job(every="1s", overlap="allow", more={"delivery": "at_most_once"})
    def once(job: Job) -> None:
        record("python-once", job)


app.run()
