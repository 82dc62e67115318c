"""Fixtures."""

from collections.abc import Callable, Iterator

import pytest

from fake_node import Answer, FakeNode
from lab import Lab, Node


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Lab(tmp_path_factory.mktemp("node")) as lab:
        node = Node(lab, "--dev")
        node.wait_until_ready()
        yield node


@pytest.fixture
def fake_node() -> Iterator[Callable[..., FakeNode]]:
    nodes: list[FakeNode] = []

    def start(**answers: list[Answer]) -> FakeNode:
        nodes.append(FakeNode(**answers))
        return nodes[-1]

    yield start
    for node in nodes:
        node.close()
