/** The page of an incident, from the link on the pager to the repair. These tests have a node of their own. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, waitFor } from "./cluster.js";
import { inspect, violations } from "./inspect.js";
import { startReceiver } from "./samples.js";
import { confirm, dialog, find, press, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };
const SIZES = { desktop: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } };
const RUNBOOK = "Runbook: <b>restart</b> the database\nhttps://wiki.example.com/db";
/** An incident that has ended is not found, and a visitor is not signed in at first. */
const allowed = /404 .*\/v1\/(incidents\/|dead_letters)|401/;
let cluster;
let pagerDuty;
const events = () => pagerDuty.calls.map(({ body }) => JSON.parse(body));

const open = (path, use, options) => withPage({ url: cluster.nodes[0].url, path, allowed, ...options }, use);
const queueOf = (name) => name.replace("/", "-");
const ended = (page) => find(page, "heading", "This incident has ended");
const deadLetters = async (namespace) =>
  (await cluster.get(`/v1/dead_letters?namespace=${namespace}`)).items.map(({ schedule }) => schedule);

/** Runs the next firing of a schedule, as a worker does. It fails if there is an `error`. */
async function work(name, error, worker = "test") {
  const take = () => cluster.api("POST", `/v1/queues/${queueOf(name)}/lease`, { worker, max: 1, ttl: "10m" });
  const { lease } = await waitFor(`a firing of ${name}`, async () => (await take())[0]);
  const failure = { outcome: "failed", error: "exit code 1", output: `error: ${error}\n` };
  await cluster.api("POST", `/v1/leases/${lease}/settle`, error ? failure : { outcome: "succeeded" });
}

async function run(name, error, worker) {
  const target = { command: { run: "true", queue: queueOf(name) } };
  await cluster.api("PUT", `/v1/schedules/${name}`, { specs: [], target, description: RUNBOOK });
  await cluster.api("POST", `/v1/schedules/${name}/trigger`, {});
  await work(name, error, worker);
}

describe("incidents", () => {
  before(async () => {
    pagerDuty = await startReceiver((_, response) => response.writeHead(202).end("{}"));
    const sections = `[pagerduty]
url = "${pagerDuty.url}"
[[notify]]
pagerduty = "${"a".repeat(32)}"
`;
    cluster = await Cluster.start({ size: 1, sections, variables: { CAMPANILE_TEST_NOTIFY_SPEEDUP: "10" } });
  });
  after(() => cluster?.stop());

  for (const [size, viewport] of Object.entries(SIZES)) {
    test(`the link on the pager survives sign-in, and repairs only its incident (${size})`, LIMIT, async () => {
      const own = ["orders", "invoices", "stock"].map((name) => `${size}/${name}`);
      const other = `${size}/mail`;
      const error = `the ${size} database is down`;
      for (const name of own) await run(name, error);
      await run(other, `no ${size} template`);
      const { links, dedup_key: key } = await waitFor("the trigger", () =>
        events().find(({ payload }) => JSON.stringify(payload ?? "").includes(error)),
      );
      const repair = async (page) => {
        await page.goto("about:blank");
        await page.goto(links[0].href);
        await page.getByLabel("Token").fill(cluster.token);
        await press(page, "Sign in");
        await find(page, "heading", "Incident: 3 schedules").waitFor();
        const summary = find(page, "region", "What is wrong");
        for (const text of [error, "<b>restart</b>"]) await summary.getByText(text).first().waitFor();
        for (const name of [...own, "Latest output"]) await find(summary, "link", name).waitFor();
        assert.equal(await find(page, "table", "Dead letters").locator("tbody tr").count(), 3);
        assert.equal(await page.getByText(other).count(), 0);
        await inspect(page, "incident");
        await page.setViewportSize(viewport);
        await page.emulateMedia({ colorScheme: "light" });

        await press(page, "Run each failing schedule once");
        for (const name of own) await dialog(page).getByText(name).waitFor();
        assert.doesNotMatch(await dialog(page).innerText(), /mail|namespace/);
        assert.deepEqual(await violations(page), []);
        await confirm(page, "Run once");
        for (const name of own) await work(name);
        await ended(page).waitFor();
        assert.equal(await page.getByRole("main").getByRole("alert").count(), 0);
        await inspect(page, "incident-ended");

        for (const name of [...own, other]) {
          const { items } = await cluster.get(`/v1/firings?schedule=${name}`);
          assert.equal(items.length, name === other ? 1 : 2, name);
        }
        assert.deepEqual(await deadLetters(size), [other]);
        await waitFor("the resolve", () =>
          events().some((it) => it.event_action === "resolve" && it.dedup_key === key),
        );
        await find(page, "link", "See what needs attention now").click();
        await find(page, "link", `Details: ${other}`).waitFor();
      };
      await open("", repair, { token: "", viewport });
    });
  }

  test("an incident of two namespaces says so, and is discarded in one and dismissed in the other", LIMIT, async () => {
    for (const name of ["red/job", "blue/job"]) await run(name, "the proxy is down");
    await run("red/other", "no such file");
    await open("schedules", async (page) => {
      await find(page, "link", "2 schedules", { exact: true }).click();
      await find(page, "heading", "Incident: 2 schedules").waitFor();
      for (const action of ["Run each failing schedule once", "Discard all", "Dismiss: 2 schedules"]) {
        await press(page, action);
        await dialog(page).getByText("This affects 2 namespaces: blue, red.").waitFor();
        await confirm(page, "Cancel");
      }
      await find(page, "link", "red", { exact: true }).click();
      await find(page, "heading", "Incident: red/job").waitFor();
      await press(page, "Discard all");
      await confirm(page, "Discard");
      assert.deepEqual([await deadLetters("red"), await deadLetters("blue")], [["red/other"], ["blue/job"]]);
      await ended(page).waitFor();
      await find(page, "link", "Show the whole incident").click();
      await find(page, "heading", "Incident: blue/job").waitFor();
      await press(page, "Dismiss: blue/job");
      await confirm(page, "Dismiss");
      await ended(page).waitFor();
      assert.deepEqual(await deadLetters("blue"), ["blue/job"]);
    });
  });

  test("a worker on which alone a job fails is paused from the incident, only in its queue", LIMIT, async () => {
    for (const worker of ["bad", "bad", "good", "bad"])
      await run("render/video", worker === "bad" && "no GPU found", worker);
    await waitFor("the verdict", async () => (await cluster.get("/v1/workers?failing=true")).items.length > 0);
    await cluster.api("POST", "/v1/queues/another-team/lease", { worker: "bad", wait: "0s" });
    await open("schedules?namespace=render", async (page) => {
      await find(page, "link", "Details: render/video").click();
      await press(page, "Pause bad in render-video");
      await find(page, "button", "Resume bad").waitFor();
      const { items } = await cluster.get("/v1/workers");
      assert.deepEqual(
        items.filter(({ paused }) => paused).map(({ queue, name }) => `${queue}/${name}`),
        ["render-video/bad"],
      );
      await inspect(page, "incident-worker");
    });
  });
});
