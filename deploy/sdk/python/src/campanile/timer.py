"""Timers, and the checks of their values. A call with a wrong value fails before it shares a request with others."""

from __future__ import annotations

import json
import math
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any

from .lease_timer import parse_time
from .payload import encode_object
from .schedule import Duration, to_json

MAX_KEY = 256
MAX_PAYLOAD = 64 * 1024
MAX_DELAY = timedelta(days=36_525)
DURATION = re.compile("".join(f"(?:([0-9]{{1,9}}){unit})?" for unit in ("d", "h", "m", "s", "ms")))
MILLISECONDS = (86_400_000, 3_600_000, 60_000, 1000, 1)
ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=encode_object)

Delay = Duration | float
"""A duration, or a number of seconds."""


@dataclass(frozen=True)
class Timer:
    """A timer that waits."""

    key: str
    at: datetime
    payload: Any = None
    """`None` means the payload of the task."""


@dataclass(frozen=True, kw_only=True)
class NewTimer:
    """A timer for `Task.later_many`. It has either `delay` or `at`."""

    delay: Delay | None = None
    at: datetime | None = None
    key: str | None = None
    payload: Any = None
    if_absent: bool = False


def read_timer(answer: Mapping[str, Any]) -> Timer:
    """Creates a timer from its JSON."""
    return Timer(answer["key"], parse_time(answer["at"]), answer.get("payload"))


def read_delay(delay: Delay) -> timedelta:
    """Returns a duration from 0 to 100 years."""
    if isinstance(delay, timedelta):
        milliseconds = delay // timedelta(milliseconds=1)
    elif isinstance(delay, int | float) and not isinstance(delay, bool) and math.isfinite(delay * 1000):
        milliseconds = round(delay * 1000)
    elif isinstance(delay, str) and delay and (parts := DURATION.fullmatch(delay)):
        milliseconds = sum(int(part) * unit for part, unit in zip(parts.groups("0"), MILLISECONDS, strict=True))
    else:
        raise ValueError(f'{delay!r} is not a duration; use a timedelta, seconds, or a text such as "1h30m"')
    if not 0 <= milliseconds <= MAX_DELAY // timedelta(milliseconds=1):
        raise ValueError(f"the delay {delay} is out of range; use one from 0 to 100 years")
    return timedelta(milliseconds=milliseconds)


def encode_key(key: str) -> bytes:
    """Returns a key as JSON."""
    if not isinstance(key, str):
        raise TypeError(f"the key {key!r} is not a text; use str(key)")
    if not 1 <= (length := len(key.encode())) <= MAX_KEY:
        raise ValueError(f"a key has 1 to {MAX_KEY} bytes, not {length}; use an id, or a hash of a longer text")
    return _encode(key)


def encode_timer(timer: NewTimer, traceparent: str | None = None) -> tuple[str, bytes]:
    """Returns the key of a timer, which is random if it has none, and its JSON."""
    key = os.urandom(16).hex() if timer.key is None else timer.key
    if timer.delay is not None and timer.at is None:
        time = _encode_delay(timer.delay if isinstance(timer.delay, str) else read_delay(timer.delay))
    elif isinstance(timer.at, datetime) and timer.delay is None:
        time = b'"at":' + _encode(to_json(timer.at))
    else:
        raise ValueError("a timer needs either a `delay`, or a datetime as `at`")
    payload = _encode(timer.payload)
    if len(payload) > MAX_PAYLOAD:
        raise ValueError(f"a payload has at most {MAX_PAYLOAD} bytes, not {len(payload)}; pass the id of the data")
    condition = b',"if_absent":true' if timer.if_absent else b""
    trace = b',"traceparent":"%b"' % traceparent.encode() if traceparent else b""
    return key, b'{"key":%b,%b,"payload":%b%b%b}' % (encode_key(key), time, payload, condition, trace)


@lru_cache(maxsize=64)
def _encode_delay(given: Duration) -> bytes:
    # Each number of a duration has at most 9 digits.
    delay = read_delay(given)
    return b'"delay":"%dd%ds%dms"' % (delay.days, delay.seconds, delay.microseconds // 1000)


def _encode(value: object) -> bytes:
    return ENCODER.encode(value).encode()
