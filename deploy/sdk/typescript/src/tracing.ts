/**
 * Connects timers, triggers and jobs to the traces of an application that uses OpenTelemetry.
 *
 * All copies of `@opentelemetry/api` 1.x share their state through registered symbols. This module reads that state and
 * imports nothing, so it needs no dependency, and works with every bundler and module format.
 */

import { messageOf } from "./errors.js";
import { PermanentError } from "./job.js";
import type { LeasedFiring } from "./lease.js";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const SUPPRESS_TRACING = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");
/** `SpanKind.CONSUMER` and `SpanStatusCode.ERROR`. */
const CONSUMER = 4;
const ERROR = 2;
const TRACEPARENT = /^00-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})$/;
/** The methods of a span that do nothing on the span of another process. */
const RECORDING = "setAttribute setAttributes addEvent addLink addLinks setStatus updateName recordException end";

interface Context {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
}

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number };
  recordException(error: Error | string): void;
  setStatus(status: { code: number; message: string }): void;
  end(): void;
}

interface Api {
  readonly context?: { active(): Context; with<T>(context: Context, call: () => T): T };
  readonly trace?: { getTracer(name: string): { startSpan(name: string, options: object, context: Context): Span } };
}

/** Returns the W3C `traceparent` of the current span, if there is a valid one. */
export function currentTraceparent(): string | undefined {
  const span = api().context?.active().getValue(SPAN) as Span | undefined;
  if (!span) return undefined;
  const { traceId, spanId, traceFlags } = span.spanContext();
  const traceparent = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
  return TRACEPARENT.test(traceparent) ? traceparent : undefined;
}

/**
 * Calls a function whose requests the instrumentation of `http` must ignore. It would start a trace for each poll, and
 * give a shared request the `traceparent` of one caller.
 */
export function untraced<T>(call: () => T): T {
  const { context } = api();
  return context ? context.with(context.active().setValue(SUPPRESS_TRACING, true), call) : call();
}

/** Calls the function of a job in a span. Without an inherited trace it is a root span, so that the sampler decides. */
export function inSpan(leased: LeasedFiring, call: () => unknown): unknown {
  const { context, trace } = api();
  if (!context) return call();
  const parent = leased.inherits_trace ? remoteSpan(leased.traceparent) : undefined;
  const root = context.active().deleteValue(SUPPRESS_TRACING).deleteValue(SPAN);
  if (!trace) return context.with(root, call);
  const attributes = {
    "messaging.system": "campanile",
    "messaging.operation.type": "process",
    "messaging.destination.name": leased.schedule,
    "messaging.message.id": leased.firing,
    "campanile.attempt": leased.attempt,
  };
  const start = parent ? root.setValue(SPAN, parent) : root;
  const span = trace
    .getTracer("campanile")
    .startSpan(`process ${leased.schedule}`, { kind: CONSUMER, attributes }, start);
  return context.with(root.setValue(SPAN, span), async () => {
    try {
      return await call();
    } catch (error) {
      recordFailure(span, error);
      throw error;
    } finally {
      span.end();
    }
  });
}

function api(): Api {
  return (globalThis as { [API]?: Api })[API] ?? {};
}

function recordFailure(span: Span, error: unknown): void {
  let message = "the error of the job cannot be printed";
  try {
    message = messageOf(error);
    const thrown = error instanceof PermanentError ? (error.cause ?? error) : error;
    span.recordException(thrown instanceof Error ? thrown : message);
  } catch {
    // A getter of the error has thrown. The error of the job must not be replaced by that one.
  }
  span.setStatus({ code: ERROR, message });
}

/** Returns the equivalent of `trace.wrapSpanContext`. */
function remoteSpan(traceparent: string): object | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent) ?? [];
  if (!flags) return undefined;
  const spanContext = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  const span = { spanContext: () => spanContext, isRecording: () => false };
  return Object.assign(span, Object.fromEntries(RECORDING.split(" ").map((method) => [method, () => span])));
}
