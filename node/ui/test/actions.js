/** Each action of the dashboard, from the click to its effect in the ledger and on the page. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, confirm, dialog, find, hasFocus, message, press, receiver, recordMessages, unfold, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

/** Creates a schedule that runs only on request, unless `fields` say otherwise. */
async function create(name, fields) {
  await cluster.api("PUT", `/v1/schedules/${name}`, { specs: [], target: { webhook: { url: `${receiver.url}/ok`, timeout: "1h" } }, ...fields });
  return name;
}

const hanging = () => ({ target: { webhook: { url: `${receiver.url}/hangs`, timeout: "1h" } } });
const failing = () => ({ target: { webhook: { url: `${receiver.url}/fails` } }, retry: { max_attempts: 1 } });
const trigger = (schedule) => cluster.api("POST", `/v1/schedules/${schedule}/trigger`, {});
const firing = (id, state) => waitFor(`${id} to be ${state}`, async () => (await cluster.get(`/v1/firings/${id}`)).state === state);

/** Waits for a row in the ledger with these fields. */
function recorded(type, fields, schedule = "") {
  return waitFor(`a row ${type} with ${JSON.stringify(fields)}`, async () => {
    const { items } = await cluster.get(`/v1/ledger?limit=1000&type=${type}${schedule && `&schedule=${schedule}`}`);
    return items.find((row) => Object.entries(fields).every(([name, value]) => row[name] === value));
  });
}

test("run now starts a firing with a payload, which appears on the page", LIMIT, async () => {
  const path = `schedules/${await create("tests/run-now")}`;
  await withPage({ path }, async (page) => {
    await find(page, "heading", "No firings").waitFor();
    await press(page, "Run now");
    await dialog(page).getByRole("textbox", { name: "Payload" }).fill('{"id": 1234567890123456789}');
    await confirm(page, "Run now");
    await message(page, "Started tests/run-now");
    await recorded("fired", { kind: "manual" }, "tests/run-now");
    await page.getByRole("table", { name: "Firings" }).getByRole("link", { name: "Succeeded" }).click();
    await find(page, "region", "Request").getByText("1234567890123456789").waitFor();
  });
});

test("run now offers to run beside an active firing", LIMIT, async () => {
  const name = await create("tests/both", { overlap: "skip", ...hanging() });
  await trigger(name);
  await withPage({ path: `schedules/${name}`, allowed: /409/ }, async (page) => {
    await press(page, "More actions");
    await find(page, "menuitem", "Run now").click();
    await press(dialog(page), "Run now");
    await hasFocus(find(page, "checkbox", /^Run both .* another run is still active/));
    await find(page, "checkbox", "Run both").check();
    await confirm(page, "Run now");
    await hasFocus(find(page, "button", "More actions"));
    const { items } = await cluster.get(`/v1/schedules/${name}/firings`);
    assert.equal(items.length, 2);
    for (const { id } of items) await cluster.api("POST", `/v1/firings/${id}/cancel`, {});
  });
});

test("run now does not claim to start a job that runs elsewhere", LIMIT, async () => {
  const [name] = [await create("elsewhere/dump", { target: { ping: { grace: "3h" } } }), await create("elsewhere/hook")];
  await withPage({ path: "schedules?q=elsewhere" }, async (page) => {
    const message = await recordMessages(page);
    await find(page, "link", name).waitFor();
    await page.getByLabel("Select all schedules").click();
    await press(page.getByRole("toolbar"), "Run now");
    await dialog(page).getByText("This leaves out 1 job that runs elsewhere").waitFor();
    await confirm(page, "Run now");
    await message("Started 1 schedule");

    await find(page, "link", name).click();
    await find(page, "heading", name).waitFor();
    await press(page, "Run now");
    await dialog(page).getByText(/runs elsewhere.* within 3 h/).waitFor();
    await confirm(page, "Expect a ping");
    await message(`Waiting for a ping from ${name}`);
    assert.equal((await cluster.get(`/v1/schedules/${name}/firings`)).items.length, 1);
  });
  await cluster.api("DELETE", `/v1/schedules/${name}`);
});

test("a pause has a reason, and ends with resume", LIMIT, async () => {
  const path = `schedules/${await create("tests/pause", { specs: [{ every: "1h" }] })}`;
  await withPage({ path }, async (page) => {
    await press(page, "Pause");
    await dialog(page).getByLabel("Reason").fill("The warehouse is closed");
    await dialog(page).getByText("24 h").click();
    await confirm(page, "Pause");
    const { until, at } = await recorded("paused", { note: "The warehouse is closed", by: "admin" }, "tests/pause");
    assert.equal(Math.round((Date.parse(until) - Date.parse(at)) / 3_600_000), 24);
    await page.getByText("Paused by admin").waitFor();

    await press(page, "Resume");
    await confirm(page, "Resume");
    await recorded("resumed", { by: "admin" }, "tests/pause");
    await find(page, "button", "Pause", { exact: true }).waitFor();
  });
});

test("a schedule is created, changed and deleted", LIMIT, () =>
  // The cron expression is wrong at first, and the page of the schedule asks for it once more when it is deleted.
  withPage({ allowed: /422|404/ }, async (page) => {
    await press(page, "New schedule");
    await dialog(page).getByLabel("Name", { exact: true }).fill("tests/nightly");
    await dialog(page).getByLabel("Cron expression").fill("61 2 * * *");
    await dialog(page).getByRole("alert").first().waitFor();
    await press(page, "Hourly");
    await dialog(page).getByText("Every hour").waitFor();
    await dialog(page).getByLabel("Cron expression").fill("15 2 * * mon-fri");
    await dialog(page).getByText("At 02:15 on Monday to Friday").waitFor();
    await dialog(page).getByLabel("Command line").fill("echo done");
    await confirm(page, "Create");
    await recorded("defined", { revision: 1, schedule: "tests/nightly", by: "admin" });
    await find(page, "heading", "tests/nightly").waitFor();

    await press(page, "Edit");
    await unfold(page, "Display name");
    await dialog(page).getByLabel("Description", { exact: true }).fill("Compacts the archive");
    await confirm(page, "Save");
    const { definition } = await recorded("defined", { revision: 2, schedule: "tests/nightly" });
    assert.equal(definition.description, "Compacts the archive");
    await page.getByText("Compacts the archive").first().waitFor();

    await press(page, "More actions");
    await find(page, "menuitem", "Delete").click();
    assert.ok(await dialog(page).getByRole("button", { name: "Delete" }).isDisabled());
    await dialog(page).getByLabel("to confirm").fill("tests/nightly");
    await confirm(page, "Delete");
    await recorded("deleted", { by: "admin" }, "tests/nightly");
    await page.getByRole("table", { name: "Schedules" }).waitFor();
    assert.equal(await page.getByRole("link", { name: "tests/nightly" }).count(), 0);
  }),
);

test("a backfill shows its number of runs first, and can be cancelled", LIMIT, async () => {
  const path = `schedules/${await create("tests/backfill", { specs: [{ every: "1h" }], ...hanging() })}`;
  await withPage({ path }, async (page) => {
    await press(page, "More actions");
    await find(page, "menuitem", "Backfill").click();
    const size = await dialog(page).getByText(/^\d+ firings for \d+ scheduled times/).innerText();
    const count = Number.parseInt(size, 10);
    // The last day has 25 of these times if it starts and ends with one.
    assert.ok([24, 25].includes(count) && size.startsWith(`${count} firings for ${count} scheduled times`), size);
    await dialog(page).getByLabel("Concurrency").fill("2");
    await confirm(page, `Start ${count} runs`);
    const { backfill } = await recorded("backfill_created", { instants: count, by: "admin" }, "tests/backfill");

    await page.goto("/#/backfills?schedule=tests%2Fbackfill");
    await page.getByText(`2 of ${count}`).waitFor();
    await press(page, "Cancel");
    await confirm(page, "Cancel backfill");
    await recorded("backfill_ended", { backfill, state: "cancelled" });
    await page.getByRole("table", { name: "Backfills" }).getByText("Cancelled").waitFor();
  });
});

test("a completed backfill is cancelled while its runs wait", LIMIT, async () => {
  const schedule = await create("tests/queued-backfill", { specs: [{ cron: "0 0 1 1 *" }], target: { queue: { name: "backfilled" } }, overlap: "allow" });
  const { id } = await cluster.api("POST", "/v1/backfills", { schedule, after: "2020-06-01T00:00:00Z", until: "2022-06-01T00:00:00Z", max_in_flight: 5 });
  await withPage({ path: "backfills?schedule=tests%2Fqueued-backfill" }, async (page) => {
    await find(page, "row", /Completed.* 2 unfinished/).waitFor();
    await press(page, "Cancel");
    await dialog(page).getByText("those that have not started are cancelled").waitFor();
    await confirm(page, "Cancel backfill");
    await find(page, "button", "Cancel", { exact: true }).waitFor({ state: "detached" });
    assert.equal((await cluster.get(`/v1/backfills/${id}`)).in_flight, 0);
  });
});

test("a cancelled re-run gives its dead letter back", LIMIT, async () => {
  const { id } = await trigger(await create("tests/undo", failing()));
  await firing(id, "failed");
  await create("tests/undo", hanging());
  const rerun = await cluster.api("POST", `/v1/firings/${id}/rerun`, {});
  await withPage({ path: `firings/${rerun.id}` }, async (page) => {
    await press(page, "Cancel");
    await dialog(page).getByText("that dead letter returns").waitFor();
    await confirm(page, "Cancel the firing");
  });
  assert.equal((await cluster.get("/v1/dead_letters?schedule=tests/undo")).items.length, 1);
  await cluster.api("DELETE", "/v1/schedules/tests/undo");
});

test("a failed run runs again", LIMIT, async () => {
  const { id } = await trigger(await create("tests/rerun", failing()));
  await firing(id, "failed");
  await create("tests/rerun");
  await withPage({ path: `firings/${id}` }, async (page) => {
    await press(page, "Run again");
    await recorded("fired", { kind: "rerun" }, "tests/rerun");
    await page.getByRole("region", { name: "Summary" }).getByText("Succeeded", { exact: true }).waitFor();
  });
});

test("a running run is cancelled", LIMIT, async () => {
  const { id } = await trigger(await create("tests/cancel", hanging()));
  await withPage({ path: `firings/${id}` }, async (page) => {
    await press(page, "Cancel");
    await confirm(page, "Cancel the firing");
    await recorded("cancelled", { firing: id, by: "admin" });
    await page.getByRole("region", { name: "Summary" }).getByText("Cancelled", { exact: true }).waitFor();
  });
});

test("dead letters are discarded and run again", LIMIT, async () => {
  const name = await create("tests/letters", failing());
  const ids = [(await trigger(name)).id, (await trigger(name)).id];
  for (const id of ids) await firing(id, "failed");
  await create(name);
  await withPage({ path: "dead-letters?schedule=tests%2Fletters" }, async (page) => {
    await press(page, "Show the list");
    await page.getByLabel("Select this firing").first().check();
    await press(page, "Discard");
    await confirm(page, "Discard");
    const { firing } = await recorded("dead_letter_discarded", { by: "admin" }, name);
    assert.ok(ids.includes(firing));
    await page.getByText(/^1 firing/).waitFor();

    await page.getByLabel("Select all").check();
    await press(page, "Run again");
    await confirm(page, "Run again");
    await recorded("fired", { kind: "rerun" }, name);
    await page.getByText("No dead letters").waitFor();
  });
});

test("missed times are selected and run", LIMIT, () =>
  withPage({ path: "missed?schedule=shop%2Fsync-inventory" }, async (page) => {
    await page.getByLabel("Select all").check();
    await press(page, "Run selected");
    await confirm(page, /^Start \d/);
    await recorded("fired", { kind: "backfill" }, "shop/sync-inventory");
    await page.getByText("Nothing was missed").waitFor();
  }),
);

test("several schedules are paused together", LIMIT, async () => {
  const names = [await create("bulk/one"), await create("bulk/two")];
  await withPage({ path: "schedules?namespace=bulk" }, async (page) => {
    await page.getByRole("link", { name: "bulk/two" }).waitFor();
    await page.getByLabel("Select all schedules").check();
    await press(page.getByRole("toolbar"), "Pause");
    await dialog(page).getByLabel("Reason").fill("Maintenance");
    await confirm(page, "Pause");
    await message(page, "Paused 2 schedules");
    for (const name of names) await recorded("paused", { note: "Maintenance" }, name);
    await waitFor("both rows to be paused", async () => (await page.getByRole("img", { name: "Held" }).count()) === 2);
  });
});

test("a queue is paused and resumed", LIMIT, () =>
  withPage({ path: "queues" }, async (page) => {
    await press(page, "Actions for media");
    await find(page, "menuitem", "Pause").click();
    await confirm(page, "Pause");
    await recorded("queue_paused", { name: "media", by: "admin" });
    await page.getByText("Paused by admin").waitFor();
    await press(page, "Actions for media");
    await find(page, "menuitem", "Resume").click();
    await recorded("queue_resumed", { name: "media", by: "admin" });
  }),
);

test("the leadership is transferred, and the page shows the new leader", LIMIT, async () => {
  const { leader, nodes } = await cluster.leader();
  const to = nodes.find(({ id }) => id !== leader).id;
  await withPage({ path: "cluster" }, async (page) => {
    await press(page, `Actions for node ${to}`);
    await find(page, "menuitem", "Make it the leader").click();
    await confirm(page, "Transfer");
    await recorded("leader_epoch", { node: to });
    await page.getByText(`Node ${to} has led for`).waitFor();
  });
});
