"""Runs the Django and Flask projects of the guide, with its own code, PostgreSQL, gunicorn, uWSGI and the wheel."""

import json
import re
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from celery_lab import LIMIT, wait_for
from django_bed import Postgres

from campanile import Client
from lab import ROOT, TOKEN, Lab, Process, free_port

TIMERS = 1000
DOWNTIME = 5.0
"""Seconds without a database."""
MAX_FAILED_ATTEMPTS = 30
"""Three for each slot. A worker that does not wait for the database fails hundreds of attempts."""

ASYNC_JOBS = """

@app.task
async def remind_async(job: Job) -> None:
    await Order.objects.filter(pk=job.payload["order"]).aupdate(is_reminded=True)
"""
ASYNC_TEST = """
    def test_an_async_job_shares_the_transaction(self):
        order = Order.objects.create()
        with InMemory(app) as cluster:
            self.assertEqual(cluster.run("remind_async", {"order": order.pk}).outcome, "succeeded")
        self.assertTrue(Order.objects.get().is_reminded)
"""
POOL = """
DATABASES["default"]["OPTIONS"] = {"pool": {"min_size": 1, "max_size": 1, "timeout": 1}}
"""
POOL_JOBS = """
import os

@app.task(retry={"max_attempts": 1})
def hold(job: Job) -> None:
    Order.objects.count()
    open("held", "w").close()
    while os.path.exists("held") and not job.cancelled.wait(0.1):
        pass
"""
USE_AT_IMPORT = """
from orders.jobs import remind
remind.later("1h", key="at-import")
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder into which the wheel is installed."""
    with Lab(tmp_path_factory.mktemp("wheel")) as lab:
        lab.run(sys.executable, "-m", "pip", "wheel", "--no-deps", ROOT / "deploy/sdk/python")
        lab.run(sys.executable, "-m", "pip", "install", "--target=site", *lab.folder.glob("*.whl"))
        return lab.folder / "site"


def order(port: int) -> int:
    with closing(HTTPConnection("127.0.0.1", port, timeout=LIMIT)) as connection:
        connection.request("POST", "/orders")
        return int(json.load(connection.getresponse())["order"])


class Project:
    """A folder for a project, with a node and a database."""

    def __init__(self, lab: Lab, installed: Path) -> None:
        self.lab = lab
        self.postgres = Postgres(lab)
        self.postgres.create("shop")
        lab.start_node()
        self.client = Client([lab.url], TOKEN)
        lab.env |= {"PGHOST": "127.0.0.1", "PGPORT": str(self.postgres.port), "PGUSER": "shop"}
        lab.env["PYTHONPATH"] = str(installed)
        lab.env.pop("DJANGO_SETTINGS_MODULE", None)
        assert self.python("-c", "import campanile; print(campanile.__file__)").startswith(str(installed))

    def python(self, *arguments: str) -> str:
        return str(self.lab.run(sys.executable, *arguments))

    def copy_from_guide(self, *names: str) -> None:
        guide = (ROOT / "docs/guides/django-flask.md").read_text()
        files = dict(re.findall(r"```python\n# (\S+\.py)\n(.*?)```", guide, re.DOTALL))
        for name in names:
            self.lab.write(name, self.read(name) + files[name] if name.endswith("settings.py") else files[name])

    def create_django_project(self) -> None:
        self.python("-m", "django", "startproject", "shop", ".")
        self.python("manage.py", "startapp", "orders")
        self.copy_from_guide("shop/settings.py", "shop/urls.py")
        self.copy_from_guide("orders/models.py", "orders/jobs.py", "orders/views.py", "orders/tests.py")
        self.python("manage.py", "makemigrations", "orders")
        self.python("manage.py", "migrate")

    def append(self, name: str, text: str) -> None:
        self.lab.write(name, self.read(name) + text)

    def read(self, name: str) -> str:
        return (self.lab.folder / name).read_text()

    def sql(self, statement: str) -> str:
        return self.postgres.query("shop", statement)

    def order_through_gunicorn(self, module: str) -> None:
        port = free_port()
        options = ["--workers=2", "--preload", f"--bind=127.0.0.1:{port}", "--no-control-socket"]
        self.lab.start("gunicorn", sys.executable, "-m", "gunicorn", module, *options)
        key = f"order-{wait_for('an order', lambda: order(port))}"
        assert key in self.lab.campanile("timer", "ls", "remind")

    def restart_during_backlog(self, table: str, tasks: list[str], *worker: str) -> Process:
        """Makes the timers due, starts the worker, and restarts the database while the worker is busy."""
        self.sql(f"TRUNCATE {table}; INSERT INTO {table} SELECT generate_series(1, {TIMERS}), false, false")
        # Each query takes 50 ms, so that the restart interrupts the backlog also on a fast machine.
        self.sql(
            "CREATE FUNCTION slow() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(.05); RETURN NEW; END' LANGUAGE plpgsql;"
            f"CREATE TRIGGER slow BEFORE UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION slow()"
        )
        for first, task in enumerate(tasks, 1):
            orders = range(first, TIMERS + 1, len(tasks))
            timers = [{"key": f"order-{order}", "delay": "0s", "payload": {"order": order}} for order in orders]
            self.client.request("POST", f"/v1/schedules/default/{task}/timers", {"set": timers})

        def reminded() -> int:
            return int(self.sql(f"SELECT count(*) FROM {table} WHERE is_reminded"))

        def dead_letters() -> list[object]:
            return list(self.client.request("GET", "/v1/dead_letters")["items"])

        process = self.lab.start("worker", sys.executable, *worker)
        wait_for("the first reminders", lambda: reminded() >= 20)
        self.postgres.stop()
        time.sleep(DOWNTIME)
        self.postgres.start()
        wait_for("the end of the backlog", lambda: dead_letters() or reminded() == TIMERS)
        failed = self.read("worker.log").count(": the job raised ")
        print(f"{failed} failed attempts")
        assert dead_letters() == []
        assert 0 < failed <= MAX_FAILED_ATTEMPTS
        return process


@pytest.fixture
def project(installed: Path) -> Iterator[Project]:
    with Lab() as lab:
        yield Project(lab, installed)


def test_django_loses_no_timer_in_a_restart_of_the_database(project: Project) -> None:
    project.create_django_project()
    project.append("orders/jobs.py", ASYNC_JOBS)
    project.append("orders/tests.py", ASYNC_TEST)
    project.python("manage.py", "test")
    project.order_through_gunicorn("shop.wsgi")
    assert "created default/clearsessions" in project.python("manage.py", "campanile", "apply", "--dry-run")

    command = ["manage.py", "campanile", "run"]
    worker = project.restart_during_backlog("orders_order", ["remind", "remind_async"], *command)
    project.lab.campanile("schedule", "trigger", "clearsessions", "--wait")
    count_connections = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop' AND pid <> pg_backend_pid()"
    wait_for("an idle worker without connections", lambda: project.sql(count_connections) == "0")
    worker.terminate()
    assert worker.wait(LIMIT) == 0


def test_the_workers_of_uwsgi_set_timers_after_their_master_has(project: Project) -> None:
    project.create_django_project()
    project.append("shop/wsgi.py", USE_AT_IMPORT)
    port = free_port()
    options = ["--master", "--processes=4", "--module=shop.wsgi", f"--http-socket=127.0.0.1:{port}"]
    project.lab.start("uwsgi", Path(sys.executable).with_name("pyuwsgi"), *options)
    wait_for("the workers", lambda: "spawned uWSGI worker 4" in project.read("uwsgi.log"))
    with ThreadPoolExecutor(8) as threads:
        keys = {f"order-{number}" for number in threads.map(order, [port] * 16)}
    timers = project.client.request("GET", "/v1/schedules/default/remind/timers")["items"]
    assert {timer["key"] for timer in timers} == {"at-import", *keys}


def test_a_timer_that_is_lost_in_production_is_logged(project: Project) -> None:
    project.create_django_project()
    project.append("shop/settings.py", 'DEBUG, ALLOWED_HOSTS = False, ["*"]\nCAMPANILE["REQUEST_TIMEOUT"] = 1\n')
    project.lab.node.kill()
    port = free_port()
    options = [f"--bind=127.0.0.1:{port}", "--no-control-socket"]
    project.lab.start("gunicorn", sys.executable, "-m", "gunicorn", "shop.wsgi", *options)
    number = wait_for("an order", lambda: order(port))
    assert f"setting the timer 'order-{number}' has failed: UnavailableError" in project.read("gunicorn.log")


def test_a_full_pool_is_no_outage_but_a_stopped_database_is(project: Project) -> None:
    project.create_django_project()
    project.append("shop/settings.py", POOL)
    project.append("orders/jobs.py", POOL_JOBS)
    project.lab.start("worker", sys.executable, "manage.py", "campanile", "run")

    def trigger() -> str:
        firing = project.client.request("POST", "/v1/schedules/default/hold/trigger", {"overlap": "allow"})
        return f"/v1/firings/{firing['id']}"

    def wait_until_failed(firing: str) -> None:
        wait_for("the failure", lambda: project.client.request("GET", firing)["state"] == "failed")

    wait_for("the first job", trigger)
    wait_for("a full pool", (project.lab.folder / "held").exists)
    wait_until_failed(trigger())
    assert "has at most 1 connections for 10 concurrent jobs" in project.read("worker.log")
    assert "PoolTimeout: couldn't get a connection" in project.read("worker.log")
    assert "is unavailable" not in project.read("worker.log")

    project.postgres.stop()
    firing = trigger()
    wait_for("the warning", lambda: "the database 'default' is unavailable" in project.read("worker.log"))
    project.postgres.start()
    wait_until_failed(firing)


def test_flask_loses_no_timer_in_a_restart_of_the_database(project: Project) -> None:
    project.copy_from_guide("shop.py", "test_shop.py")
    project.python("-m", "pytest")
    project.python("-m", "flask", "--app", "shop", "create-tables")
    project.order_through_gunicorn("shop:app")

    worker = project.restart_during_backlog("orders", ["remind"], "-m", "flask", "--app", "shop", "run-jobs")
    project.lab.campanile("schedule", "trigger", "count_orders", "--wait")
    assert f"{TIMERS} orders" in project.lab.campanile("logs", "count_orders")
    worker.terminate()
    assert worker.wait(LIMIT) == 0
