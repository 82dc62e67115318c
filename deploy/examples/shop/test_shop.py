"""Runs the shop in all languages on one cluster, through a rolling deployment and a kill of the leader.

CAMPANILE_BINARY names the program, and SHOP_LANGUAGES the languages. `make sdks` builds what the test needs, and
puts `deploy/tests` on PYTHONPATH.
"""

import http.client
import json
import os
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from campanile import Client
from lab import TOKEN, Cluster, Lab, free_port, wait_for

HERE = Path(__file__).resolve().parent
LANGUAGES = os.environ.get("SHOP_LANGUAGES", "python typescript go").split()
# Without daylight saving time, so that the test also passes in the night of a clock change.
ZONES = ["Asia/Kathmandu", "America/Sao_Paulo", "Pacific/Honolulu", "Africa/Nairobi"]
REPORT_SECONDS = 2
TRIAL = "3s"
LIMIT = 90
"""Seconds for each wait. It outlasts a lease whose answer was lost."""


def request(port, method, path, body=None):
    """Sends a request once, and returns the status and the text of the answer."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT)
    try:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


class Shop:
    """The replicas of one language, and what its customers have done."""

    def __init__(self, lab, admin, language):
        self.lab, self.admin, self.language = lab, admin, language
        self.namespace = f"shop-{language}"
        self.outbox = self.lab.write(f"{language}.outbox", "")
        self.command = self.build()
        limits = {"scopes": ["write", f"worker:{self.namespace}"], "namespaces": [self.namespace]}
        token = self.admin.request("POST", "/v1/tokens", {"name": self.namespace, **limits})["token"]
        self.token_file = self.lab.write(f"{language}.token", token)
        self.replicas = []
        """The process and the port of each, the oldest first."""
        self.signed_up = {}
        """For each customer, a time after which all of its reports are due."""
        self.cancelled = set()

    def build(self):
        """Returns the command that starts a replica."""
        if self.language == "go":
            program = self.lab.folder / "shop"
            self.lab.run("go", "build", "-o", program, ".", cwd=HERE / "go", timeout=300)
            return [program]
        return {"python": [sys.executable, "app.py"], "typescript": ["node", "dist/app.js"]}[self.language]

    def start_replica(self, release):
        port = free_port()
        env = {
            "PORT": str(port),
            "CAMPANILE_TOKEN_FILE": str(self.token_file),
            "SHOP_NAMESPACE": self.namespace,
            "SHOP_OUTBOX": str(self.outbox),
            "SHOP_TRIAL": TRIAL,
            "SHOP_REPORT_CRON": f"*/{REPORT_SECONDS} * * * * *",
            "SHOP_RELEASE": str(release),
        }
        name = f"{self.language}-release-{release}-{port}"
        process = self.lab.start(name, *self.command, env=env, cwd=HERE / self.language)

        def is_healthy():
            assert process.poll() is None, f"{name} has ended"
            return request(port, "GET", "/healthz")[0] == 200

        wait_for(f"the health of {name}", is_healthy, LIMIT)
        self.replicas.append((process, port))

    def stop_oldest_replica(self):
        process, _ = self.replicas.pop(0)
        process.terminate()
        assert process.wait(LIMIT) == 0, self.language

    def call(self, replica, method, path, body=None, status=200):
        answer = request(self.replicas[replica % len(self.replicas)][1], method, path, body)
        assert answer[0] == status, (self.language, method, path, answer)
        return answer[1]

    def sign_up(self):
        """Adds two customers. The first one buys, through another replica."""
        for buys in (True, False):
            number = len(self.signed_up)
            customer, zone = f"c{number}", ZONES[number % len(ZONES)]
            self.call(number, "PUT", f"/customers/{customer}", {"time_zone": zone})
            self.signed_up[customer] = time.time()
            # On a busy machine, the trial can be over. The answer says so.
            if buys and json.loads(self.call(number + 1, "POST", f"/customers/{customer}/purchase"))["cancelled"]:
                self.cancelled.add(customer)
            stored = self.schedule(f"report-{customer}")
            assert stored["specs"][0]["time_zone"] == zone, self.language
            assert stored["labels"] == {"campanile.settings": "task"}, self.language
            assert stored["retry"]["max_attempts"] == 25, self.language

    def schedule(self, name):
        return self.admin.request("GET", f"/v1/schedules/{self.namespace}/{name}")

    def tasks(self):
        """Returns the description and the revision of each task."""
        return [(task["description"], task["revision"]) for task in map(self.schedule, ["report", "remind"])]

    def lines(self):
        return [json.loads(line) for line in self.outbox.read_text().split("\n")[:-1]]

    def sent(self):
        """Counts the lines of each report and reminder."""
        return Counter(
            (line["kind"], line["customer"], scheduled_at(line) if line["kind"] == "report" else None)
            for line in self.lines()
        )

    def missing(self, until):
        """Returns the reports up to a time, and the reminders, that the outbox lacks."""
        due = {("reminder", customer, None) for customer in self.signed_up.keys() - self.cancelled}
        for customer, since in self.signed_up.items():
            times = range(int(since) + 1, int(until) + 1)
            due |= {("report", customer, at) for at in times if at % REPORT_SECONDS == 0}
        return due - self.sent().keys()

    def open(self):
        self.start_replica(release=1)
        self.start_replica(release=1)
        assert self.tasks() == [("Release 1", 1)] * 2, self.language
        self.call(0, "PUT", "/customers/lost", {"time_zone": "Mars/Olympus"}, status=400)
        self.sign_up()
        self.wait_for_job_of(release=1)

    def deploy(self):
        for _ in range(2):
            self.start_replica(release=2)
            self.sign_up()
            self.stop_oldest_replica()
        assert self.tasks() == [("Release 2", 2)] * 2, self.language
        self.wait_for_job_of(release=2)

    def restart_old_replica(self):
        self.start_replica(release=1)
        self.sign_up()
        self.wait_for_job_of(release=1)

    def wait_for_job_of(self, release):
        before = len(self.lines())

        def has_run():
            return any(line["release"] == release for line in self.lines()[before:])

        wait_for(f"a job of release {release} in {self.language}", has_run, LIMIT)

    def close(self):
        """Waits for all that is due, removes the customers, and checks the outbox."""
        until = time.time() + REPORT_SECONDS
        try:
            wait_for(f"the outbox of {self.language}", lambda: not self.missing(until), LIMIT)
        except AssertionError as error:
            raise AssertionError(f"{error}, which lacks {sorted(self.missing(until))}") from None
        assert "timers" not in self.schedule("remind")["status"], self.language
        assert self.tasks() == [("Release 2", 2)] * 2, f"the old replica in {self.language} has undone release 2"
        for number, customer in enumerate(self.signed_up):
            self.call(number, "DELETE", f"/customers/{customer}", status=204)
        left = self.admin.request("GET", f"/v1/schedules?namespace={self.namespace}")["items"]
        assert [schedule["name"] for schedule in left] == ["remind", "report"], self.language
        while self.replicas:
            self.stop_oldest_replica()

        sent = self.sent()
        assert [job for job, count in sent.items() if count > 1] == [], f"doubled in {self.language}"
        assert self.cancelled, f"no purchase in {self.language} has cancelled a reminder"
        reminded = {customer for kind, customer, _ in sent if kind == "reminder"}
        assert reminded == self.signed_up.keys() - self.cancelled, self.language
        assert all(at % REPORT_SECONDS == 0 for kind, _, at in sent if kind == "report"), self.language


def scheduled_at(line):
    return datetime.fromisoformat(line["scheduled_at"].replace("Z", "+00:00")).timestamp()


def test_no_report_or_reminder_is_missing_or_doubled():
    # The lab ends first. Without their processes, threads that still wait fail.
    with ThreadPoolExecutor(len(LANGUAGES)) as threads, Lab() as lab:
        cluster = Cluster(lab)
        admin = Client(cluster.urls, TOKEN)
        shops = list(threads.map(lambda language: Shop(lab, admin, language), LANGUAGES))

        def in_all_shops(step):
            list(threads.map(step, shops))

        in_all_shops(Shop.open)
        in_all_shops(Shop.deploy)
        in_all_shops(Shop.restart_old_replica)

        # The first trials are set by one leader and ended by another. The next customers arrive during the election.
        in_all_shops(Shop.sign_up)
        leader = cluster.leader()
        leader.kill()
        in_all_shops(Shop.sign_up)
        leader.start()

        in_all_shops(Shop.close)
        cluster.wait_until_ready()
        reminders = sum(len(shop.signed_up) - len(shop.cancelled) for shop in shops)
        verified = lab.campanile("verify", "--wait", "--timeout", f"{LIMIT}s", "-o", "json", timeout=2 * LIMIT)
        counts = [(report["timers_fired"], report["missing"], report["doubled"]) for report in json.loads(verified)]
        assert counts == [(reminders, 0, 0)] * 3
