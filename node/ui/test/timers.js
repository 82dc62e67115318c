/** Timers, handlers, and the filter for finished schedules. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, confirm, find, hasFocus, press, rowsOf, unfold, withPage } from "./session.js";

async function search(page, key, result) {
  await find(page, "button", "Go to").click();
  await page.getByRole("dialog").getByRole("combobox").fill(key);
  await find(page, "option", result).click();
}

test("timers have one row, are found by their key, and an edit keeps the handler", { timeout: 180_000 }, async () => {
  const [path, key] = ["/v1/schedules/trials/remind", "<b>user:42@x</b>"];
  const target = { queue: { name: "trials", handler: "send-reminder" } };
  await cluster.api("PUT", path, { specs: [], target });
  const later = Array.from({ length: 1_200 }, (_, number) => ({
    key: `user-${number}`,
    delay: "14d",
    payload: { number },
  }));
  await cluster.api("POST", `${path}/timers`, { set: [...later, { key, delay: "0s" }] });
  const [{ lease }] = await waitFor("the lease", async () => {
    const leases = await cluster.api("POST", "/v1/queues/trials/lease", { worker: "trials", wait: "5s" });
    return leases.length > 0 && leases;
  });
  await cluster.api("POST", `/v1/leases/${lease}/settle`, { outcome: "failed", error: "no such address" });
  const once = { specs: [{ every: "1s" }], max_firings: 1, target: { queue: { name: "trials" } } };
  await cluster.api("PUT", "/v1/schedules/trials/once", once);
  await waitFor("its end", async () => (await cluster.get("/v1/schedules/trials/once")).status.state === "finished");

  await withPage({ path: "schedules?namespace=trials" }, async (page) => {
    const names = rowsOf(page);
    for (const [filter, name] of Object.entries({ "Only finished": "once", "Without finished": "remind" })) {
      await page.getByLabel("Finished schedules").selectOption(filter);
      await waitFor(filter, async () => String(await names.allInnerTexts()) === name);
    }
    await find(page, "row", /1,200 pending timers .* in 1[34] d/).waitFor();

    await names.click();
    await page.getByLabel("Key prefix").fill("user-119");
    await page.getByText('{"number":119}').waitFor();
    await press(page, "Next page");
    await press(page, "Cancel timer user-1199");
    await confirm(page, "Cancel the timer");
    await hasFocus(find(page, "region", "Timers").locator(".timers"));
    await search(page, "user-1199", "Timer of trials/remind, cancelled");
    await find(page, "region", "Timers")
      .getByRole("status")
      .getByText(/cancelled/)
      .waitFor();
    await page.getByText("send-reminder").waitFor();
    await press(page, "Edit");
    await unfold(page, "Display name");
    await page.getByRole("dialog").getByLabel("Description", { exact: true }).fill("Ends a trial");
    await press(page.getByRole("dialog"), "Save");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    const saved = await cluster.get(path);
    assert.deepEqual(
      [saved.description, saved.target.queue.handler, saved.status.timers],
      ["Ends a trial", "send-reminder", 1_199],
    );

    await page.getByLabel("Key prefix").fill("user-1198");
    await press(page, "Cancel timer user-1198");
    await cluster.api("POST", `${path}/timers`, { set: [{ key: "user-1198", delay: "0s" }] });
    await waitFor("its firing", async () => (await cluster.get(path)).status.timers === 1_198);
    await confirm(page, "Cancel the timer");
    await page.getByText("Too late: timer user-1198").waitFor();

    await page.goto("/#/dead-letters?schedule=trials/remind");
    await press(page, "Show the list");
    await page.getByText(`Timer ${key}`).waitFor();
    await search(page, key, "Timer of trials/remind, fired");
    await find(page, "region", "Summary").getByText(key).waitFor();
  });
});
