/** Firings that wait for a worker, workers that are away, pauses that last, and the namespaces of queues. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { inspect } from "./inspect.js";
import { cluster, confirm, dialog, find, press, settle, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };

/** Creates a command that runs only on request. No worker serves its queue. */
async function create(name, queue) {
  await cluster.api("PUT", `/v1/schedules/${name}`, { specs: [], target: { command: { run: "true", queue } } });
}

const trigger = (name) => cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
const stateOf = async ({ id }) => (await cluster.get(`/v1/firings/${id}`)).state;

test("a pause holds or cancels the firings that wait", LIMIT, async () => {
  await create("tests/hold", "hold");
  const firings = [await trigger("tests/hold"), await trigger("tests/hold")];
  await withPage({ path: "schedules/tests/hold" }, async (page) => {
    await press(page, "Pause");
    await dialog(page).getByText("2 firings are waiting to start").waitFor();
    await dialog(page).getByLabel("Hold until resumed").check();
    await confirm(page, "Pause");
    await page.getByText("2 firings are held").waitFor();
    assert.equal((await cluster.get("/v1/schedules/tests/hold")).status.held, 2);

    await press(page, "Resume");
    await confirm(page, "Resume");
    await press(page, "Pause");
    await dialog(page).getByLabel("Cancel them").check();
    await confirm(page, "Pause");
    assert.deepEqual(await Promise.all(firings.map(stateOf)), ["cancelled", "cancelled"]);
  });
});

test("the times in a pause count before it ends", LIMIT, async () => {
  const specs = [{ every: "1s" }];
  await cluster.api("PUT", "/v1/schedules/paused/tick", { specs, target: { command: { run: "true" } } });
  const { status } = await cluster.api("POST", "/v1/schedules/paused/tick/pause", {});
  const elapsed = () => Math.floor(Date.now() / 1_000) - Math.floor(Date.parse(status.watermark) / 1_000);
  await waitFor("three scheduled times", () => elapsed() > 3);
  const check = async (element) => {
    const shown = Number((await element.innerText()).match(/\d+/)[0]);
    assert.ok(shown >= 3 && shown <= elapsed(), `${shown} of ${elapsed()} times`);
  };
  await withPage({ path: "schedules?namespace=paused" }, async (page) => {
    const link = find(page, "link", /^\d+ skipped on purpose/);
    await check(link);
    await link.click();
    await find(page, "radio", /^Skipped on purpose [1-9]/, { checked: true }).waitFor();
    await check(find(page, "table", "Still paused").getByRole("cell").nth(1));
  });
});

test("a run that no worker took is missed, and can be run again", LIMIT, async () => {
  const specs = [{ at: new Date(Math.ceil(Date.now() / 1_000) * 1_000 + 3_000).toISOString() }];
  const target = { command: { run: "true", queue: "dead-host" } };
  const catchUp = { mode: "latest", window: "1s", in_queue: true };
  await cluster.api("PUT", "/v1/schedules/lost/dump", { specs, target, catch_up: catchUp });
  await waitFor("the missed run", async () => (await cluster.get("/v1/missed?namespace=lost")).missed === 1, 90_000);
  await withPage({ path: "schedules?namespace=lost" }, async (page) => {
    await page.evaluate(() => {
      const [start, stop, intervals] = [setInterval, clearInterval, new Map()];
      globalThis.pollsFast = () => [...intervals.values()].includes(3_000);
      globalThis.setInterval = (action, ms) => {
        const id = start(action, ms);
        intervals.set(id, ms);
        return id;
      };
      globalThis.clearInterval = (id) => intervals.delete(id) + stop(id);
    });
    const pollsFast = () => page.evaluate(() => globalThis.pollsFast());
    await find(page, "link", "1 missed").click();
    await page.getByText("No worker took the run").waitFor();
    await page.getByLabel("Select all").check();
    await press(page, "Run selected");
    await confirm(page, "Start 1 run");
    await page.getByText("A re-run is waiting to start.").waitFor();
    await waitFor("fast polling", pollsFast);
    await cluster.api("POST", "/v1/queues/dead-host/lease", { worker: "back", ttl: "10m", wait: "10s" });
    await page.getByText("Nothing was missed").waitFor();
    await waitFor("the end of fast polling", async () => !(await pollsFast()));
    await cluster.api("DELETE", "/v1/queues/dead-host/workers/back");
  });
  await cluster.api("DELETE", "/v1/schedules/lost/dump");
});

test("skipped times of a job for every worker are triggered, each once", LIMIT, async (context) => {
  const path = "/v1/schedules/fleet/clean";
  const target = { command: { run: "true", queue: "fleet", deliver: "every_worker" } };
  const missed = () => cluster.get("/v1/missed?namespace=fleet");
  await cluster.api("PUT", path, { specs: [{ every: "1s" }], target });
  await waitFor("two times without a worker", async () => (await missed()).missed >= 2, 60_000);
  await cluster.api("POST", `${path}/pause`, {});
  const workers = ["fleet-1", "fleet-2"].map((name) => cluster.startWorker(name, "--queue", "fleet", "--ephemeral"));
  context.after(() => workers.map((worker) => worker.kill()));
  const firings = async () => (await cluster.get(`${path}/firings?limit=1000`)).items;
  await waitFor("both workers", async () => {
    const { scheduled_at: at } = await trigger("fleet/clean").catch(() => ({}));
    return (await firings()).filter((firing) => firing.scheduled_at === at).length === 2;
  });
  const { missed: count, items } = await missed();
  const runs = async () =>
    (await firings()).filter((it) => !it.skipped && Date.parse(it.scheduled_at) <= Date.parse(items[0].to));
  await withPage({ path: "missed?namespace=fleet" }, async (page) => {
    await page.getByLabel("Select all").check();
    await press(page, "Run selected");
    await confirm(page, `Start ${count} runs`);
    const succeeded = async () => (await runs()).filter(({ state }) => state === "succeeded").length;
    await waitFor("the runs", async () => (await succeeded()) >= 2 * count);
    await page.getByText("Nothing was missed").waitFor();
    assert.equal((await runs()).length, 2 * count);
  });
  await cluster.api("DELETE", path);
});

test("a schedule shows its queue, its running firing and the attempts that it really gets", LIMIT, async () => {
  const target = { command: { run: "true", queue: "db-7" } };
  await cluster.api("PUT", "/v1/schedules/single/pay", { specs: [], target, delivery: "at_most_once" });
  const { id } = await trigger("single/pay");
  await cluster.api("POST", "/v1/queues/db-7/lease", { worker: "db-7", ttl: "10m" });
  await withPage({ path: "schedules?namespace=single" }, async (page) => {
    const table = page.getByRole("table", { name: "Schedules" });
    await table.getByText("db-7").waitFor();
    await table.getByText("Last results: 1 running").waitFor({ state: "attached" });
    await find(table, "link", "single/pay").click();
    await page.getByText("One attempt").waitFor({ state: "attached" });
  });
  await cluster.api("POST", `/v1/firings/${id}/cancel`, {});
});

test("a worker that is away is forgotten", LIMIT, async () => {
  const worker = async () => (await cluster.get("/v1/workers")).items.find(({ name }) => name === "worker-gpu-1");
  await waitFor("the worker to be away", async () => (await worker()).state === "away", 90_000);
  await withPage({ path: "queues" }, async (page) => {
    const row = find(page, "row", "worker-gpu-1");
    await row.getByText("Away").waitFor();
    await find(page, "row", /^gpu No worker/).waitFor();
    await press(row, "Forget worker-gpu-1 in gpu");
    await confirm(page, "Forget");
    await row.waitFor({ state: "detached" });
    assert.equal(await worker(), undefined);
  });
});

test("a queue without a worker offers a token and a command, and that command runs its firing", LIMIT, async () => {
  await create("tests/unserved", "a-new-queue");
  const firing = await trigger("tests/unserved");
  await withPage({ path: "workers" }, async (page) => {
    const notice = page.getByText("No worker takes the firings of queue a-new-queue. 1 firing is waiting.");
    await notice.waitFor();
    await press(page, "Add a worker for a-new-queue");
    await dialog(page)
      .getByText(
        /^\(umask 077; token=\$\(campanile token create a-new-queue-worker \\\s+--scope worker:a-new-queue\) && /,
      )
      .waitFor();
    await inspect(page, "add-worker");
    await press(page, "Create a worker token");
    await press(dialog(page), "Create");
    const shown = page.getByRole("dialog", { name: "Token a-new-queue-worker" });
    writeFileSync(join(cluster.folder, "worker.token"), await shown.getByText(/^cmp_/).innerText(), { mode: 0o600 });
    const [program, ...args] = (await shown.locator("pre").innerText()).split(/[\s\\]+/);
    assert.equal(program, "campanile");
    assert.deepEqual(args.filter((word) => word.startsWith("http")).sort(), cluster.nodes.map(({ url }) => url).sort());
    const token = (await cluster.get("/v1/tokens")).items.find(({ name }) => name === "a-new-queue-worker");
    assert.deepEqual([token.scopes, token.expires_at ?? null], [["worker:a-new-queue"], null]);
    await confirm(page, "Close");

    const worker = cluster.run("new-worker", [...args, "--name", "new-worker", "--ephemeral"]);
    await waitFor("the firing to succeed", async () => (await stateOf(firing)) === "succeeded", 60_000);
    await notice.waitFor({ state: "detached" });
    worker.kill();
  });
});

test("the limit per concurrency key is shown only for a queue that has raised it", LIMIT, async () => {
  await cluster.api("PUT", "/v1/queues/keyed", { max_in_flight_per_key: 3 });
  await withPage({ path: "workers" }, async (page) => {
    await find(page, "row", /^keyed .* up to 3 per concurrency key/).waitFor();
    await find(page, "row", /^media /).waitFor();
    assert.equal(await page.getByText(/concurrency key/i).count(), 1);
  });
  await cluster.api("DELETE", "/v1/queues/keyed");
});

test("a team gets a queue and a worker token, and sees its queue", LIMIT, async () => {
  await create("lab/measure", "lab");
  await cluster.api("PUT", "/v1/queues/lab", {});
  await cluster.api("PUT", "/v1/queues/finance", { namespaces: ["billing"] });
  await withPage({ path: "queues" }, async (page) => {
    await press(page, "Actions for lab");
    await find(page, "menuitem", "Edit limits").click();
    await dialog(page).getByLabel("Namespaces").fill("lab, ml");
    await confirm(page, "Save");
    assert.deepEqual((await cluster.get("/v1/queues/lab")).namespaces, ["lab", "ml"]);

    await page.goto("/#/settings/tokens");
    await press(page, "New token");
    await dialog(page).getByLabel("Name", { exact: true }).fill("lab-worker");
    await press(dialog(page), "Create");
    await dialog(page).getByText("Select at least one scope").waitFor();
    await find(dialog(page), "checkbox", /^worker/).check();
    await dialog(page).getByLabel("Namespaces").fill("lab");
    await press(dialog(page), "Create");
    await page.getByText("Copy the value now").waitFor();
    await dialog(page)
      .getByText(/^campanile worker \\\s+--endpoint .*--token-file worker\.token$/s)
      .waitFor();
    const { scopes, namespaces } = (await cluster.get("/v1/tokens")).items.find(({ name }) => name === "lab-worker");
    assert.deepEqual([scopes, namespaces], [["worker"], ["lab"]]);
  });

  const { token } = await cluster.api("POST", "/v1/tokens", { name: "lab", scopes: ["write"], namespaces: ["lab"] });
  await withPage({ token }, async (page) => {
    await find(page, "link", "Workers").click();
    await find(page, "row", /^lab /).waitFor();
    await settle(page);
    assert.equal(await page.getByText("finance").count(), 0);
  });
});

test("the editor and a copy keep the fields that the user has not changed", LIMIT, async () => {
  const command = { run: "true", max_memory: "512MiB", max_cpu_time: "5m" };
  const catchUp = { mode: "latest", window: "1h", in_queue: true };
  await cluster.api("PUT", "/v1/schedules/tests/limits", { specs: [], target: { command }, catch_up: catchUp });
  const permissions = ["clipboard-read", "clipboard-write"];
  await withPage({ path: "schedules/tests/limits", permissions }, async (page) => {
    await page.getByText("512MiB").first().waitFor();
    await press(page, "Edit");
    await dialog(page).getByLabel("Command line").fill("echo changed");
    await confirm(page, "Save");
    const { target, catch_up: saved } = await cluster.get("/v1/schedules/tests/limits");
    const { run, max_memory, max_cpu_time } = target.command;
    assert.deepEqual([{ run, max_memory, max_cpu_time }, saved], [{ ...command, run: "echo changed" }, catchUp]);

    await press(page, "More actions");
    await find(page, "menuitem", "Copy as YAML").click();
    await page.getByText("Copied").waitFor();
    const yaml = await page.evaluate(() => navigator.clipboard.readText());
    for (const line of ['max_memory: "512MiB"', 'max_cpu_time: "5m"', "in_queue: true"])
      assert.ok(yaml.includes(line), yaml);

    await press(page, "More actions");
    await find(page, "menuitem", "Copy as CLI").click();
    const apply = `campanile schedule apply -f - <<'END'\n${yaml}\nEND`;
    await waitFor(apply, async () => (await page.evaluate(() => navigator.clipboard.readText())) === apply);
  });
});

test("an edit and a copy keep the digits of a payload, and an empty one", LIMIT, async () => {
  const permissions = ["clipboard-read", "clipboard-write"];
  for (const [payload, yaml] of [
    ['{"id":1234567890123456789,"prices":[10.0]}', "payload:\n  id: 1234567890123456789\n  prices:\n    - 10.0"],
    ["{}", "payload: {}"],
  ]) {
    const [path, target] = ["/v1/schedules/tests/digits", '{"command":{"run":"true"}}'];
    await cluster.api("PUT", path, `{"specs":[],"target":${target},"payload":${payload}}`);
    await withPage({ path: "schedules/tests/digits", permissions }, async (page, context) => {
      await press(page, "Edit");
      await dialog(page).getByLabel("Command line").fill("echo changed");
      await confirm(page, "Save");
      const saved = await (await context.request.get(path)).text();
      assert.ok(saved.includes(`"payload":${payload}`) && saved.includes("echo changed"), saved);
      for (const [action, expected] of Object.entries({ "Copy as YAML": yaml, "Copy as curl": payload })) {
        await press(page, "More actions");
        await find(page, "menuitem", action).click();
        const copied = () => page.evaluate(() => navigator.clipboard.readText());
        await waitFor(expected, async () => (await copied()).includes(expected));
      }
    });
  }
});

test("a new webhook gets a retry rule that outlasts a deployment", LIMIT, async () => {
  await withPage({}, async (page) => {
    await press(page, "New schedule");
    await dialog(page).getByLabel("Name", { exact: true }).fill("tests/lasting");
    await dialog(page).getByText("Webhook", { exact: true }).click();
    await dialog(page).getByLabel("URL", { exact: true }).fill("http://127.0.0.1:1/");
    await confirm(page, "Create");
    const { max_attempts, max } = (await cluster.get("/v1/schedules/tests/lasting")).retry;
    assert.deepEqual([max_attempts, max], [20, "10m"]);
  });
});
