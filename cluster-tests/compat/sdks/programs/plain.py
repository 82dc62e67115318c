"""An application of the Python SDK. Its arguments are the names of its jobs."""

import os
import sys
from datetime import timedelta

from campanile import Campanile

EVERY = timedelta(seconds=2)

app = Campanile("python", ttl=5)
for name in sys.argv[1:]:
    app.job(name=name, every=EVERY)(lambda: None)

remind = app.task(name="remind")(lambda: None)
if os.environ["FIRST_START"]:
    app.apply()
    app.schedules.put("python-customer/report", remind, every=EVERY)
    remind.later("1d", key="order-1", payload={"order": 1})
app.run()
