"""Fixtures."""

import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from nodes import Answer, FakeNode, Node


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder: Path = tmp_path_factory.mktemp("node")
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        client, (accepted, _) = socket.create_connection(address), server.accept()
    # The open connection keeps the kernel from choosing the port again, also while the node is down.
    with client, accepted:
        node = Node(folder, address[1])
        yield node
        node.kill()


@pytest.fixture
def fake_node() -> Iterator[Callable[..., FakeNode]]:
    nodes: list[FakeNode] = []

    def start(**answers: list[Answer]) -> FakeNode:
        nodes.append(FakeNode(**answers))
        return nodes[-1]

    yield start
    for node in nodes:
        node.close()
