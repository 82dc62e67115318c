/** The link that `serve --dev` prints when it listens beyond loopback, as in the trial image. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { chromium } from "playwright-core";
import { Cluster, freePort, waitFor } from "./cluster.js";
import { serveDist } from "./dist.js";

/** Starts a node that ends with the test, and returns its link. */
async function startNode(t) {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  cluster.run("node", ["serve", "--dev", "--listen", `0.0.0.0:${await freePort()}`, "--data-dir", "data"]);
  const log = () => readFileSync(join(cluster.folder, "node.log"), "utf8");
  return waitFor("the link", () => log().match(/Dashboard: (\S+)\n/)?.[1] ?? assert.fail(log()), 60_000);
}

test("the printed link signs in and leaves the address, and a wrong one fails", { timeout: 240_000 }, async (t) => {
  const link = await startNode(t);
  const [url, token] = link.split("#token=");
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
  t.after(() => browser.close());
  const context = await browser.newContext();
  await serveDist(context);
  const errors = [];
  context.on("weberror", (error) => errors.push(String(error.error().stack)));

  let page;
  const openInNewTab = async (address) => {
    await page?.close();
    page = await context.newPage();
    await page.goto(address);
  };
  const shows = async (heading) => {
    await page.getByRole("heading", { name: heading }).first().waitFor();
    assert.equal(page.url(), `${url}#/schedules`);
    const { entries } = await (await context.newCDPSession(page)).send("Page.getNavigationHistory");
    assert.ok(!entries.some((entry) => entry.url.includes(token)), "the Back button leads to the token");
  };

  await openInNewTab(link);
  await shows("Schedules");

  // A link that was not needed must not undo the next sign-out.
  await openInNewTab(link);
  await shows("Schedules");
  await page.goto(`${url}#/settings`);
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("heading", { name: "Sign in to Campanile" }).waitFor();
  await page.goto(`${url}#/schedules`);
  await shows("Sign in to Campanile");

  await openInNewTab(`${url}#token=${"0".repeat(token.length)}`);
  await page.getByRole("alert").filter({ hasText: "The sign-in failed" }).waitFor();
  await shows("Sign in to Campanile");
  assert.deepEqual(await context.cookies(), []);

  // In a tab that has the dashboard open, the link changes only the fragment, and the page is not loaded again.
  await page.goto(link);
  await shows("Schedules");
  assert.deepEqual(errors, []);
});
