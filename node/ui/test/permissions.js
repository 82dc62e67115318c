/** For each kind of token, no page offers anything that the node then refuses. These tests have a node of their own. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, waitFor } from "./cluster.js";
import { prepare, pressEverything } from "./press-everything.js";
import { receiver, withPage } from "./session.js";

const TEAM = { namespaces: ["shop"] };
const TOKENS = {
  worker: { scopes: ["worker"] },
  read: { scopes: ["read"] },
  "team-write": { scopes: ["write"], ...TEAM },
  ...(process.env.LONG && {
    metrics: { scopes: ["metrics"] },
    backup: { scopes: ["backup"] },
    "team-read": { scopes: ["read"], ...TEAM },
    "team-operate": { scopes: ["operate"], ...TEAM },
    operate: { scopes: ["operate"] },
    write: { scopes: ["write"] },
    admin: { scopes: ["admin"] },
  }),
};
const SETTINGS = ["maintenance", "recipients", "secrets", "calendars", "namespaces", "tokens"].map(
  (tab) => `settings/${tab}`,
);
const LISTS = [
  "upcoming",
  "firings",
  "missed",
  "backfills",
  "report",
  "workers",
  "cluster",
  "audit",
  "verify",
  "settings",
  ...SETTINGS,
];
const SAMPLES = {
  "Command line": "true",
  URL: `${receiver.url}/ok`,
  Queue: "shop.jobs",
  Value: "x",
  Namespace: "shop",
  Schedule: "shop/job",
  "Runs after": "shop/job",
};

let cluster;

/** Creates one schedule with a failure, and returns the id of that firing. */
async function fail() {
  for (const { namespace, name } of (await cluster.get("/v1/schedules")).items)
    await cluster.api("DELETE", `/v1/schedules/${namespace}/${name}`);
  for (const { name } of (await cluster.get("/v1/freezes")).items) await cluster.api("DELETE", `/v1/freezes/${name}`);
  const target = { webhook: { url: `${receiver.url}/fails` } };
  await cluster.api("PUT", "/v1/schedules/shop/job", {
    specs: [{ cron: "0 3 * * *" }],
    target,
    retry: { max_attempts: 1 },
  });
  const { id } = await cluster.api("POST", "/v1/schedules/shop/job/trigger", {});
  await waitFor("the failure", async () => (await cluster.get(`/v1/firings/${id}`)).state === "failed");
  return id;
}

/** Creates one of each resource for the team, and one for the cluster. */
async function createResources() {
  const window = { namespace: "shop", from: "2098-01-01T00:00:00Z", until: "2098-01-02T00:00:00Z" };
  const resources = {
    secrets: { secret: "x" },
    calendars: { dates: [] },
    freezes: window,
    silences: window,
    queues: TEAM,
  };
  for (const [kind, body] of Object.entries(resources))
    for (const name of ["shop.own", "shared"]) await cluster.api("PUT", `/v1/${kind}/${name}`, body);
  for (const path of ["", "/shop"])
    await cluster.api("PUT", `/v1/recipients${path}`, { webhook: `${receiver.url}/ok` });
  await cluster.api("POST", "/v1/queues/shop.own/lease", { worker: "shop-1", wait: "0s" });
}

describe("permissions", () => {
  before(async () => {
    cluster = await Cluster.start({ size: 1 });
  });
  after(() => cluster?.stop());

  for (const [name, fields] of Object.entries(TOKENS)) {
    test(`every enabled control works with the token ${name}`, { timeout: 120_000 }, async (context) => {
      // The admin deletes every token that is listed.
      const { token } = name === "admin" ? cluster : await cluster.api("POST", "/v1/tokens", { name, ...fields });
      const options = {
        url: cluster.nodes[0].url,
        token,
        path: "settings",
        allowed: /Failed to load resource/,
        acceptDownloads: false,
      };
      await withPage(options, async (page) => {
        const refused = [];
        page.on("response", (response) => {
          if ([401, 403, 500].includes(response.status()))
            refused.push(`${response.request().method()} ${response.url()} ${response.request().postData()}`);
        });
        await page.getByRole("main").waitFor();
        await page.evaluate(prepare);
        let used = 0;
        const visit = async (path) => {
          used += (await page.evaluate(pressEverything, { address: `#/${path}`, samples: SAMPLES })).length - 1;
        };
        await visit(`firings/${await fail()}`);
        await fail();
        await visit(`incidents/${(await cluster.get("/v1/incidents")).items[0].id}`);
        for (const path of ["dead-letters", "schedules/shop/job", "schedules"]) await fail().then(() => visit(path));
        await fail();
        await createResources();
        for (const path of LISTS) await visit(path);
        assert.deepEqual(refused, []);
        context.diagnostic(`${used} controls`);
      });
    });
  }
});
