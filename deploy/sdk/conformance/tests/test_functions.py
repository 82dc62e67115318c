"""What a function can do. Nothing ends the worker, or loses the report."""

import pytest

from case import DAY, HOUR, MINUTE, SHORT_TTL, TASK
from drivers import LIMIT
from lab import wait_for
from proxy import use_proxy

with_texts = pytest.mark.only("python", "typescript")


def fire_and_survive(case, payload):
    app = case.worker()
    attempt = case.fire(app, {"attempts": 1, **payload})
    assert case.fire(app).outcome == "succeeded"
    return attempt


@pytest.mark.test_mode
@pytest.mark.parametrize(
    ("end", "outcome"),
    [
        ("return", "succeeded"),
        ("error", "retry"),
        pytest.param("permanent", "failed", marks=pytest.mark.needs("outcomes")),
    ],
)
def test_the_report_has_the_outcome_the_text_and_the_log(case, end, outcome):
    attempt = fire_and_survive(case, {"log": "step é", "end": end, "text": "the text"})
    assert attempt.outcome == outcome
    assert attempt.output.startswith("step é\n")
    assert "the text" in (attempt.output if end == "return" else attempt.error)


@pytest.mark.test_mode("python", "typescript", "go")
@pytest.mark.parametrize("end", ["panic", "not_an_error", "broken_error"])
def test_a_panic_is_reported(case, end):
    attempt = fire_and_survive(case, {"log": "before", "end": end})
    assert attempt.outcome == ("failed" if case.language == "rust" else "retry")
    assert "before" in attempt.output


@pytest.mark.test_mode
@pytest.mark.parametrize(
    ("end", "outcome"), [("empty_permanent", "failed"), ("empty_retry", "retry"), ("broken_result", "succeeded")]
)
@pytest.mark.needs("outcomes")
def test_an_odd_value_does_not_change_the_outcome(case, end, outcome):
    # In Go, a wrapped nil is no error.
    assert fire_and_survive(case, {"end": end}).outcome == ("succeeded" if case.language == "go" else outcome)


@pytest.mark.test_mode
@pytest.mark.parametrize(
    ("after", "wait"),
    [
        (10 * MINUTE, 10 * MINUTE),
        (400 * DAY, HOUR),
        pytest.param("10m", 10 * MINUTE, marks=with_texts),
        pytest.param({"timedelta": 10 * MINUTE}, 10 * MINUTE, marks=pytest.mark.only("python")),
    ],
    ids=str,
)
@pytest.mark.needs("outcomes")
def test_a_retry_waits_for_its_delay_up_to_one_hour(case, after, wait):
    attempt = case.fire(case.worker(), {"end": "retry", "text": "busy", "after": after})
    assert (attempt.outcome, "busy" in attempt.error) == ("retry", True), attempt
    assert case.memory or wait <= attempt.wait <= wait + MINUTE


@pytest.mark.test_mode
@pytest.mark.parametrize(
    "after",
    [
        pytest.param("soon", marks=with_texts),
        pytest.param(-MINUTE, marks=pytest.mark.only("python", "typescript", "go")),
    ],
)
@pytest.mark.needs("outcomes")
def test_a_retry_with_a_wrong_delay_is_still_a_retry(case, after):
    attempt = fire_and_survive(case, {"end": "retry", "text": "busy", "after": after})
    assert (attempt.outcome, bool(attempt.error)) == ("retry", True), attempt


@pytest.mark.test_mode
@pytest.mark.needs("outcomes")
def test_a_huge_output_and_a_huge_error_are_shortened(case):
    payload = {"log": "é" * 20_000, "repeat": 30, "end": "permanent", "text": "e" * 20_000}
    attempt = case.fire(case.worker(), payload)
    assert (attempt.outcome, "eeee" in attempt.error) == ("failed", True)
    assert attempt.output.startswith("éé")
    assert 64 * 1024 < len(attempt.output.encode()) < 256 * 1024


@pytest.mark.test_mode
@pytest.mark.needs("outcomes")
def test_text_that_is_not_utf8_is_reported(case):
    attempt = fire_and_survive(case, {"end": "not_utf8"})
    assert attempt.outcome == "failed"
    for text in (attempt.error, attempt.output.strip()):
        assert (text[0], text[-1]) == ("a", "z")


def test_attempts_have_one_firing_and_end_at_the_limit(case):
    app = case.start({**TASK, "max_attempts": 2})
    app.later(task="remind", key="ada", delay=0, payload={"end": "error", "text": "again"})
    firing = case.wait_for_firing(app, "ada", lambda firing: firing["state"] == "failed")
    assert [(job["firing"], job["attempt"]) for job in app.jobs] == [(firing["id"], 1), (firing["id"], 2)]


def test_a_cancelled_firing_stops_its_function(case):
    app = case.start(concurrency=1, ttl=SHORT_TTL)
    app.later(task="remind", key="ada", delay=0, payload={"hold": "polite"})
    path = f"/v1/firings/{case.wait_for_job(app, 'ada')['firing']}"
    case.admin.request("POST", f"{path}/cancel", {})
    # The next timer needs the only place.
    case.wait_for_success(app, app.later(task="remind", delay=0))
    assert case.admin.request("GET", path)["state"] == "cancelled"


def test_an_exclusive_job_does_not_start_beside_a_function_that_ignores_its_cancellation(case):
    proxy = use_proxy(case)

    def mark_exclusive(_path, forward):
        """Nodes of 0.5.0 do not send the field."""
        status, headers, body = forward()
        if b'"lse_' in body and b'"exclusive"' not in body:
            body = body.replace(b'"fencing_token"', b'"exclusive":true,"fencing_token"')
        return status, headers, body

    proxy.respond = mark_exclusive
    app = case.start()
    schedule = case.put_schedule(specs=[], overlap="skip", payload={"hold": "deaf"})
    first = case.admin.request("POST", f"{schedule}/trigger", {})["id"]
    wait_for("the first start", lambda: app.jobs, LIMIT)
    case.admin.request("POST", f"/v1/firings/{first}/cancel", {})
    second = case.admin.request("POST", f"{schedule}/trigger", {})["id"]

    def outcomes():
        return [attempt.get("outcome") for attempt in case.admin.request("GET", f"/v1/firings/{second}")["attempts"]]

    wait_for("the second lease", outcomes, LIMIT)
    wait_for("a request that keeps it", lambda: any(second[4:] in path for path in proxy.paths), LIMIT)
    assert len(app.jobs) == 1
    app.release()
    wait_for("the second run", lambda: outcomes()[-1] == "succeeded", LIMIT)
    assert (outcomes()[0], [job["firing"] for job in app.jobs]) == ("not_sent", [first, second])


def test_a_job_that_its_deadline_stops_is_timed_out_although_it_runs_at_most_once(case):
    case.start()
    # The job is stopped a tenth of this time early, which is enough for the report on a busy machine.
    schedule = case.put_schedule(specs=[], delivery="at_most_once", deadline="40s", payload={"hold": "polite"})
    path = f"/v1/firings/{case.admin.request('POST', f'{schedule}/trigger', {})['id']}"
    wait_for("the end of the run", lambda: case.admin.request("GET", path)["state"] not in ("queued", "running"), LIMIT)
    firing = case.admin.request("GET", path)
    assert (firing["state"], [attempt["outcome"] for attempt in firing["attempts"]]) == ("timed_out", ["timed_out"])


@pytest.mark.test_mode
@pytest.mark.only("python")
@pytest.mark.parametrize("shape", ["optional", "async"])
def test_each_shape_of_a_function_gets_its_job(case, shape):
    attempt = case.fire(case.start({**TASK, "shape": shape}), {"end": "return", "text": "done"})
    assert (attempt.outcome, attempt.output) == ("succeeded", "done\n")


@pytest.mark.test_mode
@pytest.mark.only("python")
def test_a_generator_is_refused(case):
    assert "generator" in case.driver().refusal("open", **case.declaration({**TASK, "shape": "generator"})).message
