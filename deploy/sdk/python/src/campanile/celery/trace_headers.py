"""Carries the trace of a caller through a timer, in the headers that the instrumentation of a worker reads."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

from ..tracing import current_traceparent


def trace_headers() -> dict[str, Any]:
    """Returns the headers for the current trace of OpenTelemetry and of Sentry, if the application has them."""
    headers: dict[str, Any] = {}
    if current_traceparent():
        from opentelemetry import propagate  # noqa: PLC0415

        propagate.inject(headers)
    if (sentry := _sentry()) and (trace := sentry.get_traceparent()):
        baggage = ",".join(filter(None, [headers.get("baggage"), sentry.get_baggage()]))
        headers |= {"sentry-trace": trace, "baggage": baggage}
    return headers


@contextmanager
def trace_continued(headers: Mapping[str, Any]) -> Iterator[None]:
    """Makes the trace in the headers current, because an instrumented beat replaces them with the current one."""
    with ExitStack() as stack:
        if "traceparent" in headers and "opentelemetry.propagate" in sys.modules:
            from opentelemetry import context, propagate  # noqa: PLC0415

            stack.callback(context.detach, context.attach(propagate.extract(headers)))
        if "sentry-trace" in headers and (sentry := _sentry()):
            stack.enter_context(sentry.isolation_scope())
            sentry.continue_trace(dict(headers))
        yield


def _sentry() -> Any:
    """Returns Sentry's package, from version 2 on, if it passes traces to Celery tasks."""
    sentry: Any = sys.modules.get("sentry_sdk")
    integration = hasattr(sentry, "isolation_scope") and sentry.get_client().get_integration("celery")
    return sentry if integration and integration.propagate_traces else None
