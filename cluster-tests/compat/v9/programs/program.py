"""Runs two timers with automatic leases. Its argument is its name. Prints a line for each attempt that succeeds."""

import asyncio
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from uuid import UUID

from campanile import Campanile, Job

NAME = sys.argv[1]
CUSTOMER = "00000000-0000-0000-0000-000000000007"

app = Campanile(NAME, namespace=NAME, ttl="auto")
current_firing: ContextVar[str] = ContextVar("current_firing")


@dataclass
class Invoice:
    customer: UUID
    amount: Decimal
    due: date


@app.around_attempt
@contextmanager
def remember_firing(job: Job) -> Iterator[None]:
    token = current_firing.set(job.firing)
    try:
        yield
    finally:
        current_firing.reset(token)


@app.task
def bill(job: Job) -> None:
    assert current_firing.get() == job.firing
    assert job.payload == {"customer": CUSTOMER, "amount": "9.90", "due": "2025-06-01"}
    sys.stdout.write(f"succeeded {job.firing} {job.attempt} {job.fencing_token}\n")


def run_jobs() -> None:
    path = f"/v1/schedules/{NAME}/bill"
    assert app.client.request("GET", path)["labels"]["campanile.environment"] == NAME
    invoice = Invoice(UUID(CUSTOMER), Decimal("9.90"), date(2025, 6, 1))
    for key in ("ada", "bob"):
        bill.later("100ms", payload=invoice, key=key)
    for _ in range(600):
        if len(app.client.request("GET", f"{path}/firings?state=succeeded")["items"]) == 2:
            return
        time.sleep(0.1)
    raise TimeoutError("the timers have not succeeded")


async def main() -> None:
    async with app.running():
        await asyncio.to_thread(run_jobs)


assert len(app.apply().created) == 1
asyncio.run(main())
