#!/usr/bin/env python3
"""Executes the commands of the install guide as written, on four machines: install_guide.py PACKAGE

The machines are containers with systemd and sshd: the user's computer and a node with Debian 11, which has the oldest
systemd that the units support, and two nodes with Debian 12. The reader has a user on each machine, who can use ssh and sudo.

The guide builds the package first. This script takes PACKAGE instead, because test.sh has built it with that command.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parent.parent.parent
GUIDE = ROOT / "docs/operations/install.md"
WORKERS = ROOT / "docs/guides/workers.md"
TOOLS = ROOT / "target/deploy-tools"
PACKAGES = "systemd,systemd-sysv,dbus,sudo,ca-certificates,adduser,openssh-server,openssh-client"
MACHINES = {
    "computer": "bullseye",
    "node1.example": "bookworm",
    "node2.example": "bullseye",
    "node3.example": "bookworm",
}
# "From an empty machine to a cluster" must take at most this many commands on each node.
MOST_COMMANDS = 10
NETWORK = f"campanile-guide-{os.getpid()}"


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, **options)


def output(*command):
    return run(*command, stdout=subprocess.PIPE).stdout


def image(release):
    """Returns the image of a Debian release, and creates it if it does not exist."""
    name = f"campanile-guide:{release}"
    if output("docker", "images", "--quiet", name):
        return name
    archive = TOOLS / f"{release}.tar"
    if not archive.exists():
        folder = TOOLS / release
        run("rm", "-rf", folder)
        run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", release, folder, stdout=subprocess.DEVNULL)
        run("tar", "--create", f"--file={archive}", f"--directory={folder}", "--exclude=./var/cache/apt/archives/*", ".")
        run("rm", "-rf", folder)
    run("docker", "import", archive, name, stdout=subprocess.DEVNULL)
    return name


def container(machine):
    return f"{NETWORK}-{machine}"


def on(machine, script, user="reader"):
    """Returns the command that runs a script on a machine, as in a login of the user."""
    return ["docker", "exec", "--interactive", container(machine), "runuser", "--login", user, "-c", script]


def start(machine, release):
    """Starts a machine. systemd needs CAP_SYS_ADMIN and the control groups, but not a privileged container."""
    options = ["--cap-add=SYS_ADMIN", "--security-opt=seccomp=unconfined", "--security-opt=apparmor=unconfined"]
    options += ["--cgroupns=host", "--volume=/sys/fs/cgroup:/sys/fs/cgroup", "--env=container=docker"]
    options += ["--tmpfs=/run:exec", "--tmpfs=/run/lock", "--tmpfs=/tmp:exec"]
    options += [f"--name={container(machine)}", f"--hostname={machine}"]
    options += [f"--network={NETWORK}", f"--network-alias={machine}"]
    run("docker", "run", "--detach", *options, image(release), "/sbin/init", stdout=subprocess.DEVNULL)


def prepare(machine, key):
    """Creates the user of the reader, with the same SSH key on each machine."""
    script = f"""
        for _ in $(seq 100); do systemctl is-system-running --quiet 2>/dev/null && break; sleep 0.2; done
        useradd --create-home --shell /bin/bash reader
        echo 'reader ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/reader
        install -d -m 0700 -o reader -g reader ~reader/.ssh
        cd ~reader/.ssh
        echo '{key.read_text()}' > id_ed25519
        echo '{key.with_suffix(".pub").read_text()}' > authorized_keys
        printf 'StrictHostKeyChecking accept-new\\nLogLevel ERROR\\n' > config
        chmod 0600 * && chown reader:reader *
    """
    run("docker", "exec", container(machine), "bash", "-euc", script)


def blocks(page, first, last):
    """Returns the shell commands of a page between two headings."""
    text = page.read_text()
    part = text[text.index(f"\n{first}\n") : text.index(f"\n{last}\n")]
    return re.findall(r"^```sh\n(.*?)^```$", part, re.MULTILINE | re.DOTALL)


def commands_on_a_node(script):
    """Counts the commands that the script runs for one node: those in the loop over the nodes."""
    loop = re.search(r"^for node in .*?; do\n(.*?)^done$", script, re.MULTILINE | re.DOTALL)
    return len(re.split(r"&&|\n", loop[1].replace("&&\n", "&&").strip()))


def main(package):
    build, *steps = blocks(GUIDE, "## 1. Build the package", "## 5. Before you rely on it")
    assert build == "deploy/build-deb.sh\n", build
    counted = max(commands_on_a_node(step) for step in steps if step.count("for node in"))
    assert counted <= MOST_COMMANDS, f"{counted} commands on each node"

    run("docker", "network", "create", "--internal", NETWORK, stdout=subprocess.DEVNULL)
    key = TOOLS / "guide-key"
    key.unlink(missing_ok=True)
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    for machine, release in MACHINES.items():
        start(machine, release)
        prepare(machine, key)
    run("docker", "cp", package, f"{container('computer')}:/home/reader/", stdout=subprocess.DEVNULL)

    # The commands run in one shell, as for the reader. A command that does not end gets a terminal of its own.
    script = "set -euo pipefail\n"
    for step in steps:
        script += f"cat <<'END'\n{step}END\n"
        script += f"{step.strip()} &\n" if step.strip() == "campanile worker" else step
    create_token = blocks(WORKERS, "## Start a worker", "## Choose the machine")[0]
    install_service = blocks(WORKERS, "## Run it as a service", "## Limit a queue")[0]
    script += f"""
        kill %1 && wait %1 || true
        {create_token}
{install_service}
        campanile schedule create by-service --manual --command 'echo "run by a service"'
        campanile schedule trigger by-service --wait
        campanile logs by-service | grep 'run by a service'
        campanile cluster status --output json > status.json
    """
    # From a file, because ssh reads the standard input.
    run(*on("computer", "cat > guide.sh"), input=script)
    run(*on("computer", "bash guide.sh </dev/null"))
    status = json.loads(output(*on("computer", "cat prod/status.json")))
    assert [node["reachable"] for node in status["nodes"]] == [True] * 3, status

    nodes = list(MACHINES)[1:]
    for node in nodes:
        units = "campanile.service campanile-worker@default.service campanile-cron@default.service"
        run(*on(node, f"systemd-analyze verify {units}", "root"))
        run(*on(node, "systemctl restart campanile && systemctl is-active campanile", "root"))
        run(*on("computer", "set -a; . prod/client.env; set +a; campanile health --wait 60s"))
    for node in nodes:
        run(*on(node, "apt-get purge --yes campanile", "root"))
        run(*on(node, "! systemctl is-active campanile && test ! -e /usr/bin/campanile", "root"))
        run(*on(node, "test -e /var/lib/campanile/data && test -e /etc/campanile/node.pem", "root"))
    print("The install guide works as written, and the units on", *sorted(set(MACHINES.values())))


def print_logs():
    for machine in MACHINES:
        print(f"--- {machine}", flush=True)
        subprocess.run(on(machine, "journalctl --no-pager --lines=30 --unit=campanile*", "root"))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        main(sys.argv[1])
    except BaseException:
        print_logs()
        raise
    finally:
        machines = [container(machine) for machine in MACHINES]
        subprocess.run(["docker", "rm", "--force", "--volumes", *machines], stdout=subprocess.DEVNULL)
        subprocess.run(["docker", "network", "rm", NETWORK], stdout=subprocess.DEVNULL)
