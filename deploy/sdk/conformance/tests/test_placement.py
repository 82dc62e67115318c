"""Which process gets a job when another one is dead or broken, and how soon."""

import json
import re
import signal

from case import MINUTE, SECOND, SOON, milliseconds, now
from drivers import LIMIT
from lab import wait_for
from proxy import use_proxy

UNITS = {"ms": 1, "s": SECOND, "m": MINUTE}


def start_waiting(case, **options):
    """Returns a further application, when its request for work has reached the node."""

    def workers():
        return len(case.admin.request("GET", f"/v1/workers?queue={case.name}")["items"])

    before = workers()
    app = case.start(**options)
    wait_for("a request for work", lambda: workers() > before, LIMIT)
    return app


def durations(proxy, action, field):
    """Returns a field of each request for an action so far, in milliseconds. An absent one is 0."""
    texts = [json.loads(body).get(field, "") for path, body in proxy.bodies if path.partition("?")[0].endswith(action)]
    return [sum(int(number) * UNITS[unit] for number, unit in re.findall(r"(\d+)(ms|s|m)", text)) for text in texts]


def test_a_process_that_is_suspended_while_it_waits_gets_no_job_and_delays_none(case):
    suspended, live = start_waiting(case), start_waiting(case)
    suspended.process.send_signal(signal.SIGSTOP)
    for key in live.later_many(task="remind", timers=[{"at": now() + 2 * SECOND}] * 4):
        firing = case.wait_for_success(live, key)
        [attempt] = firing["attempts"]
        # The end of a request for work, after 20 seconds, must not be what starts it.
        assert milliseconds(attempt["started_at"]) - milliseconds(firing["scheduled_at"]) < 10 * SECOND


def test_a_process_that_is_told_to_ask_again_does_not_pause(case):
    proxy, rounds = use_proxy(case), 2 * SOON
    headers = {"content-type": "application/json", "campanile-applied-index": "1", "preference-applied": "ask-again"}

    def ask_again(path, forward):
        return (200, headers, b"[]") if "/lease" in path and proxy.count("/lease") < rounds else forward()

    proxy.respond = ask_again
    case.start()
    wait_for("all requests for work", lambda: proxy.count("/lease") >= rounds, SOON)


def test_a_retry_goes_to_the_other_process(case):
    apps = start_waiting(case), start_waiting(case)
    timer = {"delay": 0, "payload": {"end": "error", "text": "once", "attempts": 1}}
    keys = apps[0].later_many(task="remind", timers=[timer] * 8)
    wait_for("two attempts of each timer", lambda: sum(len(app.jobs) for app in apps) >= 2 * len(keys), LIMIT)
    for app in apps:
        assert sorted(job["timer"] for job in app.jobs) == sorted(keys)


def test_a_missing_function_is_no_attempt_even_with_at_most_once(case):
    busy = case.start(concurrency=1)
    case.wait_for_job(busy, busy.later(task="remind", delay=0, payload={"hold": "polite"}))

    def rename_handler(_path, forward):
        """A node gives a process only the functions that it has, unless there are too many to name."""
        status, headers, body = forward()
        return status, headers, body.replace(b'"remind"', b'"absent"') if b"lse_" in body else body

    use_proxy(case).respond = rename_handler
    refusing = start_waiting(case)
    path = case.put_schedule(specs=[], delivery="at_most_once")
    path = f"/v1/firings/{case.admin.request('POST', f'{path}/trigger', {})['id']}"

    def outcomes():
        return [attempt["outcome"] for attempt in case.admin.request("GET", path)["attempts"] if attempt.get("outcome")]

    assert wait_for("the refusal", outcomes, LIMIT) == ["not_sent"]
    busy.release()
    wait_for("the second attempt", lambda: len(outcomes()) > 1, LIMIT)
    assert (outcomes(), len(busy.jobs), refusing.jobs) == (["not_sent", "succeeded"], 2, [])


def test_jobs_that_are_due_together_are_spread(case):
    size, rounds = 8, 5
    apps = [start_waiting(case, concurrency=size * rounds) for _ in range(2)]

    def is_spread():
        for app in apps:
            app.jobs.clear()
        apps[0].later_many(task="remind", timers=[{"at": now() + SECOND, "payload": {"hold": "polite"}}] * size)
        wait_for("the start of all timers", lambda: sum(len(app.jobs) for app in apps) == size, LIMIT)
        return all(app.jobs for app in apps)

    # On a busy machine, a process can ask again too late to count as idle.
    assert any(is_spread() for _ in range(rounds))


def test_with_an_automatic_ttl_an_exclusive_job_continues_soon_after_its_process_is_killed(case):
    apps = [start_waiting(case, ttl="auto") for _ in range(2)]
    case.put_schedule(specs=[{"every": "1s"}], overlap="skip", payload={"hold": "polite"})
    [killed] = wait_for("the first run", lambda: [app for app in apps if app.jobs], LIMIT)
    [survivor] = [app for app in apps if app is not killed]
    killed.kill()
    killed_at = now()
    job = wait_for("the next run", lambda: survivor.jobs, LIMIT)[0]
    attempt = case.admin.request("GET", f"/v1/firings/{job['firing']}")["attempts"][job["attempt"] - 1]
    assert 0 < milliseconds(attempt["started_at"]) - killed_at < 10 * SECOND


def test_an_automatic_ttl_grows_and_an_idle_process_does_not_ask_more_often(case):
    proxy = use_proxy(case)
    app = case.start(ttl="auto")
    before = now()
    case.wait_for_job(app, app.later(task="remind", delay=0, payload={"hold": "polite"}))
    wait_for("a longer lease", lambda: max(durations(proxy, "/heartbeat", "ttl"), default=0) > 6 * SECOND, LIMIT)
    asked = durations(proxy, "/heartbeat", "ttl")
    assert 6 * SECOND <= min(asked) <= max(asked) <= now() - before
    assert set(durations(proxy, "/lease", "ttl")) == {6 * SECOND}
    # Some SDKs do not wait in their first request.
    assert set(durations(proxy, "/lease", "wait")[1:]) == {20 * SECOND}
