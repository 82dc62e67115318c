/** Credentials that a page does not get, work that a deletion drops, and requests that are refused. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { cluster, confirm, dialog, field, find, press, receiver, rowsOf, withPage } from "./session.js";

const LIMIT = { timeout: 120_000 };

/** Creates a schedule that is deleted after the test, and returns its path. */
async function create(context, name, fields) {
  const path = `/v1/schedules/${name}`;
  await cluster.api("PUT", path, { specs: [], ...fields });
  context.after(() => cluster.api("DELETE", path));
  return path;
}

test("a reader sees that credentials are hidden, and cannot copy an incomplete definition", LIMIT, async (t) => {
  const webhook = { url: `${receiver.url}/ok?key=hunter2`, headers: { authorization: "hunter2" } };
  const path = await create(t, "vault/hidden", { target: { webhook } });
  const { id } = await cluster.api("POST", `${path}/trigger`, {});
  const { token } = await cluster.api("POST", "/v1/tokens", { name: "vault-reader", scopes: ["read"] });
  await waitFor("the token to reach the node", () => cluster.get("/v1/whoami", { token }));
  await withPage({ token, path: "schedules/vault/hidden" }, async (page) => {
    await page.getByText("authorization: ***hidden***").waitFor();
    await page.getByText("Only a token with the scope write sees them").waitFor();
    await press(page, "More actions");
    for (const name of ["Duplicate", "Copy as YAML", "Copy as curl", "Copy as CLI"])
      assert.ok(await find(page, "menuitem", name).isDisabled(), name);
    await page.goto(`/#/firings/${id}`);
    await find(page, "region", "Request").getByText("/ok?***hidden***").waitFor();
    assert.equal(await page.getByRole("button", { name: "Copy as curl" }).count(), 0);
  });
});

test("a secret URL is shown by its name, and survives an edit and a copy", LIMIT, async (context) => {
  await cluster.api("PUT", "/v1/secrets/vault.url", { secret: `${receiver.url}/ok` });
  const path = await create(context, "vault/secret", { target: { webhook: { url: { secret: "vault.url" } } } });
  const urlOf = async (path) => {
    const { url, secret_url } = (await cluster.get(path)).target.webhook;
    return [url, secret_url];
  };
  await withPage({ path: "schedules?namespace=vault" }, async (page) => {
    await page.getByTitle("POST ‹secret vault.url›").waitFor();
    await page.goto("/#/schedules/vault/secret");
    await page.getByText("POST ‹secret vault.url›").waitFor();
    await press(page, "Edit");
    await field(page, "Method").selectOption("PUT");
    await confirm(page, "Save");
    await page.getByText("PUT ‹secret vault.url›").waitFor();

    await press(page, "More actions");
    await find(page, "menuitem", "Duplicate").click();
    await confirm(page, "Create");
    context.after(() => cluster.api("DELETE", `${path}-copy`));
    assert.deepEqual(await urlOf(`${path}-copy`), ["", "vault.url"]);

    await find(page, "heading", "vault/secret-copy").waitFor();
    await press(page, "Edit");
    await field(page, "Source of URL").selectOption("Text");
    await field(page, "URL").fill(`${receiver.url}/plain`);
    await confirm(page, "Save");
    assert.deepEqual(await urlOf(`${path}-copy`), [`${receiver.url}/plain`, undefined]);
  });
});

test("the dialog that deletes a schedule names its timers, dead letters and dependents", LIMIT, async (context) => {
  const target = { command: { run: "true", queue: "doomed" } };
  const path = await create(context, "doomed/job", { target });
  await create(context, "doomed/next", { target, after: ["job"] });
  await cluster.api("POST", `${path}/trigger`, {});
  const take = () => cluster.api("POST", "/v1/queues/doomed/lease", { worker: "doomed-1", wait: "0s" });
  const { lease } = await waitFor("the lease", async () => (await take())[0]);
  await cluster.api("POST", `/v1/leases/${lease}/settle`, { outcome: "failed", error: "exit code 1" });
  await cluster.api("PUT", `${path}/timers/later`, { at: "2099-01-01T00:00:00Z" });
  await cluster.api("PUT", `${path}/timers/fired`, { at: new Date().toISOString() });
  await waitFor("the timer to fire", async () => (await cluster.get(path)).status.timers === 1);
  await withPage({ path: "schedules?namespace=doomed" }, async (page) => {
    await rowsOf(page).filter({ hasText: "job" }).hover();
    await press(page, "More actions for doomed/job");
    await find(page, "menuitem", "Delete").click();
    for (const text of ["cancels 2 timers", "discards its dead letters", "without it: doomed/next"])
      await dialog(page).getByText(text).waitFor();
  });
});

test("a name does not change the route of its request", LIMIT, () =>
  withPage({ path: "settings/recipients" }, async (page) => {
    const writes = [];
    page.on("request", (request) => request.method() === "PUT" && writes.push(request.url()));
    await press(page, "Add channels");
    for (const name of [".", ".."]) {
      await field(page, "Namespace").fill(name);
      await press(dialog(page), "Save");
      await dialog(page).getByText(`The name "${name}" cannot be part of a URL.`).waitFor();
    }
    assert.deepEqual(writes, []);
  }),
);

test("another user of the machine sees why a node without tokens refuses them", LIMIT, () =>
  withPage({ token: "", allowed: /401/ }, async (page) => {
    const json = { code: "unauthenticated", detail: "this node has no tokens, so it serves only its own user" };
    await page.route("**/v1/**", (route) => route.fulfill({ status: 401, json }));
    await page.reload();
    await page.getByRole("alert").filter({ hasText: json.detail }).waitFor();
  }),
);
