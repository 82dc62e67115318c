"""Checks that today's binary refuses to start beside nodes that are too old for a rolling upgrade, and harms nothing.

It then follows the advice of the error: it stops all nodes, and starts them with today's binary.
"""

import argparse
import hashlib
import json
import subprocess
import time
from datetime import datetime
from pathlib import Path

from lab import CLUSTER_CONFIG, TOKEN, Lab, Node, free_port, wait_for

REMEDY = "stop all nodes"
JOB = "load/tick"
EXIT_WITHIN_SECONDS = 60


def check(lab: Lab, older: Path, today: Path) -> None:
    # The nodes start whatever this link points to.
    installed = lab.folder / "campanile"
    installed.symlink_to(older)
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    nodes = start_cluster(lab, installed, peers)
    wait_for_newest_format(nodes)
    create_job(lab, older)
    wait_for_runs(nodes[0])

    ids = [node.get("/v1/cluster")["node"] for node in nodes]
    nodes[2].kill()
    before = file_hashes(nodes[2].data)
    error = start_refused(lab, today, nodes[2], peers[2])
    assert REMEDY in error, f"the error does not say `{REMEDY}`: {error}"
    changed = {name for name, _ in before.items() ^ file_hashes(nodes[2].data).items()}
    assert not changed, f"the refused start has changed {sorted(changed)}"
    wait_for_runs(nodes[0])
    print(f"ok     refusal: {next(line for line in error.splitlines() if REMEDY in line)}")

    nodes[2].start()
    assert_continues(nodes, ids)
    print("ok     refusal: the older release starts again on that directory")

    for node in nodes:
        node.kill()
    installed.unlink()
    installed.symlink_to(today)
    for node in nodes:
        node.start()
    wait_for_newest_format(nodes)
    assert_continues(nodes, ids)
    reports = json.loads(lab.run(today, "verify", "-o", "json"))
    assert [report["clean"] for report in reports] == [True] * len(nodes), reports
    print("ok     refusal: after a stop of all nodes, today's binary continues the jobs")


def start_cluster(lab: Lab, binary: Path, peers: list[str]) -> list[Node]:
    config = CLUSTER_CONFIG.format(peers=json.dumps(peers))
    lab.write("node.toml", config + 'peer.secret_file = "cluster.secret"\negress.allow = ["127.0.0.1/32"]\n')
    lab.write("cluster.secret", "the-cluster-secret-of-the-tests").chmod(0o600)
    token = lab.write("admin.token", TOKEN)
    token.chmod(0o600)
    nodes = [Node(lab, "--config=node.toml", f"--peer-listen={peer}", binary=str(binary)) for peer in peers]
    lab.env |= {"CAMPANILE_ENDPOINT": ",".join(node.url for node in nodes), "CAMPANILE_TOKEN_FILE": str(token)}
    return nodes


def wait_for_newest_format(nodes: list[Node]) -> None:
    def is_switched() -> bool:
        statuses = [node.get("/v1/cluster") for node in nodes]
        own = [(it, member) for it in statuses for member in it["nodes"] if member["id"] == it["node"]]
        return sum(it["format_version"] == member.get("max_format_version") for it, member in own) == len(nodes)

    wait_for("the newest format version that the nodes read", is_switched)


def create_job(lab: Lab, binary: Path) -> None:
    namespace, name = JOB.split("/")
    # A request that a killed node has begun is retried after this timeout.
    webhook = {"url": lab.start_receiver(), "timeout": "3s"}
    job = {"namespace": namespace, "name": name, "specs": [{"every": "1s"}], "target": {"webhook": webhook}}
    lab.run(binary, "schedule", "put", "-f", lab.write("job.json", json.dumps(job)))


def start_refused(lab: Lab, binary: Path, node: Node, peer: str) -> str:
    """Starts a binary in place of a stopped node, and returns the error with which it exits."""
    addresses = [f"--peer-listen={peer}", f"--listen={node.url.removeprefix('http://')}"]
    try:
        lab.run(
            binary, "serve", "--config=node.toml", *addresses, f"--data-dir={node.data}", timeout=EXIT_WITHIN_SECONDS
        )
    except subprocess.CalledProcessError as error:
        return str(error.stderr)
    raise AssertionError("today's binary has exited without an error")


def file_hashes(folder: Path) -> dict[str, str]:
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def assert_continues(nodes: list[Node], ids: list[int]) -> None:
    for node in nodes:
        node.wait_until_ready()
    found = [node.get("/v1/cluster")["node"] for node in nodes]
    assert found == ids, f"a node has set its data aside and joined again: {ids} became {found}"
    wait_for_runs(nodes[2])


def wait_for_runs(node: Node) -> None:
    """Waits until the job has succeeded for every second since its creation, and for three more."""
    end = int(time.time()) + 3

    def has_every_run() -> bool:
        firings = node.get(f"/v1/schedules/{JOB}/firings?state=succeeded&limit=1000")["items"]
        start = int(seconds(node.get(f"/v1/schedules/{JOB}")["created_at"])) + 1
        return {seconds(firing["scheduled_at"]) for firing in firings}.issuperset(range(start, end + 1))

    wait_for("a successful run for every second", has_every_run)


def seconds(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp.replace("Z", "+00:00")).timestamp()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("older", type=Path, help="the binary of the release before the previous one")
    parser.add_argument("today", type=Path, help="today's binary")
    options = parser.parse_args()
    with Lab() as lab:
        check(lab, options.older.resolve(), options.today.resolve())


if __name__ == "__main__":
    main()
