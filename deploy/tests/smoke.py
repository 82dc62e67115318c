"""Takes a binary through a job that succeeds, one that fails, and its alert.

Test dependencies turn on features of libraries, so a binary that Cargo builds beside them can work where a released one
panics. `make test-smoke` builds this one without them.
"""

import json
import subprocess

from lab import BINARY, Lab, wait_for

with Lab() as lab:
    alerts = []
    channel = lab.start_receiver(lambda _headers, body: alerts.append(json.loads(body)))
    lab.start_node()
    lab.start("worker", BINARY, "worker")
    lab.campanile("notify", "put", "--webhook", channel)

    lab.campanile("schedule", "create", "good", "--cron", "0 3 * * *", "--command", "echo hello")
    lab.campanile("schedule", "trigger", "good", "--wait")
    assert lab.campanile("logs", "good").strip() == "hello"

    fails = "echo 'Fehler: Größe 42 von /tmp/a1' >&2; exit 3"
    lab.campanile("schedule", "create", "bad", "--cron", "0 3 * * *", "--command", fails)
    try:
        lab.campanile("schedule", "trigger", "bad", "--wait")
    except subprocess.CalledProcessError:
        pass
    else:
        raise AssertionError("the job with exit code 3 has succeeded")
    wait_for("the alert", lambda: "Größe 42" in json.dumps(alerts, ensure_ascii=False))
    assert lab.node.process.poll() is None, "the node has stopped"
    print("the binary has run a job, and has sent the alert for one that failed")
