/** Workers that are paused, share a name, or refuse a job. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { inspect } from "./inspect.js";
import { cluster, confirm, find, press, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };

const entriesOf = async (worker) => (await cluster.get("/v1/workers")).items.filter(({ name }) => name === worker);
const pausedQueues = async (worker) => (await entriesOf(worker)).filter((it) => it.paused).map(({ queue }) => queue);
const lease = (queue, worker) => cluster.api("POST", `/v1/queues/${queue}/lease`, { worker, wait: "0s" });

async function trigger(name, queue) {
  await cluster.api("PUT", `/v1/schedules/${name}`, { specs: [], target: { command: { run: "true", queue } } });
  return cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
}

test("a worker is paused and resumed in each of its queues, and the audit log shows both", LIMIT, async (context) => {
  const worker = cluster.startWorker("repair-1", "--queue", "repair-a", "--queue", "repair-b", "--ephemeral");
  context.after(() => worker.kill());
  await waitFor("the worker", async () => (await entriesOf("repair-1")).length === 2);
  await withPage({ path: "workers" }, async (page) => {
    const [row, other] = ["a", "b"].map((queue) => find(page, "row", new RegExp(`^repair-1 .*repair-${queue} `)));
    await press(row, "Pause repair-1 in repair-a");
    await find(row, "cell", /^Paused by \S+ .*(ago|now)$/).waitFor();
    await other.getByText("Ready").waitFor();
    assert.deepEqual(await pausedQueues("repair-1"), ["repair-a"]);
    await press(other, "Pause repair-1 in repair-b");
    await waitFor("the pause in both queues", async () => (await pausedQueues("repair-1")).length === 2);

    const { id } = await trigger("repair/job", "repair-a");
    await find(page, "row", /^repair-a No worker/).waitFor();
    await find(page, "button", "Resume worker repair-1").waitFor();
    await inspect(page, "paused-worker");

    await press(page, "Resume worker repair-1");
    await waitFor("the resume in one queue", async () => String(await pausedQueues("repair-1")) === "repair-b");
    await press(other, "Resume repair-1 in repair-b");
    await other.getByText("Ready").waitFor();
    await row.getByText("Ready").waitFor();
    await waitFor("the firing", async () => (await cluster.get(`/v1/firings/${id}`)).state === "succeeded", 60_000);

    await page.goto("/#/audit");
    await page.getByLabel("Change", { exact: true }).selectOption("Pause a worker");
    await page.getByText("Resumed worker").first().waitFor({ state: "detached" });
    await page.getByText("Paused worker repair-a/repair-1").first().waitFor();
    await page.getByLabel("Change", { exact: true }).selectOption("Resume a worker");
    await page.getByText("Resumed worker repair-a/repair-1").first().waitFor();
  });
});

test("a team pauses its own worker, and a reader cannot", LIMIT, async () => {
  const create = async (name, scope) => {
    const { token } = await cluster.api("POST", "/v1/tokens", { name, scopes: [scope], namespaces: ["depot"] });
    await waitFor("the token to reach the node", () => cluster.get("/v1/whoami", { token }));
    return token;
  };
  const token = await create("depot-worker", "worker");
  await cluster.api("POST", "/v1/queues/depot/lease", { worker: "depot-1", wait: "0s" }, { token });
  await withPage({ path: "workers", token: await create("depot-reader", "read") }, async (page) => {
    await find(page, "button", "Pause depot-1", { disabled: true }).waitFor();
  });
  await withPage({ path: "workers", token: await create("depot-operator", "operate") }, async (page) => {
    await press(page, "Pause depot-1 in depot");
    await find(page, "row", /^depot-1 .*Paused by depot-operator/).waitFor();
    await press(page, "Resume depot-1 in depot");
    await find(page, "row", /^depot-1 .*Ready/).waitFor();
  });
});

test("a team sees the open queue that it uses, and is not offered the pause of a shared worker", LIMIT, async () => {
  await cluster.api("PUT", "/v1/schedules/yard/job", { specs: [], target: { command: { run: "true" } } });
  await cluster.api("PUT", "/v1/queues/yard-and-dock", { namespaces: ["yard", "dock"] });
  await lease("yard-and-dock", "shared-1");
  const { token } = await cluster.api("POST", "/v1/tokens", { name: "yard", scopes: ["write"], namespaces: ["yard"] });
  await waitFor("the token to reach the node", () => cluster.get("/v1/whoami", { token }));
  await withPage({ path: "workers", token }, async (page) => {
    await find(page, "row", /^default Open All .* –$/).waitFor();
    await find(page, "row", /^shared-1 /).waitFor();
    assert.equal(await page.getByText("worker-berlin").count(), 0);
    assert.equal(await page.getByRole("button", { name: /^(Pause|Resume|Forget|Actions for) / }).count(), 0);
  });
});

test("a permanent worker that has signed off is shown as stopped, and can be forgotten", LIMIT, async () => {
  await cluster.api("PUT", "/v1/queues/leavers", {});
  // The leader records a permanent worker only at its next poll of the nodes.
  const signOff = async () => {
    await cluster.api("POST", "/v1/queues/leavers/lease?permanent=true", { worker: "leaver", wait: "2s" });
    await cluster.api("DELETE", "/v1/queues/leavers/workers/leaver");
    return (await entriesOf("leaver"))[0]?.state === "stopped";
  };
  await waitFor("the worker to be stopped", signOff, 60_000);
  await withPage({ path: "workers" }, async (page) => {
    const row = find(page, "row", /^leaver /);
    await row.getByText("Stopped").waitFor();
    await press(row, "Forget leaver in leavers");
    await confirm(page, "Forget");
    await row.waitFor({ state: "detached" });
  });
});

test("two processes with one name get a warning", LIMIT, async (context) => {
  const clones = [1, 2].map(() => cluster.startWorker("clone", "--queue", "clones", "--ephemeral", "--ttl", "6s"));
  context.after(() => clones.map((worker) => worker.kill()));
  await waitFor("the shared name", async () => (await entriesOf("clone"))[0]?.shared_name, 90_000);
  await withPage({ path: "workers" }, async (page) => {
    await find(page, "row", /^clone .*Same name twice/).waitFor();
    assert.equal(await page.getByText("Same name twice").count(), 1);
    await inspect(page, "shared-name");
  });
});

test("an attempt that a worker has refused is not shown as a failure", LIMIT, async () => {
  const { id } = await trigger("repair/refused", "picky");
  const [first] = await lease("picky", "picky-1");
  await lease("picky", "picky-2");
  const refusal = { outcome: "failed", error: "user backup is not allowed", refused: true };
  await cluster.api("POST", `/v1/leases/${first.lease}/settle`, refusal);
  const second = await waitFor("the next lease", async () => (await lease("picky", "picky-2"))[0]);
  await cluster.api("POST", `/v1/leases/${second.lease}/settle`, { outcome: "succeeded" });
  await withPage({ path: `firings/${id}` }, async (page) => {
    await page.getByText("Timeline", { exact: true }).click();
    const step = page.getByRole("listitem").filter({ hasText: "Refused before anything ran" });
    await step.getByText(refusal.error).waitFor();
    assert.equal(await step.locator(".failed").count(), 0);
  });
});
