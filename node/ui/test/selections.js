/** An action applies to exactly what is shown, and says what it leaves alone and what has failed. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, confirm, dialog, field, find, message, press, receiver, rowsOf, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

const create = (name, fields) =>
  cluster.api("PUT", `/v1/schedules/${name}`, {
    specs: [],
    target: { webhook: { url: `${receiver.url}/ok` } },
    ...fields,
  });
const statusOf = async (name) => (await cluster.get(`/v1/schedules/${name}`)).status;

test("a selection ends with its filter, and a bulk pause leaves an earlier one", LIMIT, async () => {
  for (const name of ["left/a", "right/a", "right/b", "right/c"]) await create(name);
  await withPage({ path: "schedules?namespace=left", allowed: /500/ }, async (page) => {
    await find(page, "link", "left/a").waitFor();
    await page.getByLabel("Select all schedules").click();
    await page.getByRole("toolbar").waitFor();
    await page.getByLabel("All namespaces").selectOption("right");
    await find(page, "link", "right/c").waitFor();
    assert.equal(await page.getByRole("toolbar").count(), 0);

    await page.getByLabel("Select all schedules").click();
    await cluster.api("POST", "/v1/schedules/right/a/pause", { note: "Do not resume", until: "2099-01-01T00:00:00Z" });
    await page.route("**/right/c/pause", (route) => route.fulfill({ status: 500, json: { detail: "disk full" } }));
    await press(page.getByRole("toolbar"), "Pause");
    await dialog(page).getByText("This leaves out 1 schedule that is paused already: right/a.").waitFor();
    await field(page, "Reason").fill("Move");
    await confirm(page, "Pause");
    await message(page, "1 of 2 failed: right/c (disk full)");
    const all = await Promise.all(["left/a", "right/a", "right/b"].map(statusOf));
    assert.deepEqual(
      all.map(({ note }) => note ?? ""),
      ["", "Do not resume", "Move"],
    );

    await page.getByLabel("Select all schedules").click();
    await press(page.getByRole("toolbar"), "Resume");
    for (const text of ["“Do not resume”: right/a", "“Move”: right/b", "not paused: right/c"])
      await dialog(page).getByText(text).waitFor();
  });
});

test("failing schedules run within the filter, and one after another if they share a key", LIMIT, async () => {
  const names = ["keyed/a", "keyed/b", "keyed/c"];
  const target = { queue: { name: "keyed-jobs" } };
  const work = async (outcome) => {
    const take = () => cluster.api("POST", "/v1/queues/keyed-jobs/lease", { worker: "keyed", max: 1, wait: "1s" });
    const { lease } = await waitFor("a lease", async () => (await take())[0]);
    await cluster.api("POST", `/v1/leases/${lease}/settle`, { outcome });
  };
  for (const name of names) {
    await create(name, { target, concurrency_key: "db", overlap: "skip", retry: { max_attempts: 1 } });
    await cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
    await work("failed");
  }
  await withPage({ path: "dead-letters?namespace=keyed&state=failed", allowed: /409/ }, async (page) => {
    const [request] = await Promise.all([
      page.waitForRequest(/failing=true/),
      press(page, "Run each failing schedule once"),
    ]);
    assert.match(request.url(), /state=failed/);
    await confirm(page, "Run once");
    await message(page, "Running 3 firings again");
  });
  for (const _ of names) await work("succeeded");
});

test("a missed run that cannot start is named, and does not stop the others", LIMIT, async () => {
  for (const name of ["gaps/kept", "gaps/changed"]) await create(name, { specs: [{ cron: "0 0 1 1 *" }] });
  const at = `${new Date().getUTCFullYear() - 1}-01-01T00:00:00Z`;
  const missed = (schedule, time) => ({
    id: schedule,
    schedule,
    from: time,
    to: time,
    ended_at: time,
    count: 1,
    made_up: 0,
    reason: "too_late",
  });
  const items = [missed("gaps/deleted", at), missed("gaps/changed", at.replace("01T", "02T")), missed("gaps/kept", at)];
  await withPage({ path: "settings", allowed: /404/ }, async (page) => {
    await page.route("**/v1/missed?*", (route) =>
      route.fulfill({ json: { items, missed: 3, made_up: 0, intended: 0, complete: true } }),
    );
    await page.goto("/#/missed");
    await page.getByLabel("Select all").check();
    await press(page, "Run selected");
    for (const name of ["deleted", "changed"])
      await dialog(page)
        .getByText(new RegExp(`gaps/${name}\\s*Left out`))
        .waitFor();
    await confirm(page, "Start 1 run");
    assert.equal((await cluster.get("/v1/backfills?schedule=gaps/kept")).items.length, 1);
  });
});

test("a schedule is renamed, also in an open list, but never onto another one", LIMIT, async () => {
  const [{ uid }, other] = [await create("names/old"), await create("names/taken", { description: "Other" })];
  await cluster.api("POST", "/v1/schedules/names/old/pause", { note: "Stays" });
  await withPage({ path: "schedules?namespace=names", allowed: /404/ }, async (page) => {
    await rowsOf(page).first().hover();
    await press(page, "More actions for names/old");
    await find(page, "menuitem", "Rename").click();
    await field(page, "Name").fill("taken");
    await press(dialog(page), "Rename");
    await dialog(page).getByRole("alert").waitFor();
    await field(page, "Name").fill("new");
    await confirm(page, "Rename");
    await find(page, "link", "names/new").waitFor();
  });
  const renamed = await cluster.get("/v1/schedules/names/new");
  assert.deepEqual([renamed.uid, renamed.status.note], [uid, "Stays"]);
  assert.equal((await cluster.get("/v1/schedules/names/taken")).revision, other.revision);
});
