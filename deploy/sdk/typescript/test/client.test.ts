/** Tests the retries of the client with servers that fail on request. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import tls from "node:tls";

import { ApiError, Client, UnavailableError } from "../src/index.js";
import { BINARY } from "./node.js";

type Answer = [status: number, body: object] | "broken connection" | "no response";

/** Starts a server that gives the answers in order, and the last one again and again. */
async function serve(t: TestContext, ...answers: Answer[]): Promise<{ url: string; requests: IncomingMessage[] }> {
  const requests: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    const answer = answers[Math.min(requests.length, answers.length - 1)];
    requests.push(request);
    if (answer === undefined || answer === "no response") return;
    if (answer === "broken connection") return void request.socket.destroy();
    response.writeHead(answer[0]).end(JSON.stringify(answer[1]));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}

test("a request is repeated on the next node with the same key", async (t) => {
  const crashing = await serve(t, "broken connection");
  const electing = await serve(t, [503, { code: "no_quorum" }], [200, { done: true }]);
  const client = new Client({ endpoints: [crashing.url, electing.url], token: "secret\n" });
  assert.deepEqual(await client.request("POST", "/x", {}), { done: true });
  const requests = [...crashing.requests, ...electing.requests];
  assert.equal(requests.length, 4);
  assert.equal(new Set(requests.map(({ headers }) => headers["idempotency-key"])).size, 1);
  assert.equal(requests[0]?.headers.authorization, "Bearer secret");
  await client.request("GET", "/x");
  assert.equal(crashing.requests.length, 2, "the next request starts with the node that responded");
});

test("a rejected request is not repeated", async (t) => {
  const errors = [{ pointer: "/specs/0/cron", detail: "has no hour 25", hint: "0 to 23" }];
  const node = await serve(t, [422, { code: "invalid_schedule", detail: "the body is not valid", errors }]);
  const request = new Client({ endpoints: [node.url] }).request("POST", "/x", {});
  await assert.rejects(request, (error) => {
    assert(error instanceof ApiError);
    assert.deepEqual([error.status, error.code, error.errors], [422, "invalid_schedule", errors]);
    assert.match(error.message, /hour 25/);
    return true;
  });
  assert.equal(node.requests.length, 1);
});

test("retries end at the time limit, with the failure of each node", async (t) => {
  const [first, second] = [
    await serve(t, [503, { code: "no_quorum", detail: "no leader" }]),
    await serve(t, "no response"),
  ];
  const client = new Client({ endpoints: [first.url, second.url] });
  await assert.rejects(client.request("GET", "/x", undefined, { timeout: 5_000, nodeTimeout: 2_500 }), (error) => {
    assert(error instanceof UnavailableError);
    assert.match(error.message, /no leader.*no response within/);
    return true;
  });
});

test("the token file is read again after a 401", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "campanile-sdk-"));
  const file = join(folder, "token");
  process.env.CAMPANILE_TOKEN_FILE = file;
  t.after(() => {
    delete process.env.CAMPANILE_TOKEN_FILE;
    rmSync(folder, { recursive: true });
  });
  const node = await serve(t, [401, { code: "unauthenticated" }]);
  writeFileSync(file, "\ufeffold\r\n");
  const client = new Client({ endpoints: [node.url] });
  writeFileSync(file, "new\n");
  await assert.rejects(client.request("GET", "/x"), { status: 401 });
  assert.deepEqual(
    node.requests.map(({ headers }) => headers.authorization),
    ["Bearer old", "Bearer new"],
  );
  for (const text of ["\ufeffnew\r\n", "new"]) {
    writeFileSync(file, text, "utf16le");
    await assert.rejects(client.request("GET", "/x"), /UTF-16, save it as UTF-8/);
    assert.throws(() => new Client({ endpoints: [node.url] }), /UTF-16, save it as UTF-8/);
  }
});

test("invalid endpoints are rejected", () => {
  for (const endpoint of ["", "http://", "http://user:password@node1:7700"]) {
    assert.throws(() => new Client({ endpoints: [endpoint] }), TypeError, endpoint);
  }
  assert.throws(() => new Client({ endpoints: [] }), TypeError);
});

test("the certificates of the environment or of the options are parsed once", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "campanile-sdk-"));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const command of [["init"], ["node", "node"], ["client", "ci"]]) {
    execFileSync(BINARY, ["cert", ...command, "--dir", folder]);
  }
  const read = (file: string) => readFileSync(join(folder, file));
  const options = { ca: read("ca.pem"), cert: read("node.pem"), key: read("node-key.pem"), requestCert: true };
  const server = createTlsServer(options, (_, response) => response.end("7")).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  const endpoints = [`https://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const untrusted = new Client({ endpoints }).request("GET", "/x", undefined, { timeout: 2_500 });
  await assert.rejects(untrusted, /certificate/);
  process.env.CAMPANILE_CA_FILE = join(folder, "ca.pem");
  process.env.CAMPANILE_CERT_FILE = join(folder, "ci.pem");
  process.env.CAMPANILE_KEY_FILE = join(folder, "ci-key.pem");
  const own = { ca: read("ca.pem"), cert: read("ci.pem"), key: read("ci-key.pem") };
  const connect = t.mock.method(tls, "connect");
  for (const client of [new Client({ endpoints }), new Client({ endpoints, tls: own })]) {
    connect.mock.resetCalls();
    assert.deepEqual(await Promise.all([client.request("GET", "/x"), client.request("GET", "/x")]), [7, 7]);
    // Without a context, each connection parses all certificates on the event loop.
    const [first, second] = connect.mock.calls.map(({ arguments: [given] }) => given as tls.ConnectionOptions);
    assert(first?.secureContext && first.secureContext === second?.secureContext);
  }
});
