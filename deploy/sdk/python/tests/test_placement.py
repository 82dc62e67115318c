"""What a worker tells the cluster, so that jobs go to a worker that is alive and can run them."""

import os
import re

import pytest

from campanile import Campanile
from fake_node import LEASED, FakeNode
from test_cluster import running, wait_until
from test_runtime import IDLE
from test_worker import StartNode

AGAIN = {"Preference-Applied": "ask-again"}


def application(node: FakeNode, *namespaces: str) -> Campanile:
    app = Campanile("app", [node.url], namespaces=namespaces)
    app.job(every="1m", name="work")(lambda: None)
    return app


def preference_of(node: FakeNode, *namespaces: str) -> str:
    with running(application(node, *namespaces)):
        wait_until(lambda: node.preferences)
    return str(node.preferences[0])


def test_requests_offer_to_ask_again_and_name_their_process(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed = preference_of(fake_node(lease=[IDLE]), "default")
    assert re.fullmatch("ask-again, process=[0-9a-f]{32}", listed)
    assert preference_of(fake_node(lease=[IDLE])) == f"include-owned, {listed}"
    child = os.getpid() + 1
    monkeypatch.setattr(os, "getpid", lambda: child)
    assert preference_of(fake_node(lease=[IDLE]), "default") != listed


def test_a_worker_asks_again_without_a_pause_only_if_it_is_told_to(
    fake_node: StartNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("campanile.worker.IDLE", 3600)
    node = fake_node(lease=[IDLE])
    node.lease_headers = [AGAIN, AGAIN]
    with running(application(node)):
        wait_until(lambda: len(node.keys("lease")) >= 3)
    assert len(set(node.keys("lease"))) == 3


def test_a_shared_name_is_logged_each_time_that_it_begins(
    fake_node: StartNode, caplog: pytest.LogCaptureFixture
) -> None:
    node, shared = fake_node(lease=[IDLE]), {**AGAIN, "Campanile-Shared-Name": "true"}
    node.lease_headers = [shared, shared, AGAIN, shared]
    with running(application(node)):
        wait_until(lambda: len(node.keys("lease")) > 4)
    assert sum("under the same name" in message for message in caplog.messages) == 2


def test_a_refusal_is_reported_alone(fake_node: StartNode) -> None:
    unknown = {**LEASED, "schedule": "default/new"}
    node = fake_node(lease=[(200, [unknown]), IDLE])
    with running(application(node)):
        wait_until(lambda: node.bodies("settle"))
    error = "this worker has no function for default/new"
    retry = {"outcome": "retry", "error": error, "retry_after": "30s"}
    assert (node.bodies("settle"), node.bodies("reports")) == ([{**retry, "refused": True}], [])
