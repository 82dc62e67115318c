"""A pytest plugin that skips the white-box tests of a released Python SDK.

A test is white-box if it uses an internal, either itself or through a helper or fixture in its file. Internals are the
modules other than `PUBLIC_MODULES`, and attributes that begin with an underscore.
"""

import ast
import importlib
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from unittest.mock import MagicMock

import pytest

PUBLIC_MODULES = {"campanile", "campanile.celery", "campanile.testing"}
WHITE_BOX = "white-box test"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--released-source", type=Path, help="the folder `src` of the SDK that the tests were written for")
    parser.addoption("--white-box-fixture", action="append", default=[], help="also skips the tests with this fixture")


def pytest_sessionstart(session: pytest.Session) -> None:
    """Puts placeholders where internals no longer exist, so that the other tests of a file can still be imported."""
    for file in session.config.rootpath.glob("tests/**/test_*.py"):
        for module, alias in internal_imports(file, session.config.option.released_source):
            try:
                importlib.__import__(module, fromlist=[alias.name])
            except ModuleNotFoundError:
                if module in PUBLIC_MODULES:
                    raise
                sys.modules[module] = MagicMock()
            vars(sys.modules[module]).setdefault(alias.name, MagicMock())


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    for item in items:
        names = white_box_names(item.path, config.option.released_source).union(config.option.white_box_fixture)
        if names & {item.originalname, *item.fixturenames}:
            item.add_marker(pytest.mark.skip(WHITE_BOX))


def internal_imports(file: Path, source: Path) -> Iterator[tuple[str, ast.alias]]:
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.ImportFrom) and node.module and node.module.split(".")[0] == "campanile":
            submodules = {path.stem for path in source.joinpath(*node.module.split(".")).glob("*.py")}
            for alias in node.names:
                if (f"{node.module}.{alias.name}" if alias.name in submodules else node.module) not in PUBLIC_MODULES:
                    yield node.module, alias


@cache
def white_box_names(file: Path, source: Path) -> set[str]:
    """Returns the internals that a file imports, and its functions and classes that depend on an internal."""
    names = {alias.asname or alias.name for _, alias in internal_imports(file, source)}

    def is_internal(node: ast.AST) -> bool:
        match node:
            case ast.Name(id=name):
                return name in names
            case ast.Attribute(value=owner, attr=name):
                return name.startswith("_") and not name.endswith("__") and ast.unparse(owner) not in ("self", "os")
            case ast.Call(func=ast.Attribute(attr="setattr"), args=[ast.Constant(value=str(target)), *_]):
                return target.startswith("campanile.")
        return False

    body = ast.parse(file.read_text()).body
    definitions = [node for node in body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)]
    while found := {node.name for node in definitions if any(map(is_internal, ast.walk(node)))} - names:
        names |= found
    return names
