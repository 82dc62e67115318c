/** The 60 schedules of a small company, with 20 days of history. The clocks of the nodes move through them in minutes. */

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../cluster.js";
import { startReceiver } from "../samples.js";

const HOUR = 3_600_000;
export const HISTORY_MS = 20 * 24 * HOUR;

const [NIGHT, MORNING, EVENING] = ["30 2 * * *", "0 6 * * *", "0 22 * * *"];
const [WEEKDAYS, WEEKLY, MONTHLY] = ["0 6 * * mon-fri", "0 6 * * mon", "30 2 1 * *"];
const [SIX_HOURS, TWO_HOURS, HOURLY, QUARTERS] = ["0 */6 * * *", "0 */2 * * *", "0 * * * *", "*/15 * * * *"];
/** Frequent schedules are created this many hours before the end, which is enough for 20 results. */
const AGES = { [SIX_HOURS]: 120, [TWO_HOURS]: 42, [HOURLY]: 21, [QUARTERS]: 6 };

/** The patterns of the schedules by their namespaces. Those of `COMMANDS` run commands, and the others webhooks. */
const PATTERNS = {
  billing: {
    "close-month": MONTHLY,
    "collect-payments": TWO_HOURS,
    "dunning-reminders": WEEKDAYS,
    "exchange-rates": HOURLY,
    "expire-trials": EVENING,
    "invoice-run": NIGHT,
    "reconcile-bank": WEEKDAYS,
    "retry-cards": SIX_HOURS,
    "vat-report": WEEKLY,
  },
  crm: { "dedupe-contacts": NIGHT, "score-leads": TWO_HOURS, "sync-accounts": QUARTERS, "weekly-pipeline": WEEKLY },
  etl: {
    "build-marts": MORNING,
    "check-quality": MORNING,
    "compact-events": NIGHT,
    "export-finance": WEEKDAYS,
    "import-clicks": QUARTERS,
    "import-orders": HOURLY,
    "load-customers": NIGHT,
    "load-products": NIGHT,
  },
  mail: {
    "abandoned-carts": HOURLY,
    "daily-digest": MORNING,
    newsletter: WEEKLY,
    "process-bounces": SIX_HOURS,
    "review-requests": EVENING,
    "send-outbox": QUARTERS,
  },
  ml: { "evaluate-model": WEEKLY, "export-features": EVENING, "refresh-embeddings": SIX_HOURS },
  ops: {
    "backup-database": NIGHT,
    "backup-uploads": NIGHT,
    "check-certificates": MORNING,
    "check-disks": QUARTERS,
    "prune-images": EVENING,
    "restore-test": WEEKLY,
    "rotate-logs": EVENING,
    "security-updates": WEEKDAYS,
    "vacuum-database": NIGHT,
  },
  search: { "rebuild-index": NIGHT, "refresh-synonyms": MORNING, "update-index": QUARTERS },
  shop: {
    "clean-sessions": HOURLY,
    "expire-coupons": EVENING,
    "product-feed": SIX_HOURS,
    "release-reservations": QUARTERS,
    "resize-images": TWO_HOURS,
    sitemap: NIGHT,
    "sync-inventory": QUARTERS,
    "update-prices": MORNING,
  },
  support: {
    "close-stale-tickets": EVENING,
    "escalate-overdue": HOURLY,
    "purge-attachments": WEEKLY,
    "satisfaction-survey": MORNING,
    "shift-report": WEEKDAYS,
  },
};
const COMMANDS = /^(etl|ml|ops)\/|invoice-run|close-month|reconcile-bank|rebuild-index/;

/** The program of all commands. It fails if a file has the name that it was called with. */
const PROGRAM = String.raw`#!/bin/sh
echo "connected to db-1.internal, database shop"
for year in $(seq 2009 2026); do for table in customers orders order_items invoices payments; do
  printf '\033[32mok\033[0m  %s_%s: %s rows\n' $table $year $((year * (year - 2000) * 7 + ${"$"}{#table} * 1913 + (n += 37)))
done; done
[ -e "$0.fails" ] || { echo "finished without errors"; exit; }
printf '\033[33mwarning:\033[0m /backup is 99%% full\n'
printf '\033[1;31merror:\033[0m could not write /backup/shop.dump: No space left on device\n'
exit 1`;

export async function fill(cluster) {
  const end = Date.now();
  const failing = new Set();
  let calls = 0;
  const receiver = await startReceiver(({ url }, response) => {
    const fails = failing.has(url) || (/retry-cards|sync-accounts|bounces/.test(url) && ++calls % 13 === 5);
    const answer = () => response.writeHead(fails ? 503 : 200).end(fails ? "warehouse-api is in maintenance" : "done");
    setTimeout(answer, 20 + ((calls++ * 37) % 90));
  });
  const bin = join(cluster.folder, "bin");
  mkdirSync(bin);
  process.env.PATH = `${bin}:${process.env.PATH}`;
  const put = (name, definition) => cluster.api("PUT", `/v1/schedules/${name}`, definition);
  const change = (name, fields) => put(name, { ...definitions.get(name), ...fields });

  const definitions = new Map();
  for (const [namespace, patterns] of Object.entries(PATTERNS)) {
    for (const [name, cron] of Object.entries(patterns)) {
      writeFileSync(join(bin, name), PROGRAM, { mode: 0o755 });
      const target = COMMANDS.test(`${namespace}/${name}`)
        ? { command: { run: `${name} --database shop`, timeout: "2h" } }
        : { webhook: { url: `${receiver.url}/jobs/${name}` } };
      const specs = [{ cron, time_zone: "Europe/Berlin" }];
      definitions.set(`${namespace}/${name}`, {
        specs,
        target,
        retry: { max_attempts: 1 },
        labels: { team: namespace },
      });
    }
  }
  await cluster.api("PUT", "/v1/secrets/ops.db", { secret: "not-a-real-password" });
  await cluster.api("PUT", "/v1/secrets/ops.slack", { secret: `${receiver.url}/slack` });
  await cluster.api("PUT", "/v1/recipients/ops", { slack: { secret: "ops.slack" } });
  const backup = definitions.get("ops/backup-database");
  backup.description = "Dumps the database of the shop, and keeps 14 copies.";
  Object.assign(backup.target.command, {
    run: "backup-database --to /backup --keep 14",
    env: { PGPASSWORD: { secret: "ops.db" } },
  });
  for (const name of ["worker-1", "worker-2"]) cluster.startWorker(name);
  const create = async (age) => {
    for (const [name, definition] of definitions)
      if (AGES[definition.specs[0].cron] === age) await put(name, definition);
  };

  /** Runs all scheduled times until some hours before the end. `waiting` firings have no worker. */
  const pass = async (hours, waiting = 0) => {
    const next = async () => Date.parse((await cluster.get("/v1/overview")).next.at);
    for (let at = await next(); at < end - hours * HOUR; at = await next()) {
      cluster.moveTo(at);
      const isOver = async () => (await next()) > at && (await cluster.get("/v1/cluster")).live_firings <= waiting;
      await waitFor("the firings to end", isOver, 60_000);
    }
  };
  await create(undefined);
  await put("etl/daily-report", {
    after: ["load-customers", "load-products"],
    target: { command: { run: "build-marts" } },
  });
  await put("ops/backup-cluster", { specs: backup.specs, target: { backup: { to: cluster.folder } } });
  await put("mail/trial-reminder", { specs: [], target: { queue: { name: "mail", handler: "remind" } } });
  await pass(AGES[SIX_HOURS]);
  await create(AGES[SIX_HOURS]);
  await pass(AGES[TWO_HOURS]);
  await create(AGES[TWO_HOURS]);
  await pass(24);
  await cluster.api("POST", "/v1/schedules/billing/expire-trials/pause", { note: "Trials are extended until January" });
  await cluster.api("POST", "/v1/schedules/ops/rotate-logs/pause", { note: "The disk of log-2 is being replaced" });
  writeFileSync(join(bin, "backup-database.fails"), "");
  await pass(AGES[HOURLY]);
  await create(AGES[HOURLY]);
  await pass(7);
  await put("ml/train-model", {
    specs: [{ cron: "0 0 * * sun" }],
    target: { command: { run: "train", queue: "gpu" } },
  });
  await cluster.api("POST", "/v1/schedules/ml/train-model/trigger", {});
  await pass(AGES[QUARTERS], 1);
  await create(AGES[QUARTERS]);
  await pass(0.8, 1);
  failing.add("/jobs/sync-inventory");
  await pass(0, 1);
  await cluster.arriveAt(Date.now());

  await change("billing/invoice-run", { display_name: "Invoices of the last day" });
  await put("ops/legacy-export", { specs: backup.specs, target: { ping: {} } });
  const set = Array.from({ length: 1_240 }, (_, user) => ({ key: `user-${user}`, delay: `${user + 30}m` }));
  await cluster.api("POST", "/v1/schedules/mail/trial-reminder/timers", { set });
  const [from, until] = [48, 52].map((hours) => new Date(Math.ceil(end / HOUR + hours) * HOUR).toISOString());
  await cluster.api("PUT", "/v1/freezes/etl.upgrade", {
    namespace: "etl",
    note: "Upgrade of the warehouse",
    from,
    until,
  });
  await cluster.api("PUT", "/v1/calendars/holidays", {
    dates: ["2027-01-01", "2027-03-26"],
    description: "Public holidays",
  });
}
