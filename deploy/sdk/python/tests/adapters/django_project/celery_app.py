"""The Celery application of the test bed. Each run of a task appends a line to a file."""

import json
import os
import time
import uuid
from typing import Any

import sentry_sdk
from celery import Celery, signals
from celery_once import QueueOnce

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
app = Celery("shop", task_cls=os.environ.get("TASK_CLASS"))
app.config_from_object("django.conf:settings", namespace="CELERY")


def stamp(headers: dict[str, Any], **_: Any) -> None:
    """Tells a second message of the scheduler from one that the broker delivers again."""
    headers["stamp"] = [uuid.uuid4().hex, time.time()]


def mark(self: Any, name: str) -> None:
    message, sent_at = self.request.get("stamp")
    run = {"task": f"{name}-{os.environ['SIDE']}", "id": self.request.id, "message": message, "sent_at": sent_at}
    run |= {"firing": self.request.get("campanile_firing"), "trace": sentry_sdk.get_traceparent()}
    with open(os.environ["RUNS"], "a") as runs:
        runs.write(json.dumps(run) + "\n")


def exclusive(self: Any) -> None:
    mark(self, "exclusive")
    time.sleep(1.5 * int(os.environ["PERIOD"]))


signals.before_task_publish.connect(stamp)
app.task(name="mark", bind=True)(mark)
app.task(name="exclusive", bind=True, base=QueueOnce)(exclusive)
