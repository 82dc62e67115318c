#!/usr/bin/env python3
"""Reports a start, successes and failures with `healthchecks-io`, a public client of Healthchecks."""

import os

from healthchecks_io import Client
from lab import Lab

with Lab() as lab:
    os.environ["no_proxy"] = "127.0.0.1"
    lab.start_node()
    lab.campanile("schedule", "create", "job", "--cron", "0 0 1 1 *", "--ping", "1h")
    base, _, uuid = lab.campanile("schedule", "ping-url", "job").strip().rpartition("/")
    client = Client(ping_url=f"{base}/")
    for ping, arguments, state in [
        (client.start_ping, {}, "running"),
        (client.success_ping, {"data": "12 rows"}, "succeeded"),
        (client.fail_ping, {}, "failed"),
        (client.exit_code_ping, {"exit_code": 0}, "succeeded"),
        (client.exit_code_ping, {"exit_code": 3, "data": "no such table"}, "failed"),
    ]:
        assert ping(uuid=uuid, **arguments) == (True, "OK")
        firings = lab.get("/v1/schedules/default/job/firings")["items"]
        assert firings[0]["state"] == state, (arguments, firings[0])
    assert len(firings) == 4 and "no such table" in lab.campanile("logs", "job")
    print("the client has reported a start, successes and failures")
