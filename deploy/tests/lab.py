"""Starts real programs on loopback for one test, and ends them by their ids. CAMPANILE_BINARY names the program."""

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
BINARY = str(Path(os.environ.get("CAMPANILE_BINARY", ROOT / "target/debug/campanile")).resolve())
NOBODY = 65534
TOKEN = "the-admin-token-of-the-tests"


def free_port():
    """Returns a port. A connection that has just ended keeps the kernel from choosing it again."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        server.accept()[0].close()
        return server.getsockname()[1]


def wait_for(what, check, seconds=90):
    """Returns the first true result of `check`. A refused connection counts as false."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(OSError, http.client.HTTPException, subprocess.CalledProcessError):
            if found := check():
                return found
        time.sleep(0.2)
    raise AssertionError(f"waited {seconds} s for {what}")


class Lab:
    """A temporary folder with the logs of its processes. They are printed if the test fails."""

    def __init__(self, ordinary_user=False):
        """With `ordinary_user`, a test that runs as root starts its processes as `nobody`."""
        self.user = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if ordinary_user and os.getuid() == 0 else {}

    def __enter__(self):
        self._directory = tempfile.TemporaryDirectory(prefix="campanile-")
        self.folder = Path(self._directory.name)
        if self.user:
            os.chown(self.folder, NOBODY, NOBODY)
        self.processes = []
        own = ("CAMPANILE_", "AWS_", "KUBE")
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(own)}
        self.env |= {"STATE_DIRECTORY": str(self.folder), "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}
        return self

    def __exit__(self, failure, error, _traceback):
        for process in reversed(self.processes):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        if failure:
            for log in self.folder.glob("*.log"):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-8:], sep="\n")
            print(getattr(error, "stdout", None) or "", getattr(error, "stderr", None) or "")
        self._directory.cleanup()

    def write(self, name, text):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def start(self, name, *command, env=None, cwd=None):
        with (self.folder / f"{name}.log").open("ab") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True} | self.user
            process = subprocess.Popen(command, env=self.env | (env or {}), cwd=cwd or self.folder, **options)
        self.processes.append(process)
        return process

    def run(self, *command, env=None, cwd=None, **options):
        """Runs a command that must succeed, and returns its output."""
        options = {"check": True, "text": True, "capture_output": True} | self.user | options
        return subprocess.run(command, env=self.env | (env or {}), cwd=cwd or self.folder, **options).stdout

    def start_node(self, binary=BINARY, env=None):
        """Starts a node with a token, which all later commands use. Sets `url`."""
        port, token = free_port(), self.write("admin.token", TOKEN)
        self.url = f"http://127.0.0.1:{port}"
        self.env |= {"CAMPANILE_ENDPOINT": self.url, "CAMPANILE_TOKEN_FILE": str(token)}
        arguments = ["serve", "--dev", "--listen", f"127.0.0.1:{port}", "--data-dir", f"data-{port}"]
        self.start("node", binary, *arguments, env={"CAMPANILE_API__TOKEN_FILE": str(token)} | (env or {}))
        self.run(binary, "health", "--wait", "60s")

    def run_first_job(self, program):
        """Checks that an installed program runs a job and serves the dashboard."""
        self.start_node(program)
        self.start("worker", program, "worker")
        self.run(program, "schedule", "create", "job", "--every=1d", "--command", "echo hello")
        self.run(program, "schedule", "trigger", "job", "--wait")
        assert self.run(program, "logs", "job").strip() == "hello"
        assert "app.js" in self.get("/") and len(self.get("/app.js")) > 100_000, "the program has no dashboard"

    def campanile(self, *arguments, **options):
        return self.run(BINARY, *arguments, **options)

    def get(self, path):
        request = urllib.request.Request(self.url + path, headers={"Authorization": f"Bearer {TOKEN}"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            text = response.read().decode()
            return json.loads(text) if "json" in response.headers["Content-Type"] else text
