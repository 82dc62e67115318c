"""A lease in the name of a live process reaches that process, or is requeued. Its job starts once either way."""

import json
import threading
import uuid
from dataclasses import replace
from http import HTTPStatus

import pytest

from case import SECOND
from drivers import LIMIT
from lab import wait_for
from proxy import BREAK, use_proxy
from traffic import UNFINISHED

LONG_TTL = 10 * LIMIT * SECOND
"""It outlasts every wait, so that no case passes because a lease has expired."""
UNKNOWN_OUTCOME = b'{"code": "unknown_outcome", "detail": "the request may have taken effect"}'


def has_lease(response):
    return b'"fencing_token"' in response[2]


def asks_for_work(request):
    return request.action == "lease" or (request.action == "settle" and bool(json.loads(request.body).get("lease")))


def trigger_at_most_once(case):
    """Returns the path of the firing."""
    schedule = case.put_schedule(specs=[], delivery="at_most_once")
    return f"/v1/firings/{case.admin.request('POST', f'{schedule}/trigger', {})['id']}"


def starts(app):
    """Returns the starts of the schedule from `put_schedule`, without those of timers."""
    return [job for job in app.jobs if not job["timer"]]


def assert_runs_once(case, app):
    """Waits until the `at_most_once` job has succeeded, and no firing is left that could start it again."""
    [job, *_] = wait_for("the start of the job", lambda: starts(app), LIMIT)

    def ended():
        states = {firing["id"]: firing["state"] for firing in case.firings()}
        return None if set(states.values()) & set(UNFINISHED) else states

    assert wait_for("the end of all firings", ended, LIMIT)[job["firing"]] == "succeeded"
    app.stop()
    assert starts(app) == [job]


def lose_the_first_lease(proxy):
    """Responds as a node whose commit is slow, and to the repeat as a node that has not applied the lease yet.

    Returns an event that is set when the process has been told to ask with a new key.
    """
    lost, is_dropped = {}, threading.Event()

    def respond(_path, request):
        if request.key in lost:
            is_dropped.set()
            return 200, lost[request.key] | {"preference-applied": "ask-again"}, b"[]"
        response = request()
        if lost or not has_lease(response):
            return response
        lost[request.key] = response[1]
        return 504, response[1], UNKNOWN_OUTCOME

    proxy.respond = respond
    return is_dropped


def test_a_job_starts_although_the_repeat_of_its_request_is_told_to_ask_again(case):
    is_dropped = lose_the_first_lease(use_proxy(case))
    app = case.start(ttl=LONG_TTL)
    firing = trigger_at_most_once(case)
    assert is_dropped.wait(LIMIT)
    assert_runs_once(case, app)
    outcomes = [attempt["outcome"] for attempt in case.admin.request("GET", firing)["attempts"]]
    assert (set(outcomes[:-1]), outcomes[-1]) == ({"not_sent"}, "succeeded")


def test_a_lease_that_nobody_has_collected_does_not_block_an_exclusive_job(case):
    is_dropped = lose_the_first_lease(use_proxy(case))
    app = case.start(ttl=LONG_TTL)
    schedule = case.put_schedule(specs=[{"every": "1s"}], overlap="skip")
    case.callback(case.admin.request, "DELETE", schedule)
    assert is_dropped.wait(LIMIT)
    wait_for("the start of two firings", lambda: len({job["firing"] for job in app.jobs}) > 1, LIMIT)


@pytest.mark.parametrize("action", ["lease", pytest.param("settle", marks=pytest.mark.needs("batches"))])
def test_a_job_starts_although_a_node_reads_an_abandoned_request_late(case, action):
    proxy, held = use_proxy(case), []
    has_moved_on, is_granted = threading.Event(), threading.Event()
    case.callback(is_granted.set)

    def hold_back(path, request):
        if not asks_for_work(request) or (not held and request.action != action):
            return request()
        if not held:
            held.append(request)
            return BREAK
        if request.key == held[0].key:
            # With another key, the node cannot tell from this try that the process has abandoned the first one.
            headers = request.headers | {"idempotency-key": uuid.uuid4().hex}
            query = "&immediate=true" if action == "lease" else ""
            return replace(request, path=path + query, headers=headers)()
        has_moved_on.set()
        is_granted.wait()
        return request()

    proxy.respond = hold_back
    # With a single slot, no other request waits at the node while a job is reported.
    app = case.start(ttl=LONG_TTL, concurrency=1)
    if action == "settle":
        app.later(task="remind", delay=0)
    assert has_moved_on.wait(LIMIT)
    trigger_at_most_once(case)
    # A busy node can respond with `ask-again` first.
    wait_for("a lease for the abandoned request", lambda: has_lease(held[0]()), LIMIT)
    is_granted.set()
    assert_runs_once(case, app)


def test_a_lease_that_arrives_after_its_requeue_does_not_start(case):
    proxy, late, is_requeued = use_proxy(case), {}, threading.Event()
    case.callback(is_requeued.set)

    def respond(_path, request):
        response = late.get(request.key) or request()
        if request.action == "requeue":
            is_requeued.set()
        elif has_lease(response) and b"/own" in response[2] and not is_requeued.is_set():
            late[request.key] = response
            is_requeued.wait()
        return response

    proxy.respond = respond
    app = case.start(ttl=LONG_TTL)
    # A response must first show that the cluster records sessions.
    case.wait_for_success(app, app.later(task="remind", delay=0))
    trigger_at_most_once(case)
    assert is_requeued.wait(LIMIT)
    assert_runs_once(case, app)
    assert starts(app)[0]["attempt"] > 1


def test_a_running_job_is_not_requeued_if_a_node_that_lags_does_not_list_its_lease(case):
    proxy = use_proxy(case)
    app = case.start(ttl=LONG_TTL)
    key = app.later(task="remind", delay=0, payload={"hold": "polite"})
    job = case.wait_for_job(app, key)
    lists = []

    def lag_once(_path, request):
        status, headers, body = request()
        if "/sessions/" in request.path:
            lists.append(body)
            body = body if len(lists) > 1 else b'{"leases": [], "complete_through": 1}'
        return status, headers, body

    requeues = proxy.count("/requeue")
    proxy.respond = lag_once
    wait_for("enough lists for a requeue", lambda: len(lists) > 4, LIMIT)
    app.release()
    case.wait_for_success(app, key)
    assert (proxy.count("/requeue"), app.jobs) == (requeues, [job])


def test_a_job_starts_once_if_its_first_automatic_lease_ends_before_the_response_arrives(case):
    proxy, is_cut_off, has_ended = use_proxy(case), threading.Event(), threading.Event()
    case.callback(has_ended.set)

    def cut_off_with_the_first_lease(_path, request):
        if is_cut_off.is_set() and not has_ended.is_set():
            return BREAK
        response = request()
        if has_lease(response):
            is_cut_off.set()
            has_ended.wait()
        return response

    proxy.respond = cut_off_with_the_first_lease
    app = case.start(ttl="auto")
    firing = trigger_at_most_once(case)
    wait_for("the end of the firing", lambda: case.admin.request("GET", firing)["state"] == "unknown", LIMIT)
    has_ended.set()
    assert_runs_once(case, app)
    assert not firing.endswith(starts(app)[0]["firing"]), "the job has started after its firing had ended"


def incomplete_forms(response, framing):
    """Returns the starts of a response: all with a length, and those that end within the body with another framing."""
    status, headers, body = response
    headers = {name: value for name, value in headers.items() if name not in ("content-length", "transfer-encoding")}
    headers |= {
        "length": {"content-length": len(body)},
        "chunked": {"transfer-encoding": "chunked"},
        "close": {"connection": "close"},
    }[framing]
    lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", *(f"{name}: {value}" for name, value in headers.items())]
    head = "\r\n".join([*lines, "", ""]).encode()
    whole = head + (b"%x\r\n" % len(body) if framing == "chunked" else b"") + body
    if framing == "length":
        return [whole[:end] for end in range(len(whole))]
    ends = {*range(len(head), len(head) + 8), *range(len(head), len(whole), 50), len(whole) - 1}
    return [whole[:end] for end in sorted(ends)]


@pytest.mark.parametrize("framing", ["length", "chunked", "close"])
def test_a_response_that_is_cut_at_any_byte_is_repeated_with_the_same_key(case, framing):
    proxy, responses, cuts = use_proxy(case), {}, {}
    # A client backs off only after it has tried all endpoints.
    case.variables["CAMPANILE_ENDPOINT"] = ",".join(proxy.aliases(200))

    def cut(_path, request):
        if request.key not in responses:
            response = request()
            is_wanted = request.action == "settle" or (request.action == "lease" and has_lease(response))
            if not is_wanted or response[0] != 200 or request.action in cuts:
                return response
            responses[request.key] = response
            cuts[request.action] = incomplete_forms(response, framing)
        left = cuts[request.action]
        return left.pop() if left else responses[request.key]

    proxy.respond = cut
    app = case.start(ttl=LONG_TTL, concurrency=1)
    trigger_at_most_once(case)
    for action in ("lease", "settle"):

        def is_done(action=action):
            assert not app.running.done(), f"run has ended: {app.running.exception()}"
            return cuts.get(action) == []

        wait_for(f"a repeat after each cut of the response to `{action}`", is_done, LIMIT)
    assert_runs_once(case, app)
