/** Applications for the tests, and a proxy that shows or answers their requests. */

import { once } from "node:events";
import { createServer, request as forward } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Campanile, type Firing, type WorkOptions } from "../src/index.js";

export const LIMIT = { timeout: 50_000 };
export const QUIET = { info: () => {}, warn: () => {}, error: () => {} };
export const NEVER = { cron: "0 0 29 2 *" };

/** Returns an application in the namespace of its name, which logs to `lines`. */
export function application(name: string, url: string, lines: string[] = []): Campanile {
  const log = (line: string) => void lines.push(line);
  return new Campanile(name, { endpoints: [url], namespace: name, logger: { info: log, warn: log, error: log } });
}

/** Calls `run`. The returned function stops the worker, and waits for it. */
export function start(t: TestContext, app: Campanile, options: WorkOptions = {}): () => Promise<void> {
  const stop = new AbortController();
  t.signal.addEventListener("abort", () => stop.abort());
  const running = app.run({ ...options, signal: stop.signal });
  return () => {
    stop.abort();
    return running;
  };
}

/** Waits for a condition, at most until the time limit of the test. */
export async function until(t: TestContext, isMet: () => boolean | Promise<boolean>, pause = 10): Promise<void> {
  while (!(await isMet())) await sleep(pause, undefined, { signal: t.signal });
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

/** Returns the state of a firing, and the outcomes of its attempts. */
export async function progress(app: Campanile, { id }: Pick<Firing, "id">): Promise<string> {
  type Read = { state: string; attempts: { outcome: string | null }[] };
  const { state, attempts } = await app.client.request<Read>("GET", `/v1/firings/${id}`);
  return [state, ...attempts.flatMap(({ outcome }) => outcome ?? [])].join();
}

export interface Seen {
  readonly path: string;
  readonly body: string;
}

/** Returns the status and the code of an error, or nothing to forward the request. */
export type Refuse = (request: Seen, token: string | undefined) => readonly [number, string] | undefined;

export async function proxy(t: TestContext, target: string, refuse?: Refuse): Promise<{ url: string; seen: Seen[] }> {
  const seen: Seen[] = [];
  const server = createServer(async (request, response) => {
    const { method, headers, url: path = "" } = request;
    const body = await text(request).catch(() => "");
    seen.push({ path, body });
    const [status, code] = refuse?.({ path, body }, headers.authorization) ?? [];
    if (status) return void response.writeHead(status).end(JSON.stringify({ code, detail: code }));
    const sent = forward(target + path, { method, headers }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
    sent.on("error", () => response.destroy()).end(body);
    response.on("close", () => sent.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, seen };
}
