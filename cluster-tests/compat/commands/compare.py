"""Runs scripts of everyday commands with the previous release's binary and with today's, and compares the results.

Each binary is both the node and the command line, and gets a new node for each script. After every command, the exit
codes and the stored schedules must be the same. cluster-tests/compat/run.sh builds the binaries and starts this script.
"""

import argparse
import fnmatch
import json
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent
from typing import Any

from scripts import SCRIPTS, Script, Step

WORK_FOLDER = tempfile.TemporaryDirectory(prefix="campanile-compat-")
EXPECTED = Path(__file__).resolve().parent.parent / "expected-differences.txt"
TIMEOUT_SECONDS = 60
VARYING_FIELDS = {"uid", "revision", "created_at", "updated_at", "status"}
MAPS = {"labels", "worker_labels", "env", "secret_env", "headers", "secret_headers", "payload"}
"""The fields whose keys the user chooses. A new key in them is a difference, whereas a new field elsewhere is not."""
ABSENT = "(absent)"


@dataclass(frozen=True)
class Outcome:
    exit_code: int
    errors: str
    schedules: dict[str, Any]
    """The definition and the state of each schedule after the command, by its full name."""


@dataclass(frozen=True)
class Node:
    binary: Path
    folder: Path
    url: str

    @property
    def environment(self) -> dict[str, str]:
        """Returns variables without the settings and contexts of the developer's own cluster."""
        return {"PATH": "/usr/bin:/bin", "HOME": str(self.folder), "TZ": "UTC", "CAMPANILE_ENDPOINT": self.url}

    def call(self, line: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.binary, *shlex.split(line)],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )

    def run(self, step: Step) -> Outcome:
        for name, text in step.files.items():
            (self.folder / name).write_text(text)
        result = self.call(step.line)
        return Outcome(result.returncode, result.stderr.strip(), self.schedules())

    def schedules(self, options: str = "") -> dict[str, Any]:
        listed = self.call(f"schedule ls -o jsonl {options}")
        if listed.returncode != 0:
            sys.exit(f"error: {self.binary} cannot list the schedules: {listed.stderr}")
        schedules = {}
        for line in listed.stdout.splitlines():
            stored = json.loads(line)
            schedule = {field: value for field, value in stored.items() if field not in VARYING_FIELDS}
            schedule["state"] = stored["status"]["state"]
            schedules[f"{stored['namespace']}/{stored['name']}"] = schedule
        return schedules


@contextmanager
def start_node(binary: Path, folder: Path) -> Iterator[Node]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    node = Node(binary, folder, f"http://{address}")
    log = node.folder / "node.log"
    with log.open("w") as output:
        command = [str(binary), "serve", "--dev", "--listen", address, "--data-dir", "data"]
        process = subprocess.Popen(command, cwd=folder, env=node.environment, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while node.call("health").returncode != 0:
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"error: the node of {binary} did not start:\n{log.read_text()}")
            time.sleep(0.05)
        yield node
    finally:
        process.kill()
        process.wait()


def run_script(binary: Path, script: Script) -> list[Outcome]:
    # An import records a hash of its file's path, so both binaries must work in the same folder.
    folder = Path(WORK_FOLDER.name) / script.name
    folder.mkdir()
    try:
        with start_node(binary, folder) as node:
            return [node.run(step) for step in script.steps]
    finally:
        shutil.rmtree(folder)


def changed_fields(old: Any, new: Any, pointer: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yields the JSON pointer and both values of each field that the release has and that differs today."""
    if isinstance(old, dict) and isinstance(new, dict):
        keys = set(old)
        if MAPS.intersection(pointer.split("/")):
            keys |= new.keys()
        for key in sorted(keys):
            yield from changed_fields(old.get(key, ABSENT), new.get(key, ABSENT), f"{pointer}/{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, item in enumerate(old):
            yield from changed_fields(item, new[index], f"{pointer}/{index}")
    elif old != new:
        yield pointer, old, new


def changed_schedules(old: Outcome, new: Outcome) -> Iterator[tuple[str, str]]:
    """Yields the name and the description of each difference between the stored schedules."""
    for name in sorted(old.schedules.keys() | new.schedules.keys()):
        if name not in new.schedules:
            yield f"{name} is missing", "only the release has this schedule"
        elif name not in old.schedules:
            yield f"{name} is new", "the release does not have this schedule"
        else:
            for pointer, before, after in changed_fields(old.schedules[name], new.schedules[name]):
                yield f"{name} {pointer}: {json.dumps(before)} -> {json.dumps(after)}", "the stored value differs"


def find_differences(script: Script, released: list[Outcome], today: list[Outcome]) -> dict[str, str]:
    """Returns the description of each difference by its name. One that lasts counts only for the step that made it."""
    differences = {}
    previous: set[tuple[str, str]] = set()
    for number, (step, old, new) in enumerate(zip(script.steps, released, today, strict=True), start=1):
        found = []
        if old.exit_code != new.exit_code:
            name = f"exits with {new.exit_code} instead of {old.exit_code}"
            found.append((name, f"release: {old.errors}\ntoday:   {new.errors}"))
        elif step.is_mistake != (old.exit_code != 0):
            # Two binaries that both reject a script would agree without testing anything.
            found.append((f"exits with {old.exit_code} in both", f"correct the script\n{old.errors}"))
        current = set(changed_schedules(old, new))
        found += sorted(current - previous)
        previous = current
        for name, description in found:
            differences[f"step {number}: {name}"] = f"campanile {step.line}\n{description}"
    return differences


def read_expected() -> set[str]:
    """Returns the patterns of the accepted differences."""
    expected = set()
    for paragraph in EXPECTED.read_text().strip().split("\n\n"):
        if not paragraph.startswith("#"):
            sys.exit(f"{EXPECTED}: write a comment with the reason before: {paragraph}")
        expected |= {line for line in paragraph.splitlines() if not line.startswith("#")}
    return expected


def executable(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"{text} is not a file")
    return Path(text).resolve()


def parse_binaries(description: str | None) -> tuple[Path, Path]:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("release", type=executable, help="the binary of the previous release")
    parser.add_argument("today", type=executable, help="today's binary")
    options = parser.parse_args()
    return options.release, options.today


def main() -> None:
    release, today = parse_binaries(__doc__)
    expected = read_expected()
    found: dict[str, str] = {}
    for script in SCRIPTS:
        differences = find_differences(script, run_script(release, script), run_script(today, script))
        found |= {f"{script.name} {name}": description for name, description in differences.items()}

    matches = {pattern: fnmatch.filter(found, pattern) for pattern in sorted(expected)}
    accepted = {name for names in matches.values() for name in names}
    problems = {name: description for name, description in found.items() if name not in accepted}
    problems |= {it: f"did not occur; remove it from {EXPECTED.name}" for it, names in matches.items() if not names}
    summary = f"{len(SCRIPTS)} scripts, {len(accepted)} expected differences"
    print(f"{'FAILED' if problems else 'ok':6} commands: {summary}")
    for name, description in problems.items():
        print(f"  {name}\n{indent(description, '      ')}")
    if problems:
        sys.exit(
            f"error: commands behave differently today; if the changelog has the step, add them to {EXPECTED.name}"
        )


if __name__ == "__main__":
    main()
