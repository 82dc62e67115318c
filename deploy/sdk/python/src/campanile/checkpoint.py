"""The progress that one attempt of a run stores for the next one."""

from __future__ import annotations

import json
from typing import Any

MAX_CHECKPOINT = 2048
"""Bytes of compact JSON."""
ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
"""Converts nothing, unlike that of payloads, because a job expects to get back the value that it has saved."""


def as_checkpoint(value: object) -> Any:
    """Returns a value as the next attempt would get it. Raises `ValueError` if the cluster cannot store it."""
    rule = f"a checkpoint is any JSON value except null, of at most {MAX_CHECKPOINT} bytes"
    if value is None:
        raise ValueError(f"{rule}; to start over, save a value such as {{}}")
    try:
        text = ENCODER.encode(value).encode()
    except (TypeError, ValueError) as error:
        raise ValueError(f"{rule}; convert the value ({error})") from None
    if len(text) > MAX_CHECKPOINT:
        raise ValueError(f"{rule}, not {len(text)}; save a position or an id instead of the data")
    return json.loads(text)
