"""A generated Django project that runs twice on the same servers: with django-celery-beat, and with our scheduler."""

import gzip
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from celery_lab import LIMIT, CeleryLab, wait_for

from lab import Lab, Process, free_port

ADDITIONS = Path(__file__).parent / "django_project"
PERIOD = 3
"""Seconds between two times of the frequent entries."""


def generate_project(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    subprocess.run([sys.executable, "-m", "django", "startproject", "shop", folder], check=True)
    with (folder / "shop/settings.py").open("a") as settings:
        settings.write('INSTALLED_APPS += ["django_celery_beat", "django_celery_results"]\n')
        settings.write((ADDITIONS / "settings_of_team.py").read_text())
    shutil.copy(ADDITIONS / "celery_app.py", folder / "shop/celery.py")
    (folder / "shop/__init__.py").write_text("from .celery import app as celery_app\n")


class Postgres:
    """A server with its data in a temporary folder. It refuses to run as root."""

    def __init__(self, lab: Lab) -> None:
        programs = sorted(Path("/usr/lib/postgresql").glob("*/bin"))
        self._path = os.pathsep.join([*map(str, programs[-1:]), os.environ["PATH"]])
        self._lab, self.port = lab, free_port()
        self._data = lab.enter_context(tempfile.TemporaryDirectory())
        self._user = pwd.getpwnam("nobody").pw_uid if os.getuid() == 0 else None
        if self._user:
            os.chown(self._data, self._user, -1)
        assert self._run("initdb", "--no-sync", "--auth=trust", "--username=shop", "--encoding=UTF8").wait(LIMIT) == 0
        self.start()
        lab.callback(self.stop)

    def start(self) -> None:
        options = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off"]
        self._server = self._run("postgres", *(f"--{option}" for option in options))
        wait_for("PostgreSQL", lambda: self._run("pg_isready").wait(LIMIT) == 0)

    def stop(self) -> None:
        self._server.send_signal(signal.SIGINT)
        self._server.wait(LIMIT)

    def create(self, *arguments: str) -> None:
        assert self._run("createdb", *arguments).wait(LIMIT) == 0

    def query(self, database: str, statement: str) -> str:
        words = ["--host=127.0.0.1", f"--port={self.port}", "--username=shop", "--no-psqlrc", "-At", "-c", statement]
        return str(self._lab.run("psql", *words, database, env={"PATH": self._path})).strip()

    def _run(self, *command: str) -> Process:
        environment = {"PATH": self._path, "PGDATA": self._data, "PGPORT": str(self.port), "LC_ALL": "C"}
        environment |= {"PGHOST": "127.0.0.1", "PGUSER": "shop"}
        with (self._lab.folder / "postgres.log").open("ab") as log:
            return subprocess.Popen(command, cwd=self._data, env=environment, stdout=log, stderr=log, user=self._user)


class Sentry(ThreadingHTTPServer):
    """Receives envelopes, and keeps the project, the monitor and the status of each check-in."""

    def __init__(self, lab: Lab) -> None:
        super().__init__(("127.0.0.1", 0), _Envelopes)
        self.url = f"http://key@127.0.0.1:{self.server_port}"
        self.check_ins: set[tuple[str, str, str]] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()
        lab.callback(self.server_close)
        lab.callback(self.shutdown)


class _Envelopes(BaseHTTPRequestHandler):
    server: Sentry

    def do_POST(self) -> None:
        # The tests kill senders in the middle of a request.
        with suppress(OSError, EOFError):
            body = self.rfile.read(int(self.headers["content-length"]))
            for line in gzip.decompress(body).splitlines():
                if "monitor_slug" in (item := json.loads(line)):
                    self.server.check_ins.add((self.path.split("/")[2], item["monitor_slug"], item["status"]))
            self.send_response(200)
            self.end_headers()

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Disables the access log."""


@dataclass
class Side:
    """The processes of the project with one scheduler."""

    lab: CeleryLab
    number: str
    copies: int
    """The number of beats. Two of django-celery-beat would send each task twice."""
    variables: dict[str, str]
    beats: list[Process] = field(default_factory=list)
    worker: Process = field(init=False)

    def start(self, name: str, *words: str) -> Process:
        return self.lab.start(
            f"{name}-{self.number}", sys.executable, *words, env={"SIDE": self.number} | self.variables
        )

    def shell(self, program: str) -> Process:
        prelude = "import django; from shop.celery import app; django.setup(); from django_celery_beat.models import *"
        return self.start("shell", "-c", f"{prelude}\n{program}")

    def start_beat(self) -> None:
        self.beats.append(self.start("beat", "-m", "celery", "-A", "shop", "beat", "--loglevel=INFO"))

    def start_worker(self) -> None:
        options = ["--concurrency=2", "--loglevel=INFO", "--without-mingle", "--without-gossip"]
        self.worker = self.start("worker", "-m", "celery", "-A", "shop", "worker", *options)

    def runs(self, name: str) -> list[Any]:
        return self.lab.runs(f"{name}-{self.number}")


class Bed:
    """The servers, and both sides with their workers and beats."""

    def __init__(self, lab: CeleryLab, project: Path) -> None:
        generate_project(project)
        self.lab, self.postgres, self.sentry = lab, Postgres(lab), Sentry(lab)
        lab.env |= {"PGPORT": str(self.postgres.port), "SENTRY_URL": self.sentry.url, "PERIOD": str(PERIOD)}
        lab.env |= {"PYTHONPATH": str(project)}
        self.framework = Side(lab, "1", 1, {"SCHEDULER": "django_celery_beat.schedulers:DatabaseScheduler"})
        self.ours = Side(lab, "2", 2, {"SCHEDULER": "campanile.celery:Scheduler"})
        self.ours.variables["TASK_CLASS"] = "campanile.celery:TimerTask"
        self.sides = [self.framework, self.ours]

        self.postgres.create("shop1")
        program = f"""
from django.core.management import call_command
call_command("migrate")
interval = IntervalSchedule.objects.create(every={PERIOD}, period="seconds")
for name in ("admin", "edited"):
    PeriodicTask.objects.create(name=name, task="mark", args=f'["{{name}}"]', interval=interval)
"""
        assert self.framework.shell(program).wait(LIMIT) == 0
        self.postgres.create("--template=shop1", "shop2")
        for side in self.sides:
            side.start_worker()
            for _ in range(side.copies):
                side.start_beat()
