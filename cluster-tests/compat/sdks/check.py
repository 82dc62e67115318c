"""Runs the black-box tests of each release against today's node and SDKs, and upgrades applications of each release.

cluster-tests/compat/run.sh unpacks and builds the releases, and then starts this script.
"""

import argparse
import os
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent

from suites import Conformance, Go, Python, Result, Suite, TypeScript
from trees import HERE, Tree, combine
from upgrade import upgrade_applications

EXPECTED = HERE.parent / "expected-differences.txt"
LANGUAGES = ["python", "go", "typescript", "rust"]
CHECKS = ["tests", "conformance", "applications"]


@dataclass(frozen=True)
class Difference:
    """A test of a release that must fail today."""

    version: int
    suite: str
    file: str
    test: str


def read_differences(languages: list[str]) -> set[Difference]:
    differences = set()
    for paragraph in EXPECTED.read_text().strip().split("\n\n"):
        for line in paragraph.splitlines():
            if line.startswith("#"):
                continue
            entry = re.fullmatch(r"([\d,]+) (python|go|typescript|conformance|commands)/(\S+) (.+)", line)
            if not entry or not paragraph.startswith("#"):
                sys.exit(f"{EXPECTED}: write a comment with the reason, and then `VERSIONS SUITE/FILE TEST`: {line}")
            versions, suite, file, test = entry.groups()
            names = [test.replace("LANGUAGE", language) for language in languages]
            differences |= {Difference(int(n), suite, file, name) for n in versions.split(",") for name in names}
    return differences


class Checker:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.today = Tree(options.tree, options.binary, options.rust_driver)
        self.differences = read_differences(options.languages)
        self.results: dict[str, list[Result]] = {}
        """The results of each test file by its fingerprint, for the releases that have the same file."""
        self.has_failed = False

    def check_release(self, version: int) -> None:
        cache, languages, checks = self.options.cache / f"v{version}", self.options.languages, self.options.checks
        built = cache / "target" / self.options.built
        binary = absolute(os.environ.get(f"RELEASED_BINARY_{version}") or built / "campanile")
        release = Tree(cache / "source", binary, built / "examples/driver")
        combined = combine(release, self.today, cache / "combined")
        kinds: list[type[Suite]] = [TypeScript, Python, Go] if "tests" in checks else []
        suites = [kind(version, release, combined, languages) for kind in kinds if kind.name in languages]
        # These tests mostly wait, whereas the conformance cases keep two cores busy.
        with ThreadPoolExecutor(2) as threads:
            list(threads.map(self.check_suite, suites))
        if "conformance" in checks:
            self.check_suite(Conformance(version, release, combined, languages))
        if "applications" in checks:
            for step, problems in upgrade_applications(version, release, combined, languages):
                self.report(f"{version} applications: {step}", problems)

    def check_suite(self, suite: Suite) -> None:
        version, start = suite.version, time.monotonic()
        fingerprints = {file: suite.fingerprint(file) for file in suite.files()}
        if not fingerprints:
            return
        new = [file for file, fingerprint in fingerprints.items() if fingerprint not in self.results]
        results = suite.run(new) if new else []
        for file, fingerprint in fingerprints.items():
            if file in new:
                self.results[fingerprint] = [result for result in results if result.file == file.name]
            else:
                results += self.results[fingerprint]

        listed = {(it.file, it.test) for it in self.differences if (it.version, it.suite) == (version, suite.name)}
        failed = {(result.file, result.test): result.output for result in results if result.outcome == "failed"}
        problems = [
            f"{version} {suite.name}/{file} {test}\n{indent(output.strip(), '    ')}"
            for (file, test), output in failed.items()
            if (file, test) not in listed
        ]
        problems += [
            f"{version} {suite.name}/{file} {test}\n    did not fail; remove it from {EXPECTED.name}"
            for file, test in sorted(listed - failed.keys())
        ]
        counts = Counter(result.outcome for result in results)
        self.report(
            f"{version} {suite.name}: {counts['passed']} passed, {len(listed & failed.keys())} expected differences, "
            f"{counts['white-box']} white-box tests excluded, {len(fingerprints) - len(new)} identical files not "
            f"run again, {time.monotonic() - start:.0f} s",
            problems,
        )

    def report(self, summary: str, problems: list[str]) -> None:
        if problems:
            self.has_failed = True
        lines = [f"{'FAILED' if problems else 'ok':6} {summary}", *(indent(problem, "  ") for problem in problems)]
        print("\n".join(lines), flush=True)


def absolute(path: str | Path) -> Path:
    return Path(path).resolve()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("versions", type=int, nargs="+", help="the format versions of the releases")
    parser.add_argument("--cache", type=absolute, required=True, help="the folder with the built releases")
    parser.add_argument("--built", default="debug", help="the output folder of their Cargo profile")
    parser.add_argument("--tree", type=absolute, required=True, help="today's source tree")
    parser.add_argument("--binary", type=absolute, required=True, help="today's binary")
    parser.add_argument("--rust-driver", type=absolute, required=True, help="today's conformance driver for Rust")
    parser.add_argument("--languages", nargs="+", choices=LANGUAGES, default=LANGUAGES)
    parser.add_argument("--checks", nargs="+", choices=CHECKS, default=CHECKS)
    options = parser.parse_args()
    checker = Checker(options)
    for version in options.versions:
        checker.check_release(version)
    if checker.has_failed:
        sys.exit("error: programs of a release behave differently today; see the lines after FAILED")


if __name__ == "__main__":
    main()
