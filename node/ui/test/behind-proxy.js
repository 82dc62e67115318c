/** Signs in at a URL, and edits the schedule `default/job`. For `deploy/tests/nginx.py`. */

import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const [url, token] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
try {
  const page = await browser.newPage();
  const [outside, tags] = [[], []];
  page.on("request", (request) => request.url().startsWith(url) || outside.push(request.url()));
  page.on("response", (response) => response.url().endsWith("/job") && tags.push(response.headers().etag));
  const press = (name) => page.getByRole("button", { name, exact: true }).first().click();
  await page.goto(`${url}#/schedules/default/job`);
  await page.getByLabel("Token").first().fill(token);
  await press("Sign in");
  await press("Edit");
  await page.getByRole("dialog").getByLabel("Command line").fill("echo changed");
  await press("Save");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.getByRole("main").getByText("echo changed").first().waitFor();
  assert.deepEqual(outside, []);
  assert.ok(
    tags.some((tag) => tag?.startsWith("W/")),
    `the proxy did not compress: ${tags}`,
  );
} finally {
  await browser.close();
}
