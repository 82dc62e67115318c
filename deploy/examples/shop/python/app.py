"""A shop with a report for each customer in their time zone, and a trial reminder that a purchase cancels."""

import json
import logging
import os
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import uvicorn
from campanile import RETRY_FOR_HOURS, ApiError, Campanile, CampanileError, Job
from fastapi import Body, FastAPI, Path, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse

NAMESPACE = os.environ.get("SHOP_NAMESPACE", "shop")
OUTBOX = os.environ.get("SHOP_OUTBOX")
TRIAL = os.environ.get("SHOP_TRIAL", "14d")
REPORT_CRON = os.environ.get("SHOP_REPORT_CRON", "0 7 * * *")
RELEASE = int(os.environ.get("SHOP_RELEASE", "1"))

# The id becomes a part of the name of a schedule.
CustomerId = Annotated[str, Path(pattern=r"^[A-Za-z0-9._-]{1,64}$")]

logger = logging.getLogger("shop")
outbox = os.open(OUTBOX, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644) if OUTBOX else sys.stdout.fileno()
jobs = Campanile(NAMESPACE, namespace=NAMESPACE)


# After an outage, a report is sent up to 12 hours late.
@jobs.task(description=f"Release {RELEASE}", retry=RETRY_FOR_HOURS, catch_up={"mode": "all", "window": "12h"})
async def report(job: Job) -> None:
    send("report", job)


@jobs.task(description=f"Release {RELEASE}", retry=RETRY_FOR_HOURS)
async def remind(job: Job) -> None:
    send("reminder", job)


def send(kind: str, job: Job) -> None:
    """Stands for a mail service. A firing can come twice, so `firing` is the idempotency key of the message."""
    message = {
        "kind": kind,
        "customer": job.payload["customer"],
        "scheduled_at": job.scheduled_at.isoformat(),
        "firing": job.firing,
        "release": RELEASE,
    }
    os.write(outbox, f"{json.dumps(message)}\n".encode())
    logger.info("sent a %s to %s", kind, message["customer"])


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    # The tasks run on the loop of the web server, so they can use connections that are opened here.
    async with jobs.running():
        yield


app = FastAPI(lifespan=lifespan)


@app.put("/customers/{customer}")
async def put_customer(customer: CustomerId, time_zone: Annotated[str, Body(embed=True)]) -> dict[str, str]:
    payload = {"customer": customer}
    await jobs.schedules.put_async(
        f"report-{customer}", report, cron=REPORT_CRON, time_zone=time_zone, payload=payload, follow=True
    )
    # A change of the time zone does not extend the trial.
    await remind.later_async(TRIAL, key=customer, payload=payload, if_absent=True)
    return payload


@app.post("/customers/{customer}/purchase")
async def purchase(customer: CustomerId) -> dict[str, bool]:
    return {"cancelled": await remind.cancel_async(customer)}


@app.delete("/customers/{customer}", status_code=204)
async def delete_customer(customer: CustomerId) -> None:
    await jobs.schedules.delete_async(f"report-{customer}")
    await remind.cancel_async(customer)


@app.get("/healthz")
async def healthz() -> JSONResponse:
    health = jobs.health()
    return JSONResponse({"state": health.state}, 200 if health.ok else 503)


@app.exception_handler(RequestValidationError)
async def reject_request(_: Request, error: RequestValidationError) -> JSONResponse:
    return JSONResponse({"error": "; ".join(f"{item['loc'][-1]}: {item['msg']}" for item in error.errors())}, 400)


@app.exception_handler(CampanileError)
async def report_cluster_error(_: Request, error: CampanileError) -> JSONResponse:
    # The cluster checks the time zone.
    if isinstance(error, ApiError) and error.code == "invalid_schedule":
        return JSONResponse({"error": str(error)}, 400)
    logger.error("%s", error)
    return JSONResponse({"error": "try again later"}, 503)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    # uvicorn sends itself the signal again after its shutdown.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ.get("PORT", "8000")), access_log=False)
