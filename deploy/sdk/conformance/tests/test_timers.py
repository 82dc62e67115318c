"""Timers: durations, keys and payloads."""

import pytest

from case import DAY, HOUR, MINUTE, SECOND, now

pytestmark = [pytest.mark.test_mode, pytest.mark.needs("timers")]
with_texts = pytest.mark.only("python", "typescript")
CENTURY = 36_525 * DAY
FUTURE = 4_102_444_800_123


@pytest.mark.parametrize(
    ("delay", "expected"),
    [
        (10 * MINUTE + 1, 10 * MINUTE + 1),
        (14 * DAY, 14 * DAY),
        (CENTURY, CENTURY),
        pytest.param("1h30m", 90 * MINUTE, marks=with_texts),
        pytest.param("600000ms", 10 * MINUTE, marks=with_texts),
        pytest.param("1d2h3m4s5ms", DAY + 2 * HOUR + 3 * MINUTE + 4 * SECOND + 5, marks=with_texts),
        pytest.param({"timedelta": 14 * DAY + 1}, 14 * DAY + 1, marks=pytest.mark.only("python")),
    ],
    ids=str,
)
def test_a_delay_has_its_length(case, delay, expected):
    app = case.stored()
    before = now()
    key = app.later(task="remind", delay=delay)
    if case.memory:
        assert app.advance(by=expected - 1) == []
        assert [result["timer"] for result in app.advance(by=1)] == [key]
    else:
        assert before - SECOND <= app.get(task="remind", key=key)["at"] - expected <= now() + SECOND


@pytest.mark.parametrize(
    "timer",
    [
        pytest.param({"key": ""}, id="empty key"),
        pytest.param({"key": "é" * 129}, id="key of 258 bytes"),
        pytest.param({"payload": {"text": "x" * 65_536}}, id="payload above 64 KiB"),
        pytest.param({"delay": CENTURY + DAY}, id="above 100 years"),
        pytest.param({"delay": -1}, id="negative", marks=pytest.mark.only("python", "typescript", "go")),
        *(pytest.param({"delay": text}, id=repr(text), marks=with_texts) for text in ["", "10", "1w", "1.5h", "-5s"]),
    ],
)
def test_a_wrong_timer_is_an_error_and_sets_nothing(case, timer):
    app, timer = case.stored(), {"delay": HOUR, **timer}
    assert app.refusal("later", task="remind", **timer).kind == "argument"
    assert app.refusal("later_many", task="remind", timers=[{"delay": HOUR}, timer]).kind == "argument"
    assert app.timers(task="remind", prefix="") == []


def test_an_empty_key_is_an_error_in_cancel_and_get(case):
    app = case.stored()
    assert [app.refusal(op, task="remind", key="").kind for op in ("cancel", "get")] == ["argument"] * 2


def test_a_key_is_any_text(case):
    app = case.stored()
    for key in ["a/b?c=d&e#f", "100% +", ".", "..", '"\\\n', "é" * 128, "🔔"]:
        assert app.later(task="remind", key=key, at=FUTURE, payload={"n": 1}) == key
        assert app.get(task="remind", key=key) == {"key": key, "at": FUTURE, "payload": {"n": 1}}
        assert [app.cancel(task="remind", key=key) for _ in range(2)] == [True, False]
        assert app.get(task="remind", key=key) is None


def test_a_timer_without_a_key_gets_a_new_one(case):
    app = case.stored()
    keys = [app.later(task="remind", delay=HOUR) for _ in range(2)]
    assert sorted(app.timers(task="remind", prefix="")) == sorted(set(keys)) == sorted(keys)


def test_a_key_that_is_set_again_moves_its_timer_unless_if_absent(case):
    app = case.stored()
    for number, if_absent in enumerate([True, False, True]):
        app.later(task="remind", key="ada", at=FUTURE + number, payload={"n": number}, if_absent=if_absent)
    assert app.get(task="remind", key="ada") == {"key": "ada", "at": FUTURE + 1, "payload": {"n": 1}}


def test_many_timers_are_set_together_and_listed_over_pages(case):
    app, keys = case.stored(), [f"k{number:04}" for number in range(1100)]
    assert app.later_many(task="remind", timers=[{"key": key, "delay": HOUR} for key in keys[::-1]]) == keys[::-1]
    assert app.timers(task="remind", prefix="k") == keys
    assert app.timers(task="remind", prefix="k109") == keys[-10:]
    app.refusal("later_many", task="remind", timers=[{"key": "twice", "delay": HOUR}] * 2)
    assert app.get(task="remind", key="twice") is None


def test_concurrent_calls_get_their_own_results(case):
    app = case.stored()
    for answer in [app.send("later", task="remind", key=f"k{number}", delay=HOUR) for number in range(0, 40, 2)]:
        answer.result(MINUTE / SECOND)
    answers = [app.send("cancel", task="remind", key=f"k{number}") for number in range(40)]
    assert [answer.result(MINUTE / SECOND) for answer in answers] == [True, False] * 20


def test_a_past_time_means_now_and_the_job_knows_its_timer(case):
    app, payload = case.start(), {"name": "Zoë 🔔", "values": [1, 2.5, None, {"deep": True}]}
    app.later(task="remind", key="ada", at=now() - DAY, payload=payload)
    if case.memory:
        app.advance(by=0)
    job = case.wait_for_job(app, "ada")
    assert (job["schedule"], job["attempt"], job["payload"]) == (f"{case.name}/remind", 1, payload)
    assert app.cancel(task="remind", key="ada") is False
