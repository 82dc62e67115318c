"""Nodes that go silent, and responses that are not from a node."""

import threading
import time

import pytest

from case import HOUR, SECOND, TASK
from drivers import LIMIT
from lab import wait_for
from proxy import SILENCE, Proxy

HTML, JSON = {"content-type": "text/html"}, {"content-type": "application/json"}
NOT_READY = (503, JSON, b'{"code": "not_ready"}')
FOREIGN = [
    *((status, HTML, b"<p>no route</p>") for status in (200, 400, 401, 403, 404, 405)),
    (302, {"location": "/login"}, b""),
    (404, JSON, b'{"code": "NotFound", "message": "no route"}'),
    (200, JSON, b'{"status": "ok"}'),
    (200, {}, b""),
]


def two_endpoints(case):
    proxies = Proxy(case), Proxy(case)
    case.variables["CAMPANILE_ENDPOINT"] = ",".join(proxy.url for proxy in proxies)
    return proxies


def assert_left_after_a_check(second):
    """A client that had waited for its timeout would go there without asking."""
    assert second.paths[0] == "/readyz?for=clients"


def test_a_lease_that_was_granted_into_a_dead_connection_runs_as_the_first_attempt(case):
    (first, second), is_dead = two_endpoints(case), threading.Event()

    def die_with_the_first_lease(_path, forward):
        if not is_dead.is_set() and b"lse_" in (response := forward())[2]:
            is_dead.set()
        return SILENCE if is_dead.is_set() else response

    first.respond = die_with_the_first_lease
    # On a busy machine, the client must not leave too early.
    second.respond = lambda _path, forward: forward() if is_dead.is_set() else (502, {}, b"")
    app = case.start(ttl=10 * LIMIT * SECOND)
    firing = case.wait_for_success(app, app.later(task="remind", delay=SECOND))
    assert (is_dead.is_set(), len(firing["attempts"]), len(app.jobs)) == (True, 1, 1)
    assert_left_after_a_check(second)


def test_a_lease_that_is_on_its_way_when_the_process_stops_still_runs(case):
    proxy, is_granted = Proxy(case), threading.Event()
    case.variables["CAMPANILE_ENDPOINT"] = proxy.url

    def lose_leases(path, forward):
        if b"lse_" not in (response := forward())[2] or "immediate" in path:
            return response
        is_granted.set()
        return SILENCE

    proxy.respond = lose_leases
    app = case.start()
    app.later(task="remind", delay=0)
    assert is_granted.wait(LIMIT)
    app.stop()
    assert [firing["state"] for firing in case.firings()] == ["succeeded"]


@pytest.mark.parametrize("readiness", [SILENCE, NOT_READY], ids=["silent", "cut-off"])
def test_a_write_leaves_a_node_that_fails_its_check_and_later_ones_do_not_return(case, readiness):
    case.stored()
    first, second = two_endpoints(case)
    first.respond = lambda path, _forward: readiness if "readyz" in path else SILENCE
    app = case.open()
    for key in ("ada", "bob"):
        app.later(task="remind", key=key, delay=HOUR)
    assert (app.timers(task="remind", prefix=""), first.count("/v1/")) == (["ada", "bob"], 1)
    assert_left_after_a_check(second)


def test_a_check_waits_for_the_election_that_replaces_a_silent_leader(case):
    case.stored()
    first, second = two_endpoints(case)
    first.respond = lambda _path, _forward: SILENCE
    second.respond = lambda _path, forward: forward() if len(second.paths) > 1 else NOT_READY
    case.open().later(task="remind", delay=HOUR)
    assert (first.count("readyz"), second.paths[1]) == (1, "/readyz?for=clients")


def test_a_client_stays_with_a_slow_node_if_the_others_are_no_faster(case):
    case.stored()
    first, second = two_endpoints(case)

    def slow(path, forward):
        # The write ends only after a whole check, in which both nodes were asked.
        wait_for("a check", lambda: second.paths if "readyz" in path else first.count("readyz") > 1)
        return forward()

    first.respond = slow
    second.respond = lambda _path, forward: time.sleep(2) or forward()
    case.open().later(task="remind", delay=HOUR, timeout=LIMIT * SECOND)
    assert (first.count("/timers"), second.count("/v1/")) == (1, 0)


def test_a_foreign_response_moves_the_client_to_the_next_endpoint(case):
    proxies = two_endpoints(case)
    app = case.start()
    # Each proxy has passed on a response of the node before the first success without a page comes.
    for number, response in enumerate(FOREIGN):
        broken, working = proxies[number % 2], proxies[1 - number % 2]
        working.respond = lambda _path, forward: forward()
        broken.respond = lambda _path, _forward, response=response: response
        case.wait_for_success(app, app.later(task="remind", delay=0))
    assert len(app.jobs) == len(FOREIGN)
    app.stop()


def test_a_process_starts_when_its_only_endpoint_stops_responding_with_404(case):
    proxy = Proxy(case)
    case.variables["CAMPANILE_ENDPOINT"] = proxy.url
    proxy.respond = lambda _path, forward: forward() if proxy.count("/deployments/") > 3 else (404, HTML, b"<p>")
    case.start()
    assert proxy.count("/v1/apply") == proxy.count("/v1/apply?deployment=") > 0


def test_a_process_that_has_held_a_claim_never_applies_without_one(case):
    case.stored()
    case.start(TASK, jobs=[{"name": "new", "every": HOUR}])
    proxy = Proxy(case)
    case.variables["CAMPANILE_ENDPOINT"] = proxy.url
    case.start()
    # A proxy that rewrites the path causes this response of a node.
    unknown = (404, JSON, b'{"code": "not_found", "detail": "there is no path"}')
    proxy.respond = lambda path, forward: unknown if "/deployments/" in path else forward()
    claims = proxy.count("/deployments/")
    wait_for("two more claims", lambda: proxy.count("/deployments/") >= claims + 2, LIMIT)
    assert "/v1/apply" not in proxy.paths
    assert "new" in case.schedules()


def test_the_413_of_a_proxy_is_explained_as_its_size_limit(case):
    first, _ = two_endpoints(case)
    first.respond = lambda _path, _forward: (413, HTML, b"<p>too large</p>")
    assert "size limit of a proxy" in case.open().refusal("later", task="remind", delay=HOUR).message
