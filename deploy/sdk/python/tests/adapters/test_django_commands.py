"""Management commands as jobs, in a small project with a real node."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from celery_lab import LIMIT, wait_for

from campanile import Client
from lab import TOKEN, Lab

SETTINGS = """
INSTALLED_APPS = ["campanile.django", "orders"]
CAMPANILE = {"NAME": "shop"}
TIME_ZONE = "America/New_York"
DATABASES = {"default": {}, "unused": {"ENGINE": "driver_that_is_not_installed"}}
"""
COMMAND = """
import io, logging, multiprocessing, os, subprocess, sys, threading
from django.core.management import BaseCommand, CommandError, call_command
from orders import jobs

class Command(BaseCommand):
    def add_arguments(self, parser):
        parser.add_argument("code")

    def handle(self, code, **options):
        return exec(code, {**globals(), "self": self})
"""
EXPORT = """
import argparse, pathlib
from django.core.management import BaseCommand

class Touch(argparse.Action):
    def __call__(self, parser, namespace, value, option=None):
        pathlib.Path(value).write_text("")

shared = argparse.ArgumentParser(add_help=False)
shared.add_argument("--output", type=argparse.FileType("w"), default="report.csv")

class Command(BaseCommand):
    def create_parser(self, *names):
        return super().create_parser(*names, parents=[shared], fromfile_prefix_chars="@")

    def add_arguments(self, parser):
        either = parser.add_mutually_exclusive_group()
        either.add_argument("--input", type=argparse.FileType("r"))
        either.add_argument("--touch", action=Touch)
        parser.add_argument("--days", type=int, choices=[1, 7])
        parser.add_argument("--level", type=lambda text: len(text), choices=[3])
        part = parser.add_subparsers().add_parser("part")
        part.add_argument("file", type=lambda name: open(name, "w"))

    def handle(self, output, **options):
        output.write("new")
"""
RARE = "0 0 29 2 *"
PRINTS = """
print("plain"); print("error", file=sys.stderr); sys.stdout.buffer.write("bytés\\n".encode())
self.stdout.write(self.style.SUCCESS("out")); self.stderr.write("err")
thread = threading.Thread(target=self.stdout.write, args=["thread"]); thread.start(); thread.join()
call_command("evaluate", "self.stdout.write('nested')"); logging.getLogger("shop").warning("logged")
subprocess.run(["echo", "child"], stdout=sys.stdout, check=True)
"""
ENDS = {
    "prints": (PRINTS, "succeeded", "plain\nerror\nbytés\nout\nerr\nthread\nnested\nWARNING shop: logged\n", ""),
    "with": ("with sys.stdout as out, sys.stderr: out.write('a')\nprint('b')", "succeeded", "ab\n", ""),
    "type": ("print(isinstance(sys.stdout, io.TextIOWrapper))", "succeeded", "True\n", ""),
    "pool": ("with multiprocessing.Pool(2) as pool: print(pool.map(abs, [-1]))", "succeeded", "[1]\n", ""),
    "fork": ("if not (pid := os.fork()): sys.exit(3)\nprint(os.waitpid(pid, 0)[1] >> 8)", "succeeded", "3\n", ""),
    "exit": ("sys.exit()", "succeeded", "", ""),
    "exit-0": ("sys.exit(0)", "succeeded", "", ""),
    "exit-3": ("print('so far'); sys.exit(3)", "failed", "so far\n", "exit code 3"),
    "exit-text": ("sys.exit('no login')", "failed", "no login\n", "exit code 1: no login"),
    "error": ("raise CommandError('x', returncode=4)", "failed", "CommandError: x\n", "exit code 4: CommandError: x"),
    "error-0": ("raise CommandError('idle', returncode=0)", "succeeded", "CommandError: idle\n", ""),
}
JOBS = f"""
import threading
together = threading.Barrier(3, timeout={LIMIT})
for name, (code, *_) in {ENDS!r}.items():
    app.command("evaluate", code, name=name, cron={RARE!r})
for name in "ab":
    code = f"jobs.together.wait(); print({{name!r}}); jobs.together.wait()"
    app.command("evaluate", code, name=name, cron={RARE!r}, time_zone="Asia/Tokyo")
app.job(cron={RARE!r}, name="function")(lambda: [together.wait(), print("terminal"), together.wait()] and None)
app.command("evaluate", "1 / 0", cron={RARE!r})
app.command("export", cron={RARE!r})
code = "child = multiprocessing.Process(target=print, args=['forked']); child.start(); child.join()"
app.command("evaluate", code, name="child", cron={RARE!r})
codes = iter([75, 0])
app.command("evaluate", "sys.exit(next(jobs.codes))", name="busy", cron={RARE!r})
app.command("evaluate", "sys.exit(2)", name="again", every="1000d", retry={{"max_attempts": 2, "initial": "1s"}})
"""


def write_project(lab: Lab, jobs: str) -> None:
    lab.env.pop("DJANGO_SETTINGS_MODULE", None)
    lab.write("settings.py", SETTINGS)
    lab.write("orders/management/commands/evaluate.py", COMMAND)
    lab.write("orders/management/commands/export.py", EXPORT)
    lab.write("orders/jobs.py", f"from campanile.django import app\n{jobs}")


def manage(*words: str) -> list[str]:
    return [sys.executable, "-u", "-m", "django", "campanile", *words, "--settings=settings"]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with Lab() as lab:
        lab.start_node()
        write_project(lab, JOBS)
        worker = lab.start("worker", *manage("run", "-v", "2", "--traceback", "--skip-checks"))
        wait_for("the jobs", lambda: request(lab, "GET", "schedules/default/again"))
        yield lab
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(LIMIT) == 0


def request(lab: Lab, method: str, path: str) -> Any:
    return Client([lab.url], TOKEN).request(method, f"/v1/{path}", {} if method == "POST" else None)


def run(lab: Lab, *names: str) -> list[Any]:
    """Runs jobs at the same time, and returns their firings when they have ended."""
    paths = [f"firings/{request(lab, 'POST', f'schedules/default/{name}/trigger')['id']}" for name in names]
    wait_for("the end", lambda: all(request(lab, "GET", path)["state"] in ("succeeded", "failed") for path in paths))
    return [request(lab, "GET", path) for path in paths]


@pytest.mark.parametrize("name", ENDS)
def test_a_command_runs_once_and_ends_as_under_cron(lab: Lab, name: str) -> None:
    [firing] = run(lab, name)
    [attempt] = firing["attempts"]
    assert (firing["state"], attempt["output"] or "", attempt["error"] or "") == ENDS[name][1:]


def test_an_exception_fails_the_run_with_its_traceback(lab: Lab) -> None:
    [firing] = run(lab, "evaluate")
    assert (firing["state"], len(firing["attempts"])) == ("failed", 1)
    assert "ZeroDivisionError" in firing["attempts"][0]["output"]


def test_a_command_with_retry_runs_again(lab: Lab) -> None:
    assert [attempt["error"] for attempt in run(lab, "again")[0]["attempts"]] == ["exit code 2"] * 2
    assert "attempt 2: the command has failed with exit code 2" in (lab.folder / "worker.log").read_text()


def test_a_command_that_exits_with_75_runs_again(lab: Lab) -> None:
    [firing] = run(lab, "busy")
    assert (firing["state"], [it["error"] or "" for it in firing["attempts"]]) == ("succeeded", ["exit code 75", ""])


def test_concurrent_jobs_keep_their_output_apart(lab: Lab) -> None:
    outputs = [firing["attempts"][0]["output"] or "" for firing in run(lab, "a", "b", "function")]
    assert outputs == ["a\n", "b\n", ""]
    assert "terminal\n" in (lab.folder / "worker.log").read_text()


def test_a_forked_child_prints_to_the_output_of_the_worker(lab: Lab) -> None:
    assert run(lab, "child")[0]["state"] == "succeeded"
    assert "forked\n" in (lab.folder / "worker.log").read_text()


def test_the_file_of_an_argument_is_opened_by_the_run(lab: Lab) -> None:
    assert not (lab.folder / "report.csv").exists()
    assert run(lab, "export")[0]["state"] == "succeeded"
    assert (lab.folder / "report.csv").read_text() == "new"


def test_a_dry_run_neither_changes_nor_needs_the_files_of_arguments(lab: Lab) -> None:
    lines = [
        "",
        "--output report.csv",
        "--touch report.csv",
        "part report.csv",
        "--input later",
        "@later",
        "--level low",
    ]
    jobs = [f"app.command('export', *{line.split()}, name='e{at}', cron={RARE!r})" for at, line in enumerate(lines)]
    with Lab() as other:
        other.env = dict(lab.env)
        write_project(other, "\n".join(jobs))
        report = other.write("report.csv", "old")
        other.run(*manage("apply", "--dry-run"), timeout=LIMIT)
        assert report.read_text() == "old"


def test_a_command_has_the_cron_preset_and_the_time_zone_of_django(lab: Lab) -> None:
    command, other, function = (request(lab, "GET", f"schedules/default/{it}") for it in ("exit", "a", "function"))
    assert [it["specs"][0]["time_zone"] for it in (command, other, function)] == [
        "America/New_York",
        "Asia/Tokyo",
        "UTC",
    ]
    assert (command["delivery"], function["delivery"]) == ("at_most_once", "at_least_once")
    assert (command["catch_up"]["mode"], command["catch_up"]["in_queue"]) == ("latest", True)
    assert command["description"] == "manage.py evaluate 'sys.exit()'"


@pytest.mark.parametrize(
    ("action", "arguments", "error"),
    [
        ("run", ["'evalute'"], "CommandError: cannot schedule `manage.py evalute`: there is no such command; write 'e"),
        ("work", ["'evaluate'"], "the following arguments are required: code; see `manage.py help evaluate`"),
        ("apply", ["'evaluate', 1, '--dyas=3'"], "unrecognized arguments: --dyas=3"),
        ("apply", ["'export', '--days=x'"], "invalid int value: 'x'"),
        ("apply", ["'export', '--days=2'"], "invalid choice"),
        ("apply", ["'export', '--input=a', '--touch=b'"], "not allowed with argument --input"),
        ("apply", ["'export', 'part'"], "the following arguments are required: file"),
        ("apply", ["'evaluate', '--help'"], "remove --help"),
        ("apply", ["'evaluate', 1, '--settings=other'"], "move --settings and --pythonpath to the worker"),
        ("apply", ["'evaluate 1'"], "pass each word separately"),
        ("apply", ["'evaluate', [1]"], "unpack it"),
        ("apply", ["'evaluate', 1, days=3"], 'as a word, such as "--days=…"'),
        ("apply", ["'evaluate', 1", "'evaluate', 2"], 'give `manage.py evaluate 2` another one with name="…"'),
    ],
)
def test_a_mistake_stops_the_start(lab: Lab, action: str, arguments: list[str], error: str) -> None:
    with Lab() as other:
        other.env = dict(lab.env)
        write_project(other, "\n".join(f"app.command({words}, cron={RARE!r})" for words in arguments))
        with pytest.raises(subprocess.CalledProcessError) as raised:
            other.run(*manage(action), timeout=LIMIT)
    assert error in raised.value.stderr


@pytest.mark.parametrize("words", [["--traceback", "apply"], ["apply", "--traceback"]])
def test_an_option_of_django_counts_before_and_after_the_action(lab: Lab, words: list[str]) -> None:
    with Lab() as other:
        other.env = dict(lab.env)
        write_project(other, "")
        with pytest.raises(subprocess.CalledProcessError) as raised:
            other.run(*manage(*words))
    assert "Traceback" in raised.value.stderr
