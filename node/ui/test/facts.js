/** Pages say what is the case, and lead on from there. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, find, press, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

test("a running job with a fixed delay has more runs, and a deleted one has no buttons", LIMIT, async () => {
  const path = "/v1/schedules/facts/delay";
  await cluster.api("PUT", path, { specs: [{ fixed_delay: "1h" }], target: { queue: { name: "facts" } } });
  await waitFor("the first run", async () => (await cluster.get(path)).status.next_after_run);
  await withPage({ path: "schedules/facts/delay", allowed: /404/ }, async (page) => {
    for (const name of ["Status", "Next runs"])
      await find(page, "region", name).getByText("The delay begins").waitFor();
    assert.equal(await page.getByText("Missed runs").count(), 0);
    await press(page, "More actions");
    assert.ok(await find(page, "menuitem", "Backfill").isDisabled());
    await cluster.api("DELETE", path);
    await find(page, "button", "Run now").waitFor({ state: "detached" });
  });
});

test("the last result counts from its end, and the audit log names the changed fields", LIMIT, async () => {
  const path = "/v1/schedules/facts/past";
  await cluster.api("PUT", path, { specs: [], target: { command: { run: "true" } } });
  await cluster.api("PATCH", path, { description: "Old times", labels: { team: "facts" } });
  await cluster.api("POST", `${path}/trigger`, { scheduled_at: new Date(Date.now() - 5 * 3_600_000).toISOString() });
  await waitFor("the result", async () => (await cluster.get(path)).status.last);
  await withPage({ path: "schedules?namespace=facts" }, async (page) => {
    await find(page, "cell", /^Succeeded (now|\d+ s ago)$/).waitFor();
    await page.goto("/#/audit?schedule=facts/past");
    await page.getByText("revision 2: description, labels").waitFor();
  });
});

test("a verification of nothing is not green, and its result ends with its range", LIMIT, () =>
  withPage({ path: "verify?namespace=nowhere" }, async (page) => {
    await press(page, "Verify");
    const result = page.getByText("Nothing was verified");
    await result.waitFor();
    await find(page, "radio", "Last 7 days").check();
    await result.waitFor({ state: "detached" });
  }),
);

test("on a phone a whole row opens its firing, and the list has the next run", LIMIT, () =>
  withPage({ path: "schedules?q=collect-payments", viewport: { width: 390, height: 844 } }, async (page) => {
    await page.getByText(/^(in \d+ (min|s)|now)$/).waitFor();
    await page.goto("/#/firings?namespace=billing");
    await page.locator(".firing-row:not(.head)").first().click();
    await page.waitForURL(/firings\/frg_/);
  }),
);

// Other tests delete their schedules, and the page of such a firing causes errors in the console. Those of billing stay.
test("Back returns to the filter and the place in the list", LIMIT, () =>
  withPage(
    { path: "firings?namespace=billing&state=succeeded", viewport: { width: 1440, height: 500 } },
    async (page) => {
      await find(page, "link", "Succeeded").waitFor();
      await page.evaluate(() => scrollTo(0, 400));
      await page.mouse.click(100, 300);
      await find(page, "link", "Back").click();
      await page.waitForURL(/state=succeeded$/);
      await waitFor("the old position", () => page.evaluate(() => scrollY === 400));
    },
  ),
);

test("the incident of an outage leads to the missed runs", LIMIT, () =>
  withPage({ path: "settings" }, async (page) => {
    const incident = { id: "a", kind: "schedule", reason: "too_late", state: "alerting", detail: "runs were missed" };
    const json = { ...incident, subject: "2 schedules", schedules: [], schedule_count: 0 };
    await page.route("**/v1/incidents/a*", (route) => route.fulfill({ json }));
    await page.goto("/#/incidents/a");
    await find(page, "link", "Missed runs").click();
    await find(page, "radio", /^Missed/).waitFor();
  }),
);
