/** Every page shows real data, in both themes and at two widths, without an accessibility problem. */

import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { cluster, find, press, settle, withPage } from "./session.js";

const SCREENS = join(import.meta.dirname, "../../../target/screens");
const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const SIZES = [
  { width: 1440, height: 900 },
  { width: 400, height: 860 },
];

const newest = async (query) => (await cluster.get(`/v1/firings?limit=1&${query}`)).items[0].id;

/** The address of each page, and what it must show: a role and a name, or a text. */
const PAGES = {
  schedules: ["schedules", ["link", "billing/collect-payments"], ["link", "shop/resize-images"], /Failed ×\d/, /^Waiting \d+ \w+, .*gpu/],
  schedule: ["schedules/billing/collect-payments", ["heading", "billing/collect-payments"], "Every 30 minutes", ["heading", "Revisions"]],
  "schedule-paused": ["schedules/ops/rotate-logs", "The disk of log-2 is being replaced", ["button", "Resume"]],
  "schedule-waiting": ["schedules/ml/train-model", /^Waiting \d+ \w+, .*gpu/],
  firings: ["firings", ["link", "Failed"], ["link", "Running"], ["link", "OK"]],
  "firing-failed": [() => newest("schedule=etl/import-orders&state=failed").then((id) => `firings/${id}`), "Attempt 2 started", /connection refused/],
  "firing-running": [() => newest("schedule=shop/resize-images").then((id) => `firings/${id}`), "Running, new lines appear here", "resized batch 3 of 120"],
  "firing-waiting": [() => newest("schedule=ml/train-model").then((id) => `firings/${id}`), "Not started for", /^Waiting \d+ \w+, .*gpu/],
  "missed-paused": ["missed?show=intended", ["heading", "Still paused"], ["link", "ops/rotate-logs"]],
  missed: ["missed", ["link", "shop/sync-inventory"], ["link", /no leader for 4\d min/]],
  "dead-letters": ["dead-letters", ["link", "etl/import-orders"], "HTTP 500"],
  backfills: ["backfills", "Completed", ["progressbar", "Progress"]],
  queues: ["queues", "worker-berlin-1", "worker-gpu-1", "media", ["link", "shop/resize-images"]],
  cluster: ["cluster", "Node 3", ["heading", "Outages"], /^4\d min/],
  audit: ["audit", ["link", "ops/rotate-logs"]],
  settings: ["settings", "anna", "billing-hook", "holidays-de"],
};

/** Pages of which the picture shows only the visible part, because their rows or dialogs end there. */
const CROPPED = ["firings", "new-schedule"];

mkdirSync(SCREENS, { recursive: true });

/** Checks the page in both themes and at all widths, and takes a picture of each. */
async function inspect(page, name) {
  const found = [];
  for (const size of SIZES) {
    await page.setViewportSize(size);
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      await settle(page);
      await page.screenshot({ path: join(SCREENS, `${name}-${colorScheme}-${size.width}.png`), fullPage: !CROPPED.includes(name) });
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      if (width > size.width) found.push(`${size.width}: the page is ${width} pixels wide`);
      for (const { id, nodes } of await violations(page, colorScheme)) found.push(...nodes.map(({ html, failureSummary }) => `${size.width} ${colorScheme} ${id}: ${html}\n${failureSummary}`));
    }
  }
  assert.deepEqual([...new Set(found)], []);
}

/** Runs axe, from outside: the page's policy forbids scripts of others. A theme changes only the colours. */
async function violations(page, colorScheme) {
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(AXE);
  const options = colorScheme === "dark" ? { runOnly: ["color-contrast"] } : { resultTypes: ["violations"] };
  return page.evaluate(async (options) => (await globalThis.axe.run(document, options)).violations, options);
}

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

test("the verification passes and is accessible", { timeout: 120_000 }, () =>
  withPage({ path: "verify" }, async (page) => {
    await press(page, "Verify");
    await find(page, "heading", "Every scheduled time has exactly one decision").waitFor();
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
