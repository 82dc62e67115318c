"""The output of a job on its way to the nodes."""

import shutil

import pytest

from campanile import Client
from drivers import ADAPTERS, LIMIT
from lab import Lab, Node, wait_for

KEPT = 64 * 1024
LINES = "\n".join(map(str, range(4000)))
REPEAT = 12
"""Makes the log and the result each longer than all that an SDK keeps, so that the next upload must leave bytes out."""


def shortened(text):
    written = text.encode()
    return f"{written[:KEPT].decode()}\n[{len(written) - 2 * KEPT:,} bytes left out]\n{written[-KEPT:].decode()}"


# The Rust driver does not repeat the text of `return`.
@pytest.mark.only("python", "typescript", "go", *ADAPTERS)
def test_output_is_readable_while_the_job_runs_and_moves_to_another_node(case):
    node = Node(case.enter_context(Lab()), "--dev")
    node.wait_until_ready()
    case.admin, case.variables = Client([node.url], ""), {"CAMPANILE_ENDPOINT": node.url}
    app = case.start()
    steps = {"log": LINES, "repeat": REPEAT, "hold": "polite", "end": "return", "text": f"{LINES}\ngrün"}
    key = app.later(task="remind", delay=0, payload=steps)
    path = f"/v1/firings/{case.wait_for_job(app, key)['firing']}/output"
    logged = f"{LINES}\n" * REPEAT
    wait_for("the output of the running job", lambda: node.get(path) == shortened(logged), LIMIT)

    # A node without the first part, like another node of the cluster.
    node.kill()
    shutil.rmtree(node.data / "outputs")
    node.start()
    node.wait_until_ready()
    app.release()
    [attempt] = case.wait_for_success(app, key)["attempts"]
    written = f"{logged}{steps['text'] * REPEAT}\n"
    assert node.get(path) == shortened(written)

    # The report has the last whole lines that fit into 2 KiB.
    gap, end = attempt["output"].split("\n", 1)
    assert gap == f"[{len(written.encode()) - len(end.encode()):,} bytes left out]"
    assert written.endswith(f"\n{end}")
    assert 1900 < len(attempt["output"].encode()) <= 2048
