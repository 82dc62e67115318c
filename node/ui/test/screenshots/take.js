/** Writes pictures of the dashboard with 60 schedules to `target/screens/`, in both themes and at two widths. */

import { join } from "node:path";
import { chromium } from "playwright-core";
import { Cluster } from "../cluster.js";
import { serveDist } from "../dist.js";
import { fill, HISTORY_MS } from "./company.js";

const SCREENS = join(import.meta.dirname, "../../../../target/screens");

const cluster = await Cluster.start({ startAt: Date.now() - HISTORY_MS });
await fill(cluster);
const { status } = await cluster.get("/v1/schedules/ops/backup-database");

/** The address of each page, and the button to press there. */
const PAGES = {
  schedules: ["schedules"],
  axis: ["schedules?range=24h"],
  schedule: ["schedules/ops/backup-database"],
  "new-schedule": ["schedules", "New schedule"],
  editor: ["schedules/ops/backup-database", "Edit"],
  firing: [`firings/${status.last.firing}`],
  firings: ["firings"],
  "dead-letters": ["dead-letters"],
  workers: ["workers"],
  cluster: ["cluster"],
  secrets: ["settings/secrets"],
  maintenance: ["settings/maintenance"],
};

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
const context = await browser.newContext({
  baseURL: cluster.nodes[0].url,
  locale: "en-GB",
  timezoneId: "Europe/Berlin",
});
await serveDist(context);
await context.request.post("/v1/session", { data: { token: cluster.token } });
for (const [name, [path, button]] of Object.entries(PAGES)) {
  const page = await context.newPage();
  await page.goto(`/#/${path}`);
  if (button) await page.getByRole("button", { name: button, exact: true }).click();
  for (const [width, height] of Object.entries({ 1440: 900, 400: 860 }).reverse()) {
    await page.setViewportSize({ width: Number(width), height });
    // A live page never stops loading.
    await page.waitForTimeout(2_000);
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      // The charts are drawn again.
      await page.waitForTimeout(300);
      await page.screenshot({ path: join(SCREENS, `${name}-${colorScheme}-${width}.png`) });
    }
  }
  await page.close();
}
await browser.close();
process.exit();
