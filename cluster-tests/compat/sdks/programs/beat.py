"""Celery beat with a broker in memory.

Each argument becomes an entry without a name, so that the adapter generates one. Without arguments, it sets a timer.
"""

import sys
import threading

from celery import Celery  # type: ignore[import-not-found]

app = Celery("shop", broker="memory://", task_cls="campanile.celery:TimerTask")
app.conf.update(
    beat_scheduler="campanile.celery:Scheduler",
    beat_schedule={"send the news (daily)": {"task": "shop.bill", "schedule": 2.0, "args": ["news"]}},
    campanile_application="celery",
    result_expires=None,
    worker_enable_remote_control=False,
)


def consume() -> None:
    """Stands in for a worker. Without a result backend, a run succeeds when its task has left the queue."""
    queue = app.connection_for_read().SimpleQueue("celery", no_ack=True)
    while True:
        queue.get()


def send_bills(region: str) -> str:
    return region


bill = app.task(name="shop.bill")(send_bills)
for region in sys.argv[1:]:
    app.add_periodic_task(2.0, bill.s(region))

if sys.argv[1:]:
    threading.Thread(target=consume, daemon=True).start()
    app.start(["beat", "--loglevel=info"])
else:
    bill.apply_async(["eu"], countdown=86_400, task_id="order-1")
