/** What a team manages in Settings, and the schedules that wait for pings, for other schedules, or write backups. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { violations } from "./inspect.js";
import { cluster, confirm, dialog, field, find, press, receiver, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };
const ICAL =
  "BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nUID:1\r\nDTSTART;VALUE=DATE:20991225\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n";

const create = (name, fields) =>
  cluster.api("PUT", `/v1/schedules/${name}`, {
    specs: [],
    target: { webhook: { url: `${receiver.url}/ok` } },
    ...fields,
  });

async function act(page, name, action) {
  await press(page, `Actions for ${name}`);
  await find(page, "menuitem", action).click();
}

test("a team manages its secrets, calendars, notification channels, freezes and silences", LIMIT, async () => {
  await create("crm/sync");
  const { token } = await cluster.api("POST", "/v1/tokens", { name: "crm", scopes: ["write"], namespaces: ["crm"] });
  await withPage({ token, path: "settings/secrets", allowed: /403/ }, async (page) => {
    await press(page, "New secret");
    await field(page, "Name").fill("billing.slack");
    await field(page, "Value").fill(`${receiver.url}/old`);
    await press(dialog(page), "Save");
    await dialog(page).getByRole("alert").waitFor();
    await field(page, "Name").fill("crm.slack");
    await confirm(page, "Save");
    await act(page, "crm.slack", "Rotate");
    await field(page, "Value").fill(`${receiver.url}/crm`);
    await confirm(page, "Save");

    await find(page, "link", "Alerts").click();
    await press(page, "Add channels");
    await field(page, "Source of Slack webhook URL").selectOption("Secret crm.slack");
    await field(page, "Failures in a row before an alert").fill("3");
    await confirm(page, "Save");
    await page.getByText("If it fails 3 times in a row").waitFor();
    await press(page, "Send a test alert");
    await waitFor("the message at the rotated URL", () => receiver.calls.some(({ path }) => path === "/crm"));
    assert.deepEqual(await violations(page), []);

    await find(page, "link", "Calendars").click();
    await press(page, "New calendar");
    await field(page, "Name").fill("crm.holidays");
    await field(page, "iCalendar file").setInputFiles({
      name: "a.ics",
      mimeType: "text/calendar",
      buffer: Buffer.from(ICAL),
    });
    await field(page, "Dates").waitFor({ state: "detached" });
    await confirm(page, "Save");
    await act(page, "crm.holidays", "Edit");
    await field(page, "Dates").fill(`${await field(page, "Dates").inputValue()}\n2099-12-31`);
    await confirm(page, "Save");
    assert.deepEqual((await cluster.get("/v1/calendars/crm.holidays")).dates, ["2099-12-25", "2099-12-31"]);
    assert.equal(await page.getByRole("button", { name: "Actions for holidays-de" }).count(), 0);

    await find(page, "link", "Maintenance").click();
    for (const kind of ["freeze", "silence"]) {
      await press(page, `New ${kind}`);
      await field(page, "Name").fill(`crm.${kind}`);
      await field(page, "Reason").fill("New database");
      await confirm(page, "Save");
    }
    assert.deepEqual(await violations(page), []);
    await page.goto("/#/schedules/crm/sync");
    await page.getByText(/Silence crm.silence mutes namespace crm until .* New database/).waitFor();
    await page.getByText("Freeze crm.freeze holds").waitFor();
    await page.goBack();
    await act(page, "crm.freeze", "Delete");
    await confirm(page, "Delete");
    assert.equal((await cluster.get("/v1/schedules/crm/sync")).status.freeze, undefined);
    await page.goto("/#/audit");
    for (const text of ["Deleted freeze crm.freeze", "Set the notification channels of crm"])
      await find(page, "table", "Changes").getByText(text).waitFor();
  });
});

test("an admin limits a namespace, and schedules backups", LIMIT, () =>
  withPage({ path: "settings/namespaces" }, async (page) => {
    await press(page, "Quotas of shop");
    await field(page, "Schedules").fill("50");
    await confirm(page, "Save");
    await find(page, "row", /^shop 3 of 50/).waitFor();

    await find(page, "link", "Cluster").click();
    await press(page, "Schedule backups");
    await field(page, "Directory or bucket").fill(cluster.folder);
    await confirm(page, "Create");
    await cluster.api("POST", "/v1/schedules/campanile/backup/trigger", {});
    await waitFor(
      "the backup",
      async () => (await cluster.get("/v1/schedules/campanile/backup")).status.last_success_at,
    );
    await find(page, "link", "Cluster").click();
    await find(page, "row", /^campanile\/backup .* Healthy (now|.* ago)/).waitFor();
  }),
);

test(
  "a ping has its URL, a dependent schedule says what it waits for, and a missing success is listed",
  LIMIT,
  async () => {
    await create("legacy/export", { specs: [{ cron: "0 0 1 1 *" }], target: { ping: {} } });
    await create("legacy/index", { expect_success_within: "1s" });
    await create("legacy/report", { after: ["export", "index"] });
    await withPage({ path: "schedules/legacy/export" }, async (page) => {
      await press(page, "Show the ping URL");
      const url = await page.getByText(/^http.*\/ping\/[\da-f-]+$/).innerText();
      assert.ok((await fetch(url)).ok);
      await find(find(page, "region", "Status"), "link", "Succeeded").waitFor();
      await page.goto("/#/schedules/legacy/report");
      await page.getByText("Waiting for legacy/index in the period").waitFor();
      await page.goto("/#/schedules?namespace=legacy");
      await find(page, "region", "Needs attention")
        .getByText(/^No success within 1s$/)
        .waitFor();
      await page.goto("/#/audit?schedule=legacy/index");
      await page.getByText("Created legacy/index").waitFor();
      assert.equal(await page.getByText("legacy/report").count(), 0);
    });
  },
);
