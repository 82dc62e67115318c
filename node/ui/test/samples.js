/** Schedules with some hours of history, made in seconds: the clocks of the nodes move from one scheduled time to the next. */

import { createServer } from "node:http";
import { waitFor } from "./cluster.js";

const MINUTE = 60_000;
/** The start of the history. The time axis shows 6 hours of the past. */
export const HISTORY_MS = 225 * MINUTE;
/** The length of the outage in it. Most schedules skip the runs that it makes more than a minute late. */
const OUTAGE_MS = 42 * MINUTE;

/** The path is the answer: `/ok`, `/fails`, `/hangs` until the test ends. */
function answerByPath({ url }, response) {
  if (url === "/hangs") return;
  const isError = url === "/fails";
  setTimeout(() => response.writeHead(isError ? 500 : 200).end(isError ? "cannot connect to warehouse-db:5432: connection refused\n" : "imported 1,284 rows\n"), 20 + Math.random() * 60);
}

/** Starts a receiver of webhooks, which records its calls. */
export async function startReceiver(answer = answerByPath) {
  const calls = [];
  const server = createServer((request, response) => {
    const call = { path: request.url, headers: request.headers, body: "" };
    request.on("data", (part) => (call.body += part)).on("end", () => calls.push(call));
    answer(request, response);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  server.unref();
  return { url: `http://127.0.0.1:${server.address().port}`, calls };
}

const cron = (cron, time_zone = "UTC") => [{ cron, time_zone }];

const command = (run, fields) => ({ command: { run, ...fields } });

/** Fails after 2,500 lines, which is more than the page shows at once. */
const BACKUP = String.raw`seq -f 'dumping table %g' 2500; printf '\033[31merror:\033[0m No space left on device\n'; exit 1`;

/** Schedules with runs in the history. */
function regular(url) {
  const target = { webhook: { url: `${url}/ok` } };
  return {
    "billing/collect-payments": { specs: cron("*/30 * * * *"), target, catch_up: { mode: "all", window: "unlimited" }, on_success: { schedule: "billing/send-receipts" }, labels: { team: "billing", tier: "1" }, description: "Charges all orders that are due" },
    "billing/invoice-run": { specs: cron("30 2 * * *", "Europe/Berlin"), target, overlap: "skip", catch_up: { mode: "all", window: "6h" }, labels: { team: "billing", tier: "1" } },
    "billing/send-receipts": { specs: [], target, labels: { team: "billing" } },
    "etl/import-orders": { specs: cron("10 * * * *"), target: { webhook: { url: `${url}/fails` } }, retry: { max_attempts: 2, initial: "1s" }, labels: { team: "data" } },
    "ops/backup-database": { specs: cron("40 * * * *"), target: command(BACKUP), labels: { team: "platform", tier: "1" } },
    "ops/check-certificates": { specs: cron("0 6 * * mon-fri", "Europe/Berlin"), target: command("true", { deliver: "every_worker" }), labels: { team: "platform" } },
    "ops/rotate-logs": { specs: cron("*/30 * * * *"), target: command("true"), labels: { team: "platform" } },
    "shop/refresh-search": { specs: cron("10,40 * * * *"), target, labels: { team: "shop" } },
    "shop/sync-inventory": { specs: cron("*/30 * * * *"), target, labels: { team: "shop" } },
  };
}

/** Schedules whose runs do not end. */
function endless(url) {
  const resize = 'for i in 1 2 3; do echo "resized batch $i of 120"; done; while kill -0 $PPID; do sleep 1; done';
  return {
    "etl/rebuild-index": { specs: cron("0 3 * * *"), target: { webhook: { url: `${url}/hangs`, timeout: "1h" } }, labels: { team: "data" } },
    "shop/resize-images": { specs: cron("0 0 1 * *"), target: command(resize, { queue: "media", timeout: "1h" }), labels: { team: "shop" } },
  };
}

/** The history needs missed runs, and a backfill with two runs at a time. */
const POLICIES = { overlap: "allow", catch_up: { mode: "all", window: "1m" } };

/** Fills a cluster that was started with `startAt`, and brings its clocks to the present. */
export async function fill(cluster, { url }) {
  cluster.startWorker("worker-berlin-1", "--queue", "default", "--queue", "media", "--label", "zone=a");
  cluster.startWorker("worker-berlin-2", "--label", "zone=b");
  await waitFor("two workers", async () => (await cluster.get("/v1/workers")).items.length === 3);
  const schedules = regular(url);
  const create = async (all) => {
    for (const [name, definition] of Object.entries(all)) await cluster.api("PUT", `/v1/schedules/${name}`, { ...POLICIES, ...definition });
  };
  await create(schedules);
  await pass(cluster, Date.now() - 130 * MINUTE);
  await outage(cluster);
  await pass(cluster, Date.now() - 45 * MINUTE);
  await cluster.api("POST", "/v1/schedules/ops/rotate-logs/pause", { note: "The disk of log-2 is being replaced" });
  // A worker that asks for work once, and is away from then on.
  await cluster.api("POST", "/v1/queues/gpu/lease?permanent=true", { worker: "worker-gpu-1", max: 0 });
  // The firing must have waited for a minute to be unhealthy.
  await pass(cluster, Date.now() - 2 * MINUTE);
  await create({ "ml/train-model": { specs: cron("0 0 29 2 *"), target: command("true", { queue: "gpu" }), labels: { team: "data" } } });
  await cluster.api("POST", "/v1/schedules/ml/train-model/trigger", {});
  await pass(cluster, Date.now(), 1);
  await cluster.arriveAt(Date.now());

  await create(endless(url));
  const { description, ...definition } = schedules["billing/collect-payments"];
  await cluster.api("PUT", "/v1/schedules/billing/collect-payments", { ...POLICIES, ...definition, description: `${description}, and sends reminders` });
  await cluster.api("POST", "/v1/schedules/shop/resize-images/trigger", {});
  const range = (from, to) => ({ after: new Date(Date.now() - from * 24 * 60 * MINUTE).toISOString(), until: new Date(Date.now() - to * 24 * 60 * MINUTE).toISOString() });
  await cluster.api("POST", "/v1/backfills", { schedule: "billing/invoice-run", ...range(14, 2) });
  await cluster.api("POST", "/v1/backfills", { schedule: "etl/rebuild-index", ...range(30, 1), max_in_flight: 2 });
  await cluster.api("PUT", "/v1/queues/media", { max_in_flight: 4 });
  await cluster.api("PUT", "/v1/calendars/holidays-de", { dates: ["2099-01-01", "2099-12-25"], description: "Public holidays in Germany" });
  await cluster.api("PUT", "/v1/secrets/billing-hook", { secret: "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw" });
  await cluster.api("POST", "/v1/tokens", { name: "anna", scopes: ["operate"], namespaces: [], expires_in: "90d" });
}

/** Returns the next scheduled time of all schedules. */
async function next(cluster) {
  const { items } = await cluster.get("/v1/schedules?sort=next&limit=1");
  return Date.parse(items[0].status.next[0]);
}

/** Waits until the runs of all times up to `at` have ended, except for `waiting` ones. */
function endOf(cluster, at, waiting = 0) {
  return waitFor("the runs to end", async () => (await next(cluster)) > at && (await cluster.get("/v1/cluster")).live_firings === waiting);
}

/** Runs all scheduled times until `end`. */
async function pass(cluster, end, waiting) {
  for (let at = await next(cluster); at < end; at = await next(cluster)) {
    cluster.moveTo(at);
    await endOf(cluster, at, waiting);
  }
}

/** Kills all nodes, as a power failure does, and starts them much later. */
async function outage(cluster) {
  const { clock } = await cluster.leader();
  const end = Date.parse(clock) + OUTAGE_MS;
  const places = [...cluster.nodes.keys()];
  await Promise.all(places.map((place) => cluster.kill(place)));
  cluster.moveTo(end);
  await Promise.all(places.map((place) => cluster.startNode(place)));
  await endOf(cluster, end);
}
