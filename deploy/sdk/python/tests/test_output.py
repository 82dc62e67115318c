"""The output of jobs with a real node."""

import shutil
import threading
from urllib.request import urlopen

from campanile import Campanile, Job
from lab import Node
from test_cluster import TEST_TIMEOUT, firings, running, wait_until

LINES = "".join(f"{number}\n" for number in range(40_000))
KEPT = 64 * 1024


def test_output_is_readable_while_the_job_runs_and_moves_to_another_node(node: Node) -> None:
    app = Campanile("output", [node.url])
    moved = threading.Event()

    @app.job(every="1s", name="long", more={"max_firings": 1})
    def write(job: Job) -> str:
        job.output.write(LINES)
        assert moved.wait(TEST_TIMEOUT)
        for line in LINES.splitlines():
            job.log(line)
        return "grün"

    def state() -> str:
        return next((str(firing["state"]) for firing in firings(app, "long")), "none")

    def output() -> str:
        with urlopen(f"{node.url}/v1/firings/{firings(app, 'long')[0]['id']}/output") as response:
            text: bytes = response.read()
            return text.decode()

    with running(app):
        wait_until(lambda: state() == "running" and output().endswith("\n39999\n"))
        # A node without the first part, like another node of the cluster.
        node.kill()
        shutil.rmtree(node.data / "outputs")
        node.start()
        node.wait_until_ready()
        moved.set()
        wait_until(lambda: state() == "succeeded")
    written = f"{LINES}{LINES}grün\n".encode()
    gap = f"[{len(written) - 2 * KEPT:,} bytes left out]"
    assert output() == f"{written[:KEPT].decode()}\n{gap}\n{written[-KEPT:].decode()}"
    firing = app.client.request("GET", f"/v1/firings/{firings(app, 'long')[0]['id']}")
    report = firing["attempts"][0]["output"]
    assert report.startswith("[455,")
    assert report.endswith("\n39999\ngrün\n")
