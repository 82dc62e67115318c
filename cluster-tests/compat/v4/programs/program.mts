/** An application that uses the TypeScript SDK. Its argument is its name. Prints a line for each attempt that succeeds. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import {
  ApiError,
  Campanile,
  type CampanileOptions,
  type Changes,
  Client,
  type ClientOptions,
  type FieldError,
  type Job,
  type JobHandler,
  type JobOptions,
  JobStopped,
  type LeasedFiring,
  type Logger,
  PermanentError,
  type RequestOptions,
  RetryError,
  type StopReason,
  type Timing,
  UnavailableError,
  type WorkOptions,
} from "campanile";

const name = process.argv[2] ?? "";
const connection: ClientOptions = {
  endpoints: (process.env.CAMPANILE_ENDPOINT ?? "").split(","),
  token: readFileSync(process.env.CAMPANILE_TOKEN_FILE ?? "", "utf8"),
  tls: { minVersion: "TLSv1.2" },
};
const logger: Logger = { info: console.error, warn: console.error, error: console.error };
const app = new Campanile(name, { ...connection, logger } satisfies CampanileOptions);

const options: JobOptions<{ n: number }> = {
  every: "1s",
  payload: { n: 7 },
  overlap: "allow",
  retry: { maxAttempts: 4, initial: "100ms", max: "1s", factor: 2 },
  deadline: "10m",
  catchUp: { mode: "all", window: "unlimited" },
  queue: name,
  priority: 5,
  labels: { team: "shop" },
  description: "Succeeds in the second attempt",
  more: { max_firings: 2 },
};
const tick: JobHandler<{ n: number }> = async (job: Job<{ n: number }>) => {
  job.signal.throwIfAborted();
  if (job.attempt === 1) throw new RetryError("once more", "100ms");
  const leased: LeasedFiring = job.leased;
  assert.deepEqual([job.payload.n, job.name, leased.labels.team, leased.queue], [7, `${name}/tick`, "shop", name]);
  assert(job.scheduledAt < new Date(leased.deadline));
  job.log("logged %d", 7);
  console.log("succeeded", job.idempotencyKey, job.attempt, job.fencingToken);
};
app.job(`${name}/tick`, options, tick);
app.job(`${name}/fails`, { at: new Date(Date.now() + 2000) }, () => {
  throw new PermanentError("for good");
});
const rare: Timing = { cron: "0 3 29 2 *", timeZone: "Europe/Berlin" };
app.job(`${name}/rare`, rare, () => {});
app.job(`${name}/manual`, { specs: [] }, () => {});

/** Waits until a schedule has this many firings in a state, and returns their ids. */
async function firings(client: Client, schedule: string, state: string, count: number): Promise<string[]> {
  const signal = AbortSignal.timeout(60_000);
  const limits: RequestOptions = { timeout: 30_000, nodeTimeout: 10_000, idempotencyKey: null, signal };
  const path = `/v1/schedules/${name}/${schedule}/firings?state=${state}`;
  for (;;) {
    const { items } = await client.request<{ items: { id: string }[] }>("GET", path, undefined, limits);
    if (items.length === count) return items.map((item) => item.id);
    await sleep(100, undefined, { signal });
  }
}

const planned: Changes = await app.apply({ dryRun: true });
assert.deepEqual([planned.created.length, planned.changed, planned.unchanged, planned.pruned], [4, [], [], []]);
await app.apply();
const stop = new AbortController();
const work: WorkOptions = { queues: [app.name], concurrency: 2, ttl: 30_000, signal: stop.signal };
const running = app.run(work);
const [succeeded] = await firings(new Client(connection), "tick", "succeeded", 2);
await firings(new Client(), "fails", "failed", 1);
stop.abort();
await running;
await app.work(work);
const { attempts } = await app.client.request<{ attempts: { output: string }[] }>("GET", `/v1/firings/${succeeded}`);
assert.match(attempts.at(-1)?.output ?? "", /logged 7/);

const invalid = app.client.request("PUT", `/v1/schedules/${name}/invalid`, { specs: [{ cron: "61 * * * *" }] });
await assert.rejects(invalid, (error: unknown) => {
  assert(error instanceof ApiError && !(error instanceof UnavailableError));
  const field: FieldError | undefined = error.errors[0];
  assert.deepEqual([error.status, error.code], [422, "invalid_schedule"]);
  return Boolean(error.detail && field?.pointer && field.detail && field.hint);
});
const reasons: StopReason[] = ["cancelled", "lease_lost", "expired", "deadline"];
for (const reason of reasons) assert.equal(new JobStopped(reason, "detail").reason, reason);
