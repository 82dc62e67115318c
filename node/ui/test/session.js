/** The cluster and the browser that all tests share. They start when the first test imports this file. */

import assert from "node:assert/strict";
import { after } from "node:test";
import { chromium } from "playwright-core";
import { Cluster, waitFor } from "./cluster.js";
import { serveDist } from "./dist.js";
import { fill, HISTORY_MS, startReceiver } from "./samples.js";
import { typeKeyByKey } from "./typing.js";

const CHROMIUM = process.env.CHROMIUM ?? "/usr/bin/chromium";
/** A name for loopback under which a page is no secure context. */
export const PLAIN_HOST = "campanile.test";

export const [browser, cluster, receiver] = await Promise.all([
  chromium.launch({ executablePath: CHROMIUM, args: [`--host-resolver-rules=MAP ${PLAIN_HOST} 127.0.0.1`] }),
  Cluster.start({ startAt: Date.now() - HISTORY_MS }),
  startReceiver(),
]);
await fill(cluster, receiver);

after(async () => {
  await browser.close();
  cluster.stop();
});

/**
 * Opens a page in a browser of its own, and gives it to `use`. Fails if the page then has an error in its console, which
 * includes violations of the content security policy.
 *
 * An exception or an unhandled rejection always fails. `allowed` matches the other errors that the test causes.
 * Without a `token`, nobody is signed in. `time` sets the clock of the browser.
 */
export async function withPage({ path = "schedules", token = cluster.token, node = 0, url = cluster.nodes[node].url, allowed, time, ...options }, use) {
  const context = await browser.newContext({ baseURL: url, viewport: { width: 1440, height: 900 }, locale: "en-GB", timezoneId: "Europe/Berlin", reducedMotion: "reduce", ...options });
  context.setDefaultTimeout(30_000);
  await serveDist(context);
  if (time) await context.clock.setSystemTime(time);
  const errors = [];
  const exceptions = [];
  context.on("weberror", (error) => exceptions.push(String(error.error().stack)));
  context.on("console", (message) => message.type() === "error" && errors.push(`${message.text()} ${message.location().url}`));
  try {
    if (token) await signIn(context, token);
    const page = await context.newPage();
    typeKeyByKey(page);
    await page.goto(`/#/${path}`);
    // An exception explains a step that has failed.
    await use(page, context).finally(() => assert.deepEqual(exceptions, [], "exceptions in the page"));
    assert.deepEqual(errors.filter((error) => !allowed?.test(error)), [], "errors in the console");
  } finally {
    await context.close();
  }
}

async function signIn(context, token) {
  const response = await context.request.post("/v1/session", { data: { token } });
  assert.equal(response.status(), 200, await response.text());
}

/** Makes the cluster look as if it had no advisories, so that the start page can say "Nothing needs attention". */
export const hideAdvisories = (page) =>
  page.route("**/v1/overview*", async (route) => {
    try {
      const response = await route.fetch();
      await route.fulfill({ response, json: { ...(await response.json()), advisories: [] } });
    } catch {
      // The node has stopped, or the page has closed.
      await route.abort().catch(() => {});
    }
  });

/** Waits until all parts of the page have their data. */
export async function settle(page) {
  await page.getByRole("main").waitFor();
  await waitFor("the data of the page", async () => (await page.getByText("Loading …").count()) === 0);
}

/** Returns the first element of a role with this name. A name that is a text can be a part. */
export const find = (page, role, name, options) => page.getByRole(role, { name, ...options }).first();

/** Clicks a button of the page, or of its open dialog. */
export const press = (page, name) => find(page, "button", name, { exact: true }).click();

/** Waits for the message about an action. */
export const message = (page, text) => page.getByRole("status").filter({ hasText: text }).first().waitFor();

/** Records the messages from now on, because each is shown for only 4 seconds. Returns a function that waits for one. */
export async function recordMessages(page) {
  await page.locator(".toasts").evaluate((toasts) => {
    globalThis.messages = "";
    new MutationObserver(() => (globalThis.messages += toasts.textContent)).observe(toasts, { childList: true });
  });
  return (text) => waitFor(`the message "${text}"`, () => page.evaluate((text) => globalThis.messages.includes(text), text), 60_000);
}

/** Waits until an element has the focus. */
export const hasFocus = (locator) => locator.and(locator.page().locator(":focus")).waitFor();

export const dialog = (page) => page.getByRole("dialog").last();

export const field = (page, label) => dialog(page).getByLabel(label, { exact: true });

/** Clicks the button of the open dialog, and waits until it is closed. */
export async function confirm(page, name) {
  await press(dialog(page), name);
  await dialog(page).waitFor({ state: "detached" });
}

/** Opens folded sections of the open dialog, by the start of their titles. Fails if one is open already. */
export async function unfold(page, ...titles) {
  for (const title of titles) await dialog(page).locator("details:not([open]) > summary", { hasText: new RegExp(`^${title}`) }).first().click();
}

/** The links to the schedules in the list. */
export const rowsOf = (page) => page.getByRole("table", { name: "Schedules" }).locator("[data-row]");
