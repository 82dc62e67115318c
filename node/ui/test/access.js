/** Sign-in, scopes, namespaces, and the keyboard. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, find, hasFocus, press, receiver, rowsOf, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

async function createToken(name, fields) {
  return (await cluster.api("POST", "/v1/tokens", { name, scopes: ["read"], namespaces: [], ...fields })).token;
}

test("a user signs in with a token, and out again", LIMIT, () =>
  withPage({ token: "", path: "audit", allowed: /401/ }, async (page) => {
    await page.getByLabel("Token").fill("cmp_wrong");
    await press(page, "Sign in");
    await page.getByRole("alert").waitFor();
    await page.getByLabel("Token").fill(cluster.token);
    await page.keyboard.press("Enter");
    await find(page, "heading", "Audit").waitFor();

    await find(page, "link", "Settings").click();
    await press(page, "Sign out");
    await find(page, "heading", "Sign in to Campanile").waitFor();
    await page.reload();
    await page.getByLabel("Token").waitFor();
  }),
);

test("a user with the scope read sees everything, and can change nothing", LIMIT, async () => {
  const token = await createToken("reader");
  await withPage({ token }, async (page) => {
    const button = find(page, "button", "New schedule");
    assert.ok(await button.isDisabled());
    assert.match(await button.getAttribute("title"), /scope "write"/);
    await find(page, "link", "billing/collect-payments").click();
    for (const name of ["Run now", "Pause", "Edit"]) assert.ok(await find(page, "button", name).isDisabled(), name);
    await press(page, "More actions");
    assert.ok(await find(page, "menuitem", "Delete").isDisabled());
    assert.ok(await find(page, "menuitem", "Copy as YAML").isEnabled());
  });
});

test("a user of an empty namespace sees what would be on each page", LIMIT, async () => {
  const token = await createToken("newcomer", { scopes: ["write"], namespaces: ["empty"] });
  const pages = { schedules: "No schedules yet", firings: "No firings", missed: "Nothing was missed", "dead-letters": "No dead letters", backfills: "No backfills", report: "No schedule matches", audit: "No changes" };
  await withPage({ token }, async (page) => {
    for (const [path, title] of Object.entries(pages)) {
      await page.goto(`/#/${path}`);
      await find(page, "heading", title).waitFor();
    }
    assert.equal(await page.getByRole("link", { name: "Nodes" }).count(), 0);
  });
});

test("the keyboard reaches every row and page", LIMIT, () =>
  // A search has no card Needs attention, whose rows come first.
  withPage({ path: "schedules?q=billing" }, async (page) => {
    const rows = rowsOf(page);
    await rows.first().waitFor();
    const focused = () => page.evaluate(() => document.activeElement.ariaLabel);
    await page.keyboard.press("j");
    const first = await focused();
    await page.keyboard.press("j");
    assert.notEqual(await focused(), first);
    await page.keyboard.press("k");
    assert.equal(await focused(), first);
    await page.keyboard.press("Enter");
    await find(page, "heading", first).waitFor();

    await page.keyboard.press("g");
    await page.keyboard.press("s");
    await rows.first().waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type("invoice");
    await waitFor("the search", async () => (await rows.count()) === 1);
    await page.keyboard.press("Escape");

    await page.keyboard.press("?");
    await page.getByRole("dialog", { name: "Keyboard shortcuts" }).waitFor();
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await page.keyboard.press("Control+k");
    await page.keyboard.type("ops/rot");
    await page.keyboard.press("Enter");
    await find(page, "heading", "ops/rotate-logs").waitFor();
    await page.goBack();
    await rows.first().waitFor();
    await page.keyboard.press("n");
    await page.getByRole("dialog", { name: "New schedule" }).waitFor();
  }),
);

test("the keyboard opens an output from Needs attention, and keeps its place on the next page", LIMIT, async () => {
  const paths = ["/v1/schedules/keys/one", "/v1/schedules/keys/two"];
  for (const path of paths) {
    await cluster.api("PUT", path, { specs: [], target: { command: { run: `echo error in ${path}; exit 1` } }, retry: { max_attempts: 1 } });
    await cluster.api("POST", `${path}/trigger`, {});
  }
  await waitFor("both failures", async () => (await cluster.get("/v1/schedules?namespace=keys&status=unhealthy")).items.length === 2, 60_000);
  await withPage({ path: "schedules?namespace=keys" }, async (page) => {
    const reasons = find(page, "region", "Needs attention").locator("[data-row]");
    await reasons.nth(1).waitFor();
    await rowsOf(page).first().waitFor();
    for (const [key, row] of [["j", reasons.first()], ["j", reasons.last()], ["j", rowsOf(page).first()], ["k", reasons.last()]]) {
      await page.keyboard.press(key);
      await hasFocus(row);
    }
    await page.keyboard.press("Enter");
    await find(page, "log", "Output").waitFor();
    await hasFocus(page.getByRole("main"));

    await page.keyboard.press("Control+k");
    await page.getByRole("dialog").getByRole("combobox").fill("freeze");
    await find(page, "option", "Maintenance").waitFor();
    await page.keyboard.press("Enter");
    await find(page, "button", "New freeze").waitFor();
    await hasFocus(page.getByRole("main"));
  });
  for (const path of paths) await cluster.api("DELETE", path);
});

test("the palette has the focus before the next key can arrive", LIMIT, () =>
  withPage({ path: "settings" }, async (page) => {
    await find(page, "button", "Sign out").waitFor();
    const focused = await page.evaluate(async () => {
      document.body.dispatchEvent(new KeyboardEvent("keydown", { key: "k", ctrlKey: true, bubbles: true }));
      // Only microtasks are certain to run between two keys.
      for (let turn = 0; turn < 10; turn++) await null;
      return document.activeElement.role;
    });
    assert.equal(focused, "combobox");
  }),
);
