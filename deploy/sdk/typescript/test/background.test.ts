/** Tests what an application needs when it runs jobs beside a web server, with a real node. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";

import { Campanile, PermanentError, RetryError } from "../src/index.js";
import { TestMode } from "../src/testing.js";
import { application, LIMIT, NEVER, proxy, QUIET, start, until } from "./application.js";
import { Node } from "./node.js";

const node = await Node.start();
after(() => node.remove());

test("only an unexpected error is logged as an error, with its object and its stack", LIMIT, async (t) => {
  const errors: [string, unknown][] = [];
  const warnings: string[] = [];
  const logger = {
    ...QUIET,
    warn: (line: string) => void warnings.push(line),
    error: (line: string, error: unknown) => void errors.push([line, error]),
  };
  const app = new Campanile("errors", { endpoints: [node.url], namespace: "errors", logger });
  const thrown = [new Error("the disk is full"), new PermanentError("no"), new RetryError("later", "1h")];
  const fail = app.task<number>("fail", { retry: { maxAttempts: 1 } }, (job) => Promise.reject(thrown[job.payload]));
  const stop = start(t, app);
  await fail.laterMany(thrown.map((_, payload) => ({ delay: 0, payload })));
  await until(t, () => warnings.filter((line) => line.includes("attempt 1")).length === thrown.length);
  await stop();
  assert.equal(errors.length, 1);
  assert.equal(errors[0]?.[1], thrown[0]);
  assert.match(errors[0]?.[0] ?? "", /the disk is full\n.*background\.test/);
});

/** Returns an application with a job for each second. The token in its file is rejected once `isRevoked` is set. */
async function revocable(t: TestContext, name: string) {
  const folder = mkdtempSync(join(tmpdir(), "campanile-token-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const state = { isRevoked: false, runs: 0, file: join(folder, "token"), lines: [] as string[] };
  const { url } = await proxy(t, node.url, ({ path }, token) =>
    state.isRevoked && token === "Bearer old" && path.startsWith("/v1/") ? [401, "unauthorized"] : undefined,
  );
  writeFileSync(state.file, "old");
  process.env.CAMPANILE_TOKEN_FILE = state.file;
  const app = application(name, url, state.lines);
  delete process.env.CAMPANILE_TOKEN_FILE;
  app.job("tick", { every: "1s" }, () => {
    state.runs += 1;
  });
  return { app, state };
}

test("with waitForToken, jobs continue after the token file is replaced late", LIMIT, async (t) => {
  const { app, state } = await revocable(t, "late");
  const stop = start(t, app, { waitForToken: true });
  await until(t, () => app.health().ok);
  state.isRevoked = true;
  await until(t, () => app.health().state === "unreachable");
  await assert.rejects(app.schedules.get("tick"), { code: "unauthorized" });
  assert.match(app.health().lastError ?? "", /unauthorized/);
  const before = state.runs;
  writeFileSync(state.file, "new");
  await until(t, () => app.health().ok && state.runs > before + 1);
  await stop();
  assert.equal(state.lines.filter((line) => line.includes("no job starts")).length, 1);
});

test("a rejected token ends run by default, and always at the start", LIMIT, async (t) => {
  const { app, state } = await revocable(t, "strict");
  const running = app.run({ signal: t.signal });
  await until(t, () => app.health().ok);
  state.isRevoked = true;
  await assert.rejects(running, { code: "unauthorized" });
  await assert.rejects(app.run({ signal: t.signal, waitForToken: true }), { code: "unauthorized" });
});

for (const { jobs, limit, refusals } of [
  { jobs: 100, limit: 8192, refusals: 0 },
  { jobs: 20, limit: 1024, refusals: 1 },
]) {
  test(`${jobs} long names work behind a proxy that accepts a path of ${limit} bytes`, LIMIT, async (t) => {
    const { url, seen } = await proxy(t, node.url, ({ path }) => (path.length > limit ? [414, "TooLong"] : undefined));
    const app = application(`long-${jobs}`, url);
    for (let index = 0; index < jobs; index += 1) app.job(String(index).padStart(63, "x"), NEVER, () => {});
    const stop = start(t, app);
    await until(t, () => app.health().ok);
    await stop();
    assert.equal(seen.filter(({ path }) => path.length > limit).length, refusals);
    assert(seen.some(({ body }) => body.includes('"handlers":["long-')));
    await assert.rejects(app.client.request("GET", `/${"x".repeat(limit)}`), /large_client_header_buffers/);
  });
}

test("the test mode refuses the names that a node refuses, with the same error", LIMIT, async () => {
  const [real, inMemory] = [application("names", node.url), application("names", node.url)];
  new TestMode(inMemory);
  const report = real.task("report", {}, () => {});
  const put = (app: Campanile, name: string) => app.schedules.put(name, report, NEVER).then(() => "stored", String);
  for (const name of ["report-42", "a@example.com", "report 42", "ä", "a b/c", "x".repeat(200), "x".repeat(201)]) {
    assert.equal(await put(inMemory, name), await put(real, name));
  }
});
