"""A Celery application whose tasks end in unusual ways. Those that block wait for the file `RUNS.release`."""

import os
import time
from pathlib import Path
from typing import Any

from celery import Celery
from celery.exceptions import Ignore
from celery.schedules import crontab
from celery_once import QueueOnce
from celery_singleton import Singleton
from ticking import record

REDIS = os.environ["REDIS_URL"]

app = Celery("locking", broker=REDIS, backend=REDIS)
app.conf.beat_scheduler = "campanile.celery:Scheduler"
app.conf.ONCE = {"backend": "celery_once.backends.Redis", "settings": {"url": REDIS}}


def block(self: Any) -> None:
    record(self)
    while not Path(os.environ["RUNS"] + ".release").exists():
        time.sleep(0.1)


def ignore(self: Any) -> None:
    raise Ignore


def hand_over(self: Any) -> None:
    self.replace(app.signature("plain") | app.signature("plain", immutable=True))


app.task(name="once", bind=True, base=QueueOnce, shared=False)(block)
app.task(name="graceful", bind=True, base=QueueOnce, once={"graceful": True}, shared=False)(block)
app.task(name="single", bind=True, base=Singleton, shared=False)(block)
app.task(name="plain", bind=True, shared=False)(block)
app.task(name="doomed", bind=True, queue="doomed", shared=False)(block)
app.task(name="solo", bind=True, queue="solo", shared=False)(block)
app.task(name="unserved", bind=True, queue="unserved", ignore_result=True, shared=False)(block)
app.task(name="ignored", bind=True, shared=False)(ignore)
app.task(name="replaced", bind=True, shared=False)(hand_over)

RARE = crontab(minute=0, hour=0, day_of_month=29, month_of_year=2)
NAMES = ["once", "graceful", "single", "plain", "doomed", "solo", "unserved", "ignored", "replaced"]
app.conf.beat_schedule = {name: {"task": name, "schedule": RARE} for name in NAMES}
