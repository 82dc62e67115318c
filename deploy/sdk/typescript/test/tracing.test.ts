/** Tests traces with the SDK of OpenTelemetry, its instrumentation of `http`, and a real node. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";

import { context, type Span, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";

import { PermanentError } from "../src/index.js";
import { application, LIMIT, NEVER, start, until } from "./application.js";
import { Node } from "./node.js";

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
// The proxy of a test is not part of the application.
new HttpInstrumentation({ ignoreIncomingRequestHook: ({ url }) => url?.startsWith("/v1/") ?? false });
// The instrumentation patches a module when it is required.
const http: typeof import("node:http") = createRequire(import.meta.url)("node:http");
const tracer = trace.getTracer("test");

let node: Node;
before(async () => {
  node = await Node.start();
});
after(() => node.remove());

function within<T>(span: Span | undefined, call: () => T): T {
  return span ? context.with(trace.setSpan(context.active(), span), call) : call();
}

function finished(name: string) {
  return exporter.getFinishedSpans().filter((span) => span.name === `process ${name}`);
}

test("one trace goes from an HTTP request through a timer to its handler, with its sampling", LIMIT, async (t) => {
  const app = application("web", node.url);
  const seen: unknown[] = [];
  const remind = app.task("remind", {}, () => {
    const span = trace.getActiveSpan();
    seen.push([span?.spanContext().traceId, span?.isRecording()]);
  });
  const stop = start(t, app);
  const server = http.createServer((_, response) => void remind.later(0).then(() => response.end()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const [sampled, unsampled] = ["a".repeat(32), "b".repeat(32)];
  for (const [index, traceparent] of [
    `00-${sampled}-${"1".repeat(16)}-01`,
    `00-${unsampled}-${"1".repeat(16)}-00`,
  ].entries()) {
    await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, { headers: { traceparent } });
    await until(t, () => seen.length > index);
  }
  await stop();
  assert.deepEqual(seen, [
    [sampled, true],
    [unsampled, false],
  ]);
  const request = exporter.getFinishedSpans().find(({ kind }) => kind === SpanKind.SERVER);
  assert.deepEqual(
    finished("web/remind").map((span) => [span.kind, span.parentSpanContext?.spanId]),
    [[SpanKind.CONSUMER, request?.spanContext().spanId]],
  );
  const polls = exporter.getFinishedSpans().filter(({ attributes }) => /\/v1\/queues/.test(JSON.stringify(attributes)));
  assert.equal(polls.length, 0);
});

test("timers that share a request keep their own traces, or none", LIMIT, async (t) => {
  const app = application("batch", node.url);
  const traces = new Map<string | undefined, unknown>();
  const task = app.task("remind", {}, ({ timer, leased }) => {
    traces.set(timer, leased.inherits_trace ? trace.getActiveSpan()?.spanContext().traceId : undefined);
  });
  const stop = start(t, app);
  const spans = [tracer.startSpan("first"), undefined, tracer.startSpan("third")];
  await Promise.all(spans.map((span, key) => within(span, () => task.later(0, { key: `${key}` }))));
  await until(t, () => traces.size === spans.length);
  await stop();
  assert.deepEqual(
    spans.map((_, key) => traces.get(`${key}`)),
    spans.map((span) => span?.spanContext().traceId),
  );
});

test("a trigger passes its trace on, a scheduled time starts one, and a span has the failure", LIMIT, async (t) => {
  const app = application("kinds", node.url);
  app.job("tick", { every: "1s" }, () => {});
  app.job("fail", NEVER, () => {
    throw new PermanentError("the disk is full");
  });
  const [startup, request] = [tracer.startSpan("startup"), tracer.startSpan("request")];
  const stop = within(startup, () => start(t, app));
  await within(request, () => app.schedules.trigger("fail"));
  await until(t, () => finished("kinds/tick").length > 0 && finished("kinds/fail").length > 0);
  await stop();
  const [[tick], [fail]] = [finished("kinds/tick"), finished("kinds/fail")];
  assert.deepEqual([tick?.parentSpanContext, tick?.status.code], [undefined, SpanStatusCode.UNSET]);
  assert.deepEqual(
    [fail?.spanContext().traceId, fail?.status, fail?.events.map(({ name }) => name)],
    [request.spanContext().traceId, { code: SpanStatusCode.ERROR, message: "the disk is full" }, ["exception"]],
  );
});
