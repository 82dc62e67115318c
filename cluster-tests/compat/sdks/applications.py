"""The applications of the upgrade test. Each runs with the SDK of any tree, and its jobs run every two seconds."""

import hashlib
import json
import shutil
import subprocess
import sys
from abc import ABC, abstractmethod
from pathlib import Path

from lab import Lab, Process, wait_for
from trees import HERE, Tree

PROGRAMS = HERE / "programs"


class Application(ABC):
    process: Process

    def __init__(self, lab: Lab, name: str, jobs: list[str], others: list[str], task: str | None) -> None:
        self.lab, self.name = lab, name
        self.jobs = jobs
        """The jobs in the code. The test pauses the first, and removes the last two, one after the other."""
        self.others = others
        """Patterns for the names of its other periodic schedules."""
        self.task = task
        """The schedule that has its timer."""

    @abstractmethod
    def start(self, tree: Tree, *, is_first: bool = False) -> None:
        """Only the first start creates timers and run-time schedules, so that a later one cannot hide their loss."""

    def pattern(self, job: str) -> str:
        """Returns a glob pattern for the full name of the job's schedule."""
        return job if "/" in job else f"{self.name}/{job}"

    def log(self) -> str:
        return (self.lab.folder / f"{self.name}.log").read_text()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)


class Python(Application):
    """Unlike the others, this application has no namespace of its own."""

    def __init__(self, lab: Lab) -> None:
        jobs = jobs_in_several_namespaces("python")
        super().__init__(lab, "python", jobs, ["python-customer/report"], "default/remind")

    def pattern(self, job: str) -> str:
        return job if "/" in job else f"default/{job}"

    def start(self, tree: Tree, *, is_first: bool = False) -> None:
        env = tree.python_path | {"FIRST_START": "1" if is_first else ""}
        self.process = self.lab.start(self.name, sys.executable, PROGRAMS / "plain.py", *self.jobs, env=env)


class Driver(Application):
    """The conformance driver of a language. deploy/sdk/conformance/README.md has its protocol."""

    def __init__(self, lab: Lab, language: str) -> None:
        jobs = jobs_in_several_namespaces(language)
        super().__init__(lab, language, jobs, [f"{language}-customer/report"], f"{language}/remind")
        self._requests = 0

    def start(self, tree: Tree, *, is_first: bool = False) -> None:
        self.process = self.lab.start(self.name, *self._build(tree), stdin=subprocess.PIPE, bufsize=0)
        jobs = [{"name": name, "every": 2000} for name in self.jobs]
        self._call(op="open", app=self.name, namespace=self.name, tasks=[{"name": "remind"}], jobs=jobs, ttl=5000)
        if is_first:
            self._call(op="apply")
            self._call(op="put", task="remind", name=self.others[0], every=2000)
            self._call(op="later", task="remind", delay=86_400_000, key="order-1", payload={"order": 1})
        self._send(op="run")

    def _build(self, tree: Tree) -> list[str | Path]:
        if self.name == "typescript":
            return ["node", built_package(tree) / "dist/test/driver.js"]
        if self.name == "go":
            program = self.lab.folder / "go-driver"
            self.lab.run("go", "build", "-buildvcs=false", "-o", program, "./internal/driver", cwd=tree.sdk / "go")
            return [program]
        return [tree.rust_driver]

    def _send(self, **request: object) -> None:
        assert self.process.stdin
        self._requests += 1
        self.process.stdin.write(json.dumps({"id": self._requests, **request}).encode() + b"\n")

    def _call(self, **request: object) -> None:
        def responses() -> list[dict[str, object]]:
            lines = self.log().splitlines()
            messages = [json.loads(line) for line in lines if line.startswith("{") and line.endswith("}")]
            return [message for message in messages if message.get("id") == self._requests]

        self._send(**request)
        [response] = wait_for(f"the response of {self.name} to {request}", responses)
        assert "ok" in response, f"{self.name}: {request}: {response}"


class Celery(Application):
    def __init__(self, lab: Lab) -> None:
        super().__init__(lab, "celery", ["eu", "us", "asia", "africa"], ["celery/send-*"], "celery/celery.timers")

    def pattern(self, job: str) -> str:
        """The name of the schedule ends with the hash of the name that Celery generates."""
        return "celery/*-" + hashlib.sha256(f"shop.bill({job!r})".encode()).hexdigest()[:8]

    def start(self, tree: Tree, *, is_first: bool = False) -> None:
        command = (sys.executable, PROGRAMS / "beat.py")
        self.process = self.lab.start(self.name, *command, *self.jobs, env=tree.python_path)
        if is_first:
            wait_for("the task for Celery's timers", lambda: self.lab.get(f"/v1/schedules/{self.task}"))
            self.lab.run(*command, env=tree.python_path)


class NestJs(Application):
    def __init__(self, lab: Lab) -> None:
        super().__init__(lab, "nestjs", ["paused", "tick", "poll", "digest", "invoices"], [], None)

    def pattern(self, job: str) -> str:
        return f"nestjs/Jobs.{job}"

    def start(self, tree: Tree, *, is_first: bool = False) -> None:
        # Inside the package, the program finds both NestJS and this tree's SDK by their names.
        program = shutil.copy(PROGRAMS / "nest.mjs", built_package(tree) / "dist")
        self.process = self.lab.start(self.name, "node", program, *self.jobs)


def applications_of(languages: list[str], lab: Lab) -> list[Application]:
    applications = [("python", Python(lab)), ("python", Celery(lab)), ("typescript", NestJs(lab))]
    applications += [(language, Driver(lab, language)) for language in ("go", "typescript", "rust")]
    return [application for language, application in applications if language in languages]


def jobs_in_several_namespaces(application: str) -> list[str]:
    return ["paused", "tick", f"{application}-mail/digest", f"{application}-billing/invoices"]


def built_package(tree: Tree) -> Path:
    if not (tree.sdk / "typescript/dist").exists():
        subprocess.run(["npm", "run", "--silent", "build"], cwd=tree.sdk / "typescript", check=True)
    return tree.sdk / "typescript"
