"""Finds and runs the black-box tests of a release, in a tree that has today's SDKs."""

import hashlib
import json
import re
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

from black_box import WHITE_BOX
from trees import HERE, Tree, build_typescript

TIME_LIMIT = ("timeout", "--verbose", "--foreground", "--signal=INT", "--kill-after=30", "1200")
"""Interrupts a test runner that hangs. It stays in our process group, so that Ctrl-C reaches it too."""
WHOLE_FILE = "(whole file)"


@dataclass(frozen=True)
class Result:
    file: str
    test: str
    outcome: Literal["passed", "failed", "white-box"]
    output: str = ""


class Suite(ABC):
    name: str
    """The folder in `deploy/sdk`."""
    test_pattern: str
    support_patterns: tuple[str, ...]

    def __init__(self, version: int, release: Tree, combined: Tree, languages: list[str]) -> None:
        self.version, self.release, self.combined, self.languages = version, release, combined, languages
        self.folder = combined.sdk / self.name

    @abstractmethod
    def run(self, files: list[Path]) -> list[Result]: ...

    def files(self) -> list[Path]:
        return sorted(self.folder.glob(self.test_pattern))

    def fingerprint(self, file: Path) -> str:
        """Hashes a test file with the support files, and with the test files and pages that it refers to."""
        tests = set(self.folder.glob(self.test_pattern))
        used = {path for pattern in self.support_patterns for path in self.folder.glob(pattern)} - tests | {file}
        others = tests | {self.folder / "README.md", self.combined.root / "docs/guides/sdks.md"}
        while True:
            text = "\0".join(path.read_text() for path in sorted(used) if path.suffix != ".md")
            words = set(re.findall(r"\w+", text))
            if not (found := {path for path in others - used if words & self.exported_names(path)}):
                break
            used |= found
        return hashlib.sha256(repr([file.name, *map(Path.read_text, sorted(used))]).encode()).hexdigest()

    def exported_names(self, file: Path) -> set[str]:
        """Returns the words with which another file can refer to this one."""
        return {file.stem}

    def execute(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*TIME_LIMIT, *command],
            cwd=self.folder,
            env=self.combined.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
        )

    def run_with_junit(self, command: list[str], report_flag: str, files: list[Path]) -> list[Result]:
        """A test that skips itself counts as failed, because it has shown nothing."""
        with tempfile.NamedTemporaryFile("r") as report:
            process = self.execute(*command, f"{report_flag}={report.name}", *files)
            text = re.sub(r"[\x00-\x08\x0b-\x1f]", "", report.read())
        results = []
        for case in ElementTree.fromstring(text).iter("testcase") if "</testsuites>" in text else []:
            file, test = Path(case.get("file", files[0])).name.replace(".js", ".ts"), case.attrib["name"]
            problems = [child for child in case if child.tag in ("failure", "error", "skipped")]
            if problems and problems[0].get("message") == WHITE_BOX:
                results.append(Result(file, test, "white-box"))
            else:
                results.append(Result(file, test, "failed" if problems else "passed", "".join(case.itertext())))
        return results + runner_failures(process, results, files)

    def pytest(self, files: list[Path], *flags: str) -> list[Result]:
        # The folder of this file has the plugin.
        main = f"import sys, pytest; sys.path.append({str(HERE)!r}); sys.exit(pytest.main())"
        flags += ("--verbose", "--tb=short", "--continue-on-collection-errors", "--override-ini=junit_family=xunit1")
        return self.run_with_junit([sys.executable, "-B", "-c", main, *flags], "--junit-xml", files)


class Python(Suite):
    name, test_pattern, support_patterns = "python", "tests/**/test_*.py", ("tests/**/*.py", "../../tests/lab.py")

    def files(self) -> list[Path]:
        """Leaves out the fault tests of the Celery adapter, which need Redis and take minutes."""
        return [file for file in super().files() if not re.search("redis-server|celery_lab", file.read_text())]

    def run(self, files: list[Path]) -> list[Result]:
        flags = ["-p", "black_box", f"--released-source={self.release.sdk / 'python/src'}"]
        if self.version == 4:
            # Unlike a real node, this mock crashes on any query string. The next release repeats its tests.
            flags.append("--white-box-fixture=fake_node")
        # The releases run the tests of the adapter in a process of their own.
        return [result for group in by_folder(files) for result in self.pytest(group, *flags)]


class Conformance(Suite):
    """All cases are black-box, because they reach an SDK only through its driver."""

    name, test_pattern = "conformance", "tests/test_*.py"
    support_patterns = ("**/*.py", "../../tests/lab.py", "../go/internal/driver/*", "../typescript/test/driver.ts")

    def run(self, files: list[Path]) -> list[Result]:
        if "typescript" in self.languages:
            build_typescript(self.combined)
        return self.pytest(files, "-k", " or ".join(f"{language}-" for language in self.languages))


class Go(Suite):
    """A file is white-box if it is in the SDK's own package rather than in the external test package."""

    name, test_pattern, support_patterns = "go", "**/*_test.go", ()

    def exported_names(self, file: Path) -> set[str]:
        return {file.stem, *re.findall(r"^(?:func|type|var|const) (?:\(.*?\) )?(\w+)", file.read_text(), re.M)}

    def run(self, files: list[Path]) -> list[Result]:
        return [result for group in by_folder(files) for result in self.run_package(group)]

    def run_package(self, files: list[Path]) -> list[Result]:
        package = files[0].parent
        internal = [file for file in package.glob("*_test.go") if not re.search(r"package \w+_test", file.read_text())]
        tests = {
            test: file for file in files for test in re.findall(r"func (Test\w+)\(\w+ \*testing.T", file.read_text())
        }
        results = [Result(file.name, test, "white-box") for test, file in tests.items() if file in internal]
        tests = {test: file for test, file in tests.items() if file not in internal}

        # Hides the white-box files from the compiler. The other tests need export_test.go.
        overlay = self.folder / "overlay.json"
        overlay.write_text(json.dumps({"Replace": {str(file): "" for file in internal if file.stem != "export_test"}}))
        flags = ("-json", "-count=1", "-vet=off", "-parallel=4", f"-overlay={overlay}", f"-run=^({'|'.join(tests)})$")
        process = self.execute("go", "test", *flags, package)
        events = [json.loads(line) for line in process.stdout.splitlines() if line.startswith("{")]
        passed = {event.get("Test") for event in events if event["Action"] == "pass"}
        for test, file in tests.items():
            lines = [event.get("Output", "") for event in events if event.get("Test", test).split("/")[0] == test]
            results.append(
                Result(file.name, test, "passed" if test in passed else "failed", "".join(lines) + process.stderr)
            )
        return results + runner_failures(process, results, files)


class TypeScript(Suite):
    """A file is white-box if it imports a module that the package does not export."""

    name, test_pattern, support_patterns = "typescript", "test/**/*.test.ts", ("test/**/*.ts",)

    def run(self, files: list[Path]) -> list[Result]:
        build_typescript(self.combined)
        with ThreadPoolExecutor(3) as threads:
            return [result for results in threads.map(self.run_file, files) for result in results]

    def run_file(self, file: Path) -> list[Result]:
        if is_white_box_module(file):
            titles = re.findall(r"^ *test\((.*)", file.read_text(), re.M)
            return [Result(file.name, title, "white-box") for title in titles]
        program = self.folder / "dist" / file.relative_to(self.folder).with_suffix(".js")
        results = self.run_with_junit(
            ["node", "--test", "--test-reporter=junit"], "--test-reporter-destination", [program]
        )
        # Types are part of the interface. An error in a support file counts for each test file.
        for name, error in re.findall(r"^(\S+)(\(\d+,\d+\): error .*)", build_typescript(self.combined), re.M):
            path = self.folder / name
            if path == file or not (path.match("*.test.ts") or is_white_box_module(path)):
                results.append(Result(file.name, "(type check)", "failed", name + error))
        return results


def is_white_box_module(file: Path) -> bool:
    modules = re.findall(r'from "[./]+/src/(.*)\.js"', file.read_text())
    return not {"index", "testing", "nestjs/index"}.issuperset(modules)


def by_folder(files: list[Path]) -> list[list[Path]]:
    return [[file for file in files if file.parent == folder] for folder in sorted({file.parent for file in files})]


def runner_failures(
    process: subprocess.CompletedProcess[str], results: list[Result], files: list[Path]
) -> list[Result]:
    """Fails all files if the exit code of their runner does not follow from the results, as after a crash."""
    if process.returncode == 0 or (process.returncode == 1 and any(result.outcome == "failed" for result in results)):
        return []
    output = f"{process.stdout}{process.stderr}exit code {process.returncode}"
    return [Result(file.name.replace(".js", ".ts"), WHOLE_FILE, "failed", output) for file in files]
