"""The start and the end of a process, limits, and its way to the nodes."""

import shutil
import socket
import time
from contextlib import contextmanager

import pytest

from campanile import ApiError
from case import HOUR, SECOND, SHORT_TTL, SOON, TASK
from drivers import LIMIT
from lab import Lab, wait_for
from traffic import Traffic


@contextmanager
def at_once():
    start = time.monotonic()
    yield
    assert time.monotonic() - start < SOON


def use_dead_node(case, *, accepts):
    """Replaces the node with a port that refuses connections, or that never answers."""
    port = case.enter_context(socket.socket())
    port.bind(("127.0.0.1", 0))
    if accepts:
        port.listen()
    case.variables["CAMPANILE_ENDPOINT"] = f"http://127.0.0.1:{port.getsockname()[1]}"


def test_no_request_or_timer_fails_while_the_leader_is_killed(case):
    cluster = case.shared.cluster("failover", 3)
    case.use(cluster)
    app = case.start(ttl=10 * LIMIT * SECOND)
    with case.shared.exclusive[cluster]:
        traffic = Traffic(case, (app, "remind"))
        traffic.proceed()
        leader = cluster.leader()
        leader.kill()
        try:
            traffic.proceed()
        finally:
            leader.start()
        traffic.end()
        cluster.wait_until_ready()
    traffic.check()
    app.stop()


def test_two_thousand_tasks_start_and_get_only_their_firings(case):
    # On a busy machine, sets of this size would delay the short leases of other cases, and each other.
    cluster = case.shared.cluster("large-sets")
    case.use(cluster)
    foreign = f"/v1/schedules/{case.name}/foreign"
    case.admin.request("PUT", foreign, {"specs": [], "target": {"queue": {"name": case.name, "handler": "foreign"}}})
    firing = case.admin.request("POST", f"{foreign}/trigger", {})["id"]
    with case.shared.exclusive[cluster]:
        app = case.start(*({"name": f"task-{number}"} for number in range(2000)))
    for task in ("task-0", "task-1999"):
        case.wait_for_success(app, app.later(task=task, delay=0))
        assert app.jobs[-1]["task"] == task
    assert case.admin.request("GET", f"/v1/firings/{firing}")["attempts"] == []


@pytest.mark.needs("tasks")
def test_a_process_that_never_runs_stores_its_missing_task(case):
    case.stored({"name": "report"})
    web = case.open(TASK)
    assert web.cancel(task="remind", key="ada") is False
    web.later(task="remind", key="ada", delay=HOUR)
    assert web.timers(task="remind", prefix="") == ["ada"]
    assert case.schedules().keys() == {"remind", "report"}


@pytest.mark.needs("schedules")
def test_a_lasting_limit_is_raised_at_once_with_its_reason(case):
    app = case.stored()
    case.admin.request("PUT", f"/v1/namespaces/{case.name}/limits", {"schedules": 1, "timers": 1})
    with pytest.raises(ApiError) as direct:
        case.admin.request("PUT", f"/v1/schedules/{case.name}/ada", {"specs": [], "target": {"queue": {"name": "q"}}})
    app.later(task="remind", delay=HOUR)
    with at_once():
        error = app.refusal("put", name="ada", task="remind", every=HOUR)
        assert (error.code, direct.value.detail in error.message) == (direct.value.code, True), error
        error = app.refusal("later", task="remind", delay=HOUR)
        assert (error.kind, "timers" in error.message) == ("api", True), error


def test_a_lasting_limit_ends_the_start(case):
    case.admin.request("PUT", f"/v1/namespaces/{case.name}/limits", {"schedules": 1})
    error = case.launch(TASK, {"name": "report"}).running.exception(SOON)
    assert (error.kind, "schedules" in error.message) == ("api", True), error


def test_a_name_of_another_application_ends_the_start(case):
    case.stored(app=f"{case.name}-other")
    assert case.launch().running.exception(SOON).code == "conflict"


@pytest.mark.parametrize("accepts", [False, True], ids=["refused", "silent"])
def test_later_ends_at_the_deadline_of_the_caller(case, accepts):
    use_dead_node(case, accepts=accepts)
    app = case.open()
    with at_once():
        assert app.refusal("later", task="remind", delay=HOUR, timeout=SECOND // 2).kind == "unavailable"


def test_a_process_that_waits_for_its_first_node_can_be_stopped(case):
    use_dead_node(case, accepts=True)
    app = case.launch()
    wait_for("the state starting", lambda: app.health() == "starting")
    assert app.refusal("later", task="remind", delay=HOUR, timeout=SECOND // 2).kind == "unavailable"
    with at_once():
        app.stop()


def test_a_stop_finishes_the_running_job_and_takes_no_other(case):
    app = case.start()
    app.later(task="remind", key="running", delay=0, payload={"hold": "polite"})
    case.wait_for_job(app, "running")
    app.process.terminate()
    wait_for("the state stopping", lambda: app.health() == "stopping")
    # The request for work ends with the stop, but the node can notice that later.
    app.later(task="remind", key="next", delay=3 * SECOND)
    wait_for("the next firing", lambda: len(case.firings()) == 2)
    app.send("release")
    app.wait()
    assert {firing["timer"]: firing["state"] for firing in case.firings()} == {"running": "succeeded", "next": "queued"}


@pytest.mark.parametrize("hold", ["polite", "deaf"])
def test_drain_within_limits_a_stop_and_the_job_runs_elsewhere(case, hold):
    # Only the firing of a deaf function may have to wait for the end of its lease.
    app = case.start(drain_within=SECOND // 2, ttl=SHORT_TTL if hold == "deaf" else 10 * LIMIT * SECOND)
    app.later(task="remind", key="ada", delay=0, payload={"hold": hold})
    case.wait_for_job(app, "ada")
    with at_once():
        app.stop()
    other = case.start()
    other.release()
    assert len(case.wait_for_success(other, "ada")["attempts"]) >= 2


def test_a_client_certificate_is_sent(case):
    case.use(case.shared.cluster("mutual-tls", client_certificates=True))
    app = case.start()
    case.wait_for_success(app, app.later(task="remind", delay=0))


def test_a_node_of_an_unknown_ca_is_refused(case):
    case.use(case.shared.cluster("mutual-tls", client_certificates=True))
    case.stored()
    del case.variables["CAMPANILE_CA_FILE"]
    case.open().refusal("later", task="remind", delay=HOUR, timeout=2 * SECOND)
    assert not case.schedules()["remind"]["status"].get("timers")


def test_a_wrong_token_ends_the_start(case):
    case.use(case.shared.cluster("mutual-tls", client_certificates=True))
    token = case.shared.folder / f"{case.name}.token"
    token.write_text("a-token-that-was-never-created")
    case.variables["CAMPANILE_TOKEN_FILE"] = str(token)
    assert case.launch().running.exception(SOON).code == "unauthenticated"


def test_an_application_that_starts_in_the_hold_after_a_restore_logs_why_and_runs_after_the_release(case):
    lab = case.enter_context(Lab())
    lab.start_node()
    token = lab.write("app.token", lab.campanile("token", "create", "app", "--scope=write,worker"))
    lab.campanile("backup", "backup.campanile")
    lab.node.kill()
    shutil.rmtree(lab.node.data)
    lab.campanile("restore", "backup.campanile", "--data", lab.node.data)
    lab.node.start()
    lab.node.wait_until_ready()

    case.variables = {"CAMPANILE_ENDPOINT": lab.url, "CAMPANILE_TOKEN_FILE": str(token)}
    app = case.launch()
    wait_for("the reason in the log", lambda: b"held after a restore" in app.log.read_bytes(), SOON)
    assert (app.health(), app.running.done()) == ("starting", False)

    lab.campanile("cluster", "release", "--run")
    wait_for("the state ready", lambda: app.health() == "ready", LIMIT)
    case.wait_for_job(app, app.later(task="remind", delay=0))
    app.stop()
