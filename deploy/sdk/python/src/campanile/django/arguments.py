"""Checks the arguments of a command without their side effects.

`argparse` calls types and actions while it parses: `FileType("w")` empties its file, and `FileType("r")` refuses a file
that exists only at the time of the run.
"""

from __future__ import annotations

import argparse
import json
from argparse import Action, ArgumentParser, Namespace
from collections.abc import Sequence
from copy import copy
from datetime import date, datetime
from pathlib import Path
from uuid import UUID

PURE_TYPES = (None, str, int, float, complex, bool, Path, UUID, json.loads, date.fromisoformat, datetime.fromisoformat)
"""The types that depend only on their text, and change nothing."""


def parse_without_effects(parser: object, arguments: Sequence[str]) -> Namespace:
    """Is `parse_args`, but accepts any value for other types than `PURE_TYPES`, and calls no custom action."""
    # Packages such as django-click have their own parsers.
    if not isinstance(parser, ArgumentParser):
        return Namespace()
    file_prefixes = tuple(parser.fromfile_prefix_chars or "")
    if any(argument.startswith(file_prefixes) for argument in arguments):
        return Namespace()
    return _copy_parser(parser).parse_args(list(arguments))


def _copy_parser(original: ArgumentParser) -> ArgumentParser:
    """Leaves the original unchanged, because it can share its actions with the parser of a run, through `parents`."""
    actions = {action: _copy_action(action) for action in original._actions}
    parser = copy(original)
    parser._actions = list(actions.values())
    parser._option_string_actions = {name: actions[action] for name, action in original._option_string_actions.items()}
    parser._mutually_exclusive_groups = [copy(group) for group in original._mutually_exclusive_groups]
    for group in parser._mutually_exclusive_groups:
        group._group_actions = [actions.get(action, action) for action in group._group_actions]
    return parser


def _copy_action(original: Action) -> Action:
    action = copy(original)
    if isinstance(action, argparse._SubParsersAction):
        action.choices = action._name_parser_map = {name: _copy_parser(it) for name, it in action.choices.items()}
    elif type(action).__module__ != argparse.__name__:
        action = _IgnoredAction(original)
    if action.type not in PURE_TYPES:
        # The choices are converted values.
        action.type = action.choices = None
    return action


class _IgnoredAction(Action):
    """Consumes the same words as another action."""

    def __init__(self, original: Action) -> None:
        vars(self).update(vars(original))

    def __call__(self, *_: object, **__: object) -> None:
        pass
