/** What a user comes for: why a job has failed, on a screen and on a phone, and lists to take along. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { violations } from "./inspect.js";
import { cluster, find, press, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };
const LAST_LINE = "error: No space left on device";

/** Waits until all of an element is on the screen, and nothing hides it. Does not scroll. */
function onScreen(locator) {
  const isSeen = (element) => {
    const { left, right, top, bottom } = element.getBoundingClientRect();
    const isInside = left >= 0 && top >= 0 && right <= innerWidth && bottom <= innerHeight;
    return isInside && element.contains(document.elementFromPoint((left + right) / 2, (top + bottom) / 2));
  };
  return waitFor(`${locator} to be on the screen`, () => locator.evaluate(isSeen));
}

const download = async (page, click) => {
  const [file] = await Promise.all([page.waitForEvent("download"), click()]);
  return readFileSync(await file.path(), "utf8");
};

test("the start page says what waits and fails, and one click shows the end of the output", LIMIT, () =>
  withPage({ path: "", viewport: { width: 1280, height: 720 } }, async (page) => {
    await onScreen(page.getByText(/(no worker for queue gpu|worker worker-gpu-1 is away)/i));
    const reason = find(page, "link", `${LAST_LINE} (exit code 1)`);
    await onScreen(reason);
    const cut = await page.evaluate(() =>
      [...document.querySelectorAll("main *:not(.visually-hidden, option, select, i)")]
        .filter((one) => one.clientWidth > 0 && one.scrollWidth > one.clientWidth + 1)
        .map((one) => one.outerHTML),
    );
    assert.deepEqual(cut, []);

    await reason.click();
    const output = find(page, "log", "Output");
    await onScreen(output.locator('[data-line="2501"]', { hasText: LAST_LINE }));
    assert.equal(await output.locator(".red").innerText(), "error:");
    assert.equal(await page.getByText("Attempt 1 started").isVisible(), false);

    // A search with many matches leaves the text whole, and goes around to lines that were not on the page.
    await page.getByLabel("Search the output").fill("e");
    await page.getByText("2,505 of 2,505").waitFor();
    await onScreen(output.locator('[data-line="2501"]', { hasText: LAST_LINE }));
    await press(page, "Next match");
    await onScreen(output.locator('[data-line="1"] mark.current'));
    await press(page, "Previous match");
    await onScreen(output.locator('[data-line="2501"] mark.current'));
    const file = await download(page, () => find(page, "link", "Download the output").click());
    assert.equal(file.trimEnd().split("\n").length, 2_501);
  }),
);

test("a bar of the last results opens its firing", LIMIT, () =>
  withPage({ path: "schedules?q=backup-database" }, async (page) => {
    const { recent } = (await cluster.get("/v1/schedules/ops/backup-database?recent=true")).status;
    const strip = page.getByRole("table", { name: "Schedules" }).locator(".recent a");
    await strip.click({ position: { x: 147, y: 12 } });
    await page.waitForURL(new RegExp(`firings/${recent[1].firing}$`));
  }),
);

test("the page of a schedule has its runs above its chart, on a screen and on a phone", LIMIT, () =>
  withPage({ path: "schedules/billing/collect-payments" }, async (page) => {
    const [runs, history] = [find(page, "table", "Firings"), find(page, "region", "History")];
    await find(runs, "link", "Succeeded").waitFor();
    await find(history, "img", /^Duration: median/).waitFor();
    assert.equal(await history.getByRole("figure").count(), 1);
    for (const width of [1440, 400]) {
      await page.setViewportSize({ width, height: 900 });
      await waitFor(`the runs to be first at ${width} pixels`, async () => {
        const [above, below] = [await runs.boundingBox(), await history.boundingBox()];
        return above.y + above.height <= below.y;
      });
    }
  }),
);

test("a phone shows six schedules with their results, and the reason of a failure", LIMIT, () =>
  withPage({ path: "", viewport: { width: 400, height: 860 } }, async (page) => {
    // Only two incidents fit, and the newest failure comes first.
    await onScreen(page.getByText(/^HTTP status 500: .*connection refused$|No space left on device/).first());
    const strips = page.getByRole("table", { name: "Schedules" }).locator(".recent");
    for (let place = 0; place < 6; place++) await onScreen(strips.nth(place));
    for (const name of ["Schedules", "Upcoming", "Firings", "Workers", "Cluster", "Settings"])
      await onScreen(find(page, "link", name));
    await press(page, "Show more");
    await find(page, "region", "Advisories").waitFor();

    await find(page, "button", "Go to").click();
    await page.getByRole("combobox").fill("backup");
    await find(page, "option", "ops/backup-database").waitFor();
    assert.deepEqual(await violations(page), []);
    await page.keyboard.press("Enter");
    await find(page, "link", "Show the output").click();
    await onScreen(find(page, "log", "Output").getByText("No space left"));
  }),
);

test("a part of a name finds firings, and users' text stays text on the page and in a file", LIMIT, async () => {
  const [title, description] = ["<img src=x>", '=1+1,"x"\n@y'];
  const target = { command: { run: "printf '%s\\n' ' -2+<b>3</b>'" } };
  await cluster.api("PUT", "/v1/schedules/odd/formula", { specs: [], target, description, display_name: title });
  await cluster.api("POST", "/v1/schedules/odd/formula/trigger", {});
  await withPage({ path: "schedules?namespace=odd" }, async (page) => {
    await page.getByText(title).waitFor();
    const schedules = await download(page, () => press(page, "Export as CSV"));
    assert.ok(schedules.includes(`\r\n"odd","formula","${title}","'=1+1,""x""\n@y",`), schedules);

    await find(page, "link", "Firings").click();
    await page.getByLabel("Schedule or namespace").fill("rmul");
    await page.keyboard.press("Enter");
    await page.waitForURL(/schedule=odd%2Fformula/);
    await page.getByText("-2+<b>3</b>").waitFor();
    const firings = await download(page, () => press(page, "Export as CSV"));
    assert.match(firings, /^\ufeff"firing",.*\r\n"frg_.*,"'-2\+<b>3<\/b>"\r\n$/);
  });
});

test("only HTTP and HTTPS addresses in a description are links", LIMIT, async () => {
  const links = ["https://wiki.example/Backup_(nightly)?a=1&b=2", "http://wiki.example/ops", "https://wiki.example/x"];
  const description = `See ${links[0]}. Or (${links[1]}), <a href="${links[2]}">javascript:alert(1)</a> ftp://a http://[`;
  await cluster.api("PUT", "/v1/schedules/notes/runbook", {
    specs: [],
    target: { command: { run: "true" } },
    description,
  });
  await withPage({ path: "schedules/notes/runbook" }, async (page) => {
    const shown = page.locator(".description");
    assert.equal(await shown.textContent(), description);
    assert.deepEqual(
      await shown.locator("*").evaluateAll((all) => all.map(({ href, text, rel }) => [href, text, rel])),
      links.map((link) => [link, link, "noopener noreferrer"]),
    );
  });
});
