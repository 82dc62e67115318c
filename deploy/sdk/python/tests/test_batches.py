"""What shares a request."""

import json
import threading
import time
from contextvars import ContextVar
from datetime import datetime
from functools import partial
from typing import Any
from unittest.mock import ANY

import pytest

from campanile import Campanile, NewTimer, UnavailableError
from campanile.batcher import Batcher
from campanile.pending import Pending
from fake_node import LEASED, SETTLED
from test_cluster import TEST_TIMEOUT, running, wait_until
from test_worker import StartNode


def test_calls_that_wait_go_out_together_within_the_limits_and_keys_keep_their_order() -> None:
    batches: list[list[bytes]] = []
    answer = threading.Event()

    def send(items: list[Pending[bool]]) -> None:
        batches.append([item.body for item in items])
        assert answer.wait(TEST_TIMEOUT)
        for item in items:
            item.outcome = True

    batcher = Batcher(send, max_items=3, max_bytes=20, max_in_flight=1)
    results = [batcher.submit(Pending("a", b"a1", 0))]
    wait_until(lambda: batches)
    bodies = [b"a2", b"a3", b"b1", b"c1", b"d1", b"e1", b"f" * 30]
    results += [batcher.submit(Pending(chr(body[0]), body, 0)) for body in bodies]
    with pytest.raises(UnavailableError):
        batcher.submit(Pending("g", b"g1", 0)).wait(0)
    answer.set()
    for result in results:
        assert result.wait(time.monotonic() + TEST_TIMEOUT)
    assert batches == [[b"a1"], [b"b1", b"c1", b"d1"], [b"e1"], [b"f" * 30], [b"a2"], [b"a3"]]


def test_a_batch_starts_beside_others_when_it_has_as_many_calls_and_else_after_them() -> None:
    batches: list[str] = []
    answer = threading.Event()

    def send(items: list[Pending[bool]]) -> None:
        batches.append("".join(item.key for item in items))
        assert answer.wait(TEST_TIMEOUT)

    batcher = Batcher(send, max_items=10, max_bytes=100, max_in_flight=4)
    for keys in ["a", "b", "cd"]:
        for key in keys:
            batcher.submit(Pending(key, b"", 0))
        wait_until(partial(batches.__contains__, keys))
    batcher.submit(Pending("e", b"", 0))
    assert batches == ["a", "b", "cd"]
    answer.set()
    wait_until(lambda: "e" in batches)


def test_a_retry_of_timers_has_the_same_idempotency_key(fake_node: StartNode) -> None:
    node = fake_node(timers=[(504, {"code": "unknown_outcome"}), (200, {"existed": ["k"]})])
    assert Campanile("app", [node.url]).task(name="remind")(lambda: None).cancel("k")
    assert node.bodies("timers") == [{"set": [], "cancel": ["k"]}] * 2
    assert len(set(node.keys("timers"))) == 1


@pytest.mark.parametrize(
    ("timer", "error"),
    [
        ({"delay": "20 minutes"}, "not a duration"),
        ({"delay": "40000d"}, "out of range"),
        ({"delay": "1s", "key": ""}, "1 to 256 bytes"),
        ({"delay": "1s", "key": "ü" * 129}, "not 258"),
        ({"delay": "1s", "payload": "x" * 65_536}, "at most 65536 bytes"),
        ({"delay": "1s", "payload": json.loads("NaN")}, "JSON"),
        ({"at": datetime(2100, 1, 1)}, "no time zone"),
        ({}, "needs either"),
    ],
)
def test_a_wrong_timer_fails_without_a_request(timer: dict[str, Any], error: str) -> None:
    remind = Campanile("app", ["http://127.0.0.1:1"], request_timeout=0).task(name="remind")(lambda: None)
    with pytest.raises(ValueError, match=error):
        remind.later_many([NewTimer(**timer)])


def test_a_report_takes_the_next_lease_unless_the_worker_stops(fake_node: StartNode) -> None:
    following = {**LEASED, "lease": "lse_2", "schedule": "default/c1", "handler": "last"}
    lost = {"settled": [], "lost": [{"lease": "lse_1", "detail": "ended"}], "leases": [following]}
    node = fake_node(reports=[(200, lost), (200, {"settled": [SETTLED[1]], "lost": [], "leases": []})])
    app = Campanile("app", [node.url], concurrency=1)
    app.job(every="1m", name="work")(lambda: None)
    app.task(name="last")(app.stop)
    with running(app):
        wait_until(lambda: len(node.bodies("reports")) == 2)
    report = {"outcome": "succeeded"}
    assert node.bodies("reports") == [
        {"reports": [{"lease": "lse_1", **report}], "lease": {"worker": ANY, "max": 1, "ttl": "60s"}},
        {"reports": [{"lease": "lse_2", **report}]},
    ]
    assert node.paths[-1] == "/v1/queues/app/settle?namespace=default&handler=default%2Fwork&handler=last"
    assert (len(node.bodies("lease")), node.bodies("settle")) == (1, [])


def test_jobs_that_share_a_thread_do_not_share_a_context(fake_node: StartNode) -> None:
    settled = {"settled": [SETTLED[1]], "lost": [], "leases": []}
    node = fake_node(reports=[(200, {**settled, "leases": [LEASED]})] * 19 + [(200, settled)])
    app, user = Campanile("app", [node.url], concurrency=1), ContextVar("user", default="nobody")
    seen: list[tuple[threading.Thread, str]] = []

    @app.job(every="1m")
    def work() -> None:
        seen.append((threading.current_thread(), user.get()))
        user.set("ada")

    with running(app):
        wait_until(lambda: len(seen) == 20)
    assert len({thread for thread, _ in seen}) < 20
    assert {name for _, name in seen} == {"nobody"}
