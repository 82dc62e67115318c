"""Writes a Pydantic model or dataclass so that its class reads it back. The package does not import Pydantic.

`model_dump` writes field names, but `model_validate` reads aliases, and silently uses the default for a missing one.
`by_alias` alone does not help, because a field can have different aliases for reading and writing.
"""

from __future__ import annotations

import json
from collections import deque
from contextlib import suppress
from copy import deepcopy
from typing import Any

Path = list[str | int]
"""The keys and indexes that lead to a value in JSON."""


def is_pydantic_dataclass(value: object) -> bool:
    """Returns false for a standard dataclass that extends one of Pydantic, whose serializer lacks the new fields."""
    return {"__dataclass_fields__", "__pydantic_serializer__"} <= vars(type(value)).keys()


def dump_model(model: Any) -> object:
    """Returns the JSON form of a model or dataclass. It is that of `model_dump` if the class reads that back."""
    dumps = _dumps(model)
    forms = _forms(model, dumps)
    renamed = [forms[1]]
    # This mode writes a `Json` field as the text that it reads.
    with suppress(TypeError):
        round_trip = _forms(model, _dumps(model, round_trip=True))
        forms += round_trip
        renamed.append(round_trip[1])
    if all(form == forms[0] for form in forms):
        return forms[0]
    for form in forms:
        if _read_back(model, form) == dumps:
            return form
    # A validator that changes its value each time makes all trials fail.
    return next((form for form in renamed if _read_back(model, form)), renamed[0])


def _forms(model: Any, dumps: list[object]) -> list[object]:
    """Returns the default dump, that with the keys that the class reads, and that by alias."""
    plain, *by_alias = dumps
    # Only the dump by alias has the aliases of nested standard dataclasses.
    return [plain, _with_input_names(model, deepcopy(plain)), *by_alias]


def _dumps(model: Any, **options: bool) -> list[object]:
    """Returns the default dump, and that by alias. In the first, an extra field can hide a field with its name."""
    dumps = [_dump(model, **options)]
    # A class can override the method without this parameter.
    with suppress(TypeError):
        dumps.append(_dump(model, by_alias=True, **options))
    return dumps


def _dump(model: Any, **options: bool) -> object:
    if not is_pydantic_dataclass(model):
        return model.model_dump(mode="json", **options)
    options.setdefault("by_alias", _config(model).get("serialize_by_alias", False))
    return model.__pydantic_serializer__.to_python(model, mode="json", **options)


def _read_back(model: Any, form: object) -> list[object] | None:
    """Returns the dumps of what the class of a model reads from a form, or `None` if it refuses the form."""
    kind = type(model)
    with suppress(Exception):
        validate = kind.__pydantic_validator__.validate_python if is_pydantic_dataclass(model) else kind.model_validate
        # A validator can change its input.
        return _dumps(validate(deepcopy(form)))
    # A strict class reads values such as a datetime only from the text of JSON.
    with suppress(Exception):
        return _dumps(kind.__pydantic_validator__.validate_json(json.dumps(form)))
    return None


def _config(model: Any) -> Any:
    return getattr(model, "__pydantic_config__", {}) if is_pydantic_dataclass(model) else model.model_config


def _with_input_names(value: Any, dumped: Any) -> Any:
    """Returns the dump of a value, with the keys that the models in it read."""
    if getattr(value, "__pydantic_root_model__", False):
        return _with_input_names(value.root, dumped)
    if isinstance(dumped, dict) and hasattr(type(value), "model_fields"):
        return _rename_fields(value, type(value).model_fields, dumped)
    if isinstance(dumped, dict) and is_pydantic_dataclass(value):
        return _rename_fields(value, getattr(value, "__pydantic_fields__", {}), dumped)
    if isinstance(dumped, dict) and isinstance(value, dict) and len(value) == len(dumped):
        return dict(zip(dumped, map(_with_input_names, value.values(), dumped.values()), strict=True))
    if isinstance(dumped, list) and isinstance(value, list | tuple | set | frozenset | deque):
        return list(map(_with_input_names, value, dumped)) if len(value) == len(dumped) else dumped
    return dumped


def _rename_fields(model: Any, fields: dict[str, Any], dumped: dict[str, Any]) -> dict[str, Any]:
    config = _config(model)
    rest = dict(dumped)
    renamed: dict[str, Any] = {}
    for name, field in fields.items():
        key = (config.get("serialize_by_alias") and field.serialization_alias) or name
        if key in rest:
            item = _with_input_names(getattr(model, name, None), rest.pop(key))
            paths = _input_paths(name, field, config)
            _put(renamed, [key] if [key] in paths else paths[0], item)
    # The rest are extra and computed fields.
    return renamed if config.get("extra") == "forbid" else rest | renamed


def _input_paths(name: str, field: Any, config: Any) -> list[Path]:
    """Returns the paths of the input from which a model reads a field."""
    alias = field.validation_alias
    if alias is None or config.get("validate_by_alias") is False:
        return [[name]]
    paths = [getattr(choice, "path", [choice]) for choice in getattr(alias, "choices", [alias])]
    reads_name = config.get("populate_by_name") or config.get("validate_by_name")
    return [*paths, [name]] if reads_name else paths


def _put(target: Any, path: Path, item: object) -> Any:
    """Stores an item at a path, and returns the target. Replaces a target that cannot have this path."""
    if not path:
        return item
    step, *rest = path
    if isinstance(step, str):
        target = target if isinstance(target, dict) else {}
        target.setdefault(step, None)
    else:
        target = target if isinstance(target, list) else []
        target += [None] * (max(step + 1, -step) - len(target))
    target[step] = _put(target[step], rest, item)
    return target
