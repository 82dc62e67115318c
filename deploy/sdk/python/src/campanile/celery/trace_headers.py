"""Carries the trace of a caller through a timer, in the headers that the instrumentation of a worker reads."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from ..tracing import current_traceparent


def trace_headers() -> dict[str, Any]:
    """Returns the headers for the current trace of OpenTelemetry and of Sentry, if the application has them."""
    headers: dict[str, Any] = {}
    if current_traceparent():
        from opentelemetry import propagate  # noqa: PLC0415

        propagate.inject(headers)
    sentry = sys.modules.get("sentry_sdk")
    if sentry and hasattr(sentry, "get_client"):
        integration = sentry.get_client().get_integration("celery")
        if integration and integration.propagate_traces and (trace := sentry.get_traceparent()):
            baggage = ",".join(filter(None, [headers.get("baggage"), sentry.get_baggage()]))
            of_sentry = {"sentry-trace": trace, "baggage": baggage}
            # In a worker, Sentry reads the nested headers. In beat, it would replace the trace with its own.
            headers |= {**of_sentry, "headers": of_sentry, "sentry-propagate-traces": False}
    return headers


@contextmanager
def trace_continued(headers: Mapping[str, Any] | None) -> Iterator[None]:
    """Makes the trace in the headers current, because an instrumented beat replaces them with the current one."""
    if not (headers and "traceparent" in headers and "opentelemetry.propagate" in sys.modules):
        yield
        return
    from opentelemetry import context, propagate  # noqa: PLC0415

    token = context.attach(propagate.extract(headers))
    try:
        yield
    finally:
        context.detach(token)
