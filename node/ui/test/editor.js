/** The editor: schedules are created without JSON, and an edit changes nothing else. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { waitFor } from "./cluster.js";
import { violations } from "./inspect.js";
import {
  cluster,
  confirm,
  dialog,
  field,
  find,
  hasFocus,
  press,
  receiver,
  recordMessages,
  unfold,
  withPage,
} from "./session.js";

const LIMIT = { timeout: 120_000 };

const callOf = (what, isWanted) => waitFor(what, () => receiver.calls.find(isWanted));

/** The titles of the sections of the form that are open. */
const unfolded = (page) => dialog(page).locator("details[open] > summary").allTextContents();

async function unfoldAll(page) {
  await dialog(page).getByText("More options").waitFor();
  await page.locator("dialog details").evaluateAll((all) => all.map((one) => one.toggleAttribute("open", true)));
}

/** Saves the form, and returns the body of its request. */
async function submit(page, button) {
  const isWrite = (one) => ["PUT", "PATCH"].includes(one.method()) && !one.url().includes("dry_run");
  const [request] = await Promise.all([page.waitForRequest(isWrite), confirm(page, button)]);
  return request.postDataJSON();
}

/** Returns a function that tells how often the user has clicked. A choice from a list needs no click in a test. */
async function countClicks(page) {
  await page.evaluate(() => {
    globalThis.clicks = 0;
    addEventListener("mousedown", () => globalThis.clicks++, true);
  });
  return () => page.evaluate(() => globalThis.clicks);
}

test("the form opens with name, command and time, and these are enough", LIMIT, () =>
  withPage({ path: "" }, async (page) => {
    await press(page, "New schedule");
    await hasFocus(field(page, "Name"));
    const shown = await dialog(page)
      .locator("input:not([type=radio]), textarea, select")
      .evaluateAll((all) => all.filter((one) => one.checkVisibility()).map((one) => one.labels[0].textContent));
    assert.deepEqual(shown, ["Name", "Command line", "Rule", "Cron expression", "Time zone"]);
    await field(page, "Name").fill("forms/plain");
    await field(page, "Command line").fill("true");
    assert.deepEqual(Object.keys(await submit(page, "Create")), ["specs", "target"]);

    await find(page, "heading", "forms/plain").waitFor();
    await press(page, "Edit");
    await hasFocus(field(page, "Command line"));
    assert.deepEqual(await unfolded(page), []);
    const { delivery, catch_up } = await cluster.get("/v1/schedules/forms/plain");
    assert.deepEqual([delivery, catch_up.mode, catch_up.in_queue], ["at_most_once", "latest", true]);
  }),
);

test("a section opens by itself if it has another value than the default", LIMIT, async () => {
  const command = (fields) => ({ target: { command: { run: "true", ...fields } } });
  const webhook = (fields) => ({ target: { webhook: { url: `${receiver.url}/ok`, ...fields } } });
  // The API returns the defaults of most fields, and those must open nothing.
  const cases = [
    [webhook(), []],
    [{ target: { queue: { name: "forms" } } }, []],
    [{ target: { backup: { to: cluster.folder } } }, []],
    [command({ timeout: "30m" }), ["Queue"]],
    [command({ shell: false }), ["Queue", "User"]],
    [{ ...webhook({ secret_ref: "billing-hook" }), retry: { factor: 3 } }, ["Headers", "Retries"]],
    [{ ...webhook(), payload: {}, catch_up: { mode: "none" }, notify: {} }, ["Headers", "Overlapping", "Alerts"]],
    [{ retry_on: "any", end_at: "2099-01-01T00:00:00Z", labels: { a: "b" } }, ["Start", "Retries", "Display"]],
    [{ specs: [{ cron: "0 3 1 1 *", dst_gap: "skip" }], on_failure: { schedule: "plain" } }, ["Daylight", "Follow-up"]],
  ];
  await withPage({ path: "settings" }, async (page) => {
    for (const [place, [fields, expected]] of cases.entries()) {
      const name = `folds/case-${place}`;
      await cluster.api("PUT", `/v1/schedules/${name}`, { specs: [{ cron: "0 3 1 1 *" }], ...command(), ...fields });
      await page.goto(`/#/schedules/${name}`);
      await find(page, "heading", name).waitFor();
      await press(page, "Edit");
      await dialog(page).getByText("More options").waitFor();
      const firstWords = (await unfolded(page)).map((title) => title.split(/[ ,]/)[0]);
      assert.deepEqual(firstWords, expected, JSON.stringify(fields));
      await confirm(page, "Cancel");
    }
  });
  for (const place of cases.keys()) await cluster.api("DELETE", `/v1/schedules/folds/case-${place}`);
});

test("every section with an error opens", LIMIT, () =>
  withPage({ path: "", allowed: /422|400/ }, async (page) => {
    await press(page, "New schedule");
    await field(page, "Name").fill("forms/errors");
    await field(page, "Command line").fill("true");
    const wrong = { "Retries and deadline": "Maximum backoff", "Overlapping and missed runs": "Catch-up window" };
    for (const [title, label] of Object.entries(wrong)) {
      await unfold(page, title);
      await field(page, label).fill("soon");
      await dialog(page).getByText(title).click();
    }
    assert.deepEqual(await unfolded(page), []);
    await press(page, "Create");
    await hasFocus(field(page, "Maximum backoff"));
    await dialog(page).getByRole("alert").nth(1).waitFor();
    assert.deepEqual(await unfolded(page), Object.keys(wrong));
  }),
);

test("a command with a secret, retries and a Slack channel is created in the form", LIMIT, () =>
  withPage({ path: "", allowed: /422|400/ }, async (page) => {
    const clicks = await countClicks(page);
    await press(page, "New schedule");
    await field(page, "Name").fill("forms/dump");
    await field(page, "Command line").fill("printf %s $PGPASSWORD | wc -c");
    await unfold(page, "Queue, timeout", "Retries", "Alerts");
    await press(page, "Add variable");
    await field(page, "Variable 1: name").fill("PGPASSWORD");
    await field(page, "Variable 1: source").selectOption("New secret …");
    const secret = page.getByRole("dialog", { name: "New secret" });
    await secret.getByLabel("Name").fill("forms.db");
    await secret.getByLabel("Value", { exact: true }).fill("correct-horse");
    await press(secret, "Save");
    await secret.waitFor({ state: "detached" });
    await field(page, "Maximum attempts").fill("3");
    await field(page, "Custom channels").check();
    await field(page, "Slack webhook URL").fill(`${receiver.url}/slack`);
    await press(page, "Send a test alert");
    await dialog(page).getByText("Sent", { exact: true }).waitFor();
    await callOf("the test message", ({ path }) => path === "/slack");
    await confirm(page, "Create");
    // Three of them open a section.
    assert.equal(await clicks(), 9);

    const { target, retry, notify } = await cluster.get("/v1/schedules/forms/dump");
    assert.deepEqual([target.command.secret_env, retry.max_attempts], [{ PGPASSWORD: "forms.db" }, 3]);
    assert.equal(notify.slack, `${receiver.url}/slack`);
    const { id } = await cluster.api("POST", "/v1/schedules/forms/dump/trigger", {});
    const output = await waitFor("the output", async () => (await cluster.get(`/v1/firings/${id}`)).attempts[0].output);
    assert.equal(output.trim(), String("correct-horse".length));
  }),
);

test("a webhook with headers and a body is created in the form, and errors are at their fields", LIMIT, () =>
  withPage({ path: "", allowed: /422|400/ }, async (page) => {
    const clicks = await countClicks(page);
    await press(page, "New schedule");
    await field(page, "Name").fill("forms/db/hook");
    await field(page, "Webhook").check();
    await field(page, "URL").fill(`${receiver.url}/form`);
    await unfold(page, "Headers");
    await press(page, "Add header");
    await field(page, "Header 1: name").fill("X-Tenant");
    await field(page, "Header 1: value").fill("a, b=c");
    await field(page, "Body").fill("report=daily&format=pdf");
    await field(page, "Text").check();
    await press(page, "Create");
    await dialog(page).locator(":focus[aria-invalid=true][data-pointer='/name']").waitFor();
    await field(page, "Name").fill("forms/hook");
    assert.equal(await dialog(page).getByRole("alert").count(), 0);
    await confirm(page, "Create");
    // One of them opens a section, and one was rejected.
    assert.equal(await clicks(), 7);

    await cluster.api("POST", "/v1/schedules/forms/hook/trigger", {});
    const { headers, body } = await callOf("the request", ({ path }) => path === "/form");
    assert.deepEqual(
      [headers["x-tenant"], headers["content-type"], body],
      ["a, b=c", "text/plain", "report=daily&format=pdf"],
    );

    await press(page, "More actions");
    await find(page, "menuitem", "Duplicate").click();
    await unfold(page, "Retries");
    await field(page, "Maximum backoff").fill("soon");
    await dialog(page).getByText("Retries and deadline").click();
    await press(page, "Create");
    await dialog(page).locator(":focus[aria-invalid=true][data-pointer='/retry/max']").waitFor();
    await field(page, "Maximum backoff").fill("5m");
    await confirm(page, "Create");
    const [copy, original] = await Promise.all(
      ["hook-copy", "hook"].map((name) => cluster.get(`/v1/schedules/forms/${name}`)),
    );
    assert.deepEqual([copy.target, copy.payload, copy.retry.max], [original.target, original.payload, "5m"]);
  }),
);

test("an edit of the description leaves every other byte of the definition", LIMIT, async () => {
  const path = "/v1/schedules/forms/bytes";
  const fields = {
    description: "Before",
    labels: { note: "a, $(x) = b" },
    specs: [
      { cron: "0 3 1 1 *", time_zone: "Asia/Tokyo", dst_gap: "skip" },
      { every: "400d", anchor: "2026-01-01T00:00:07.250Z" },
    ],
    exclude: [{ calendar: "holidays-de" }],
    if_excluded: "next_day",
    target: { command: { run: "echo a\r\necho b ", env: { TEXT: "1\n2", TOKEN: { secret: "billing-hook" } } } },
    on_failure: [{ schedule: "billing/send-receipts" }, { webhook: { url: `${receiver.url}/ok` } }],
    notify: {},
  };
  const payload = '{"id":1234567890123456789,"price":10.0,"b":null,"2":{},"1":1e2}';
  await cluster.api("PUT", path, JSON.stringify(fields).replace("{", `{"payload":${payload},`));
  await cluster.api("POST", `${path}/pause`, { note: "Not a part of the definition" });
  await withPage({ path: "schedules/forms/bytes" }, async (page, context) => {
    const stored = async () => {
      const text = await (await context.request.get(`${path}/revisions?limit=1`)).text();
      return text.slice(text.indexOf('"definition":'), text.lastIndexOf("}]"));
    };
    const edit = async (label, text) => {
      await press(page, "Edit");
      await field(page, label).fill(text);
      const [request] = await Promise.all([
        page.waitForRequest((one) => one.method() === "PATCH"),
        confirm(page, "Save"),
      ]);
      return request.postData();
    };
    const before = await stored();
    assert.ok(before.includes(payload), before);
    assert.equal(await edit("Description", "After"), '{"description":"After"}');
    assert.equal(await stored(), before.replace("Before", "After"));

    const other = '{"id":1234567890123456780}';
    assert.equal(await edit("Payload", other), `{"payload":${other}}`);
    assert.equal(await stored(), before.replace("Before", "After").replace(payload, other));
  });
});

test("an edit keeps retry_on across kinds of targets, and warns about a queue without workers", LIMIT, async () => {
  const path = "/v1/schedules/forms/kinds";
  await cluster.api("PUT", path, { specs: [], target: { command: { run: "true" } }, retry_on: [1, 75] });
  await withPage({ path: "schedules/forms/kinds" }, async (page) => {
    // A busy node leaves this warning out of its response.
    await page.route(`**${path}`, async (route) => {
      if (route.request().method() !== "PATCH") return route.fallback();
      const response = await route.fetch();
      const json = await response.json();
      json.status.queue_warnings ??= [{ message: "no worker has asked for work from queue defualt" }];
      await route.fulfill({ response, json });
    });
    const message = await recordMessages(page);
    await press(page, "Edit");
    for (const name of ["Webhook", "Ping", "Command"]) await find(page, "radio", name, { exact: true }).check();
    await unfold(page, "Queue, timeout");
    const warning = dialog(page).getByText("No worker has asked for work");
    await field(page, "Worker queue").fill("defualt");
    await warning.getByText("queue defualt").waitFor();
    // The worker of this queue is permanent, so every node knows it.
    await Promise.all([page.waitForResponse(/workers\?queue=gpu/), field(page, "Worker queue").fill("gpu")]);
    assert.equal(await warning.count(), 0);
    await field(page, "Worker queue").fill("defualt");
    await warning.waitFor();
    await confirm(page, "Save");
    await message("No worker has asked for work from queue defualt");
    const { target, retry_on: codes } = await cluster.get(path);
    assert.deepEqual([target.command.queue, codes], ["defualt", [1, 75]]);
  });
});

test("missed runs are chosen and reset, and an edit keeps exit codes and events", LIMIT, async () => {
  const path = "/v1/schedules/forms/report";
  const notify = { webhook: `${receiver.url}/ok`, on: ["failed"] };
  await cluster.api("PUT", path, { specs: [], target: { command: { run: "df -h" } }, notify });
  await withPage({ path: "schedules/forms/report" }, async (page) => {
    const edit = async (change) => {
      await press(page, "Edit");
      await unfoldAll(page);
      await change();
      await confirm(page, "Save");
      return cluster.get(path);
    };
    const missed = field(page, "Missed runs (catch-up)");
    const first = await edit(async () => {
      assert.equal(await missed.locator(":checked").textContent(), "Default");
      await field(page, "Exit codes that count as success").fill("1, 24");
      await field(page, "it prints output").check();
    });
    assert.deepEqual(first.catch_up, { mode: "latest", window: "unlimited", in_queue: true });
    await page.getByText("Exit code 0, 1, 24").waitFor();
    await page.getByText("if it fails, or it prints output").waitFor();

    const choices = {
      "Run all": { mode: "all", window: "unlimited", in_queue: true },
      Default: first.catch_up,
      "Skip them": { mode: "none", window: "unlimited", in_queue: true },
      "Run only the latest": first.catch_up,
    };
    for (const [choice, rule] of Object.entries(choices))
      assert.deepEqual((await edit(() => missed.selectOption(choice))).catch_up, rule);
    await cluster.api("PATCH", path, { catch_up: { mode: "latest", window: "1m", in_queue: false } });
    const last = await edit(() => field(page, "Command line").fill("df"));
    assert.deepEqual(
      [last.catch_up, last.target.command.success_codes, last.notify.on],
      [{ mode: "latest", window: "1m", in_queue: false }, [1, 24], ["failed", "output"]],
    );

    await page.goto("/#/settings/recipients");
    await press(page, "Add channels");
    await field(page, "it fails").waitFor();
    assert.equal(await field(page, "it prints output").count(), 0);
  });
});

test("the signature and the headers of an alert webhook stay until it is removed", LIMIT, async () => {
  for (const name of ["signed.key", "signed.token"])
    await cluster.api("PUT", `/v1/secrets/${name}`, { secret: "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw" });
  const secrets = { webhook_secret_ref: "signed.key", webhook_secret_headers: { authorization: "signed.token" } };
  const notify = { webhook: `${receiver.url}/ok`, slack: `${receiver.url}/slack`, ...secrets };
  await cluster.api("PUT", "/v1/schedules/signed/job", { specs: [], target: { command: { run: "true" } }, notify });
  await cluster.api("PUT", "/v1/recipients/signed", notify);
  await withPage({ path: "schedules/signed/job" }, async (page) => {
    const check = async (open, load) => {
      const save = async (url, change) => {
        await open();
        for (const text of ["", url]) await field(page, "Webhook URL (alerts as JSON)").fill(text);
        await change?.();
        await confirm(page, "Save");
        const { webhook, webhook_secret_ref, webhook_secret_headers } = await load();
        return JSON.parse(
          JSON.stringify({ webhook: webhook ?? undefined, webhook_secret_ref, webhook_secret_headers }),
        );
      };
      const webhook = `${receiver.url}/new`;
      assert.deepEqual(await save(webhook), { webhook, ...secrets });
      const { webhook_secret_headers: headers } = await save(webhook, async () => {
        await press(page, "Add alert header");
        await field(page, "Alert header 2: name").fill("x-key");
        await press(dialog(page), "Save");
        await dialog(page).getByText("Choose the secret that").waitFor();
        await field(page, "Alert header 2: source").selectOption("Secret signed.key");
      });
      assert.deepEqual(headers, { ...secrets.webhook_secret_headers, "x-key": "signed.key" });
      assert.deepEqual(await save(""), {});
    };
    await check(
      () => press(page, "Edit"),
      async () => (await cluster.get("/v1/schedules/signed/job")).notify,
    );
    await page.goto("/#/settings/recipients");
    await check(
      () => press(page, "Actions for signed").then(() => find(page, "menuitem", "Edit").click()),
      async () => (await cluster.get("/v1/recipients")).items.find(({ namespace }) => namespace === "signed"),
    );
  });
  await cluster.api("DELETE", "/v1/recipients/signed");
});

const POLICY_FIELDS = ["overlap", "catch_up", "delivery", "retry", "retry_on", "target"];
/** The page of a schedule is still open when a test deletes it. */
const DELETED = /404/;
const SPECS = [{ cron: "0 3 1 1 *" }];
const COMMAND = { target: { command: { run: "true" } } };
const WEBHOOK = { target: { webhook: { url: `${receiver.url}/ok` } } };
const FUNCTION = { target: { queue: { name: "forms" } } };
/** What release 0.4.0 stored for a definition without policies. */
const OLD_POLICIES = {
  overlap: "allow",
  catch_up: { mode: "all", window: "1m" },
  delivery: "at_least_once",
  retry: { max_attempts: 5, initial: "1s", factor: 2, max: "1m", until_next: false },
  retry_on: [75],
};

async function policiesOf(name) {
  const schedule = await cluster.get(`/v1/schedules/${name}`);
  return Object.fromEntries(POLICY_FIELDS.map((key) => [key, schedule[key]]));
}

/** Creates a schedule through the API, and returns the policies that the node has stored. */
async function createWith(name, fields) {
  await cluster.api("PUT", `/v1/schedules/${name}`, { specs: SPECS, ...fields });
  return policiesOf(name);
}

/** Opens the form of a schedule by the action `Edit` or `Duplicate`. */
async function openForm(page, name, action) {
  await page.goto(`/#/schedules/${name}`);
  await find(page, "heading", name, { exact: true }).waitFor();
  if (action === "Edit") await press(page, "Edit");
  else await press(page, "More actions").then(() => find(page, "menuitem", action).click());
  await unfoldAll(page);
}

test("old and new policies survive saving, an edit of something else and a copy", LIMIT, () =>
  withPage({ path: "settings", allowed: DELETED }, async (page) => {
    const cases = [
      COMMAND,
      WEBHOOK,
      { ...FUNCTION, preset: "cron" },
      { ...COMMAND, delivery: "at_most_once", catch_up: { in_queue: false } },
      { ...COMMAND, ...OLD_POLICIES },
      { target: { webhook: { ...WEBHOOK.target.webhook, timeout: "30s" } }, ...OLD_POLICIES },
    ];
    for (const [place, fields] of cases.entries()) {
      const name = `kept/case-${place}`;
      const stored = await createWith(name, fields);
      await openForm(page, name, "Edit");
      await confirm(page, "Save");
      assert.equal((await cluster.get(`/v1/schedules/${name}`)).revision, 1, name);

      await openForm(page, name, "Edit");
      await field(page, "Description").fill("Changed");
      assert.deepEqual(await submit(page, "Save"), { description: "Changed" });
      assert.deepEqual(await policiesOf(name), stored, name);

      await openForm(page, name, "Duplicate");
      await confirm(page, "Create");
      assert.deepEqual(await policiesOf(`${name}-copy`), stored, name);
      for (const one of [name, `${name}-copy`]) await cluster.api("DELETE", `/v1/schedules/${one}`);
    }
  }),
);

test(
  "an edit or a copy with other policies or another target stores what a new schedule gets",
  { timeout: 300_000 },
  () =>
    withPage({ path: "settings", allowed: DELETED }, async (page) => {
      const type = (label, text) => () => field(page, label).fill(text);
      const choose = (label, option) => () => field(page, label).selectOption(option);
      const pick = (name) => () => find(dialog(page), "radio", name, { exact: true }).check();
      const OVERLAP = "If the previous run is still active";
      const threeAttempts = { retry: { max_attempts: 3 } };
      const reset = [
        () => press(page, "Reset retries and delivery to Default"),
        choose(OVERLAP, "Default"),
        choose("Missed runs (catch-up)", "Default"),
      ];
      // The stored definition, what the user does, and the definition that must give the same policies.
      const cases = [
        [WEBHOOK, [pick("Command"), type("Command line", "true")], COMMAND],
        [COMMAND, [pick("Webhook"), type("URL", WEBHOOK.target.webhook.url)], WEBHOOK],
        [COMMAND, [type("Maximum attempts", "3")], { ...COMMAND, ...threeAttempts }],
        [COMMAND, [choose("Delivery guarantee", "At most once")], { ...COMMAND, delivery: "at_most_once" }],
        [FUNCTION, [choose("Delivery guarantee", "At most once")], { ...FUNCTION, delivery: "at_most_once" }],
        [WEBHOOK, [choose("Stop at the next run", "No")], { ...WEBHOOK, retry: { until_next: false } }],
        [COMMAND, [type("Catch-up window", "6h")], { ...COMMAND, catch_up: { window: "6h" } }],
        [
          { ...COMMAND, catch_up: { window: "1m" } },
          [type("Catch-up window", "")],
          { ...COMMAND, catch_up: { mode: "all" } },
        ],
        [
          { ...COMMAND, overlap: "skip" },
          [choose(OVERLAP, "Runs wait, timers start")],
          { ...COMMAND, overlap: "auto" },
        ],
        [{ ...COMMAND, ...OLD_POLICIES }, reset, COMMAND],
        [{ ...COMMAND, ...threeAttempts }, [type("Maximum attempts", "")], COMMAND],
      ];
      for (const [place, [before, steps, after]] of cases.entries()) {
        const name = `changed/case-${place}`;
        const expected = await createWith(`${name}-new`, after);
        await createWith(name, before);
        const ways = [
          ["Duplicate", "Create", `${name}-copy`],
          ["Edit", "Save", name],
        ];
        // Most of the form is the same for both, and an edit has more that can go wrong.
        for (const [action, button, saved] of process.env.LONG || place % 4 === 0 ? ways : ways.slice(1)) {
          await openForm(page, name, action);
          for (const step of steps) await step();
          await confirm(page, button);
          await find(page, "heading", saved, { exact: true }).waitFor();
          assert.deepEqual(await policiesOf(saved), expected, `${action} ${name}`);
        }
        for (const one of (await cluster.get("/v1/schedules?namespace=changed")).items)
          await cluster.api("DELETE", `/v1/schedules/changed/${one.name}`);
      }
    }),
);

test("the form has every field of the API, and is accessible with all of them", LIMIT, () =>
  withPage({ allowed: /422|400/ }, async (page) => {
    const { schemas } = JSON.parse(
      readFileSync(join(import.meta.dirname, "../../tests/openapi.json"), "utf8"),
    ).components;
    const under = (at, ...types) =>
      types.flatMap((type) => Object.keys(schemas[type].properties).map((name) => `${at}/${name}`));
    const wanted = [
      ...under("", "ScheduleDefinition"),
      ...under("/specs/0", "CronFields", "EveryFields", "AtFields", "RuleFields"),
      ...under("/exclude/0", "ExcludedCron", "ExcludedDates", "ExcludedCalendar"),
      ...under("/target", "Target"),
      ...["Command", "Webhook", "Ping", "Backup"].flatMap((type) => under(`/target/${type.toLowerCase()}`, type)),
      ...under("/target/queue", "QueueTarget"),
      ...under("/catch_up", "CatchUpFields"),
      ...under("/retry", "RetryFields"),
      ...under("/notify", "Notify"),
      ...under("/on_failure", "Action"),
    ];
    const seen = [];
    const look = async () => {
      const pointers = await page.locator("[data-pointer]").evaluateAll((all) => all.map((one) => one.dataset.pointer));
      seen.push(...pointers.join(" ").split(" "));
    };
    const choose = async (label, ...options) => {
      for (const option of options) await field(page, label).selectOption(option).then(look);
    };
    await press(page, "New schedule");
    await field(page, "Name").waitFor();
    await page.locator("details").evaluateAll((all) => all.map((one) => one.toggleAttribute("open", true)));
    await field(page, "Custom channels").check();
    await field(page, "Webhook URL (alerts as JSON)").fill("h");
    await unfold(page, "Signature and headers");
    await press(page, "Add alert header");
    for (const name of ["exclusion", "variable", "follow-up on success", "follow-up on failure"])
      await press(page, `Add ${name}`);
    assert.deepEqual(await violations(page), []);
    await choose("Rule", "Interval", "Once", "Recurrence", "Cron");
    await choose("Exclude", "Dates", "Cron", "Calendar");
    await choose("On failure", "Call a webhook", "Run a command", "Send to a queue", "Run a schedule");
    await press(page, "Add follow-up on failure");
    for (const name of ["Webhook", "Queue", "Ping", "Backup", "After other jobs", "Custom period"])
      await find(page, "radio", name, { exact: true }).check().then(look);
    assert.deepEqual(
      wanted.filter((pointer) => !seen.some((one) => `${one}/`.startsWith(`${pointer}/`))),
      // The delivery field does what the preset does, and `retry.auto` is set by leaving the retries alone.
      // Only a namespace or the cluster can have a weekly report.
      wanted.filter((pointer) => ["/preset", "/retry/auto", "/notify/weekly_report"].includes(pointer)),
    );
  }),
);
