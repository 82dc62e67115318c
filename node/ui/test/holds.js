/** Work that could not run: re-runs, freezes and the page Upcoming. These tests have a node of their own, and set its clock. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, waitFor } from "./cluster.js";
import { inspect, violations } from "./inspect.js";
import { confirm, dialog, field, find, hideAdvisories, message, press, receiver, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };
const HOUR = 3_600_000;
let cluster;
/** The start of the current day in UTC, which is 01:00 in the browser. */
let today = Date.parse("2040-01-09T00:00:00Z");
let clock = today;

async function moveTo(hours) {
  clock = today + hours * HOUR;
  await cluster.arriveAt(clock);
}

/** Gives a test days of its own, from 11:00. */
function newDay() {
  today += 48 * HOUR;
  return moveTo(11);
}

/** Opens a page in a browser with the time of the node. */
const open = (path, use, options) => withPage({ url: cluster.nodes[0].url, path, time: clock, ...options }, use);
const queueOf = (name) => name.replace("/", "-");
const create = (name, fields) =>
  cluster.api("PUT", `/v1/schedules/${name}`, { specs: [], target: { queue: { name: queueOf(name) } }, ...fields });
const nightly = { specs: [{ cron: "0 2 * * *" }], retry: { max_attempts: 1 } };
const punctual = { catch_up: { mode: "all", window: "1m" } };
const firingsOf = async (name) => (await cluster.get(`/v1/firings?schedule=${name}`)).items;

/** Ends the next firing of a schedule, as a worker does, and returns its id. */
async function work(name, outcome, result) {
  const { lease, firing } = await waitFor(`a firing of ${name}`, async () => {
    const leases = await cluster.api("POST", `/v1/queues/${queueOf(name)}/lease`, { worker: "test", max: 1 });
    return leases[0];
  });
  await cluster.api("POST", `/v1/leases/${lease}/settle`, { outcome, ...result });
  return firing;
}

describe("holds", () => {
  before(async () => {
    cluster = await Cluster.start({ size: 1, startAt: clock });
  });
  after(() => cluster.stop());

  test("a double click runs a firing again once, and each page shows the re-run", LIMIT, async () => {
    await newDay();
    await create("twice/backup", { retry: { max_attempts: 1 } });
    await cluster.api("POST", "/v1/schedules/twice/backup/trigger", {});
    const failed = await work("twice/backup", "failed");
    await moveTo(11 + 21);
    await open("schedules/twice/backup", async (page) => {
      await find(page, "radio", "24h").check();
      await find(page, "region", "History").getByText("1 failed").waitFor();
      await page.goto("/#/schedules?namespace=twice&range=24h");
      await find(page, "img", /^Firings: 1 failed/).waitFor();

      await find(page, "button", "Run again: twice/backup").dblclick();
      await find(page, "link", "Running again").waitFor();
      await page.goto(`/#/firings/${failed}`);
      await find(page, "heading", "Details").waitFor();
      const link = await find(page, "link", "Running again").getAttribute("href");
      assert.equal(link, `#/firings/${await work("twice/backup", "failed")}`);
      assert.equal((await firingsOf("twice/backup")).length, 2);
      await find(page, "button", "Run again").waitFor();

      await page.goto("/#/dead-letters?namespace=twice");
      await page.getByLabel("Select all").check();
      await press(page, "Run again");
      await confirm(page, "Run again");
      await page.getByText("Running again: twice/backup").waitFor();
    });
  });

  test("each failing schedule runs once, and a bulk re-run warns of those that have recovered", LIMIT, async () => {
    await newDay();
    const results = { "db/down": ["failed", "failed"], "db/well": ["failed", "succeeded"], "other/down": ["failed"] };
    for (const [name, outcomes] of Object.entries(results)) {
      await create(name, { retry: { max_attempts: 1 } });
      for (const [place, outcome] of outcomes.entries()) {
        await cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
        const output = `try ${place + 1}: connection refused\nbye\n`;
        await work(name, outcome, { output, error: outcome === "failed" ? "exit code 2" : undefined });
        await moveTo((clock - today) / HOUR + 0.25);
      }
    }
    await open("dead-letters?namespace=db", async (page) => {
      const group = page.getByRole("listitem").filter({ hasText: "db/down" });
      await group.getByText("try 2: connection refused (exit code 2)").waitFor();
      await press(group, "Show the list");
      await group.getByText("try 1: connection refused (exit code 2)").waitFor();

      await page.getByLabel("Select db/down").check();
      await press(page, "Run again");
      await dialog(page).getByText("Run 2 dead letters again?").waitFor();
      assert.equal(await dialog(page).getByRole("alert").count(), 0);
      await confirm(page, "Cancel");
      await page.getByLabel("Select all").check();
      await press(page, "Run again");
      await dialog(page)
        .getByText(/^1 dead letter .* recovered.*: db\/well\. .*Run each failing schedule once/)
        .waitFor();
      await confirm(page, "Cancel");

      await press(page, "Run each failing schedule once");
      await dialog(page).getByText("again: db/down.").waitFor();
      await confirm(page, "Run once");
      await page.getByText("Running again: db/down").waitFor();
      const reruns = async (name) => (await firingsOf(name)).filter(({ kind }) => kind === "rerun").length;
      assert.deepEqual(await Promise.all(Object.keys(results).map(reruns)), [1, 0, 0]);

      await work("db/down", "succeeded");
      await press(page, "Run each failing schedule once");
      await message(page, "Nothing to run");
      await inspect(page, "failing-once");
    });
  });

  test("a blocked firing runs its upstream again, and asks before it runs without it", LIMIT, async () => {
    await newDay();
    await moveTo(24 + 1);
    await create("chain/load", nightly);
    await create("chain/marts", { after: ["load"] });
    await create("chain/report", { after: ["marts"] });
    await moveTo(24 + 2);
    await work("chain/load", "failed");
    await moveTo(48 + 1);
    const { id } = await waitFor("the end of the period", async () => (await firingsOf("chain/marts"))[0]);
    await open(`firings/${id}`, async (page) => {
      await page.getByText("chain/load has not succeeded in this period").waitFor();
      await find(page, "region", "Details")
        .getByText(/01:00:00 until .* 01:00:00/)
        .waitFor();
      await press(page, "Run chain/load again");
      await message(page, "Running chain/load again");
      await find(page, "heading", /^chain\/load/).waitFor();
      await page.goBack();
      await find(page, "link", "Upstream is running").waitFor();
      await work("chain/load", "failed");
      await find(page, "button", "Run chain/load again").waitFor();
      assert.deepEqual(await violations(page), []);

      await press(page, "Run anyway");
      await dialog(page).getByText("these can follow: chain/report").waitFor();
      await confirm(page, "Run anyway");
      await message(page, "Running chain/marts again");
      await work("chain/marts", "succeeded");

      await page.goto("/#/schedules/chain/marts");
      await press(page, "Edit");
      await field(page, "If an upstream runs several times in a period").selectOption("last");
      await confirm(page, "Save");
      await page.getByText("The last run of each upstream schedule").waitFor();
    });
  });

  test("a freeze needs a selection, shows its effect first, and marks the times that it holds", LIMIT, async () => {
    await newDay();
    await create("etl/load", { ...nightly, ...punctual });
    await create("etl/marts", { after: ["load"] });
    await create("etl/poll", {
      specs: [{ cron: "5-55/10 * * * *" }],
      target: { webhook: { url: `${receiver.url}/ok` } },
      ...punctual,
    });
    await create("web/noon", { specs: [{ cron: "0 12 * * *" }] });
    const input = (hours) => new Date(today + (hours + 1) * HOUR).toISOString().slice(0, 16);
    const freeze = async () => (await cluster.get("/v1/freezes")).items.find(({ name }) => name === "db");
    await open("settings/maintenance", async (page) => {
      await press(page, "New freeze");
      await field(page, "Name").fill("db");
      await press(dialog(page), "Save");
      await dialog(page).getByText("This field is required").waitFor();
      await find(page, "radio", "A namespace").check();
      await field(page, "Namespace").fill("elt");
      await dialog(page).getByText("No schedule matches").waitFor();
      await field(page, "Namespace").fill("etl");
      await dialog(page).getByLabel("From").fill(input(25));
      await dialog(page).getByLabel("Until").fill(input(29));
      const outcome = (...lines) =>
        waitFor(lines.join(" "), async () => {
          assert.deepEqual((await dialog(page).getByRole("status").innerText()).split(/\n+/), lines);
          return true;
        });
      await outcome(
        "Holds 3 schedules, 2 runs start late, 23 runs are skipped.",
        "Late, at the end: etl/load, etl/poll",
        "Skipped: etl/poll (23 runs)",
      );
      await find(page, "radio", "Use catch-up rule").check();
      await outcome("Holds 3 schedules, 25 runs are skipped.", "Skipped: etl/load, etl/poll (24 runs)");
      await find(page, "radio", "Run once at the end").check();
      assert.deepEqual(await violations(page), []);
      await confirm(page, "Save");

      const item = (name) => page.getByRole("listitem").filter({ has: page.locator("[data-row]", { hasText: name }) });
      const choices = [
        ["Run once at the end", { catch_up: true, run_once: true }, /^Runs late: freeze db until .* 06:00$/],
        ["Use catch-up rule", { catch_up: true }, /^Skipped: freeze db/],
        ["Skip them", { catch_up: false }, /^Skipped: freeze db/],
      ];
      const edit = async (choice) => {
        await page.goto("/#/settings/maintenance");
        await press(page, "Actions for db");
        await find(page, "menuitem", "Edit").click();
        if (choice) await find(page, "radio", choice).check();
        await confirm(page, "Save");
      };
      for (const [choice, stored, note] of choices) {
        await edit(choice);
        await edit();
        const { catch_up, run_once } = await freeze();
        assert.deepEqual([catch_up, run_once], [stored.catch_up, stored.run_once]);
        await page.goto("/#/upcoming?namespace=etl");
        await item("etl/load").getByText(note).waitFor();
        // The row begins hours before the freeze.
        await item("etl/poll")
          .getByText(/^Partly skipped: freeze db from .* 02:00 until .* 06:00$/)
          .waitFor();
        await find(page, "link", "etl/load").click();
        for (const name of ["Status", "Next runs"]) await find(page, "region", name).getByText(note).waitFor();
      }

      const skipped = /^Skipped: freeze db until .* 06:00$/;
      await page.keyboard.press("Control+k");
      await page.getByRole("combobox").fill("tonight");
      await page.keyboard.press("Enter");
      await item("web/noon").waitFor();
      await find(page, "radio", "Tonight").check();
      await page.getByText(/from 18:00 until .* 08:00/).waitFor();
      await item("etl/load").getByText(skipped).waitFor();
      await item("etl/marts").getByText("After etl/load").waitFor();
      assert.equal(await item("web/noon").count(), 0);
      await inspect(page, "upcoming-frozen");

      await page.setViewportSize({ width: 1440, height: 900 });
      await page.goto("/#/schedules?namespace=etl&range=7d");
      await find(page, "row", /load Skipped 03:00 .*Skipped: freeze db/).waitFor();
      await press(page, "Freeze etl");
      assert.equal(await field(page, "Namespace").inputValue(), "etl");
    });
  });

  test("a freeze states its ending, and a silence has none", LIMIT, () =>
    open("settings/maintenance", async (page) => {
      const cases = [
        ["freeze", undefined, [undefined, true]],
        ["freeze", "Skip them", [false, undefined]],
        ["silence", undefined, [undefined, undefined]],
      ];
      for (const [kind, choice, expected] of cases) {
        await press(page, `New ${kind}`);
        await field(page, "Name").fill("ending");
        await find(page, "radio", "All schedules").check();
        if (choice) await find(page, "radio", choice).check();
        const [request] = await Promise.all([
          page.waitForRequest((one) => one.method() === "PUT"),
          confirm(page, "Save"),
        ]);
        const { catch_up, run_once } = request.postDataJSON();
        assert.deepEqual([catch_up, run_once], expected);
        await cluster.api("DELETE", `/v1/${kind}s/ending`);
      }
    }),
  );

  test("a cluster that is held after a restore has a banner", LIMIT, () =>
    open("settings/maintenance", async (page) => {
      const restore = { name: "restore", state: "active", until: "2050-01-01T00:00:00Z", updated_by: "admin" };
      await page.route("**/v1/freezes?*", (route) => route.fulfill({ json: { items: [restore] } }));
      await page.reload();
      await message(page, /held after a restore .* campanile cluster release/);
    }),
  );

  test("problems of the cluster need attention, and a held restore is not shown as a freeze", LIMIT, async () => {
    await create("quiet/job");
    await open("schedules?namespace=quiet", async (page) => {
      await hideAdvisories(page);
      const allWell = page.getByText("Nothing needs attention");
      await allWell.waitFor();
      const restore = { name: "restore", state: "active", until: "2050-01-01T00:00:00Z", updated_by: "admin" };
      const problems = [
        { kind: "restore_held", node: null, detail: "no jobs start, because the cluster is held after a restore" },
        { kind: "secrets_key", node: null, detail: "no running node has the key of 2 secrets" },
        { kind: "notification_failed", node: null, id: "a", detail: "<b>Slack</b> fails: run `campanile notify test`" },
      ];
      const json = { ...(await cluster.get("/v1/cluster")), problems };
      const common = { state: "alerting", subject: "cluster", schedules: [], schedule_count: 0 };
      const items = problems.map(({ kind: reason, id, detail }) => ({
        ...common,
        id: reason,
        kind: id ? "channel" : "cluster",
        reason,
        detail,
      }));
      await page.route("**/v1/incidents*", (route) => route.fulfill({ json: { items, more: 0 } }));
      await page.route("**/v1/freezes?*", (route) => route.fulfill({ json: { items: [restore] } }));
      await page.route("**/v1/cluster?*", (route) => route.fulfill({ json }));
      await page.reload();
      await message(page, "held after a restore");
      await find(page, "link", "quiet/job").waitFor();
      await page.getByText("No running node has the key of 2 secrets").waitFor();
      await page.getByText("<b>Slack</b> fails: run campanile notify test").waitFor();
      await find(find(page, "region", "Needs attention"), "link", "Alerts").waitFor();
      // The banner and the incident.
      assert.deepEqual([await page.getByText(/restore/).count(), await allWell.count()], [2, 0]);
    });
  });
});
