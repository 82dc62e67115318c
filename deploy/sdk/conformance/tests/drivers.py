"""Starts the drivers, and speaks their protocol."""

import itertools
import json
import os
import shutil
import subprocess
import sys
import threading
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

SDKS = Path(__file__).resolve().parents[2]
LANGUAGES = ["python", "typescript", "go", "rust"]
ADAPTERS = ["spring-boot3", "spring-boot4"]
"""They run the methods of a framework, and have none of the `CAPABILITIES`."""
CAPABILITIES = {
    "timers": "an API for timers",
    "schedules": "an API for schedules",
    "tasks": "functions without times, which a deployment retires, renames or creates on demand",
    "checkpoints": "checkpoints",
    "outcomes": "errors with which a function chooses its outcome",
    "batches": "reports that also ask for leases",
    "defaults": "the default policies of a function",
}
"""The parts of an SDK that a case can name in the mark `needs`."""
LIMIT = 90
"""Seconds for each wait. It outlasts a lease whose answer was lost."""
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("CAMPANILE_")}
ENVIRONMENT |= {"PYTHONPATH": str(SDKS / "python/src"), "PYTHONDONTWRITEBYTECODE": "", "NO_PROXY": "127.0.0.1"}


class Missing(Exception):
    """A driver cannot be started on this machine."""


class Refused(Exception):
    """The error of a request."""

    def __init__(self, kind, message, code=None):
        super().__init__(f"{kind} {code}: {message}")
        self.kind, self.code, self.message = kind, code, message


def driver_command(language, folder):
    """Returns the command that starts a driver. Builds into `folder`."""
    if language == "python":
        # Compiled modules halve the time of a start. The first start writes them.
        command = [sys.executable, "-X", f"pycache_prefix={folder}", SDKS / "conformance/driver.py"]
        subprocess.run(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, check=True)
        return command
    if language == "typescript":
        program = SDKS / "typescript/dist/test/driver.js"
        if not (shutil.which("node") and program.exists()):
            raise Missing("install Node.js, and run `npm ci && npm run build` in deploy/sdk/typescript")
        return ["node", program]
    if language == "go":
        if not shutil.which("go"):
            raise Missing("install Go")
        subprocess.run(["go", "build", "-o", folder / "driver", "./internal/driver"], cwd=SDKS / "go", check=True)
        return [folder / "driver"]
    if language in ADAPTERS:
        built = SDKS / "spring/target"
        libraries = built / f"{language.removeprefix('spring-')}.classpath"
        if not (shutil.which("java") and libraries.exists()):
            raise Missing("run deploy/sdk/spring/test.sh")
        path = [built / "classes", built / "test-classes", libraries.read_text()]
        quick_start = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        return ["java", *quick_start, "-cp", os.pathsep.join(map(str, path)), "campanile.spring.Driver"]
    program = Path(os.environ.get("CAMPANILE_RUST_DRIVER", SDKS.parents[1] / "target/debug/examples/driver"))
    if not program.exists():
        raise Missing("run `cargo build -p campanile-client --example driver`, or set CAMPANILE_RUST_DRIVER")
    return [program.resolve()]


class Driver:
    """One process. `driver.cancel(task="remind", key="ada")` sends that request, and returns its result."""

    def __init__(self, command, variables, log):
        with log.open("ab") as errors:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": errors}
            self.process = subprocess.Popen(command, env=ENVIRONMENT | variables, **pipes)
        self.log = log
        self.jobs = []
        """The events of the functions that have started."""
        self.running = None
        """The answer to `run`, once that was sent."""
        self._ids, self._answers, self._writing = itertools.count(1), {}, threading.Lock()
        self._ended = None
        threading.Thread(target=self._read, daemon=True).start()

    def __getattr__(self, op):
        if op.startswith("_"):
            raise AttributeError(op)
        return lambda **fields: self.send(op, **fields).result(LIMIT)

    def send(self, op, **fields):
        """Returns the future answer."""
        number, answer = next(self._ids), Future()
        self._answers[number] = answer
        if self._ended:
            raise self._ended
        with self._writing, suppress(BrokenPipeError):
            self.process.stdin.write(json.dumps({"id": number, "op": op, **fields}).encode() + b"\n")
            self.process.stdin.flush()
        return answer

    def refusal(self, op, **fields):
        """Returns the error of a request that must fail."""
        answer = self.send(op, **fields)
        error = answer.exception(LIMIT)
        assert isinstance(error, Refused), f"{op} {str(fields)[:200]} has returned {answer.result()}"
        return error

    def stop(self):
        """Sends SIGTERM, and expects a clean end."""
        self.process.terminate()
        self.wait()

    def wait(self):
        self.running.result(LIMIT)
        assert self.process.wait(LIMIT) == 0

    def kill(self):
        self.process.kill()
        self.process.wait()
        with suppress(BrokenPipeError):
            self.process.stdin.close()

    def _read(self):
        try:
            with self.process.stdout as lines:
                for line in map(json.loads, lines):
                    if "event" in line:
                        self.jobs.append(line)
                    elif "error" in line:
                        self._answers.pop(line["id"]).set_exception(Refused(**line["error"]))
                    else:
                        self._answers.pop(line["id"]).set_result(line["ok"])
            self._ended = AssertionError(f"the driver has ended with {self.process.wait()}")
        except (ValueError, LookupError, TypeError) as error:
            self._ended = AssertionError(f"the driver does not follow the protocol: {error!r}")
        for answer in list(self._answers.values()):
            answer.set_exception(self._ended)
