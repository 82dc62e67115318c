"""A reader of the manual: a directory with a development node, in which the code blocks of a page run as written.

The programs that the page names are stand-ins, which record their calls. That includes `sudo`, so a block cannot change
the machine.
"""

import json
import os
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy/tests"))
from lab import BINARY, Lab, Node, wait_for

TIMEOUT_SECONDS = 30
STAND_IN = """#!/bin/sh
name=${{0##*/}}
echo "$name${{*:+ $*}}" >> {home}/calls
echo "output of $name"
while [ -e {home}/hold/"$name" ]; do sleep 0.1; done
[ ! -e {home}/fail/"$name" ]
"""


def write_program(path, text):
    """Writes an executable from a child process.

    Another thread could fork while this process has the file open, and executing it would then fail with ETXTBSY.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["sh", "-c", 'cat > "$0" && chmod +x "$0"', path], input=text, text=True, check=True)


class Reader:
    """Runs the blocks of one recipe against its own node, and stops its processes at the end of a `with` block."""

    def __init__(self, blocks, programs):
        self.lab = Lab()
        self.home = self.lab.folder
        self.blocks = blocks
        self.unused = set(range(len(blocks)))
        self.workers = []
        self.lab.env = {"PATH": f"{self.home}/bin:{os.environ['PATH']}", "HOME": str(self.home), "TZ": "UTC"}
        for folder in ["hold", "fail"]:
            (self.home / folder).mkdir()
        (self.home / "calls").touch()
        write_program(self.home / "stand-in", STAND_IN.format(home=shlex.quote(str(self.home))))
        (self.home / "bin").mkdir()
        (self.home / "bin/campanile").symlink_to(BINARY)
        for program in programs:
            (self.home / "bin" / program).symlink_to(self.home / "stand-in")
        self.node = Node(self.lab, "--dev", "--worker")
        self.lab.env["CAMPANILE_ENDPOINT"] = self.node.url

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for held in (self.home / "hold").iterdir():
            held.unlink()
        # The workers come first, because they need the node for their last reports.
        for process in [*self.workers, self.node.process]:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(TIMEOUT_SECONDS)
        self.lab.close()

    def start_worker(self, name, line):
        self.workers.append(self.lab.start(name, *shlex.split(line), "--name", name, start_new_session=False))
        wait_for(f"the worker {name}", lambda: self.worker(name))
        return self.workers[-1]

    def block(self, index, replace=None):
        """Returns a code block of the recipe. `replace` adapts what a test cannot have, such as a long duration."""
        self.unused.discard(index)
        text = self.blocks[index]
        for old, new in (replace or {}).items():
            assert old in text, f"the block no longer contains {old!r}"
            text = text.replace(old, new)
        return text

    def run(self, index, replace=None, **options):
        return self.shell(self.block(index, replace), **options)

    def save(self, index, name):
        (self.home / name).write_text(self.block(index))

    def shell(self, script, exit_code=0, env=None):
        """Runs a script until its first error, and returns its standard output."""
        result = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=self.home,
            env=self.lab.env | (env or {}),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_SECONDS,
        )
        assert result.returncode == exit_code, f"{script}\nexited with {result.returncode}: {result.stderr}"
        return result.stdout

    def get(self, command):
        return json.loads(self.shell(f"campanile {command} -o json"))

    def items(self, command):
        return [json.loads(line) for line in self.shell(f"campanile {command} -o jsonl").splitlines()]

    def worker(self, name):
        return next((worker for worker in self.items("worker ls") if worker["name"] == name), None)

    def firings(self, schedule, state=None):
        firings = self.items(f"firing ls --schedule {schedule}")
        return [firing for firing in firings if state in (None, firing["state"])]

    def wait_for_firings(self, schedule, state, count=1):
        """Waits until a schedule has that many firings in a state, and returns them, newest first."""

        def enough():
            firings = self.firings(schedule, state)
            return firings if len(firings) >= count else None

        return wait_for(f"{count} {state} firings of {schedule}", enough)

    def trigger(self, schedule, count=1):
        self.shell(f"campanile schedule trigger {schedule}\n" * count)

    def run_now(self, schedule, exit_code=0):
        self.shell(f"campanile schedule trigger {schedule} --wait", exit_code)

    def calls(self):
        return (self.home / "calls").read_text().splitlines()

    def wait_for_call(self, call):
        wait_for(f"the call {call}", lambda: call in self.calls())

    def hold(self, program):
        """Keeps a stand-in running until it is released."""
        (self.home / "hold" / program).touch()

    def release(self, program):
        (self.home / "hold" / program).unlink()

    def fail(self, program):
        """Makes a stand-in exit with 1."""
        (self.home / "fail" / program).touch()
