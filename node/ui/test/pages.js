/** Every page shows real data, in both themes and at two widths, without an accessibility problem. */

import { test } from "node:test";
import { inspect } from "./inspect.js";
import { cluster, find, press, withPage } from "./session.js";

const newest = async (query) => (await cluster.get(`/v1/firings?limit=1&${query}`)).items[0].id;

/** The address of each page, and what it must show: a role and a name, or a text. */
const PAGES = {
  schedules: ["schedules", ["link", "billing/collect-payments"], ["heading", "Needs attention"], /Failed ×\d/, /^(No worker|Worker) .*gpu/],
  "schedules-axis": ["schedules?range=6h", ["img", /^Firings: .*failed/]],
  schedule: ["schedules/billing/collect-payments", ["heading", "billing/collect-payments"], "Every 30 minutes", "*/30 * * * *", "team billing", ["heading", "Revisions"]],
  "schedule-paused": ["schedules/ops/rotate-logs", "The disk of log-2 is being replaced", ["button", "Resume"]],
  "schedule-waiting": ["schedules/ml/train-model", /^Waiting \d+ \w+, .*gpu/],
  upcoming: ["upcoming", ["link", "billing/collect-payments"], /^usually \d/, ["heading", "Frequent jobs"], /^First of 4\d runs/],
  firings: ["firings", ["link", "Failed"], ["link", "Running"], ["link", "Succeeded"]],
  "firing-failed": [() => newest("schedule=etl/import-orders&state=failed").then((id) => `firings/${id}`), /^HTTP status 500: .*connection refused/, ["log", "Output"]],
  "firing-running": [() => newest("schedule=shop/resize-images").then((id) => `firings/${id}`), "Running, new lines appear here", "resized batch 3 of 120"],
  "firing-waiting": [() => newest("schedule=ml/train-model").then((id) => `firings/${id}`), "Not started for", /^Waiting \d+ \w+, .*gpu/],
  "missed-paused": ["missed?show=intended", ["heading", "Still paused"], ["link", "ops/rotate-logs"]],
  missed: ["missed", ["link", "shop/sync-inventory"], ["link", /no working leader for 4\d min/]],
  "dead-letters": ["dead-letters", ["link", "etl/import-orders"], /^HTTP status 500: cannot connect/],
  backfills: ["backfills", "Completed", ["progressbar", "Progress"]],
  report: ["report", ["link", "etl/import-orders"], ["img", /: [1-9]\d* failed/], "Needs attention"],
  queues: ["queues", "worker-berlin-1", "worker-gpu-1", "media", ["link", "shop/resize-images"]],
  cluster: ["cluster", "Node 3", ["heading", "Backups"], ["heading", "Outages"], /^4\d min/],
  audit: ["audit", ["link", "ops/rotate-logs"]],
  settings: ["settings", ["button", "Sign out"]],
  tokens: ["settings/tokens", "anna"],
};

for (const [name, [address, ...contents]] of Object.entries(PAGES)) {
  test(`the page ${name} shows its data and is accessible`, { timeout: 120_000 }, async () => {
    const path = typeof address === "string" ? address : await address();
    // Lists draw only the visible rows. The number of firings since the last failed one depends on the time of day.
    await withPage({ path, viewport: { width: 1440, height: 1600 } }, async (page) => {
      for (const content of contents) await (Array.isArray(content) ? find(page, ...content) : page.getByText(content).first()).waitFor();
      await inspect(page, name);
    });
  });
}

test("a filter of the page that is being left does not undo the navigation", { timeout: 120_000 }, () =>
  withPage({ path: "schedules" }, async (page) => {
    // The browser reports the new address in a later task, so the click still reaches the old page.
    await page.getByTitle("Sort by this column").last().evaluate((button) => {
      location.hash = "#/settings";
      button.click();
    });
    await find(page, "heading", "Settings").waitFor();
  }));

test("the verification passes and is accessible", { timeout: 120_000 }, () =>
  withPage({ path: "verify" }, async (page) => {
    await press(page, "Verify");
    await find(page, "heading", "No run is missing or duplicated").waitFor();
    await inspect(page, "verify");
  }),
);

test("the form for a new schedule shows its next times and is accessible", { timeout: 120_000 }, () =>
  withPage({}, async (page) => {
    await press(page, "New schedule");
    await page.getByText("At 09:00").waitFor();
    await inspect(page, "new-schedule");
  }),
);

test("the page to sign in is accessible", { timeout: 120_000 }, () =>
  withPage({ token: "", allowed: /401/ }, async (page) => {
    await find(page, "heading", "Sign in to Campanile").waitFor();
    await inspect(page, "sign-in");
  }),
);
