/** Only a valid value leaves a field, and nothing that was typed is dropped or changed without a word. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, confirm, dialog, field, find, hasFocus, press, rowsOf, unfold, withPage } from "./session.js";
import { typeTime } from "./typing.js";

const LIMIT = { timeout: 120_000 };
const target = { command: { run: "true" } };

const refusal = (page, text) => dialog(page).getByRole("alert").filter({ hasText: text }).waitFor();

test("the editor takes a time zone letter by letter, and keeps its input", LIMIT, () =>
  withPage({}, async (page) => {
    await press(page, "New schedule");
    await dialog(page).getByText("At 09:00").waitFor();
    await field(page, "Name").fill("input/zone");
    await field(page, "Command line").fill("true");
    await field(page, "Time zone").fill("Asia/Tok");
    await press(page, "Create");
    await hasFocus(field(page, "Time zone"));
    await refusal(page, "Enter a time zone");
    await find(page, "radio", "JSON").click();
    await field(page, "Time zone").fill("Asia/Tokyo");
    await find(dialog(page), "columnheader", "Tokyo").waitFor();

    await unfold(page, "Overlapping");
    await field(page, "Maximum queued runs").fill("1,000");
    await refusal(page, "Enter a whole number");
    await field(page, "Maximum queued runs").fill("");
    await field(page, "Catch-up window").fill("6h");
    await field(page, "Rule").selectOption("Fixed delay");
    assert.equal(
      await dialog(page)
        .getByText(/^(Add rule|Catch-up window|Holidays)/)
        .count(),
      0,
    );
    await field(page, "Rule").selectOption("Cron");
    await page.mouse.click(5, 400);
    await confirm(page, "Create");
    const { specs, catch_up } = await cluster.get("/v1/schedules/input/zone");
    assert.deepEqual([specs[0].time_zone, catch_up.window], ["Asia/Tokyo", "6h"]);

    await cluster.api("POST", "/v1/schedules/input/zone/pause", {});
    await find(page, "heading", "input/zone").waitFor();
    await press(page, "Edit");
    await field(page, "Command line").waitFor();
    assert.equal(await field(page, "Paused").count(), 0);
    await find(page, "radio", "JSON").check();
    await field(page, "Definition as JSON").fill('{"name":"b","specs":[],"target":{}}');
    await refusal(page, "use Rename");
  }),
);

test("a part that cannot be drawn leaves the rest of the page working", LIMIT, async () => {
  const broken = withPage({ path: "settings" }, async (page) => {
    await page.route("**/v1/hosts*", (route) => route.fulfill({ json: { items: null } }));
    await find(page, "link", "Workers").click();
    await find(page, "region", "Webhook hosts").getByText("cannot be shown").waitFor();
    await find(page, "table", "Queues").waitFor();
    hasSurvived = true;
  });
  let hasSurvived = false;
  await assert.rejects(broken, /exceptions in the page/);
  assert.ok(hasSurvived);
});

test("half a date is an error at its field, and neither now nor never", LIMIT, async () => {
  await cluster.api("PUT", "/v1/schedules/input/date", { specs: [], target });
  await withPage({ path: "schedules/input/date", allowed: /422/ }, async (page) => {
    await press(page, "Pause");
    await find(page, "radio", "Until …").check();
    const until = dialog(page).getByLabel("Resume at");
    for (const [keys, error] of [
      ["0105", "Enter a whole date"],
      ["032920990230A", "Daylight saving time skips"],
      ["010520200900A", /^The pause would end in the past/],
    ]) {
      await typeTime(until, keys);
      await press(dialog(page), "Pause");
      await refusal(page, error);
    }

    await page.goto("/#/settings/maintenance");
    await press(page, "New freeze");
    await field(page, "Name").fill("input.half");
    await find(page, "radio", "All schedules").check();
    await typeTime(dialog(page).getByLabel("From"), "01052099");
    await page.keyboard.press("Enter");
    await refusal(page, "Enter a whole date");
  });
  assert.equal((await cluster.get("/v1/schedules/input/date")).status.state, "active");
  assert.ok(!(await cluster.get("/v1/freezes")).items.some(({ name }) => name === "input.half"));
});

test("a queue refuses 0, takes any period and warns of an unknown namespace, also on a phone", LIMIT, async (t) => {
  await cluster.api("PUT", "/v1/queues/input", { max_in_flight: 2 });
  t.after(() => cluster.api("DELETE", "/v1/queues/input"));
  await withPage({ path: "workers", allowed: /422|400/, viewport: { width: 390, height: 844 } }, async (page) => {
    await find(page, "button", "Actions for input").scrollIntoViewIfNeeded();
    await press(page, "Actions for input");
    await find(page, "menuitem", "Edit limits").click();
    await field(page, "Namespaces").fill("shop, biling");
    await field(page, "Concurrency limit").fill("0");
    await press(page, "Save");
    await refusal(page, "0 would never lease");
    await field(page, "Concurrency limit").fill("3");
    await field(page, "Rate limit").fill("1");
    await field(page, "Per").fill("2s");
    await dialog(page).getByText("There is no namespace biling").waitFor();
    assert.ok(await dialog(page).evaluate((one) => one.scrollWidth <= one.clientWidth), "the dialog fits");
    await confirm(page, "Save");
    assert.deepEqual((await cluster.get("/v1/queues/input")).rate, { count: 1, per: "2s" });
  });
});

test("a scope does not drop the namespace of a token, and its value ends with the page", LIMIT, () =>
  withPage({ path: "settings", allowed: /401/ }, async (page) => {
    await find(page, "link", "Tokens").click();
    await press(page, "New token");
    await field(page, "Name").fill("input");
    await field(page, "Namespaces").fill("shop");
    for (const scope of [/^read/, /^backup/]) await find(page, "checkbox", scope).check();
    await press(page, "Create");
    await refusal(page, "is for the whole cluster");
    await find(page, "checkbox", /^backup/).uncheck();
    await press(page, "Create");
    const token = await page.getByText(/^cmp_/).innerText();
    await page.mouse.click(5, 400);
    assert.ok(await page.getByText(token).isVisible());

    await page.goBack();
    await page.evaluate(() => (globalThis.isOldSession = true));
    await press(page, "Sign out");
    await page.getByLabel("Token").fill(token);
    await press(page, "Sign in");
    await find(page, "button", "Sign out").waitFor();
    await page.goForward();
    await page.getByText("Your token cannot open this page").waitFor();
    assert.deepEqual(
      [await page.getByText(token).count(), await page.evaluate(() => globalThis.isOldSession)],
      [0, undefined],
    );
  }),
);

test("the search finds a label as the page writes it, and a word between spaces", LIMIT, () =>
  withPage({}, async (page) => {
    for (const [text, names] of [
      ["tier=1", "collect-payments,invoice-run,backup-database"],
      [" rotate-logs ", "rotate-logs"],
    ]) {
      await page.getByRole("searchbox").fill(text);
      await waitFor(text, async () => String(await rowsOf(page).allInnerTexts()) === names);
    }
  }),
);
