#!/usr/bin/env python3
"""Does what operators do with a cluster over the years, with real processes and TLS, while 100 schedules run each second.

    run.py PATH_OF_CAMPANILE

Each line is one step, with its duration and the largest lateness of a run in it. A planned step may make runs at most
250 ms late. At the end, the ledgers must have no missing and no duplicate run.
"""

import json
import random
import shutil
import signal
import sys
import tempfile
import time
from datetime import datetime, timezone
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy/tests"))
from lab import Lab, wait_for

SCHEDULES = 100
MAX_LATENESS_MS = 250
READY_SECONDS = 60


class Node:
    """A node with its own directory and loopback address."""

    def __init__(self, cluster, host):
        self.cluster, self.host, self.process = cluster, host, None
        # `campanile init` writes to the first folder. The second one stands for `/etc/campanile` on the machine.
        self.made, self.folder = cluster.folder / "files" / host, cluster.folder / host
        self.data = self.folder / "data"

    def install(self):
        shutil.copytree(self.made, self.folder)
        config = self.folder / "campanile.toml"
        text = config.read_text().replace("/etc/campanile", str(self.folder))
        config.write_text(text.replace("/var/lib/campanile/data", str(self.data)))

    def peers(self):
        lines = (self.folder / "campanile.toml").read_text().splitlines()
        return next(line for line in lines if line.startswith("peers = "))

    def start(self):
        environment = {"CAMPANILE_EGRESS__ALLOW": "127.0.0.0/8"}
        command = [self.cluster.program, "serve", "--config", self.folder / "campanile.toml"]
        self.process = self.cluster.lab.start(self.host, *command, env=environment, start_new_session=False)

    def wait_ready(self):
        self.cluster.run("health", "--endpoint", self.url, "--wait", f"{READY_SECONDS}s")

    def stop(self, with_signal=signal.SIGTERM):
        self.process.send_signal(with_signal)
        self.process.wait(timeout=READY_SECONDS)

    def lose_disk(self):
        self.stop(signal.SIGKILL)
        shutil.rmtree(self.data)

    @property
    def url(self):
        return f"https://{self.host}:7700"


class Cluster:
    """All nodes, and the steps that were taken."""

    def __init__(self, program, lab):
        self.program, self.lab, self.folder, self.nodes, self.steps = program, lab, lab.folder, [], []
        # Each cluster has its own loopback network, so the ports are free.
        self.network = f"127.{random.randint(16, 250)}.{random.randint(0, 250)}"
        self.environment = {}

    def run(self, *arguments, check=True):
        return self.lab.run(self.program, *arguments, env=self.environment, check=check)

    def add(self, count):
        """Makes the files of new nodes, and starts them."""
        new = [Node(self, f"{self.network}.{len(self.nodes) + place}") for place in range(1, count + 1)]
        for node in new:
            how = ["--add", node.host] if node.made.parent.exists() else [node.host]
            self.run("init", *how, "--dir", node.made.parent)
        self.nodes += new
        for node in new:
            node.install()
        # A node needs this list only if it starts with an empty disk.
        peers = new[-1].peers()
        for node in self.nodes:
            config = node.folder / "campanile.toml"
            config.write_text(config.read_text().replace(node.peers(), peers))
        for node in new:
            node.start()
        self.use(self.nodes)
        self.wait_for_voters(len(self.nodes))

    def use(self, nodes):
        self.environment = {
            "CAMPANILE_ENDPOINT": ",".join(node.url for node in nodes),
            "CAMPANILE_CA_FILE": str(nodes[0].folder / "ca.pem"),
            "CAMPANILE_TOKEN_FILE": str(nodes[0].folder / "admin.token"),
        }

    def status(self):
        return json.loads(self.run("cluster", "status", "-o", "json", check=False) or "{}")

    def wait_for_voters(self, count):
        def is_complete():
            members = self.status().get("nodes", [])
            voters = [node for node in members if node["role"] != "learner" and node["reachable"] is not False]
            return len(voters) == len(members) == count

        wait_for(f"{count} voters", is_complete)
        for node in self.nodes:
            node.wait_ready()

    def leader(self):
        status = wait_for("a leader", lambda: (found := self.status()).get("leader") and found)
        address = next(node["peer_address"] for node in status["nodes"] if node["id"] == status["leader"])
        return next(node for node in self.nodes if address.startswith(f"{node.host}:"))

    def followers_first(self):
        leader = self.leader()
        return [node for node in self.nodes if node is not leader] + [leader]

    def step(self, title, action, is_planned=True):
        """Takes a step and waits two seconds, so that its effects count."""
        begun = time.time()
        action()
        ended = time.time()
        time.sleep(2)
        self.steps.append((title, begun, ended, is_planned))

    def report(self):
        """Prints the steps since the last report. Returns true if no planned one took too long."""
        fired = [json.loads(line) for line in self.run("ledger", "export", "--type", "fired").splitlines()]
        times = [(seconds(row["scheduled_at"]), seconds(row["at"])) for row in fired if row["kind"] == "scheduled"]
        is_good = True
        for title, begun, ended, is_planned in self.steps:
            late = [at - due for due, at in times if begun - 1 <= due <= ended + 1]
            worst = 1000 * max(late, default=0)
            is_late = is_planned and worst > MAX_LATENESS_MS
            is_good = is_good and bool(late) and not is_late
            mark = "  TOO LATE" if is_late else "" if late else "  NO RUNS"
            print(f"{title:<52} {ended - begun:6.1f} s  {len(late):6} runs  {worst:6.0f} ms{mark}", flush=True)
        self.steps.clear()
        return is_good

    def verify(self):
        """Fails if a ledger has a missing or a duplicate run."""
        lines = self.run("verify", "-o", "wide", "--wait", "--timeout", "120s").splitlines()
        print("\n".join(line for line in lines if "missing" in line or line.startswith("node ")), flush=True)


def seconds(text):
    return datetime.fromisoformat(text.replace("Z", "+00:00")).astimezone(timezone.utc).timestamp()


def create_schedules(cluster, url):
    def schedule(number):
        target = {"webhook": {"url": url}}
        return {"namespace": "operate", "name": f"job-{number}", "specs": [{"every": "1s"}], "target": target}

    file = cluster.folder / "schedules.jsonl"
    file.write_text("".join(json.dumps(schedule(number)) + "\n" for number in range(SCHEDULES)))
    cluster.run("schedule", "apply", "-f", file)
    time.sleep(2)


def restart_all(cluster):
    for node in cluster.followers_first():
        node.stop()
        node.start()
        node.wait_ready()
        cluster.wait_for_voters(len(cluster.nodes))


def renew_certificates(cluster):
    def expiries():
        return [node["certificate_expires_at"] for node in cluster.status()["nodes"]]

    before = expiries()
    for node in cluster.nodes:
        files = ["--dir", node.made.parent, "--name", f"{node.host}/node"]
        cluster.run("cert", "node", node.host, *files, "--days", "400", "--force")
        for file in ["node.pem", "node-key.pem"]:
            shutil.copy(node.made / file, node.folder)
    wait_for("the new certificates", lambda: not set(expiries()) & set(before))


def transfer_leadership(cluster):
    for _ in range(3):
        before = cluster.leader()
        cluster.run("cluster", "transfer")
        wait_for("another leader", lambda: cluster.leader() is not before)


def replace_node(cluster):
    failed = cluster.leader()
    failed.lose_disk()
    failed.start()
    cluster.wait_for_voters(len(cluster.nodes))


def remove_nodes(cluster, count):
    for node in cluster.followers_first()[:count]:
        members = cluster.status()["nodes"]
        member = next(member for member in members if member["peer_address"].startswith(f"{node.host}:"))
        cluster.run("cluster", "remove", str(member["id"]))
        node.process.wait(timeout=READY_SECONDS)
        cluster.nodes.remove(node)
        cluster.use(cluster.nodes)
    cluster.wait_for_voters(len(cluster.nodes))


def restore(cluster, backup):
    """Starts a new cluster from a backup, on the machines of the old one."""
    first = cluster.nodes[0]
    cluster.run("restore", backup, "--data", first.data)
    for node in cluster.nodes:
        node.start()
    cluster.wait_for_voters(len(cluster.nodes))
    cluster.run("cluster", "release", "--run")


def lose_everything(cluster):
    backup = cluster.folder / "nightly.campanile"
    cluster.run("backup", backup)
    for node in cluster.nodes:
        node.lose_disk()
    restore(cluster, backup)


def lose_majority(cluster):
    """Two of three disks are lost. The third node has everything that it has applied."""
    survivor = cluster.nodes[1]
    for node in cluster.nodes:
        if node is not survivor:
            node.lose_disk()
    backup = cluster.folder / "survivor.campanile"
    cluster.run("backup", backup, "--stale", "--endpoint", survivor.url)
    survivor.lose_disk()
    restore(cluster, backup)


def operate(cluster, url):
    cluster.add(1)
    create_schedules(cluster, url)
    cluster.step("1 -> 3 nodes", lambda: cluster.add(2))
    cluster.step("3 -> 5 nodes", lambda: cluster.add(2))
    cluster.step("restart each node", lambda: restart_all(cluster))
    cluster.step("new certificates, without a restart", lambda: renew_certificates(cluster))
    cluster.step("transfer the leadership three times", lambda: transfer_leadership(cluster))
    cluster.step("the leader loses its disk (a failure)", lambda: replace_node(cluster), is_planned=False)
    cluster.step("5 -> 3 nodes", lambda: remove_nodes(cluster, 2))
    is_good = cluster.report()
    cluster.verify()
    cluster.step("all disks are lost: restore a backup", lambda: lose_everything(cluster), is_planned=False)
    cluster.verify()
    cluster.step("a majority is lost: recover from one node", lambda: lose_majority(cluster), is_planned=False)
    cluster.report()
    cluster.verify()
    return is_good


def main():
    program = Path(sys.argv[1]).resolve()
    folder = Path(tempfile.mkdtemp(prefix="campanile-operate-"))
    is_good = False
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        with Lab(folder) as lab:
            is_good = operate(Cluster(program, lab), lab.start_receiver())
    finally:
        if is_good:
            shutil.rmtree(folder)
        else:
            print(f"The files and logs of the nodes are in {folder}", file=sys.stderr)
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
