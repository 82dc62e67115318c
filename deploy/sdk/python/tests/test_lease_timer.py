"""The end of a lease by the clock of the worker."""

import threading
import time
from collections.abc import Callable

import pytest

from campanile import Client, Job
from campanile.alarms import Alarms
from campanile.lease import Lease
from campanile.lease_clock import CLOCK, LeaseClock, continuous_time
from campanile.lease_timer import LeaseTimer, Ttl
from campanile.output import JobOutput
from fake_node import LEASED, UNAVAILABLE
from test_cluster import wait_until
from test_worker import StartNode, run_once, wait_for_stop

Jump = Callable[[float], None]


@pytest.fixture
def jump(monkeypatch: pytest.MonkeyPatch) -> Jump:
    """Returns a function that moves only the continuous clock, as a suspension does."""
    jumps: list[float] = []
    monkeypatch.setattr("campanile.lease_clock.continuous_time", lambda: continuous_time() + sum(jumps))
    monkeypatch.setattr(CLOCK, "_state", CLOCK._state)
    return jumps.append


def lease_until(deadline: str, ttl: Ttl = 60) -> LeaseTimer:
    """Returns a lease that was requested at 100 and received at 120."""
    return LeaseTimer({"started_at": "2026-12-01T03:00:00Z", "deadline": f"2026-12-01T{deadline}Z"}, ttl, 100, 120)


def test_a_lease_counts_from_its_request_and_heartbeats_extend_it() -> None:
    timer = lease_until("04:00:00")
    assert (timer.end, timer.next_heartbeat) == (160, 120)
    assert timer.reason() == "no heartbeat succeeded before the lease ended"
    timer.renew(125)
    assert (timer.end, timer.next_heartbeat) == (185, 145)


def test_a_deadline_counts_from_the_response_and_heartbeats_do_not_extend_it() -> None:
    timer = lease_until("03:00:10")
    assert (timer.end, timer.reason()) == (130, "the deadline is about to pass")
    timer.renew(125)
    assert timer.end == 130


@pytest.mark.parametrize("may_outlive", [False, True])
@pytest.mark.parametrize(("deadline", "stop_at"), [("03:00:10", 9), ("03:02:00", 109)])
def test_every_job_stops_before_its_deadline(deadline: str, stop_at: int, may_outlive: bool) -> None:
    leased = {"started_at": "2026-12-01T03:00:00Z", "deadline": f"2026-12-01T{deadline}Z"}
    timer = LeaseTimer({**leased, "may_outlive_lease": may_outlive}, 600, 0, 0)
    assert (timer.stop_at, timer.reason()) == (stop_at, "the deadline is about to pass")
    assert (timer.can_start(stop_at - 1), timer.can_start(stop_at)) == (True, False)


def test_the_last_heartbeats_extend_a_short_lease_to_the_deadline() -> None:
    timer = lease_until("03:02:00", 3)
    timer.renew(217)
    assert (timer.end, timer.stop_at) == (220, 220)
    timer.renew(218)
    assert (timer.end, timer.stop_at) == (240, 229)


def test_an_automatic_ttl_grows_with_the_age_of_the_job_but_only_when_a_heartbeat_succeeds() -> None:
    timer = lease_until("04:00:00", "auto")
    assert [timer.ttl_at(120 + age) for age in (1, 30.9, 600)] == [6, 30, 60]
    assert (timer.end, timer.next_heartbeat) == (106, 101)
    timer.retry_heartbeat(140)
    assert (timer.end, timer.next_heartbeat) == (106, 141)
    timer.renew(150)
    assert (timer.end, timer.next_heartbeat) == (180, 155)


def test_the_time_limit_of_a_heartbeat_grows_from_a_sixth_to_half_of_the_ttl() -> None:
    limits = [lease_until("06:00:00", ttl).heartbeat_timeouts() for ttl in (1, 6, 96, 3600)]
    assert limits == [(0.5, 0.5), (1, 3), (16, 48), (60, 60)]


def test_a_job_keeps_its_lease_if_each_heartbeat_takes_longer_than_the_first_limit(fake_node: StartNode) -> None:
    node = fake_node(lease=[(200, [LEASED]), (200, [])])
    node.delays["heartbeat"] = 1.2
    run_once(lambda job: wait_until(lambda: len(node.bodies("heartbeat")) > 3), node, ttl=6)
    assert node.bodies("settle")[0]["outcome"] == "succeeded"
    assert {body["ttl"] for body in node.bodies("heartbeat")} == {"6s"}


def test_a_slow_report_is_repeated_with_the_same_key_and_more_time(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("campanile.lease.LAST_REPORT", 0.5)
    node = fake_node()
    node.delays["settle"] = 1.2
    lease = Lease(Client([node.url]), LEASED, 1, CLOCK.now(), output=JobOutput(), stop=lambda: None, alarms=Alarms(1))
    assert lease.settle({"outcome": "succeeded"}, threading.Event()) == "settled"
    assert len(node.keys("settle")) > len(set(node.keys("settle"))) == 1


def test_an_automatic_ttl_starts_short_but_a_request_waits_as_long_as_usual(fake_node: StartNode, jump: Jump) -> None:
    node = fake_node(lease=[(200, [{**LEASED, "may_outlive_lease": True}]), (200, [])])

    def work(job: Job) -> None:
        jump(600)
        wait_until(lambda: {"ttl": "60s"} in node.bodies("heartbeat"))

    run_once(work, node, ttl="auto")
    assert (node.bodies("lease")[0]["ttl"], node.bodies("lease")[0]["wait"]) == ("6s", "20s")
    assert node.bodies("settle")[0]["outcome"] == "succeeded"


def test_only_forward_jumps_count_as_a_suspension(jump: Jump) -> None:
    clock = LeaseClock()
    for seconds, suspended in [(0, 0), (-3600, 0), (90, 90), (-30, 90), (10, 100)]:
        jump(seconds)
        assert clock.suspended() == pytest.approx(suspended, abs=5)


def test_without_a_boot_clock_the_wall_clock_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(time, "CLOCK_BOOTTIME", raising=False)
    assert time.time() <= continuous_time() <= time.time()


def test_a_job_stops_when_the_machine_wakes_up_after_the_end_of_its_lease(fake_node: StartNode, jump: Jump) -> None:
    node = fake_node(heartbeat=[UNAVAILABLE])

    def work(job: Job) -> None:
        # This request shows that the threads of the lease already wait.
        wait_until(lambda: len(node.tokens) > 1)
        jump(3600)
        wait_for_stop(job)

    run_once(work, node, ttl=3600)
    report = node.bodies("settle")[0]
    assert (report["outcome"], report["error"]) == ("timed_out", "no heartbeat succeeded before the lease ended")
