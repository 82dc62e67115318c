"""Traces, with the SDK of OpenTelemetry."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
from opentelemetry import propagate, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from campanile import Campanile, Failed, Job, NewTimer
from fake_node import LEASED
from lab import Node
from test_cluster import NEVER, TEST_TIMEOUT, running, wait_until
from test_worker import StartNode, run_once

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


@pytest.fixture
def exporter(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # The public function sets the provider only once in a process.
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    yield exporter
    provider.shutdown()


@pytest.mark.parametrize("flags", ["01", "00"])
def test_one_trace_goes_from_a_request_through_timers_and_triggers_to_their_handlers(
    node: Node, exporter: Any, flags: str
) -> None:
    app = Campanile("traces", [node.url], namespace="traces")
    seen: list[Any] = []
    remind = app.task(name="remind")(lambda: seen.append(trace.get_current_span().get_span_context()))

    @app.job(cron=NEVER)
    async def report() -> None:
        seen.append(trace.get_current_span().get_span_context())

    async def call_from_a_loop() -> None:
        await remind.later_async(0)
        await remind.later_many_async([NewTimer(delay=0)])
        await app.schedules.trigger_async("report")

    class Web(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with trace.get_tracer("web").start_as_current_span("GET /", propagate.extract(self.headers)):
                remind.later(0)
                asyncio.run(call_from_a_loop())
            self.send_response(204)
            self.end_headers()

    with running(app), HTTPServer(("127.0.0.1", 0), Web) as web:
        threading.Thread(target=web.handle_request, daemon=True).start()
        headers = {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-{flags}"}
        urlopen(Request(f"http://127.0.0.1:{web.server_port}/", headers=headers), timeout=TEST_TIMEOUT).close()
        wait_until(lambda: len(seen) == 4)
    assert {(f"{span.trace_id:032x}", span.trace_flags.sampled) for span in seen} == {(TRACE, flags == "01")}
    spans = exporter.get_finished_spans()
    parents = [span.parent.span_id for span in spans if span.kind == trace.SpanKind.CONSUMER]
    assert parents == [span.context.span_id for span in spans if span.name == "GET /"] * 4


@pytest.mark.parametrize("flags", ["01", "00"])
def test_another_firing_has_a_root_span_that_records_its_failure(
    fake_node: StartNode, exporter: Any, flags: str
) -> None:
    def fail(_: Job) -> None:
        raise Failed("no such order")

    leased = {**LEASED, "traceparent": f"00-{TRACE}-00f067aa0ba902b7-{flags}"}
    run_once(fail, fake_node(lease=[(200, [leased]), (200, [])]))
    [span] = exporter.get_finished_spans()
    assert (span.name, span.parent, span.status.is_ok) == ("process default/work", None, False)
    assert span.events[0].attributes["exception.message"] == "no such order"


def test_the_package_imports_no_optional_one() -> None:
    program = """
import sys, campanile, campanile.testing
app = campanile.Campanile("app")
remind = app.task(name="remind")(lambda: None)
with campanile.testing.InMemory(app) as cluster:
    remind.later(1)
    assert cluster.advance(1)[0].outcome == "succeeded"
sys.exit(bool({"celery", "opentelemetry"} & set(sys.modules)))
"""
    source = Path(__file__).parents[1] / "src"
    subprocess.run([sys.executable, "-c", program], cwd=source, check=True, timeout=TEST_TIMEOUT)
