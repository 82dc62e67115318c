"""A node with one object of each kind, and the ways in which it can grow."""

import asyncio
import http.client
import itertools
import json
import socket
import threading
import time
from contextlib import closing
from datetime import datetime, timedelta, timezone

from lab import BINARY, TOKEN, wait_for

JOB = "/v1/schedules/base/job"


def moment(seconds):
    return (datetime.now(timezone.utc) + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%SZ")


def in_queue(name):
    return {"queue": {"name": name}}


class Receiver:
    """Accepts webhooks, from thousands of connections at once. `/throttle` asks for a wait of an hour."""

    def __init__(self):
        listener = socket.create_server(("127.0.0.1", 0), backlog=4096)
        self.url, self.count = f"http://127.0.0.1:{listener.getsockname()[1]}", 0
        threading.Thread(target=asyncio.run, args=[self._listen(listener)], daemon=True).start()

    async def _listen(self, listener):
        await (await asyncio.start_server(self._respond, sock=listener, backlog=4096)).serve_forever()

    async def _respond(self, reader, writer):
        try:
            while head := (await reader.readuntil(b"\r\n\r\n")).lower():
                _, _, length = head.partition(b"content-length:")
                await reader.readexactly(int(length.split()[0]) if length else 0)
                self.count += 1
                status = "429 Wait\r\nretry-after: 3600" if b"/throttle" in head else "200 OK"
                writer.write(f"HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n".encode())
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()


class Site:
    def __init__(self, lab, receiver):
        lab.start_node()
        self.lab, self.receiver, self.numbers = lab, receiver, itertools.count()
        self.pid = lab.node.process.pid
        self._connection = lab.enter_context(connect(lab.url))
        wait_for("the newest format", lambda: self.send("PUT", "/v1/queues/base", {"order": "fifo"})[0] < 300)
        targets = {
            "job": in_queue("base"),
            "webhook": {"webhook": {"url": receiver.url}},
            "queued-webhook": {"webhook": {"url": receiver.url, "queue": "base-hooks"}},
            "command": {"command": {"run": "true", "queue": "base-commands"}},
            "backup": {"backup": {"to": str(lab.folder), "keep": 1}},
        }
        self.apply({"namespace": "base", "name": name, "target": target} for name, target in targets.items())
        yearly = [{"cron": "0 0 29 2 *"}]
        self.call("PUT", "/v1/schedules/base/daily", {"specs": [{"every": "1d"}], "target": in_queue("base-daily")})
        self.call("PUT", "/v1/schedules/base/ping", {"specs": yearly, "target": {"ping": {}}})
        lab.start("worker", BINARY, "worker", "--queue=base-commands", "--quiet")
        self.call("PUT", "/v1/schedules/base/failing", {"specs": [], "target": in_queue("base")})
        self.firing = self.fail()
        self.incident()

    def cpu(self):
        """Returns the CPU time of the node, with that of its ended threads. This is the id of `clock_getcpuclockid`."""
        return time.clock_gettime(~self.pid << 3 | 2)

    def send(self, method, path, body=None):
        headers = {"authorization": f"Bearer {TOKEN}", "content-type": "application/json"}
        if path.startswith("/v1/ledger/stream"):
            with connect(self.lab.url) as connection:
                connection.request(method, path, headers=headers)
                return connection.getresponse().status, b""
        if isinstance(body, bytes):
            headers["content-type"] = "application/octet-stream"
        elif body is not None:
            body = json.dumps(body)
        try:
            self._connection.request(method, path, body, headers)
            response = self._connection.getresponse()
        except (ConnectionError, http.client.RemoteDisconnected):
            # The node closes idle connections.
            self._connection.close()
            self._connection.request(method, path, body, headers)
            response = self._connection.getresponse()
        return response.status, response.read()

    def call(self, method, path, body=None):
        status, text = self.send(method, path, body)
        assert status < 300, f"{method} {path}: {status} {text[:400]}"
        return json.loads(text) if text else None

    def apply(self, schedules):
        schedules = [{"specs": [], **schedule} for schedule in schedules]
        for start in range(0, len(schedules), 2_000):
            self.call("POST", "/v1/apply", {"schedules": schedules[start : start + 2_000]})

    def apply_due(self, schedules, seconds=3):
        """Applies schedules that are due once, all at the same time. Returns shortly before that."""
        schedules = list(schedules)
        seconds += len(schedules) / 1_000
        at, due = moment(seconds), time.monotonic() + seconds
        self.apply({"specs": [{"at": at}], **schedule} for schedule in schedules)
        time.sleep(max(0, due - 1.2 - time.monotonic()))

    def wait_until_queued(self, queue, count):
        wait_for(f"{count} firings in {queue}", lambda: self.call("GET", f"/v1/queues/{queue}")["depth"] >= count)

    def set_timers(self, path, count, delay):
        for start in range(0, count, 1_000):
            timers = [{"key": f"t{n}", "delay": delay} for n in range(start, min(count, start + 1_000))]
            self.call("POST", f"{path}/timers", {"set": timers})

    def lease(self, name="job"):
        """Triggers a job, and returns its lease."""
        self.call("POST", f"/v1/schedules/base/{name}/trigger", {})
        request = {"worker": "w", "max": 100, "wait": "10s", "ttl": "1h"}
        return self.call("POST", "/v1/queues/base/lease", request)[-1]

    def fail(self):
        """Returns the id of a new dead letter."""
        leased = self.lease("failing")
        self.call("POST", f"/v1/leases/{leased['lease']}/settle", {"outcome": "failed", "error": "no", "output": "no"})
        return leased["firing"]

    def incident(self):
        """Returns the id of the incident of one failing job."""
        self.fail()
        return wait_for("an incident", lambda: self.call("GET", "/v1/incidents?namespace=base")["items"])[0]["id"]


def connect(url):
    return closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=120))


def schedules(site, count):
    site.apply({"name": f"s{n}", "specs": [{"every": "30d"}], "target": in_queue("base")} for n in range(count))


def namespaces(site, count):
    job = {"name": "s", "specs": [{"every": "30d"}], "target": in_queue("base")}
    site.apply({"namespace": f"n{n}", **job} for n in range(count))


def queues(site, count):
    """In each, a firing waits."""
    site.apply_due({"name": f"s{n}", "target": in_queue(f"q{n}")} for n in range(count))
    site.wait_until_queued(f"q{count - 1}", 1)


def workers(site, count):
    """Each is busy, and ten times as many schedules wait, for so long that they are an incident."""
    waiting_firings(site, 11 * count)
    for n in range(count):
        site.call("POST", "/v1/queues/backlog/lease", {"worker": f"w{n}", "max": 1, "ttl": "1h"})
    wait_for(
        "the backlog to be an incident", lambda: time.sleep(5) or site.call("GET", "/v1/incidents")["items"][1:], 240
    )


def hosts(site, count):
    """For each, a webhook waits in a paused queue."""
    site.call("POST", "/v1/queues/paused/pause", {})
    url = "http://127.1.{}.{}:9/".format
    site.apply_due(
        {"name": f"s{n}", "target": {"webhook": {"url": url(*divmod(n, 250)), "queue": "paused"}}} for n in range(count)
    )
    site.wait_until_queued("paused", count)


def timers(site, count):
    site.set_timers(JOB, count, "1d")


def waiting_firings(site, count):
    site.apply_due({"name": f"s{n}", "target": in_queue("backlog")} for n in range(count))
    site.wait_until_queued("backlog", count)


def dead_letters(site, count):
    site.apply({"name": f"s{n}", "target": in_queue("failing")} for n in range(100))
    for n in range(100):
        site.set_timers(f"/v1/schedules/default/s{n}", count // 100, "0s")
    while count > 0:
        leases = site.call("POST", "/v1/queues/failing/lease", {"worker": "f", "max": 100, "wait": "10s"})
        reports = [{"lease": leased["lease"], "outcome": "failed", "error": "broken"} for leased in leases]
        site.call("POST", "/v1/queues/failing/settle", {"reports": reports})
        count -= len(leases)


def throttles(site, count):
    """Each holds one webhook of its namespace, in the queue of the measured one."""
    target = {"webhook": {"url": f"{site.receiver.url}/throttle", "queue": "base-hooks"}}
    before = site.receiver.count
    site.apply_due({"namespace": f"n{n}", "name": "s", "target": target} for n in range(count))
    wait_for("all requests", lambda: site.receiver.count >= before + count)
    site.wait_until_queued("base-hooks", count)


# Each with its smaller size.
DIMENSIONS = {
    schedules: 1_000,
    namespaces: 1_000,
    queues: 1_000,
    workers: 100,
    hosts: 1_000,
    timers: 10_000,
    waiting_firings: 1_000,
    dead_letters: 900,
    throttles: 300,
}
