/** Tests one endpoint whose name has an address for each node. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { AddressInfo, LookupFunction } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";

import { Client } from "../src/index.js";
import { LeaseTimer } from "../src/lease.js";
import { leaseNow } from "../src/lease-clock.js";
import { Watchdog } from "../src/watchdog.js";
import { BINARY } from "./node.js";

const NAME = "cluster.test";
/** Other systems have only one loopback address. */
const OPTIONS = { skip: process.platform === "darwin", timeout: 50_000 };

interface Node {
  readonly server: Server;
  /** Without a status, the node is silent. */
  status: number | undefined;
  /** The number of requests, without the health checks. */
  requests: number;
}

/** Starts three servers that respond with their address and the host. Each lookup returns them in another order. */
async function start(t: TestContext): Promise<{ client: Client; nodes: [Node, Node, Node] }> {
  const folder = mkdtempSync(join(tmpdir(), "campanile-sdk-"));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const command of [["init"], ["node", NAME, "--name=node", "--no-localhost"]]) {
    execFileSync(BINARY, ["cert", ...command, "--dir", folder]);
  }
  const read = (file: string) => readFileSync(join(folder, file), "utf8");
  const addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
  const nodes: Node[] = [];
  let port = 0;
  for (const address of addresses) {
    const server = createServer({ cert: read("node.pem"), key: read("node-key.pem") }, (request, response) => {
      const isProbe = request.url?.startsWith("/readyz");
      if (!isProbe) node.requests += 1;
      const body = isProbe ? "ok\n" : `"${address} ${request.headers.host?.split(":")[0]}"`;
      if (node.status) response.writeHead(node.status).end(body);
    });
    const node: Node = { server, status: 200, requests: 0 };
    await once(server.listen(port, address), "listening");
    t.after(() => server.close().closeAllConnections());
    port = (server.address() as AddressInfo).port;
    nodes.push(node);
  }
  const shuffle: LookupFunction = (_host, _options, callback) => {
    const found = addresses.map((address) => ({ address, family: 4 }));
    addresses.push(addresses.shift() as string);
    setImmediate(callback, null, found);
  };
  t.mock.method(dns, "lookup", shuffle);
  const client = new Client({ endpoints: [`https://${NAME}:${port}`], tls: { ca: read("ca.pem") } });
  return { client, nodes: nodes as [Node, Node, Node] };
}

/** By default, a try outlasts the request, so only a health check can leave a silent node. */
function get(client: Client, nodeTimeout = 3_600_000): Promise<string> {
  return client.request("GET", "/", undefined, { nodeTimeout });
}

test("a client leaves silent addresses, and keeps the name for TLS", OPTIONS, async (t) => {
  const { client, nodes } = await start(t);
  assert.equal(await get(client), `127.0.0.2 ${NAME}`);
  nodes[0].status = nodes[1].status = undefined;
  assert.deepEqual([await get(client), await get(client)], [`127.0.0.4 ${NAME}`, `127.0.0.4 ${NAME}`]);
  assert.deepEqual([nodes[0].requests, nodes[1].requests, nodes[2].requests], [2, 0, 2]);
});

test("a failed try moves to the next address that accepts", OPTIONS, async (t) => {
  const { client, nodes } = await start(t);
  nodes[0].status = 503;
  nodes[1].server.close();
  assert.deepEqual([await get(client), await get(client)], [`127.0.0.4 ${NAME}`, `127.0.0.4 ${NAME}`]);
  assert.equal(nodes[0].requests, 1);
});

test("a waiting request leaves a silent address after another request has", OPTIONS, async (t) => {
  const { client, nodes } = await start(t);
  nodes[0].status = undefined;
  const waiting = get(client);
  await once(nodes[0].server, "request");
  assert.doesNotMatch(await get(client, 300), /127.0.0.2/);
  assert.doesNotMatch(await waiting, /127.0.0.2/);
});

test("the thread for a blocked event loop asks each address", OPTIONS, async (t) => {
  const { client, nodes } = await start(t);
  await get(client);
  nodes[0].status = nodes[1].status = undefined;
  // Without this timer, the thread takes the event loop for blocked.
  t.mock.timers.enable({ apis: ["setInterval"] });
  const watchdog = new Watchdog(client, 1_000, console);
  t.after(() => watchdog.close());
  const leased = { started_at: "2026-12-01T03:00:00Z", deadline: "2026-12-02T03:00:00Z" };
  watchdog.add("lse_1", new LeaseTimer(leased, 1_000, leaseNow(), leaseNow()));
  watchdog.protectAdded();
  const [request] = await once(nodes[2].server, "request");
  assert.deepEqual([request.url, request.socket.servername], ["/v1/leases/lse_1/heartbeat", NAME]);
});
