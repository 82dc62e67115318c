"""Starts nodes and other programs on loopback for the Python tests, and ends them by their process ids.

CAMPANILE_BINARY names the binary. Tests in other folders find this module through PYTHONPATH or pytest's `pythonpath`.
"""

import http.client
import json
import os
import signal
import socket
import ssl
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, TypeVar

Value = TypeVar("Value")
Process = subprocess.Popen[bytes]
Variables = dict[str, str]

ROOT = Path(__file__).resolve().parents[2]
BINARY = str(Path(os.environ.get("CAMPANILE_BINARY", ROOT / "target/debug/campanile")).resolve())
# `daemon`, and not `nobody`, whom the kernel cannot tell from users outside of a user namespace.
ORDINARY_USER = 1
TOKEN = "the-admin-token-of-the-tests"
CLUSTER_CONFIG = """api.token_file = "admin.token"
cluster = {{ name = "campanile", peers = {peers} }}
# Elections are slow, so that a busy machine causes few.
raft = {{ heartbeat = "200ms", election_min = "1500ms", election_max = "2500ms" }}
"""

_reserved_ports: list[socket.socket] = []


def free_port() -> int:
    """Returns a port. An open connection keeps the kernel from choosing it again, also while its server is down."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        _reserved_ports.extend([socket.create_connection(server.getsockname()), server.accept()[0]])
        return int(server.getsockname()[1])


def wait_for(what: str, check: Callable[[], Value | None], seconds: float = 90, *ignored: type[Exception]) -> Value:
    """Returns the first true result of `check`. A failed request or command counts as false, as do `ignored` errors."""
    ignored += (OSError, http.client.HTTPException, subprocess.CalledProcessError)
    end, last_error = time.monotonic() + seconds, None
    pause = 0.02
    while time.monotonic() < end:
        try:
            if found := check():
                return found
        except ignored as error:
            last_error = repr(error)
        time.sleep(pause)
        pause = min(pause * 1.2, 0.2)
    raise AssertionError(f"waited {seconds} s for {what}; the last error was {last_error}")


def kill(process: Process) -> None:
    """Ends a process without a warning, together with its process group if it leads one."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.kill()
        process.wait()


class Lab(ExitStack):
    """A folder with the logs of its processes. The `with` block ends the processes, and prints the logs if it fails."""

    def __init__(self, folder: Path | None = None, *, ordinary_user: bool = False) -> None:
        """The default folder is temporary. With `ordinary_user`, root starts the processes as another user."""
        super().__init__()
        self.folder = folder or Path(self.enter_context(tempfile.TemporaryDirectory(prefix="campanile-")))
        self.user: dict[str, Any] = {}
        if ordinary_user and os.getuid() == 0:
            self.user = {"user": ORDINARY_USER, "group": ORDINARY_USER, "extra_groups": []}
            os.chown(self.folder, ORDINARY_USER, ORDINARY_USER)
        own = ("CAMPANILE_", "AWS_", "KUBE")
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(own)}
        self.env |= {"STATE_DIRECTORY": str(self.folder), "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"}
        self.push(self._print_logs)

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def start(self, name: str, *command: str | Path, env: Variables | None = None, **options: Any) -> Process:
        """Starts a process in a process group of its own, with its output in `NAME.log`."""
        options = {"cwd": self.folder, "stdin": subprocess.DEVNULL, "start_new_session": True, **self.user, **options}
        with (self.folder / f"{name}.log").open("ab") as log:
            process: Process = subprocess.Popen(command, env=self.env | (env or {}), stdout=log, stderr=log, **options)
        self.callback(kill, process)
        return process

    def run(self, *command: str | Path, env: Variables | None = None, **options: Any) -> Any:
        """Runs a command that must succeed, and returns its output."""
        options = {"cwd": self.folder, "check": True, "text": True, "capture_output": True, **self.user, **options}
        return subprocess.run(command, env=self.env | (env or {}), **options).stdout

    def campanile(self, *arguments: str | Path, **options: Any) -> Any:
        return self.run(BINARY, *arguments, **options)

    def start_receiver(self, on_request: Callable[[Any, bytes], object] | None = None, port: int = 0) -> str:
        """Accepts all webhooks, and returns their URL. `on_request` gets the headers and the body of each."""

        class Receiver(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def handle(self) -> None:
                # Tests kill nodes that have open connections.
                with suppress(ConnectionError):
                    super().handle()

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if on_request:
                    on_request(self.headers, body)
                self.send_response_only(204)
                self.end_headers()

        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", port), Receiver))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def start_node(self, binary: str = BINARY, env: Variables | None = None) -> None:
        """Starts a node with a token, which all later commands use. Sets `node`, and its `url` and `get`."""
        token = str(self.write("admin.token", TOKEN))
        env = {"CAMPANILE_API__TOKEN_FILE": token} | (env or {})
        # An installed binary can be a wrapper, whose child must end too.
        self.node = Node(self, "--dev", binary=binary, env=env, start_new_session=True)
        self.url, self.get = self.node.url, self.node.get
        self.env |= {"CAMPANILE_ENDPOINT": self.url, "CAMPANILE_TOKEN_FILE": token}
        self.run(binary, "health", "--wait", "60s")

    def run_first_job(self, program: str) -> None:
        """Checks that an installed program runs a job and serves the dashboard."""
        self.start_node(program)
        self.start("worker", program, "worker")
        self.run(program, "schedule", "create", "job", "--every=1d", "--command", "echo hello")
        self.run(program, "schedule", "trigger", "job", "--wait")
        assert self.run(program, "logs", "job").strip() == "hello"
        assert "app.js" in self.get("/") and len(self.get("/app.js")) > 100_000, "the program has no dashboard"

    def _print_logs(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error:
            for log in self.folder.glob("*.log"):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-8:], sep="\n")
            print(getattr(error, "stdout", None) or "", getattr(error, "stderr", None) or "")


class Node:
    """A process of `campanile serve` with the given flags, on a free port. `options` are those of `Lab.start`."""

    def __init__(
        self, lab: Lab, *flags: str, binary: str = BINARY, tls: ssl.SSLContext | None = None, **options: Any
    ) -> None:
        port = free_port()
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        self.data = lab.folder / f"node-{port}"
        self._lab, self._port, self._tls = lab, port, tls
        self._command = [binary, "serve", *flags, f"--listen=127.0.0.1:{port}", f"--data-dir={self.data}"]
        # A node stays in the process group of the test, so that a signal to that group ends both.
        self._options: dict[str, Any] = {"start_new_session": False, **options}
        self.start()

    def start(self) -> None:
        """Does not wait, because a member of a cluster is ready only after a quorum has started."""
        self.process = self._lab.start(self.data.name, *self._command, **self._options)

    def wait_until_ready(self) -> None:
        wait_for(f"the node {self.url}", lambda: self.get("/readyz?for=clients") and self.get("/v1/schedules?limit=1"))

    def kill(self) -> None:
        """Ends the process without a warning. Its data stays."""
        kill(self.process)

    def get(self, path: str) -> Any:
        """Returns the JSON or the text of a response, which must be a success."""
        connect = partial(http.client.HTTPSConnection, context=self._tls) if self._tls else http.client.HTTPConnection
        with closing(connect("127.0.0.1", self._port, timeout=60)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise http.client.HTTPException(f"GET {path}: {response.status} {text}")
        return json.loads(text) if "json" in response.headers["Content-Type"] else text


class Cluster:
    """Ready nodes with the admin token `TOKEN`. All later commands of the lab use them."""

    def __init__(self, lab: Lab, size: int = 3, *, tls: bool = False, client_certificates: bool = False) -> None:
        peers = [f"127.0.0.1:{free_port()}" for _ in range(size)]
        config, files = CLUSTER_CONFIG.format(peers=json.dumps(peers)), {"TOKEN": "admin.token"}
        self.tls = None
        if tls:
            lab.campanile("init", "127.0.0.1")
            cert, key = "127.0.0.1/node.pem", "127.0.0.1/node-key.pem"
            config += f'tls = {{ ca_file = "ca.pem", cert_file = "{cert}", key_file = "{key}" }}\n'
            files["CA"] = "ca.pem"
            self.tls = ssl.create_default_context(cafile=lab.folder / "ca.pem")
            if client_certificates:
                config += 'api.client_ca_file = "ca.pem"\n'
                files |= {"CERT": cert, "KEY": key}
                self.tls.load_cert_chain(lab.folder / cert, lab.folder / key)
        else:
            lab.write("cluster.secret", "the-cluster-secret-of-the-tests").chmod(0o600)
            config += 'peer.secret_file = "cluster.secret"\n'
        lab.write("admin.token", TOKEN).chmod(0o600)
        lab.write("node.toml", config)
        self.nodes = [Node(lab, "--config=node.toml", f"--peer-listen={peer}", tls=self.tls) for peer in peers]
        self.urls = [node.url for node in self.nodes]
        self.env = {f"CAMPANILE_{name}_FILE": str(lab.folder / file) for name, file in files.items()}
        self.env["CAMPANILE_ENDPOINT"] = ",".join(self.urls)
        lab.env |= self.env
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        for node in self.nodes:
            node.wait_until_ready()

    def leader(self) -> Node:
        def leaders() -> list[Node]:
            return [node for node in self.nodes if (state := node.get("/v1/cluster"))["leader"] == state["node"]]

        return wait_for("a leader", leaders)[0]
