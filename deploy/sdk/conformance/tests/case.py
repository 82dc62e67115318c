"""What a case gets: drivers of one language, and a namespace and a queue of its own on shared nodes."""

import functools
import itertools
import threading
import time
import urllib.request
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime

from campanile import Client
from campanile.connection import Connection
from drivers import LIMIT, Driver, driver_command
from lab import TOKEN, Cluster, Lab, Node, wait_for

SECOND, MINUTE, HOUR, DAY = 1000, 60_000, 3_600_000, 86_400_000
SHORT_TTL = 3 * SECOND
SOON = 25
"""Seconds that count as "at once" on a busy machine. The shortest default timeout of an SDK is 30."""
TASK = {"name": "remind"}


def now():
    return int(time.time() * 1000)


def milliseconds(text):
    """Reads a time of the API."""
    return round(datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp() * 1000)


class Shared:
    """The nodes and drivers that all cases share. Each starts at its first use."""

    def __init__(self, folder, clean_up):
        self.folder, self.clean_up = folder, clean_up
        self.numbers = itertools.count(1)
        self.idle = defaultdict(list)
        """Drivers without a running application, by language."""
        self.listing = threading.Lock()
        self.exclusive = defaultdict(threading.Lock)
        """By cluster. A case holds the lock while it does what would disturb the same case of another language."""
        self._made, self._locks = {}, defaultdict(threading.Lock)

    def command(self, language):
        return self._once(language, functools.partial(driver_command, language))

    def node(self):
        def start(folder):
            node = Node(self._lab(folder), "--dev")
            node.wait_until_ready()
            return node

        return self._once("node", start)

    def cluster(self, name, size=1, **options):
        return self._once(name, lambda folder: Cluster(self._lab(folder), size, tls=True, **options))

    def worker(self, language):
        return self._once(f"worker-{language}", lambda _: Case(self, language, memory=False).start())

    def _lab(self, folder):
        return self.clean_up.enter_context(Lab(folder))

    def _once(self, name, make):
        with self._locks[name]:
            if name not in self._made:
                (self.folder / name).mkdir(exist_ok=True)
                self._made[name] = make(self.folder / name)
            return self._made[name]


@dataclass
class Attempt:
    """The first attempt of a firing. `wait` is the time from its start to the next one, which only a node knows."""

    outcome: str
    error: str
    output: str
    wait: int | None = None


class Case(ExitStack):
    def __init__(self, shared, language, memory):
        super().__init__()
        self.shared, self.language, self.memory = shared, language, memory
        self.name = f"{language}-{next(shared.numbers)}"
        """The name of the application, its queue and its namespace."""
        self._command = shared.command(language)
        self.admin = Client([shared.node().url], "")
        self.variables = {"CAMPANILE_ENDPOINT": shared.node().url}
        self._usual = dict(self.variables)
        self.drivers = []

    def use(self, cluster):
        self.admin, self.variables = Client(cluster.urls, TOKEN, cluster.tls), dict(cluster.env)

    def driver(self):
        """Returns a driver without an application. To save time, it may have served another case."""
        idle, is_usual = self.shared.idle[self.language], self.variables == self._usual
        try:
            driver = (idle if is_usual else []).pop()
            driver.jobs.clear()
        except IndexError:
            driver = Driver(self._command, self.variables, self.shared.folder / f"{self.name}.log")
            self.shared.clean_up.callback(driver.kill)
        self.drivers.append(driver)
        self.push(lambda failed, *_: driver.kill() if failed or driver.running or not is_usual else idle.append(driver))
        return driver

    def declaration(self, *tasks, **options):
        """Returns the fields of `open`."""
        return {"app": self.name, "namespace": self.name, "tasks": tasks or [TASK], "memory": self.memory, **options}

    def open(self, *tasks, **options):
        driver = self.driver()
        driver.open(**self.declaration(*tasks, **options))
        return driver

    def stored(self, *tasks, **options):
        """Returns an application whose tasks exist, and which takes no firings."""
        driver = self.open(*tasks, **options)
        if not self.memory:
            driver.apply()
        return driver

    def launch(self, *tasks, **options):
        driver = self.open(*tasks, **options)
        driver.running = driver.send("run")
        return driver

    def start(self, *tasks, **options):
        """Returns an application that runs its timers."""
        if self.memory:
            return self.open(*tasks, **options)
        driver = self.launch(*tasks, **options)

        def is_ready():
            assert not driver.running.done(), f"run has ended: {driver.running.exception()}"
            return driver.health() == "ready"

        wait_for("the state ready", is_ready, LIMIT)
        return driver

    def worker(self):
        """Is `start` for a case that only calls `fire`. All those of a language share one process."""
        if self.memory:
            return self.open()
        self.drivers.append(self.shared.worker(self.language))
        return self.drivers[-1]

    def fire(self, driver, payload=None):
        """Sets a timer for now, and returns the end of its first attempt."""
        key = driver.later(task="remind", delay=0, **({"payload": payload} if payload else {}))
        if self.memory:
            [result] = driver.advance(by=0)
            assert result.pop("timer") == key
            return Attempt(**result)
        firing = self.wait_for_firing(driver, key, lambda firing: firing["state"] != "running")
        first, *others = firing["attempts"]
        assert first["outcome"] != "lease_ended", "the report is lost"
        url = f"{self.shared.node().url}/v1/firings/{firing['id']}/output?attempt=1"
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=LIMIT) as response:
            output = response.read().decode(errors="replace")
        is_final = not others and firing["state"] in ("succeeded", "failed")
        until = firing.get("waits_until")
        wait = milliseconds(until) - milliseconds(first["started_at"]) if until and not others else None
        return Attempt(firing["state"] if is_final else "retry", first.get("error") or "", output, wait)

    def wait_for_job(self, driver, key):
        """Returns the event of the first start of a timer's function."""

        def events():
            has_ended = driver.process.poll() is not None
            found = [job for job in driver.jobs if job["timer"] == key]
            assert found or not has_ended, "the driver has ended"
            return found

        return wait_for(f"the start of the timer {key}", events, LIMIT)[0]

    def wait_for_firing(self, driver, key, condition):
        path = f"/v1/firings/{self.wait_for_job(driver, key)['firing']}"

        def check():
            firing = self.admin.request("GET", path)
            return firing if condition(firing) else None

        firing = wait_for(f"the report of the timer {key}", check, LIMIT)
        # The response follows the events of all attempts so far, so `driver.jobs` then has them.
        driver.health()
        return firing

    def wait_for_success(self, driver, key):
        return self.wait_for_firing(driver, key, lambda firing: firing["state"] == "succeeded")

    def put_schedule(self, **fields):
        """Stores a schedule for the task `remind`, with fields that the drivers do not have. Returns its path."""
        path = f"/v1/schedules/{self.name}/own"
        self.admin.request("PUT", path, {"target": {"queue": {"name": self.name, "handler": "remind"}}, **fields})
        return path

    def firings(self):
        """Returns the firings of the namespace. Cases take turns, because many such reads would delay the writes."""
        with self.shared.listing:
            return list(Connection(self.admin, LIMIT).items("/v1/firings", {"namespace": self.name}))

    def schedules(self):
        """Returns what the cluster stores, by name."""
        found = Connection(self.admin, LIMIT).items("/v1/schedules", {"namespace": self.name})
        return {schedule["name"]: schedule for schedule in found}
