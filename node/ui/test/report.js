/** The report, the advisories of the start page, and the weekly report of a notification channel. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { inspect } from "./inspect.js";
import { cluster, confirm, dialog, field, find, hideAdvisories, press, receiver, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

const rowsOf = (page) => find(page, "table", "Runs by schedule").locator("tbody tr");

test("the report counts the runs of a namespace or a label, and puts failures first", LIMIT, async (context) => {
  for (const [name, path] of Object.entries({ "tally/a": "ok", "tally/b": "fails" })) {
    const target = { webhook: { url: `${receiver.url}/${path}` } };
    const definition = { specs: [], target, retry: { max_attempts: 1 }, labels: { path } };
    await cluster.api("PUT", `/v1/schedules/${name}`, definition);
    context.after(() => cluster.api("DELETE", `/v1/schedules/${name}`));
    await cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
  }
  await waitFor("both runs in the report", async () => {
    const { runs } = await cluster.get("/v1/stats/schedules?namespace=tally");
    return runs.succeeded === 1 && runs.failed === 1;
  });
  await withPage({ path: "firings" }, async (page) => {
    await find(page, "link", "Report", { exact: true }).click();
    await find(page, "radio", "Last day").check();
    await page.getByLabel("All namespaces").selectOption("tally");
    await find(page, "img", /: 1 failed, 0 missed, 0 other, \d succeeded$/).waitFor();
    assert.match(await rowsOf(page).first().innerText(), /^tally\/b\s+Needs attention\s+Now: failed\s+1\s+0\s+1\s+0\s/);
    await page.getByLabel("Label").fill("path=ok");
    await page.keyboard.press("Enter");
    await find(page, "heading", "1 schedule").waitFor();
    assert.match(await rowsOf(page).innerText(), /^tally\/a\s+1\s+1\s+0\s+0\s+\d/);
  });
});

test("a report of 10,000 schedules has pages and a search, and exports all rows as text", LIMIT, () =>
  withPage({ path: "settings" }, async (page) => {
    const report = await cluster.get("/v1/stats/schedules?namespace=billing");
    const row = { ...report.schedules[0], slower: true, previous: { ...report.runs, median_ms: 4_000 } };
    const schedules = Array.from({ length: 10_000 }, (_, n) => ({ ...row, uid: `${n}`, schedule: `=big/job-${n}` }));
    const json = { ...report, schedules, history_from: report.after };
    await page.route("**/v1/stats/schedules?*", (route) => route.fulfill({ json }));
    await page.goto("/#/report");
    await page.getByText("The history begins").waitFor();
    await press(page, "Next page");
    await rowsOf(page).first().getByText("job-100").waitFor();
    assert.equal(await rowsOf(page).count(), 100);
    await page.getByLabel("Find a schedule").fill("job-9999");
    await find(page, "row", /job-9999 .*Slower .*was 4 s/).waitFor();
    await inspect(page, "report-large");

    const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Export as CSV")]);
    const lines = readFileSync(await file.path(), "utf8")
      .trimEnd()
      .split("\r\n");
    assert.equal(lines.length, 10_001);
    assert.match(lines[1], /^"'=big\/job-0",.*,4000,\d+$/);
  }),
);

test("advisories and missed runs take the place of the good news on the start page", LIMIT, async (context) => {
  const path = "/v1/schedules/forgotten/job";
  await cluster.api("PUT", path, { specs: [], target: { webhook: { url: `${receiver.url}/ok` } } });
  context.after(() => cluster.api("DELETE", path));
  await withPage({ path: "schedules?namespace=forgotten" }, async (page) => {
    const advisories = find(page, "region", "Advisories");
    const allWell = page.getByText("Nothing needs attention");
    await find(page, "link", "0 missed").waitFor();
    await find(advisories, "link", "Set up alerts").waitFor();
    assert.equal(await allWell.count(), 0);
    await hideAdvisories(page);
    await allWell.waitFor();

    const json = { ...(await cluster.get("/v1/missed?count_only=true")), missed: 3, made_up: 1, complete: true };
    await page.route("**/v1/missed?*", (route) => route.fulfill({ json }));
    await page.reload();
    await advisories.getByText("2 runs were missed in the last 24 hours").waitFor();
    assert.equal(await allWell.count(), 0);
    await find(advisories, "link", "Show the missed runs").click();
    await page.waitForURL(/missed\?namespace=forgotten$/);
  });
});

test("a channel asks for the weekly report, can be tested, and keeps it after an edit", LIMIT, (context) =>
  withPage({ path: "settings/recipients" }, async (page) => {
    await press(page, "Add channels");
    await field(page, "Namespace").fill("weekly");
    await field(page, "Slack webhook URL").fill(`${receiver.url}/weekly`);
    await dialog(page).getByText("Microsoft Teams").waitFor();
    await find(page, "checkbox", "weekly report").check();
    await press(dialog(page), "Send a test alert");
    await dialog(page).getByText("Sent", { exact: true }).waitFor();
    await confirm(page, "Save");
    context.after(() => cluster.api("DELETE", "/v1/recipients/weekly"));

    await press(page, "Actions for weekly");
    await find(page, "menuitem", "Edit").click();
    await field(page, "Failures in a row before an alert").fill("2");
    await confirm(page, "Save");
    await find(page, "cell", /fails 2 times in a row.* With the weekly report/).waitFor();
  }),
);
