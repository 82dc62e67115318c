"""Upgrades the node and then the SDKs of running applications, which must change nothing that they did not ask for.

The oracle is what the release itself has stored. After each step, the same schedules must exist with the same uids,
pauses and timers, except for the jobs that were removed from the code. All of them must run, unless they are paused.
"""

import json
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from applications import applications_of
from lab import TOKEN, Lab, wait_for
from trees import Tree

TIMEOUT = 150
"""Seconds for each step. The claim of the first, explicit apply can postpone pruning for two minutes."""
WEBHOOK = "hooks/ping"
Steps = Iterator[tuple[str, list[str]]]
"""The name of each step, with its problems."""


@dataclass(frozen=True)
class Schedule:
    uid: str
    state: str
    note: str | None
    timers: list[dict[str, Any]]


def upgrade_applications(release: Tree, today: Tree, languages: list[str]) -> Steps:
    folder = today.root / "logs"
    folder.mkdir()
    with Lab(folder) as lab:
        for step, problems in Upgrade(lab, languages).run(release, today):
            yield step, [*problems, f"the logs are in {folder}"] if problems else []


class Upgrade:
    def __init__(self, lab: Lab, languages: list[str]) -> None:
        self.lab = lab
        self.applications = applications_of(languages, lab)
        self.traceparents: list[str | None] = []
        self.expected: dict[str, Schedule] = {}
        self.paused: dict[str, set[str]] = {}
        """The firings that each paused schedule had before its pause."""
        self.tasks = [application.task for application in self.applications if application.task]

    def run(self, release: Tree, today: Tree) -> Steps:
        binary = self.lab.folder / "campanile"
        binary.symlink_to(release.binary)
        self.lab.start_node(str(binary))
        self.create_schedules(release)
        names = ", ".join(application.name for application in self.applications)
        yield f"create {len(self.expected)} schedules with the release ({names})", self.compare()

        self.lab.node.kill()
        binary.unlink()
        binary.symlink_to(today.binary)
        self.lab.node.start()
        wait_for("the newest format version", self.has_newest_format)
        self.traceparents.clear()
        yield "upgrade the node", self.compare() + self.check_sampling()

        self.remove_jobs()
        self.deploy(release)
        yield "remove a job with the old SDK", self.compare()

        self.deploy(today)
        yield "upgrade the SDK", self.compare()

        self.remove_jobs()
        self.deploy(today)
        yield "remove a job with the new SDK", self.compare()
        yield "run the timers of the old SDK", self.run_timers()

    def create_schedules(self, release: Tree) -> None:
        url = self.lab.start_receiver(lambda headers, _body: self.traceparents.append(headers.get("traceparent")))
        self.lab.run(release.binary, "schedule", "create", WEBHOOK, "--every=2s", f"--url={url}")
        for application in self.applications:
            application.start(release, is_first=True)
        patterns = [pattern for app in self.applications for pattern in (*map(app.pattern, app.jobs), *app.others)]

        def is_complete() -> bool:
            self.expected = self.schedules()
            return all(map(self.matching, patterns)) and all(self.expected[task].timers for task in self.tasks)

        wait_for(f"the schedules {patterns}, and the timers of {self.tasks}", is_complete)
        for application in self.applications:
            [name] = self.matching(application.pattern(application.jobs[0]))
            self.request("POST", f"/v1/schedules/{name}/pause", {"note": "paused by the operator"})
        self.expected = self.schedules()
        self.paused = {name: self.firings(name) for name, it in self.expected.items() if it.state == "paused"}
        assert len(self.paused) == len(self.applications), self.expected

    def remove_jobs(self) -> None:
        for application in self.applications:
            [name] = self.matching(application.pattern(application.jobs.pop()))
            del self.expected[name]

    def deploy(self, tree: Tree) -> None:
        for application in self.applications:
            application.stop()
            application.start(tree)

    def compare(self) -> list[str]:
        """Waits for the expected schedules, and for a new successful run of each active one."""
        # A request fails if a deployment deletes its schedule in between.
        earlier = wait_for("the firings", lambda: {name: self.firings(name) for name in self.schedules()})
        waiting = self.expected.keys() - {*self.paused, *self.tasks}

        def problems() -> Iterator[str]:
            found = self.schedules()
            for name in sorted(found.keys() | self.expected.keys()):
                if name not in found:
                    yield f"{name} was {self.expected[name].state}, and has been deleted"
                elif name not in self.expected:
                    yield f"{name} is {found[name].state}, but should not exist"
                elif found[name] != self.expected[name]:
                    yield f"{name} has changed from {self.expected[name]} to {found[name]}"
                elif name in self.paused and self.firings(name) - self.paused[name]:
                    yield f"{name} has fired although it is paused"
                elif name in waiting:
                    if self.firings(name, "&state=succeeded") - earlier.get(name, set()):
                        waiting.remove(name)
                    else:
                        yield f"{name} does not run"

        return remaining(problems)

    def check_sampling(self) -> list[str]:
        """A receiver with OpenTelemetry's default sampler records a request unless its parent is not sampled."""
        if not self.traceparents:
            return ["no webhook has arrived"]
        unsampled = [header for header in self.traceparents if header and not int(header[-2:], 16) & 1]
        return [f"a webhook switches off its receiver's tracing: traceparent {header}" for header in unsampled[:1]]

    def run_timers(self) -> list[str]:
        """Moves each timer to the present, with the payload that the old SDK has written."""
        for task in self.tasks:
            [timer] = self.expected[task].timers
            self.request(
                "PUT", f"/v1/schedules/{task}/timers/{timer['key']}", {"delay": "1ms", "payload": timer["payload"]}
            )
        return remaining(
            lambda: (
                f"the timer of {task} does not run" for task in self.tasks if not self.firings(task, "&state=succeeded")
            )
        )

    def matching(self, pattern: str) -> list[str]:
        return [name for name in self.expected if fnmatchcase(name, pattern)]

    def schedules(self) -> dict[str, Schedule]:
        found = {}
        for item in self.lab.get("/v1/schedules?limit=1000")["items"]:
            name, status = f"{item['namespace']}/{item['name']}", item["status"]
            timers = self.lab.get(f"/v1/schedules/{name}/timers")["items"] if status.get("timers") else []
            timers = [{field: timer[field] for field in ("key", "at", "payload")} for timer in timers]
            found[name] = Schedule(item["uid"], status["state"], status.get("note"), timers)
        return found

    def firings(self, schedule: str, query: str = "") -> set[str]:
        return {item["id"] for item in self.lab.get(f"/v1/schedules/{schedule}/firings?limit=1000{query}")["items"]}

    def has_newest_format(self) -> bool:
        cluster = self.lab.get("/v1/cluster")
        return bool(cluster["format_version"] == cluster["nodes"][0].get("max_format_version"))

    def request(self, method: str, path: str, body: object) -> None:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(self.lab.url + path, json.dumps(body).encode(), headers, method=method)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT).close()


def remaining(problems: Callable[[], Iterable[str]]) -> list[str]:
    """Waits until there are no problems, and returns those that outlast the timeout."""
    with suppress(AssertionError):
        wait_for("the expected state", lambda: not list(problems()), TIMEOUT)
    return list(problems())
