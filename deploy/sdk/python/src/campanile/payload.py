"""The values that a payload can have in addition to those of JSON."""

from __future__ import annotations

import dataclasses
import json
from datetime import date, time
from decimal import Decimal
from uuid import UUID

from .pydantic_models import dump_model, is_pydantic_dataclass


def encode_object(value: object) -> object:
    """Returns the JSON form of a UUID, a decimal, a date or time, a dataclass or a Pydantic model, for `json`."""
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if not isinstance(value, type):
        # The package does not depend on Pydantic, so it recognizes a model by this method.
        if callable(getattr(value, "model_dump", None)) or is_pydantic_dataclass(value):
            return dump_model(value)
        if dataclasses.is_dataclass(value):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable; convert it, or pass its id")


def dumps(value: object) -> str:
    """Returns the JSON of a value that can contain payloads."""
    return json.dumps(value, default=encode_object)
