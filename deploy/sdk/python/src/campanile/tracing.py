"""Connects the traces of OpenTelemetry. An application that has not imported it has no traces, and pays nothing."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any

from .client import VERSION
from .job import Cancelled, Detached, Job


def current_traceparent() -> str | None:
    """Returns the W3C trace context of the current span."""
    if not (trace := _api()):
        return None
    span = trace.get_current_span().get_span_context()
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}" if span.is_valid else None


def consumer_span(job: Job) -> AbstractContextManager[None]:
    """Makes a span for an attempt current within the block, and records the exception of the block on it."""
    trace = _api()
    return _span(trace, job) if trace else nullcontext()


@contextmanager
def _span(trace: Any, job: Job) -> Iterator[None]:
    from opentelemetry.context import Context  # noqa: PLC0415
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator  # noqa: PLC0415

    # As a parent, a context that the cluster has generated would decide in place of the application's sampler.
    carrier = {"traceparent": job.traceparent} if job.inherits_trace else {}
    parent = TraceContextTextMapPropagator().extract(carrier, Context())
    attributes = {
        "messaging.system": "campanile",
        "messaging.operation.type": "process",
        "messaging.destination.name": job.schedule,
        "messaging.message.id": job.firing,
        "campanile.attempt": job.attempt,
    }
    tracer = trace.get_tracer("campanile", VERSION)
    span = tracer.start_span(f"process {job.schedule}", parent, trace.SpanKind.CONSUMER, attributes)
    with trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
        try:
            yield
        except (Cancelled, Detached):
            raise
        except BaseException as error:
            span.set_status(trace.Status(trace.StatusCode.ERROR, type(error).__name__))
            # The text of an exception comes from the application, and must not replace the exception.
            with suppress(Exception):
                span.record_exception(error)
            raise


def _api() -> Any:
    # Another thread may be in the middle of the import.
    trace = sys.modules.get("opentelemetry.trace")
    return trace if hasattr(trace, "__all__") else None
