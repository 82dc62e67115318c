/** What the dashboard shows while requests, nodes and the quorum fail, and that it recovers by itself. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, find, press, receiver, settle, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };
/** Failed requests and connections, which the browser reports. */
const allowed = /Failed to load resource|ERR_/;
/** Runs `use` after the nodes at these places were killed. Then it starts them again. */
async function without(places, use) {
  await Promise.all(places.map((place) => cluster.kill(place)));
  try {
    await use();
  } finally {
    await Promise.all(places.map((place) => cluster.startNode(place)));
  }
}

const badge = (page) => page.getByRole("banner").getByRole("link", { name: / up\b/ });

// These mostly wait for timers of the page.
describe("failed requests", { concurrency: true }, () => {
  test("an error shows its reason, and can be tried again", LIMIT, () =>
    withPage({ path: "settings", allowed }, async (page) => {
      const problem = { code: "internal", detail: "the disk of this node is full" };
      await page.route("**/v1/firings?*", (route) => route.fulfill({ status: 500, contentType: "application/problem+json", body: JSON.stringify(problem) }));
      await find(page, "link", "Firings").click();
      await page.getByRole("alert").getByText(problem.detail).waitFor();
      await Promise.all([page.waitForRequest("**/v1/firings?*"), press(page, "Try again")]);
      await page.unroute("**/v1/firings?*");
      await page.getByRole("table", { name: "Firings" }).waitFor();
    }),
  );

  test("data stays after a failed request, marked as out of date, and a button says why it is disabled", LIMIT, () =>
    withPage({ path: "backfills", allowed }, async (page, context) => {
      const [table, mark] = [page.getByRole("table", { name: "Backfills" }), page.getByText("This may be out of date")];
      await table.waitFor();
      await page.route("**/v1/backfills?*", (route) => route.fulfill({ status: 502 }));
      await mark.waitFor();
      assert.ok(await table.isVisible());
      await page.unroute("**/v1/backfills?*");
      await mark.waitFor({ state: "detached" });

      await context.setOffline(true);
      await page.getByTitle("Read-only: This node is not responding.").first().waitFor();
    }),
  );

  test("a lost stream shows how old the data is, until it works again", LIMIT, () =>
    withPage({ path: "settings", allowed }, async (page) => {
      await page.route("**/v1/ledger/stream?*", (route) => route.abort());
      await find(page, "link", "Firings").click();
      await page.getByText(/Live updates stopped \d+/).waitFor();
      await page.unroute("**/v1/ledger/stream?*");
      await page.getByText("Live updates stopped").waitFor({ state: "detached" });
    }),
  );
});

/** Kills the node at `place` while a job prints lines, and runs `use` meanwhile. No line may be lost, on that node or on another. */
async function withoutLosingOutput(context, place, use) {
  // The worker sends its output to the first endpoint, so the node that stores it is lost too.
  const endpoints = [0, 1, 2].flatMap((step) => ["--endpoint", cluster.nodes[(place + step) % 3].url]);
  const worker = cluster.run("counter", ["worker", "--name", "counter", "--queue", "counter", "--ephemeral", ...endpoints, "--token-file", "admin.token"]);
  context.after(() => worker.kill());
  const stop = join(cluster.folder, "stop-counting");
  const run = `i=0; until [ -e ${stop} ]; do i=$((i + 1)); echo "line $i"; sleep 0.1; done; echo end`;
  await cluster.api("PUT", "/v1/schedules/tests/counter", { specs: [], target: { command: { run, queue: "counter" } } });
  const { id } = await cluster.api("POST", "/v1/schedules/tests/counter/trigger", {});

  /** Returns the number of lines. Fails if one is missing or repeated. */
  const counted = async (page) => {
    const lines = (await page.locator("[data-line]").allTextContents()).filter((line) => line !== "end");
    assert.deepEqual(lines, lines.map((_, place) => `line ${place + 1}`));
    return lines.length;
  };
  const grows = async (page, least) => waitFor(`more than ${least} lines`, async () => (await counted(page)) > least, 60_000);
  const open = (node, use) => withPage({ path: `firings/${id}`, node, allowed }, use);
  await open(place, (lost) =>
    open((place + 1) % 3, async (other) => {
      for (const page of [lost, other]) await grows(page, 3);
      await other.getByLabel("Search the output").fill("line");
      const match = await other.locator("[data-line]:has(mark.current)").textContent();
      await without([place], async () => {
        const before = await counted(other);
        await Promise.all([use(), lost.getByText("This may be out of date").waitFor()]);
        assert.ok((await counted(lost)) > 3);
        await grows(other, before + 20);
      });
      await grows(lost, await counted(other));
      assert.equal(await other.locator("[data-line]:has(mark.current)").textContent(), match);
      writeFileSync(stop, "");
      for (const page of [lost, other]) {
        await find(page, "log", "Output").getByText("end", { exact: true }).waitFor();
        await page.getByText("Running, new lines").waitFor({ state: "detached" });
      }
      assert.equal(await counted(lost), await counted(other));
    }),
  );
}

test("a new leader continues, the page shows each run once, and live output loses no line", LIMIT, async (context) => {
  const schedule = "tests/every-second";
  await cluster.api("PUT", `/v1/schedules/${schedule}`, { specs: [{ every: "1s" }], target: { webhook: { url: `${receiver.url}/ok` } } });
  const old = await cluster.leader();
  const node = (old.place + 1) % 3;
  await withPage({ path: `firings?schedule=${encodeURIComponent(schedule)}`, node, allowed }, async (page) => {
    await badge(page).getByText("3 of 3 up").waitFor();
    const table = page.getByRole("table", { name: "Firings" });
    await table.getByRole("link", { name: "Succeeded" }).nth(4).waitFor();
    await withoutLosingOutput(context, old.place, async () => {
      const killedAt = Date.now();
      await badge(page).getByText("2 of 3 up").waitFor();
      const { leader } = await cluster.leader();
      assert.notEqual(leader, old.leader);
      await badge(page).getByText("2 of 3 up", { exact: true }).waitFor();

      const times = async () => (await table.locator("time").evaluateAll((all) => all.map((one) => Date.parse(one.dateTime)))).sort();
      await waitFor("runs after the failure", async () => (await times()).at(-1) > killedAt + 8_000);
      await press(page, "Pause");
      const shown = await times();
      assert.ok(shown[0] < killedAt, "the page shows runs from before the failure");
      assert.deepEqual(shown.map((at) => at - shown[0]), shown.map((_, second) => second * 1_000), "one run each second");
    });
  });
  await cluster.api("DELETE", `/v1/schedules/${schedule}`);
});

test("without a quorum the page is read-only, and names the missing nodes", LIMIT, () =>
  withPage({ path: "schedules/billing/send-receipts", allowed }, async (page) => {
    const run = find(page, "button", "Run now");
    await run.waitFor();
    await without([1, 2], async () => {
      await page.getByRole("alert").getByText(/^No jobs run 1 of 3 nodes is up: .* Missing: node \d, node \d\. The page is read-only\.$/).waitFor();
      await find(page.getByRole("banner"), "link", "No jobs run").waitFor();
      assert.match(await page.title(), /^No jobs run · /);
      assert.ok(await run.isDisabled());
      for (const name of ["Firings", "Schedules"]) {
        await find(page, "link", name).click();
        await page.getByRole("table", { name }).getByRole("link").first().waitFor();
      }
      await find(page, "link", "Workers").click();
      await settle(page);
      assert.equal(await page.getByText("query parameter").count(), 0);
      await find(page, "link", "Cluster").click();
      await page.getByText("An outage is in progress").waitFor();
      assert.doesNotMatch(await find(page, "table", "Nodes").innerText(), /In sync/);
      await find(page, "link", "Schedules").click();
    });
    await page.getByText("Read-only").waitFor({ state: "detached" });
    await waitFor("the page to be writable", () => find(page, "button", "New schedule").isEnabled());
  }),
);

test("a page keeps its data while its node is down, and shows the changes afterwards", LIMIT, () =>
  withPage({ path: "schedules/billing/send-receipts", allowed }, async (page) => {
    const words = page.getByText("Runs only when triggered").first();
    await words.waitFor();
    await without([0], async () => {
      await page.getByText("The page may be out of date").waitFor();
      assert.ok(await words.isVisible());
      await cluster.api("POST", "/v1/schedules/billing/send-receipts/pause", { note: "Changed meanwhile" }, { node: 1 });
    });
    await page.getByText("The page may be out of date").waitFor({ state: "detached" });
    await page.getByText("Changed meanwhile").waitFor();
  }),
);
