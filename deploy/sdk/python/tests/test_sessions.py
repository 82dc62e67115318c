"""Leases that do not arrive or do not start, with a fake node."""

import os
import re
import threading
import time
from typing import Any

import pytest

from campanile import Campanile, Client, Retry
from campanile.client import Call, Outage
from campanile.lease import LONGEST_REPORT, ReportSender
from campanile.session import INTERVAL, MISSING_INTERVAL, OpenRequest, Session
from campanile.token_rotation import RotationClient
from fake_node import LEASE_LOST, LEASED, NO_ROUTE, RENEWED, SETTLED, STOP, UNAVAILABLE, Answer, FakeNode
from test_cluster import TEST_TIMEOUT, running, wait_until
from test_runtime import IDLE
from test_worker import StartNode

RECORDED = {"campanile-session": "true"}


def listing(*leases: str, complete_through: int = 100) -> Answer:
    return 200, {"leases": [{"lease": lease} for lease in leases], "complete_through": complete_through}


def requeued(node: FakeNode) -> list[str]:
    return [path.split("/")[3] for path in node.paths if path.endswith("/requeue")]


def recorded_session(client: Client) -> Session:
    session = Session(client, "app", [])
    session.is_recorded = True
    return session


def respond(session: Session, request: OpenRequest, slots: int = 10, **tokens: int) -> list[str]:
    """Passes on a response with these leases, and returns those that may start."""
    leases = [{"lease": lease, "fencing_token": token} for lease, token in tokens.items()]
    return [leased["lease"] for leased in session.receive(request, Call("POST", "/"), leases, slots)]


def take(session: Session, slots: int = 10, **tokens: int) -> list[str]:
    with session.request() as request:
        return respond(session, request, slots, **tokens)


def check(session: Session, grace: float = 0) -> float:
    return session._round(grace, TEST_TIMEOUT, None)


def test_only_leases_without_a_job_are_requeued_and_only_after_the_grace_period(fake_node: StartNode) -> None:
    node = fake_node(leases=[listing("running", "surplus", "lost")], requeue=[LEASE_LOST, SETTLED])
    session = recorded_session(Client([node.url]))
    assert take(session, slots=1, running=1, surplus=2) == ["running"]
    assert (check(session, grace=3600), requeued(node)) == (MISSING_INTERVAL, [])
    check(session)
    assert sorted(requeued(node)) == ["lost", "surplus"]
    node.answers["leases"] = [listing("running")]
    assert check(session) == INTERVAL


def test_a_lease_that_arrives_after_its_requeue_is_dropped_and_doubles_the_grace_period(fake_node: StartNode) -> None:
    session = recorded_session(Client([fake_node(leases=[listing("late")]).url]))
    with session.request() as request:
        check(session)
        assert respond(session, request, late=1, punctual=2) == ["punctual"]
    assert session._grace == 2


def test_a_lease_is_forgotten_only_if_a_node_that_knows_it_does_not_list_it(fake_node: StartNode) -> None:
    node = fake_node(leases=[listing(complete_through=5), listing("newer")])
    session = recorded_session(Client([node.url]))
    take(session, reported=5, newer=6)
    check(session)
    check(session)
    assert (list(session._received), requeued(node)) == (["newer"], [])


def test_a_full_session_is_replaced_and_its_list_is_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("campanile.session.MAX_RECEIVED", 1)
    session = recorded_session(Client())
    first = session._id
    assert take(session, one=1, two=2) == ["one", "two"]
    assert (session._received, session._compare(first, listing("one")[1], 0)) == ({}, [])


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_the_child_of_a_fork_has_its_own_session() -> None:
    session = Session(Client(), "app", [])
    parent = session._id
    if not (child := os.fork()):
        os._exit(session._id == parent)
    assert os.waitpid(child, 0)[1] == 0


def test_lists_neither_begin_nor_end_an_outage(fake_node: StartNode, caplog: pytest.LogCaptureFixture) -> None:
    node = fake_node(leases=[UNAVAILABLE])
    inner = Client([node.url])
    client = RotationClient(inner)
    client.waits_for_token = True
    session = recorded_session(client)
    assert session._round(0, 0.3, None) == INTERVAL
    for answer in [(401, {"code": "unauthenticated"}), NO_ROUTE, (200, None)]:
        node.answers["leases"] = [answer]
        assert check(session) == INTERVAL
    assert caplog.text.count("cannot check for leases") == 1
    assert not client.outage
    outage = inner.outage = Outage(0, "no quorum")
    node.answers["leases"] = [listing()]
    check(session)
    assert inner.outage is outage


def application(node: FakeNode, starts: list[str], **options: Any) -> Campanile:
    app = Campanile("app", [node.url], concurrency=1, **options)
    app.job(every="1m", name="work")(lambda job: starts.append(job.firing))
    return app


@pytest.mark.parametrize("is_recorded", [True, False])
def test_a_worker_that_stops_requeues_what_is_missing_if_the_cluster_records_sessions(
    fake_node: StartNode, is_recorded: bool, caplog: pytest.LogCaptureFixture
) -> None:
    node = fake_node(lease=[IDLE], leases=[listing("lse_1")])
    node.lease_headers = [RECORDED] if is_recorded else []
    with running(application(node, [])):
        wait_until(lambda: node.preferences)
    [session] = re.findall("^[0-9a-f]{32}$", str(node.sessions[0]))
    expected = {f"/v1/queues/app/sessions/{session}", "/v1/leases/lse_1/requeue"} if is_recorded else set()
    assert {path for path in node.paths if "/leases" in path or "/sessions/" in path} == expected
    assert ("requeued the lease lse_1" in caplog.text) == is_recorded


def test_a_job_that_outlasts_the_drain_asks_for_no_retry(fake_node: StartNode) -> None:
    node = fake_node(lease=[(200, [LEASED]), IDLE], leases=[listing("lse_1")])
    node.lease_headers = [RECORDED]
    app = Campanile("app", [node.url], drain_within=0.1)
    end = threading.Event()

    @app.job(every="1m")
    def work() -> None:
        end.wait(TEST_TIMEOUT)
        raise Retry("the connection is closed", "1m")

    with running(app):
        wait_until(lambda: app.health().running == 1)
    end.set()
    wait_until(lambda: node.bodies("settle"))
    assert [(report["outcome"], report.get("retry_after")) for report in node.bodies("settle")] == [("retry", None)]


@pytest.fixture
def late_node(fake_node: StartNode, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    """Returns a node with sessions, whose lease needs a heartbeat before its job starts."""
    monkeypatch.setattr("campanile.lease_timer.LeaseTimer.next_heartbeat", property(lambda _: time.monotonic() - 1))
    monkeypatch.setattr("campanile.session.INTERVAL", 0.05)
    node = fake_node(lease=[(200, [{**LEASED, "may_outlive_lease": True}]), IDLE])
    node.answers["leases"] = [listing("lse_1")]
    node.lease_headers = [RECORDED]
    return node


def test_a_job_waits_until_its_lease_is_confirmed(late_node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("campanile.lease.RESPONSE_TIMEOUT", 0.2)
    late_node.answers["heartbeat"] = [UNAVAILABLE]
    starts: list[str] = []
    with running(application(late_node, starts)):
        wait_until(lambda: len(set(late_node.keys("heartbeat"))) > 2)
        assert (starts, set(late_node.heartbeat_preferences)) == ([], {"starting"})
        late_node.answers["heartbeat"] = [RENEWED]
        wait_until(lambda: starts)
    assert requeued(late_node) == []


@pytest.mark.parametrize(("answer", "is_recorded"), [(LEASE_LOST, True), (STOP, True), (STOP, False)])
def test_a_job_that_must_not_start_is_given_back(late_node: FakeNode, answer: Answer, is_recorded: bool) -> None:
    late_node.lease_headers = [RECORDED] if is_recorded else []
    late_node.answers["heartbeat"] = [answer]
    starts: list[str] = []
    with running(application(late_node, starts)):
        wait_until(lambda: requeued(late_node))
    assert (starts, late_node.bodies("settle")) == ([], [])


def test_a_job_that_is_not_confirmed_before_its_deadline_is_given_back(late_node: FakeNode) -> None:
    late_node.answers["lease"][0] = (200, [{**LEASED, "deadline": "2026-01-01T00:00:00.300Z"}])
    late_node.answers["heartbeat"] = [UNAVAILABLE]
    starts: list[str] = []
    with running(application(late_node, starts)):
        wait_until(lambda: requeued(late_node))
    assert starts == []


def test_a_job_that_is_not_confirmed_within_the_shutdown_is_given_back(late_node: FakeNode) -> None:
    late_node.hanging = "heartbeat"
    late_node.hangs.set()
    starts: list[str] = []
    with running(application(late_node, starts, drain_within=0.1)):
        assert late_node.is_hanging.wait(TEST_TIMEOUT)
    assert (starts, set(requeued(late_node))) == ([], {"lse_1"})


def test_a_report_gets_twice_the_time_that_the_last_one_took(fake_node: StartNode) -> None:
    node = fake_node()
    node.delays["settle"] = 0.4
    sender = ReportSender(Client([node.url]))
    assert sender.timeout(0) == 0.5
    sender.send(Call("POST", "/settle", {}), 0, threading.Event())
    assert 0.8 <= sender.timeout(0) <= LONGEST_REPORT
