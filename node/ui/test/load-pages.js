/** Loads pages for `make growth`. Each line of the input has a node's URL, a token and a page, and gets an empty line back. */

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

/** A page has loaded when no request has been open for this long. */
const QUIET_MS = 200;
/** A page that reloads its data faster than it gets them is never quiet. */
const LONGEST_MS = 15_000;

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
const context = await browser.newContext();

for await (const line of createInterface({ input: process.stdin })) {
  const [url, token, path] = line.split(" ");
  await context.request.post(`${url}/v1/session`, { data: { token } });
  const page = await context.newPage();
  const open = new Set();
  let changedAt = performance.now();
  page.on("request", (request) => request.url().includes("/stream") || open.add(request));
  for (const event of ["requestfinished", "requestfailed"]) {
    page.on(event, (request) => {
      open.delete(request);
      changedAt = performance.now();
    });
  }
  await page.goto(`${url}/#${path}`);
  const end = performance.now() + LONGEST_MS;
  while ((open.size > 0 || performance.now() < changedAt + QUIET_MS) && performance.now() < end) await sleep(20);
  await page.close();
  console.log();
}
await browser.close();
