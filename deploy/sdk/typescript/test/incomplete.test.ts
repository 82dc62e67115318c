/** Tests responses that end early, with a server that sends fixed bytes and then closes the connection. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";

import { type ApiError, Client } from "../src/index.js";

const BODY = '[{"lease":"lse_1"}]';
const TYPED = "content-type: application/json";

function head(status: string, ...headers: string[]): string {
  return [`HTTP/1.1 ${status}`, "campanile-applied-index: 7", "connection: close", ...headers, "", ""].join("\r\n");
}

/** Returns a function that sends a request, whose tries get the texts in order. It returns the result and the keys. */
async function serveBytes(t: TestContext) {
  let texts: string[] = [];
  let keys: unknown[] = [];
  const server = createServer(async (request, response) => {
    if (request.url?.startsWith("/readyz")) return void response.end("ok\n");
    await text(request);
    keys.push(request.headers["idempotency-key"]);
    request.socket.end(texts.shift() ?? "");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  // With a second endpoint, a retry needs no pause.
  const client = new Client({ endpoints: [endpoint, endpoint] });
  return async (method: string, ...responses: string[]) => {
    texts = responses;
    keys = [];
    const result = await client.request(method, "/v1/x").catch((error: ApiError) => error.code);
    return { result, keys };
  };
}

const LEASES = JSON.parse(BODY);
const CHUNKS = `${BODY.length.toString(16)}\r\n${BODY}\r\n0\r\n\r\n`;
const PROBLEM = head("409 Conflict", "content-type: application/problem+json");

for (const [name, whole, expected] of [
  ["a response with a length", head("200 OK", TYPED, `content-length: ${BODY.length}`) + BODY, LEASES],
  ["a chunked response", head("200 OK", TYPED, "transfer-encoding: chunked") + CHUNKS, LEASES],
  ["a close-delimited response", head("200 OK", TYPED) + BODY, LEASES],
  ["a response without a type", head("200 OK") + BODY, LEASES],
  ["a response without a body", head("204 No Content", TYPED), null],
  ["a rejection", `${PROBLEM}{"code":"lease_lost"}`, "lease_lost"],
]) {
  test(`${name} that is cut at any byte is repeated with the same key`, { timeout: 50_000 }, async (t) => {
    const send = await serveBytes(t);
    for (let cut = 0; cut <= whole.length; cut += 1) {
      const { result, keys } = await send("POST", whole.slice(0, cut), whole);
      const tries = cut < whole.length ? 2 : 1;
      assert.deepEqual([cut, result, keys], [cut, expected, Array(tries).fill(keys[0])]);
    }
  });
}

test("a response that needs no body is not repeated", async (t) => {
  const send = await serveBytes(t);
  for (const [method, whole] of [
    ["GET", head("200 OK", "content-type: text/plain")],
    ["HEAD", head("200 OK", TYPED, "content-length: 9")],
  ] as const) {
    const { result, keys } = await send(method, whole);
    assert.deepEqual([result, keys.length], [null, 1]);
  }
});
