/** Someone else saves while a dialog is open. Neither change is lost. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { cluster, confirm, dialog, field, find, message, press, receiver, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };
const WINDOW = { namespace: "race", from: "2098-01-01T00:00:00Z", until: "2098-01-02T00:00:00Z" };

const listed = (path, isWanted) => async () => (await cluster.get(path)).items.find(isWanted);
const isRace = ({ name, namespace }) => (name ?? namespace) === "race";
const edit = (action) => async (page) => {
  await press(page, "Actions for race");
  await find(page, "menuitem", action).click();
};

async function saveAndFail(page, text) {
  await press(dialog(page), "Save");
  await dialog(page).getByRole("alert").filter({ hasText: text }).waitFor();
}

const windowCase = (path) => ({
  page: "settings/maintenance",
  path: `${path}/race`,
  first: WINDOW,
  typed: ["Reason", "Mine"],
  theirs: { ...WINDOW, labels: { tier: "1" } },
  load: listed(path, isRace),
  expected: { note: "Mine", labels: { tier: "1" } },
});

const CASES = {
  "a queue": {
    page: "queues",
    path: "/v1/queues/race",
    first: { max_in_flight: 1 },
    typed: ["Concurrency limit", "7"],
    theirs: { max_in_flight: 1, rate: { count: 5, per: "1m" } },
    expected: { max_in_flight: 7, rate: { count: 5, per: "1m" }, burst: undefined },
    shown: "5 in any minute",
  },
  "notification channels": {
    page: "settings/recipients",
    path: "/v1/recipients/race",
    first: { webhook: `${receiver.url}/ok`, on: ["failed"] },
    typed: ["Failures in a row before an alert", "3"],
    theirs: { webhook: `${receiver.url}/ok`, slack: `${receiver.url}/race`, on: ["failed"] },
    load: listed("/v1/recipients", isRace),
    expected: { after_failures: 3, slack: `${receiver.url}/race` },
  },
  quotas: {
    page: "settings/namespaces",
    path: "/v1/namespaces/race/limits",
    first: { schedules: 5 },
    open: (page) => press(page, "Quotas of race"),
    typed: ["Schedules", "7"],
    theirs: { schedules: 5, timers: 9 },
    load: async () => (await listed("/v1/namespaces", isRace)()).limits,
    expected: { schedules: 7, timers: 9 },
    reset: ["PUT", "/v1/namespaces/race/limits", {}],
  },
  "a calendar": {
    page: "settings/calendars",
    path: "/v1/calendars/race",
    first: { dates: ["2099-01-01", "2099-01-02"] },
    typed: ["Dates", "2099-01-02, 2099-01-03"],
    theirs: { dates: ["2099-01-01", "2099-01-02", "2099-01-04"] },
    expected: { dates: ["2099-01-02", "2099-01-03", "2099-01-04"] },
  },
  "a freeze": windowCase("/v1/freezes"),
  "a silence": windowCase("/v1/silences"),
};

for (const [what, it] of Object.entries(CASES)) {
  test(`a conflict in ${what} is reported, and the next save has both changes`, LIMIT, async (context) => {
    const { path, open = edit("Edit"), load = () => cluster.get(path), reset = ["DELETE", path] } = it;
    await cluster.api("PUT", path, it.first);
    context.after(() => cluster.api(...reset));
    await withPage({ path: it.page, allowed: /412/ }, async (page) => {
      await open(page);
      await field(page, it.typed[0]).fill(it.typed[1]);
      await cluster.api("PUT", path, it.theirs);
      await saveAndFail(page, "someone changed this");
      await confirm(page, "Save");
      const stored = await load();
      for (const [name, value] of Object.entries(it.expected)) assert.deepEqual(stored[name], value, name);
      if (it.shown) await find(page, "cell", it.shown).waitFor();
    });
  });
}

test("channels that were deleted during an edit can be tested, and return with a second save", LIMIT, async (t) => {
  const path = "/v1/recipients/race";
  await cluster.api("PUT", path, { webhook: `${receiver.url}/ok` });
  t.after(() => cluster.api("DELETE", path));
  await withPage({ path: "settings/recipients", allowed: /404|412/ }, async (page) => {
    await edit("Edit")(page);
    await press(dialog(page), "Send a test alert");
    await dialog(page).getByText("Sent", { exact: true }).waitFor();
    await cluster.api("DELETE", path);
    await saveAndFail(page, "someone deleted this");
    await confirm(page, "Save");
    assert.equal((await listed("/v1/recipients", isRace)()).webhook, `${receiver.url}/ok`);
  });
});

test("restoring a revision does not replace one that the page has not shown", LIMIT, async (context) => {
  const path = "/v1/schedules/race/job";
  const put = (run) => cluster.api("PUT", path, { specs: [], target: { command: { run } } });
  for (const run of ["one", "two"]) await put(run);
  context.after(() => cluster.api("DELETE", path));
  await withPage({ path: "schedules/race/job" }, async (page) => {
    await find(page, "button", /^1 Created/).click();
    const shown = await cluster.get(`${path}?recent=true`);
    // The page would otherwise refresh itself.
    await page.route(`**${path}?recent=*`, (route) => route.fulfill({ json: shown }));
    await put("three");
    await press(page, "Restore revision 1");
    await message(page, /Not restored: .* revision 3/);
    assert.equal((await cluster.get(path)).target.command.run, "three");
  });
});
