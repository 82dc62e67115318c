"""The exception of a job reaches Sentry, with the settings that the guide for Django and Flask shows."""

import json
import sys

from lab import Lab

PROGRAM = """
import json, logging, sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration
from campanile import Campanile
from campanile.testing import InMemory

class Printer(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            print(json.dumps([event["logger"], event["exception"]["values"][0]["type"]]))

integrations = [LoggingIntegration(event_level=logging.ERROR)]
sentry_sdk.init(dsn="http://key@127.0.0.1/1", transport=Printer, integrations=integrations)
app = Campanile("shop")
charge = app.task(name="charge")(lambda: 1 / 0)
with InMemory(app) as cluster:
    cluster.run(charge)
"""


def test_the_exception_of_a_job_is_one_event() -> None:
    with Lab() as lab:
        assert json.loads(lab.run(sys.executable, "-c", PROGRAM)) == ["campanile", "ZeroDivisionError"]
