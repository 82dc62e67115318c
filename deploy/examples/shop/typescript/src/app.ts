/** A shop: a report for each customer in their own time zone, and a trial reminder that a purchase cancels. */

import { Console } from "node:console";
import { once } from "node:events";
import { appendFile } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import { json } from "node:stream/consumers";

import { ApiError, Campanile, type Job, retryForHours, UnavailableError } from "campanile";

const {
  PORT = "8000",
  SHOP_NAMESPACE = "shop",
  SHOP_OUTBOX,
  SHOP_TRIAL = "14d",
  SHOP_REPORT_CRON = "0 7 * * *",
  SHOP_RELEASE = "1",
} = process.env;
const MAX_BODY = 1024;

interface Customer {
  customer: string;
}

type Answer = [status: number, body?: object];

const app = new Campanile(SHOP_NAMESPACE, { namespace: SHOP_NAMESPACE, logger: new Console(process.stderr) });
const options = { description: `Release ${SHOP_RELEASE}`, retry: retryForHours };
// After an outage, a report is sent up to 12 hours late.
const catchUp = { mode: "all", window: "12h" } as const;
const report = app.task<Customer>("report", { ...options, catchUp }, (job) => send("report", job));
const remind = app.task<Customer>("remind", options, (job) => send("reminder", job));

/** Stands for sending an email. A job can run twice, so a real receiver drops a second message with the same `firing`. */
async function send(kind: string, job: Job<Customer>): Promise<void> {
  const line = JSON.stringify({
    kind,
    customer: job.payload.customer,
    scheduled_at: job.scheduledAt,
    firing: job.idempotencyKey,
    release: Number(SHOP_RELEASE),
  });
  if (SHOP_OUTBOX) await appendFile(SHOP_OUTBOX, `${line}\n`);
  else console.log(line);
}

/** Signs a customer up, or changes their time zone. A repeat does not extend a trial that runs. */
async function putCustomer(customer: string, request: IncomingMessage): Promise<Answer> {
  const isShort = Number(request.headers["content-length"]) <= MAX_BODY;
  const body = (isShort ? await json(request).catch(() => null) : null) as { time_zone?: unknown } | null;
  const timeZone = body?.time_zone;
  if (typeof timeZone !== "string") return [400, { error: 'send a body such as {"time_zone": "Europe/Berlin"}' }];
  const payload = { customer };
  const daily = { cron: SHOP_REPORT_CRON, timeZone, payload, follow: true };
  const schedule = await app.schedules.put(`report-${customer}`, report, daily);
  await remind.later(SHOP_TRIAL, { key: customer, payload, ifAbsent: true });
  return [200, { next_report: schedule.next[0] }];
}

async function route(request: IncomingMessage): Promise<Answer> {
  const { method, url = "" } = request;
  if (method === "GET" && url === "/healthz") {
    const { ok, state } = app.health();
    return [ok ? 200 : 503, { state }];
  }
  const [, customer, purchase] = /^\/customers\/([^/]+)(\/purchase)?$/.exec(url) ?? [];
  if (customer === undefined) return [404, { error: "there is no such path" }];
  if (!/^[\w-]{1,64}$/.test(customer)) return [400, { error: "an id has 1 to 64 letters, digits, '_' and '-'" }];
  if (method === "POST" && purchase) return [200, { cancelled: await remind.cancel(customer) }];
  if (method === "PUT" && !purchase) return putCustomer(customer, request);
  if (method === "DELETE" && !purchase) {
    await Promise.all([app.schedules.delete(`report-${customer}`), remind.cancel(customer)]);
    return [204];
  }
  return [405, { error: "this path does not have that method" }];
}

function answerError(error: unknown): Answer {
  // The cluster checks the time zone.
  if (error instanceof ApiError && error.code === "invalid_schedule") return [400, { error: error.message }];
  console.error(error);
  return [error instanceof UnavailableError ? 503 : 500, { error: "try again later" }];
}

const server = createServer(async (request, response) => {
  const [status, body] = await route(request).catch(answerError);
  // An open connection would delay the end of the process.
  if (!server.listening) response.setHeader("connection", "close");
  response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
});
await once(server.listen(Number(PORT), "127.0.0.1"), "listening");
try {
  // Returns after SIGTERM, when the running jobs have ended.
  await app.run();
} finally {
  // The process ends after the running requests.
  server.close();
}
