"""Jobs that start processes by a fork, with a fake node."""

import pytest

from test_guest import run_program
from test_worker import StartNode

JOB = """
import multiprocessing
processes = multiprocessing.get_context("fork")
app = Campanile("app", [sys.argv[1]], concurrency=1)

@app.job(every="1m")
{kind} work(job):
    try:
        {body}
    finally:
        if os.getpid() == worker:
            os.kill(worker, signal.SIGTERM)

def end_of(target, number=None):
    child = processes.Process(target=target)
    child.start()
    if number:
        os.kill(child.pid, number)
    child.join(5)
    code = child.exitcode
    child.kill()
    return code

def exit_code(function):
    if (child := os.fork()) == 0:
        return function()
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

worker = os.getpid()
{setup}
app.work()
"""


def result_of(start_node: StartNode, body: str, *, setup: str = "", kind: str = "def") -> str:
    """Runs one job, which then stops its worker with a signal. Returns the output of the only report."""
    node = start_node()
    run_program(JOB.format(kind=kind, body=body, setup=setup), node.url)
    [report] = node.bodies("settle")
    assert report["outcome"] == "succeeded", report
    return str(report["output"]).strip()


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_a_child_can_be_terminated_immediately_after_its_start(fake_node: StartNode, kind: str) -> None:
    body = "return all(end_of(signal.pause, signal.SIGTERM) == -signal.SIGTERM for _ in range(20))"
    assert result_of(fake_node, body, kind=kind) == "True"


def test_a_pool_ends_its_busy_processes(fake_node: StartNode) -> None:
    body = "with processes.Pool(2) as pool: pool.map_async(time.sleep, [90]); return pool.map(abs, [-1, -2])"
    assert result_of(fake_node, body) == "[1, 2]"


def test_a_child_has_the_signal_settings_of_the_program(fake_node: StartNode) -> None:
    setup = """
signal.signal(signal.SIGTERM, own := lambda *_: None)
def check():
    assert (signal.getsignal(signal.SIGTERM), signal.getsignal(signal.SIGINT)) == (own, signal.default_int_handler)
    assert (signal.set_wakeup_fd(-1), signal.pthread_sigmask(signal.SIG_BLOCK, [])) == (-1, set())
"""
    body = "return end_of(check), signal.pthread_sigmask(signal.SIG_BLOCK, [])"
    assert result_of(fake_node, body, setup=setup) == "(0, set())"


def test_a_grandchild_keeps_the_handler_that_its_parent_has_set(fake_node: StartNode) -> None:
    setup = """
def child():
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    sys.exit(end_of(lambda: sys.exit(signal.getsignal(signal.SIGTERM) != signal.SIG_IGN)))
"""
    assert result_of(fake_node, "return end_of(child)", setup=setup) == "0"


@pytest.mark.parametrize("kind", ["def", "async def"])
@pytest.mark.parametrize(("end", "code"), [("None", 0), ("sys.exit(3)", 3), ("sys.exit('text')", 1), ("1 / 0", 1)])
def test_a_child_that_leaves_the_function_exits_and_reports_nothing(
    fake_node: StartNode, kind: str, end: str, code: int
) -> None:
    assert result_of(fake_node, f"return exit_code(lambda: {end})", kind=kind) == str(code)


def test_a_child_can_log_although_the_output_was_locked_at_the_fork(fake_node: StartNode) -> None:
    assert result_of(fake_node, "with job.output._lock: return end_of(lambda: job.log('child'))") == "0"
