#!/usr/bin/env python3
"""Runs the trial image without a Docker engine, and uses it from another network namespace. Needs root.

build-image.sh builds the files, with a `docker` that only keeps them. The settings come from the Dockerfile. As in a
container, the entry point is process 1 in a root directory and a network of its own.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from lab import BINARY, ROOT, Lab, wait_for

# The two ends of a veth pair. Neither namespace has another route.
CONTAINER, CLIENT = "192.0.2.2", "192.0.2.1"
KEEP_CONTEXT = """#!/bin/sh
for context; do :; done
mv "$context"/* "$CONTEXT"
"""
# The mounts end with their namespace.
MOUNT = """
root=$1; shift
mount -t proc proc "$root/proc"
for device in null zero random urandom; do
  touch "$root/dev/$device"
  mount --bind "/dev/$device" "$root/dev/$device"
done
exec "$@"
"""

Stage = dict[str, list[str]]


def read_stage(dockerfile: Path, name: str) -> Stage:
    """Returns the arguments of each instruction of a stage, after those of the stages that it builds on."""
    stages: dict[str, Stage] = {"scratch": {}}
    stage: Stage = {}
    for instruction, arguments in re.findall(r"(?m)^([A-Z]+) (.*)", dockerfile.read_text().replace("\\\n", " ")):
        if instruction == "FROM":
            parent, _, own = arguments.partition(" AS ")
            stage = stages[own] = dict(stages[parent])
        else:
            stage[instruction] = [*stage.get(instruction, []), arguments]
    return stages[name]


def unpack(lab: Lab, stage: Stage) -> Path:
    """Builds the archives of the image, and returns the directory in which they are unpacked."""
    context, root = lab.folder / "context", lab.folder / "image"
    for folder in [context, root, root / "dev", root / "proc"]:
        folder.mkdir()
    docker = lab.write("tools/docker", KEEP_CONTEXT)
    docker.chmod(0o755)
    env = {"PATH": f"{docker.parent}:{os.environ['PATH']}", "CONTEXT": str(context)}
    lab.run(ROOT / "deploy/build-image.sh", BINARY, "campanile:trial", "trial", env=env)
    for *archives, target in map(str.split, stage["ADD"]):
        for archive in archives:
            lab.run("tar", "--extract", "--numeric-owner", "--file", context / archive, "-C", f"{root}{target}")

    if libraries := re.findall(r"(/\S+) \(0x", lab.run("ldd", BINARY, check=False)):
        print("the binary is not static, so the test adds:", *libraries)
        lab.run("cp", "--dereference", "--parents", *libraries, root)
    # An engine adds this file.
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
    return root


def new_network(lab: Lab, name: str) -> int:
    """Returns the id of a process that keeps a new network namespace."""
    pid: int = lab.start(name, "unshare", "--net", "sleep", "infinity").pid
    wait_for(name, lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"))
    return pid


def in_network(pid: int) -> list[str]:
    return ["nsenter", f"--target={pid}", "--net"]


class Container:
    """The unpacked image in one network namespace, and a client in another."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.stage = read_stage(ROOT / "deploy/Dockerfile.binary", "trial")
        self.root = unpack(lab, self.stage)
        self.network, self.client = new_network(lab, "container-network"), new_network(lab, "client-network")
        pair = ["name", "eth0", "type", "veth", "peer", "name", "eth0", "netns", str(self.client)]
        lab.run(*in_network(self.network), "ip", "link", "add", *pair)
        for pid, address in [(self.network, CONTAINER), (self.client, CLIENT)]:
            setup = f"address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
            lab.run(*in_network(pid), "ip", "-batch", "-", input=setup)

    def setting(self, instruction: str) -> str:
        return self.stage[instruction][-1]

    def in_image(self) -> list[str]:
        """Returns the start of a command line that gives its command the files, user and environment of the image."""
        user, group = self.setting("USER").split(":")
        variables = shlex.split(" ".join(self.stage["ENV"]))
        options = [f"--root={self.root}", f"--wd={self.setting('WORKDIR')}", f"--setuid={user}", f"--setgid={group}"]
        return ["env", "--ignore-environment", *variables, str(shutil.which("unshare")), *options]

    def start(self, name: str) -> str:
        """Does what `docker run` does, waits until the health check passes, and returns the printed link."""
        isolate = ["unshare", "--mount", "--pid", "--fork", "sh", "-ec", MOUNT, "sh", str(self.root)]
        command = json.loads(self.setting("ENTRYPOINT")) + json.loads(self.setting("CMD"))
        self.process = self.lab.start(name, *in_network(self.network), *isolate, *self.in_image(), *command)
        log = self.lab.folder / f"{name}.log"
        link: str = wait_for("the link", lambda: re.search(r"Dashboard: (\S+)\n", log.read_text()))[1]
        self.pid = int(self.lab.run("ps", "-o", "pid=", "--ppid", str(self.process.pid)))
        wait_for("the health check", lambda: self.exec(*self.health_check()) is not None)
        return link

    def health_check(self) -> list[str]:
        return list(json.loads(self.setting("HEALTHCHECK").partition("CMD ")[2]))

    def exec(self, *command: str) -> str:
        """Does what `docker exec` does."""
        enter = [*in_network(self.pid), "--mount", "--pid"]
        return str(self.lab.run(*enter, *self.in_image(), *command, timeout=90))

    def stop(self) -> int:
        """Returns the exit code. `docker stop` waits as long before it kills."""
        os.kill(self.pid, signal.Signals[self.setting("STOPSIGNAL")])
        return int(self.process.wait(timeout=10))

    def request(self, url: str, token: str | None = None, *options: str) -> tuple[int, str]:
        """Sends a request from the other namespace to the exposed port, as a published port does."""
        curl = ["curl", "--disable", "--silent", "--show-error", "--noproxy", "*", "--max-time", "60"]
        curl += ["--connect-to", f"::{CONTAINER}:{self.setting('EXPOSE')}", "--write-out", "%{http_code}"]
        curl += ["--header", f"Authorization: Bearer {token}"] if token else []
        text = self.lab.run(*in_network(self.client), *curl, *options, url)
        return int(text[-3:]), text[:-3]


def with_json(method: str, body: object) -> list[str]:
    return ["--request", method, "--header", "Content-Type: application/json", "--data", json.dumps(body)]


def test_token(container: Container, url: str, token: str) -> None:
    job = with_json("PUT", {"specs": [], "target": {"command": {"run": "echo hello from outside"}}})
    for wrong in [None, "0" * len(token)]:
        assert container.request(f"{url}v1/schedules", wrong)[0] == 401
        assert container.request(f"{url}v1/schedules/default/outside", wrong, *job)[0] == 401
    print("a request without the token is refused")

    status, page = container.request(url)
    assert status == 200 and "app.js" in page, "the binary has no dashboard"
    assert container.request(f"{url}v1/session", None, *with_json("POST", {"token": token}))[0] == 200
    status, text = container.request(f"{url}v1/schedules/default/outside", token, *job)
    assert status == 201, text
    print("the token of the link signs in, and creates a schedule")


def run_job(container: Container, name: str, command: str) -> str:
    container.exec("campanile", "schedule", "create", name, "--manual", "--command", command)
    container.exec("campanile", "schedule", "trigger", name, "--wait")
    return container.exec("campanile", "logs", name)


def test_commands(container: Container, token: str) -> None:
    script = r"printf '#!/usr/bin/env sh\nseq 3 | sort -r | head -n 1\n' > ~/script; chmod +x script; ./script"
    output = run_job(container, "tools", f"set -e; {script}; whoami; id -u; which campanile")
    assert output.split() == ["3", "campanile", "65532", "/usr/local/bin/campanile"], output
    print("a shell command runs as a job, and not as root")

    output = run_job(container, "environment", "env; ls -A; ls -l /proc/$$/fd; campanile schedule ls; echo status=$?")
    assert "CAMPANILE_FIRING=" in output and "status=5" in output, output
    assert token not in output and "admin.token" not in output, output
    print("a command inherits neither the token nor the name of its file")


def test_orphan(container: Container) -> None:
    """A container has no init process that would collect a daemon which has outlived its supervisor."""
    pid = int(run_job(container, "daemon", "setsid sleep 600 >/dev/null 2>&1 & echo $!"))
    wait_for("process 1 to adopt the daemon", lambda: container.exec("grep", "PPid:.1$", f"/proc/{pid}/status"))
    container.exec("kill", str(pid))
    wait_for("the end of the daemon", lambda: str(pid) not in container.exec("ls", "/proc").split(), 20)
    print("a daemon that ends leaves no zombie")


def test_stop(container: Container) -> None:
    command = "trap 'touch stopped; exit' TERM; touch started; sleep 600 & wait"
    container.exec("campanile", "schedule", "create", "long", "--manual", "--command", command)
    container.exec("campanile", "schedule", "trigger", "long")
    folder = Path(f"{container.root}{container.setting('WORKDIR')}")
    wait_for("the command", (folder / "started").exists)
    assert container.stop() == 0
    assert (folder / "stopped").exists(), "the command was killed without SIGTERM"
    print("the stop signal ends the node and its command")

    check = [*in_network(container.network), *container.in_image(), *container.health_check()]
    failed = subprocess.run(check, capture_output=True, text=True, check=False, timeout=90)
    assert failed.returncode != 0 and "127.0.0.1:7700" in failed.stdout + failed.stderr, failed
    print("the health check passes only while the node runs")


def main(lab: Lab) -> None:
    container = Container(lab)
    link = container.start("first")
    url, _, token = link.partition("#token=")
    assert url == "http://localhost:7700/" and len(token) >= 32, link
    test_token(container, url, token)
    test_commands(container, token)
    test_orphan(container)
    test_stop(container)

    assert Path(f"{container.root}{container.setting('VOLUME')}/admin.token").read_text().strip() == token
    assert container.start("second") == link
    assert container.request(f"{url}v1/schedules/default/outside", token)[0] == 200
    container.exec("campanile", "schedule", "trigger", "outside", "--wait")
    assert container.exec("campanile", "logs", "outside") == "hello from outside\n"
    assert container.stop() == 0
    print("a restart keeps the token and the schedules")


# An engine creates directories that everybody can read, whatever the mask of its user is.
os.umask(0o022)
with Lab() as lab:
    main(lab)
