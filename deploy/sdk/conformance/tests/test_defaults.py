"""The cluster fills in the policies that a declaration leaves out, and a worker does what these rely on."""

import json

import pytest

from case import SECOND, SOON, TASK
from drivers import LIMIT
from lab import wait_for
from proxy import use_proxy

with_outcomes = pytest.mark.needs("outcomes")
YEARLY = {"cron": "0 7 1 1 *"}
COMMAND = {**TASK, "preset": "cron"}
DEFAULTS = {
    "overlap": "auto",
    "catch_up": {"mode": "latest", "window": "unlimited", "in_queue": True},
    "delivery": "at_least_once",
    "retry": {"max_attempts": 20, "initial": "1s", "factor": 2, "max": "10m", "until_next": True, "auto": True},
}


@pytest.mark.needs("defaults")
def test_the_same_short_declaration_stores_the_same_policies(case):
    app = case.stored(jobs=[{"name": "job", **YEARLY}, {"name": "command", **YEARLY, "preset": "cron"}])
    app.put(name="created", task="remind", **YEARLY)
    stored = {name: {field: schedule[field] for field in DEFAULTS} for name, schedule in case.schedules().items()}
    assert stored == {
        "job": DEFAULTS,
        "remind": DEFAULTS,
        "created": DEFAULTS,
        "command": {**DEFAULTS, "delivery": "at_most_once"},
    }


@pytest.mark.needs("defaults")
def test_a_short_declaration_sends_no_policy(case):
    proxy = use_proxy(case)
    case.stored(jobs=[{"name": "job", **YEARLY}]).put(name="created", task="remind", **YEARLY)
    bodies = [json.loads(body) for _, body in proxy.bodies if b'"specs"' in body]
    sent = [schedule for body in bodies for schedule in body.get("schedules", [body])]
    assert len(sent) >= 3
    assert [field for schedule in sent for field in DEFAULTS if field in schedule] == []


@pytest.mark.parametrize(
    ("task", "end", "expected"),
    [
        pytest.param(COMMAND, {"end": "error"}, ("failed", 1), id="error"),
        pytest.param(
            COMMAND, {"end": "retry", "after": 0}, ("succeeded", 2), id="asks without a wait", marks=with_outcomes
        ),
        pytest.param(
            COMMAND, {"end": "retry", "after": SECOND}, ("succeeded", 2), id="asks with a wait", marks=with_outcomes
        ),
        pytest.param({**COMMAND, "max_attempts": 2}, {"end": "error"}, ("succeeded", 2), id="declares retries"),
    ],
)
def test_a_function_with_the_cron_preset_is_retried_only_on_request(case, task, end, expected):
    app = case.start(task)
    key = app.later(task="remind", delay=0, payload={**end, "text": "busy", "attempts": 1})
    firing = case.wait_for_firing(app, key, lambda firing: firing["state"] in ("succeeded", "failed"))
    assert (firing["state"], len(app.jobs)) == expected


def test_a_function_with_the_cron_preset_does_not_start_again_after_a_shutdown(case):
    app = case.start(COMMAND, drain_within=SECOND)
    job = case.wait_for_job(app, app.later(task="remind", delay=0, payload={"hold": "polite"}))
    app.stop()
    firing = case.admin.request("GET", f"/v1/firings/{job['firing']}")
    assert (firing["state"], len(firing["attempts"])) == ("failed", 1)


@pytest.mark.parametrize(("status", "code"), [(503, "no_quorum"), (401, "unauthenticated")])
def test_a_full_worker_lists_its_session_after_an_error_and_while_it_drains(case, status, code):
    proxy, errors = use_proxy(case), [json.dumps({"code": code, "title": code, "status": status, "detail": code})]
    app = case.start(concurrency=1)
    case.wait_for_job(app, app.later(task="remind", delay=0, payload={"hold": "polite"}))

    def fail_one_list(path, request):
        if "/sessions/" in path and errors:
            return status, {"content-type": "application/problem+json"}, errors.pop().encode()
        return request()

    def wait_for_lists(when):
        before = proxy.count("/sessions/")
        wait_for(f"three lists {when}", lambda: proxy.count("/sessions/") >= before + 3, SOON)

    proxy.respond = fail_one_list
    wait_for("the failed list", lambda: not errors, SOON)
    wait_for_lists("after the error")
    app.process.terminate()
    wait_for("the drain", lambda: app.health() == "stopping", LIMIT)
    wait_for_lists("during the drain")
    assert not app.running.done()
