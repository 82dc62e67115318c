/** The health of schedules, and that only fresh data of a working cluster is green. These tests have a node of their own. */

import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Cluster, waitFor } from "./cluster.js";
import { inspect } from "./inspect.js";
import { confirm, find, hideAdvisories, PLAIN_HOST, press, receiver, rowsOf, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };
const allowed = /Failed to load resource|ERR_/;
let cluster;

const open = (path, use, options) => withPage({ url: cluster.nodes[0].url, path, ...options }, use);
const queueOf = (name) => name.replace("/", "-");
const create = (name, fields) =>
  cluster.api("PUT", `/v1/schedules/${name}`, {
    specs: [],
    target: { command: { run: "true", queue: queueOf(name) } },
    ...fields,
  });
const trigger = (name, body = {}) => cluster.api("POST", `/v1/schedules/${name}/trigger`, body);
const settle = ({ lease }, result) => cluster.api("POST", `/v1/leases/${lease}/settle`, result);

/** Starts the next firing of a schedule, as a worker does. */
const lease = (name) =>
  waitFor(`a firing of ${name}`, async () => {
    const leases = await cluster.api("POST", `/v1/queues/${queueOf(name)}/lease`, {
      worker: "test",
      max: 1,
      ttl: "10m",
    });
    return leases[0];
  });

async function print({ lease }, offset, body) {
  const headers = { Authorization: `Bearer ${cluster.token}`, "Content-Type": "application/octet-stream" };
  const response = await fetch(`${cluster.nodes[0].url}/v1/leases/${lease}/output?offset=${offset}`, {
    method: "PUT",
    headers,
    body,
  });
  assert.ok(response.ok, await response.text());
}

const attention = (page) => find(page, "region", "Needs attention");
const allWell = (page) => page.getByText("Nothing needs attention");
const title = (page, pattern) => waitFor(`the title ${pattern}`, async () => pattern.test(await page.title()), 40_000);

const hasGreen = (page) =>
  page.evaluate(() =>
    [...document.querySelectorAll("body *")].some((element) => {
      const [red, green, blue] = getComputedStyle(element)
        .color.match(/[\d.]+/g)
        .map(Number);
      return green > Math.max(red, blue) + 20;
    }),
  );

/** Waits until the first line and the title begin with a text. Nothing may be green then. */
async function alarm(page, text) {
  await page.getByRole("alert").getByText(text).first().waitFor();
  await title(page, text);
  assert.deepEqual([await allWell(page).count(), await hasGreen(page)], [0, false]);
}

describe("health", () => {
  let hanging;
  before(async () => {
    // Due work is unhealthy after 6 seconds.
    cluster = await Cluster.start({ size: 1, variables: { CAMPANILE_TEST_NOTIFY_SPEEDUP: "10" } });
    await create("well/idle");
    await create("hang/stuck", { specs: [{ every: "1s" }], overlap: "skip" });
    await create("hang/slow", { expect_duration: "1s" });
    await create("hang/retrying", {
      retry: { max_attempts: 100, initial: "1s", max: "10s" },
      target: { webhook: { url: `${receiver.url}/fails` } },
    });
    await trigger("hang/slow");
    await trigger("hang/retrying");
    hanging = await lease("hang/stuck");
    await lease("hang/slow");
  });
  after(() => cluster.stop());

  test("a schedule without a worker needs attention, and says why until a worker starts", LIMIT, async () => {
    await create("render/audio");
    await create("render/video");
    await open("schedules?namespace=render", async (page, context) => {
      await hideAdvisories(page);
      await allWell(page).waitFor();
      const { id } = await trigger("render/video");
      const sentence = /^No worker for queue render-video$/;
      await attention(page).getByText(sentence).waitFor();
      assert.equal(await allWell(page).count(), 0);
      await find(page, "radio", "Unhealthy 1").check();
      await waitFor("the filter", async () => (await rowsOf(page).count()) === 1);
      await find(page, "row", "render/video").getByText(sentence).waitFor();

      const other = await context.newPage();
      await other.goto("/#/schedules/render/video");
      await other.getByText(sentence).waitFor();
      assert.equal(await other.getByText("Started late by").count(), 0);
      await other.goto(`/#/firings/${id}`);
      await other.getByText("Not started for").waitFor();
      await other.getByText(/^Waiting \d[\d.]* \w+, no worker .*queue "render-video"$/).waitFor();
      assert.equal(await other.getByText("Started late by").count(), 0);

      cluster.startWorker("worker-render", "--queue", "render-video");
      await other.getByText("Started late by").waitFor();
      await find(other, "region", "Summary").locator(".status-text.late", { hasText: "Succeeded" }).waitFor();
      await page.getByText(sentence).waitFor({ state: "detached" });
      await find(page, "radio", "All").check();
      await allWell(page).waitFor();
    });
  });

  test("a run that hangs, is slow or is tried without end is unhealthy in every place", LIMIT, () =>
    open("schedules", async (page) => {
      const details = {
        Stuck: /^A run has not ended/,
        Slow: /^A run has taken more/,
        Retrying: /^A run has failed \d+ times/,
      };
      for (const [reason, detail] of Object.entries(details)) {
        await attention(page).getByText(detail).waitFor();
        const row = find(page, "row", `hang/${reason.toLowerCase()}`);
        await find(row, "img", "Unhealthy").waitFor();
        await row.getByText(reason, { exact: true }).waitFor();
      }
      await find(page, "rowheader", /^hang .*3 unhealthy/).waitFor();
      await title(page, /^3 unhealthy · Schedules/);

      await cluster.api("POST", "/v1/queues/hang-slow/pause", {});
      await find(find(page, "row", "hang/slow"), "img", "Held").waitFor();
      await find(page, "radio", "Held 1").waitFor();
      await title(page, /^2 unhealthy/);

      await find(page, "link", "hang/stuck").click();
      await find(page, "region", "Status").getByText("Unhealthy").waitFor();
      await find(page, "link", "Show the firing").click();
      await page.waitForURL(new RegExp(`${hanging.firing}$`));
    }),
  );

  test("a reason of a later release is unhealthy, with its detail", LIMIT, () =>
    open("settings", async (page) => {
      const schedule = await cluster.get("/v1/schedules/well/idle");
      schedule.status.health = { state: "unhealthy", reason: "no_licence", detail: "it ended at 2026-01-05T10:00:00Z" };
      await page.route("**/v1/schedules?*", (route) => route.fulfill({ json: { items: [schedule] } }));
      const about = { kind: "schedule", subject: "well/idle", schedules: ["well/idle"], schedule_count: 1 };
      const items = [{ ...schedule.status.health, ...about, id: "1", state: "pending" }];
      await page.route("**/v1/incidents*", (route) => route.fulfill({ json: { items, more: 0 } }));
      await find(page, "link", "Schedules").click();
      await attention(page)
        .getByText(/^It ended at Mon 5 Jan.* 11:00:00/)
        .waitFor();
      await find(page, "row", /^Unhealthy .*No licence/).waitFor();
    }),
  );

  test("a failure and what it blocks are one row with its error, and a re-run is a success", LIMIT, async () => {
    await create("chain/load");
    await create("chain/marts", { after: ["load"] });
    await create("chain/a-report", { after: ["marts"] });
    const { scheduled_at: at } = await trigger("chain/load");
    const output = "No space left on device\n3 copied, 0 failed\ndone in 41s\n";
    await settle(await lease("chain/load"), { outcome: "failed", error: "exit code 1", output });
    await open("schedules?namespace=chain", async (page) => {
      await hideAdvisories(page);
      await attention(page).getByText("chain/load failed, and blocks 2").waitFor();
      await find(page, "link", "No space left on device (exit code 1)", { exact: true }).waitFor();
      assert.equal(await attention(page).getByRole("listitem").count(), 1);
      assert.doesNotMatch(await page.getByRole("main").innerText(), /done in 41s|\dT\d\d:/);
      await inspect(page, "held-up");
      await page.setViewportSize({ width: 1440, height: 900 });

      await waitFor("the age at which a first run is late", () => Date.now() > Date.parse(at) + 6_000);
      await press(page, "Run again: chain/load");
      for (const name of ["load", "marts", "a-report"])
        await settle(await lease(`chain/${name}`), { outcome: "succeeded" });
      await allWell(page).waitFor();
      await find(find(page, "row", "chain/load"), "link", "Succeeded").waitFor();
      await page.goto("/#/schedules/chain/load");
      await find(find(page, "region", "Status"), "link", "Succeeded").waitFor();
    });
  });

  test("a shared error is one row that hides no other failure, and is dismissed as a whole", LIMIT, async () => {
    const description = "Runbook: <b>restart</b> db2";
    for (const name of ["other", "a", "b", "c", "d", "e", "f"]) {
      await create(`outage/${name}`, { description });
      await trigger(`outage/${name}`);
      const output = name === "other" ? "error: no such file\n" : "error: db2 is down\n";
      await settle(await lease(`outage/${name}`), { outcome: "failed", error: "exit code 1", output });
    }
    await open("schedules?namespace=outage", async (page) => {
      const rows = attention(page).getByRole("listitem");
      const shared = rows.filter({ hasText: "6 schedules" });
      for (const text of ["db2 is down", "and 3 more", description]) await shared.getByText(text).waitFor();
      await find(shared, "link", "Open").waitFor();
      assert.equal(await rows.count(), 2);
      await inspect(page, "shared-error");

      await page.setViewportSize({ width: 390, height: 844 });
      await press(page, "Dismiss: 6 schedules");
      await confirm(page, "Dismiss");
      await shared.waitFor({ state: "detached" });
      await rows.getByText("no such file").waitFor();

      await page.setViewportSize({ width: 1440, height: 900 });
      await page.goto("/#/audit");
      await page.getByLabel("Change", { exact: true }).selectOption("Dismiss an incident");
      const changes = find(page, "table", "Changes").getByRole("row");
      await waitFor("the heading and one change", async () => (await changes.count()) === 2);
    });
  });

  test("a failure is dismissed with an audit entry, and the next one needs attention again", LIMIT, async () => {
    await create("manual/export");
    const run = async (result) => {
      await trigger("manual/export");
      await settle(await lease("manual/export"), result);
    };
    const fail = (line) => run({ outcome: "failed", error: "exit code 2", output: `${line}\nbye\n` });
    await run({ outcome: "succeeded", output: "error: retrying\nexported 12 rows\n" });
    await fail("psql: error: <db1> refused");
    await open("schedules?namespace=manual", async (page) => {
      await hideAdvisories(page);
      await attention(page).getByText("psql: error: <db1> refused (exit code 2)").waitFor();
      await press(page, "Dismiss: manual/export");
      await confirm(page, "Dismiss");
      await allWell(page).waitFor();
      assert.equal((await cluster.get("/v1/dead_letters?namespace=manual")).items.length, 1);

      await fail("disk quota exceeded");
      await attention(page).getByText("disk quota exceeded (exit code 2)").waitFor();
      await find(page, "link", "manual/export").click();
      for (const result of ["exported 12 rows", "disk quota exceeded (exit code 2)"])
        await find(page, "table", "Firings").getByText(result).waitFor();
      await press(page, "Dismiss");
      await confirm(page, "Dismiss");
      await find(page, "region", "Status").getByText("Healthy", { exact: true }).waitFor();

      await page.goto("/#/audit?schedule=manual%2Fexport");
      await page.getByLabel("Change", { exact: true }).selectOption("Dismiss a failure");
      const rows = find(page, "table", "Changes").getByRole("row");
      await waitFor("the heading and one change", async () => (await rows.count()) === 2);
      await rows.last().getByText("Dismissed the failure of manual/export").waitFor();
    });
  });

  test("ten tabs follow running firings over plain HTTP, also after the first one closes", LIMIT, async () => {
    await create("tabs/job", { overlap: "allow" });
    await trigger("tabs/job");
    await trigger("tabs/job");
    const leases = [await lease("tabs/job"), await lease("tabs/job")];
    for (const one of leases) await print(one, 0, "step 1\n");
    const options = {
      url: cluster.nodes[0].url.replace("127.0.0.1", PLAIN_HOST),
      token: "",
      allowed: /401|Cross-Origin-Opener-Policy/,
      viewport: { width: 500, height: 400 },
    };
    const shows = (tab, text) => find(tab, "region", "Summary").getByText(text).waitFor();
    await open(
      `firings/${leases[0].firing}`,
      async (first, context) => {
        assert.equal(await first.evaluate(() => isSecureContext), false);
        await first.getByLabel("Token").fill(cluster.token);
        await press(first, "Sign in");
        await shows(first, "Running");
        const tabs = [[first], []];
        for (let place = 1; place < 10; place++) {
          const tab = await context.newPage();
          await tab.goto(`/#/firings/${leases[place % 2].firing}`);
          await tab.getByText("Running, new lines appear here").waitFor();
          tabs[place % 2].push(tab);
        }
        for (const [place, one] of leases.entries()) {
          await print(one, 7, "step 2\n");
          for (const tab of tabs[place]) await tab.getByText("step 2").waitFor();
          await settle(one, { outcome: "failed", error: "killed by signal 9", output: "out of memory\nstep 2\n" });
          for (const tab of tabs[place])
            await shows(tab, /^out of memory \(killed by signal 9, which often means that it ran out of memory\)$/);
          await first.close();
        }
      },
      options,
    );
  });

  test("nothing is green while the node is stopped", LIMIT, () =>
    open(
      "schedules?namespace=well",
      async (page) => {
        await hideAdvisories(page);
        await allWell(page).waitFor();
        await waitFor("green", () => hasGreen(page));
        cluster.nodes[0].process.kill("SIGSTOP");
        try {
          await alarm(page, /^No response for \d\d s/);
          await find(page.getByRole("banner"), "link", "No response").waitFor();
        } finally {
          cluster.nodes[0].process.kill("SIGCONT");
        }
        await allWell(page).waitFor();
        await find(page, "link", "1 of 1 up").waitFor();
      },
      { allowed },
    ),
  );

  test("nothing is green while the disks are low, also for a user of one namespace", LIMIT, async () => {
    const { token } = await cluster.api("POST", "/v1/tokens", { name: "well", scopes: ["read"], namespaces: ["well"] });
    await cluster.kill(0);
    appendFileSync(join(cluster.folder, "node-1.toml"), '[watchdog]\nmin_free_disk = "1000000GiB"\n');
    await cluster.startNode(0, "/readyz?for=clients");
    const check = (text) => async (page) => {
      await rowsOf(page).first().waitFor();
      await page.getByRole("alert").getByText(/disk/).first().waitFor();
      await alarm(page, text);
    };
    await open("schedules?namespace=well", async (page) => {
      await check(/^No jobs run/)(page);
      await find(page.getByRole("banner"), "link", "No jobs run").waitFor();
      await inspect(page, "no-jobs-run");
    });
    await open("schedules", check(/^Jobs may not run/), { token, allowed });
  });
});
