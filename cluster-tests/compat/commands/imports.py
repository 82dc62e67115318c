"""Imports random histories of crontabs with the previous release's binary and with today's.

Wherever the release exits with 0 and stores the right jobs, today's binary must too.
"""

import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from compare import TIMEOUT_SECONDS, Node, parse_binaries, start_node

HISTORIES = 120
PROGRAMS = ["backup", "rotate", "vacuum", "report", "sync", "purge", "renew", "digest", "probe", "mirror"]
COMMON = 3
"""The number of programs that both crontabs can have."""


@dataclass(frozen=True)
class Line:
    program: str
    hour: int
    keep: int = 7

    def __str__(self) -> str:
        return f"0 {self.hour} * * * /opt/{self.program} --keep {self.keep}"


@dataclass(frozen=True)
class Import:
    crontab: int
    place: str
    """`same`, `moved` or `piped`."""
    lines: list[Line]
    must_run: frozenset[str]
    """The lines of all crontabs."""
    may_run: frozenset[str]
    """The lines that were removed. An import deletes nothing."""


def history(rng: random.Random) -> Iterator[Import]:
    place, count = rng.choice(["same", "moved", "piped"]), rng.choice([1, 1, 2])
    crontabs: dict[int, list[Line]] = {}
    unused = [PROGRAMS[COMMON + number :: count] for number in range(count)]
    removed: set[str] = set()
    for _ in range(2 + 2 * count):
        own = rng.randrange(count)
        if own not in crontabs:
            common = rng.sample(PROGRAMS[:COMMON], rng.randint(0, COMMON))
            crontabs[own] = [Line(unused[own].pop(), 1), *(Line(program, 2) for program in common)]
        else:
            lines = crontabs[own]
            for edit in rng.sample(["times", "command", "added", "removed"], rng.randint(1, 2)):
                at = rng.randrange(len(lines))
                if edit == "times":
                    lines[at] = replace(lines[at], hour=lines[at].hour + 1 + 5 * own)
                elif edit == "command":
                    lines[at] = replace(lines[at], keep=lines[at].keep + 1 + 10 * own)
                elif edit == "added" and unused[own]:
                    lines.append(Line(unused[own].pop(), 3))
                elif edit == "removed" and at > 0:
                    removed.add(str(lines.pop(at)))
        for lines in crontabs.values():
            lines[:] = [replace(line, hour=line.hour % 24) for line in lines]
        must_run = frozenset(str(line) for lines in crontabs.values() for line in lines)
        yield Import(own, place, list(crontabs[own]), must_run, frozenset(removed))


def run(node: Node, namespace: str, steps: list[Import]) -> Iterator[tuple[int, list[str]]]:
    """Yields the exit code of each import, and the lines that are stored after it."""
    for number, step in enumerate(steps):
        path = node.folder / f"{namespace}-{step.crontab}-{number if step.place == 'moved' else 0}"
        text = "".join(f"{line}\n" for line in step.lines)
        path.write_text(text)
        file = "-" if step.place == "piped" else str(path)
        result = subprocess.run(
            [node.binary, "import", "crontab", file, "--tz", "UTC", "-n", namespace, "--apply"],
            env=node.environment,
            input=text,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        stored = node.schedules(f"-n {namespace}").values()
        yield result.returncode, sorted(f"{it['specs'][0]['cron']} {it['target']['command']['run']}" for it in stored)


def is_right(step: Import, code: int, stored: list[str]) -> bool:
    return code == 0 and step.must_run <= set(stored) <= step.must_run | step.may_run


def compare(released: Node, today: Node, seed: int) -> tuple[int, list[str]]:
    """Returns the number of imports that are right with both binaries, and the failures."""
    right = 0
    failures = []
    for number in range(seed, seed + HISTORIES):
        steps = list(history(random.Random(number)))
        outcomes = zip(steps, run(released, f"n{number}", steps), run(today, f"n{number}", steps), strict=True)
        for index, (step, old, new) in enumerate(outcomes):
            if not is_right(step, *old):
                break
            if not is_right(step, *new):
                files = [(it.crontab, [str(line) for line in it.lines]) for it in steps[: index + 1]]
                failures.append(f"history {number}, {step.place}: {files}\n    release: {old}\n    today: {new}")
                break
            right += 1
    return right, failures


def main() -> None:
    released_binary, todays_binary = parse_binaries(__doc__)
    seed = int(os.environ.get("SEED_BASE", "0"))
    with (
        tempfile.TemporaryDirectory() as one,
        tempfile.TemporaryDirectory() as other,
        start_node(released_binary, Path(one)) as released,
        start_node(todays_binary, Path(other)) as today,
    ):
        right, failures = compare(released, today, seed)
    print(f"{'FAILED' if failures else 'ok':6} imports: {HISTORIES} histories, {right} right imports, SEED_BASE={seed}")
    for failure in failures:
        print(f"  {failure}")
    if failures:
        sys.exit("error: an import of the release behaves differently today; see the lines after FAILED")


if __name__ == "__main__":
    main()
