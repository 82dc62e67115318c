/**
 * Fills each form with random parts of valid input, and leaves it with its button, Escape or Back, while requests fail.
 * The page must not throw, and what is stored must be what the form showed. SEED repeats a run, and LONG=1 has more rounds.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, waitFor } from "./cluster.js";
import { randomNumbers, SEED } from "./random.js";
import { dialog, find, press, withPage } from "./session.js";
import { timeKeys, typeTime } from "./typing.js";

const ROUNDS = process.env.LONG ? 12 : 1;
const JOB = { specs: [{ cron: "0 3 1 1 *" }], target: { queue: { name: "jobs" } } };
/** What a text means if it is no value. Nothing that is stored equals it. */
const NO_VALUE = Symbol("no value");

let cluster;
const { random, pick } = randomNumbers(SEED);

// A kind of field has samples, and says what a text means. `normal` gives a stored value the same form.
const text = (...samples) => ({ samples, meaning: (shown) => shown });
const name = (...samples) => ({ samples, meaning: (shown) => shown.trim() });
const list = (...samples) => ({
  samples,
  meaning: (shown) => String(shown.split(/[\s,]+/).filter(Boolean)),
  normal: String,
});
const integer = {
  samples: ["7", "12", "99", "250", "1,000", "0"],
  meaning: (shown) => (/^-?\d+$/.test(shown) ? Number(shown) : NO_VALUE),
};
const zone = name("Europe/Berlin", "UTC", "Asia/Tokyo");
const time = (...samples) => ({
  samples,
  isTime: true,
  meaning: (shown) => Date.parse(`${shown}Z`),
  normal: Date.parse,
});
const future = time("2098-03-04T05:06", "2099-11-12T13:14");
const json = {
  samples: ['{"a":[1,2]}', '"x"', "17"],
  meaning: (shown) => JSON.stringify(JSON.parse(shown)),
  normal: JSON.stringify,
};

const itemOf = async (path, isWanted) => (await cluster.get(path)).items.find(isWanted);
const named = (path, wanted) => itemOf(path, ({ name }) => name === wanted);
const job = (id) => cluster.get(`/v1/schedules/${id}/job`);
const choose = (menu, item) => async (page) => {
  await press(page, menu);
  await find(page, "menuitem", item).click();
};
const create =
  (button, ...filled) =>
  async (page) => {
    await press(page, button);
    for (const [label, value] of filled) await dialog(page).getByLabel(label, { exact: true }).fill(value);
  };

const SCHEDULE_FIELDS = {
  "Cron expression": [text("15 2 * * mon", "*/5 1 1 1 *"), (it) => it.specs[0].cron],
  "Time zone": [{ ...zone, empty: "UTC" }, (it) => it.specs[0].time_zone ?? "UTC"],
  "Not before": [future, (it) => it.start_at],
  "Pause after failures": [integer, (it) => it.pause_after_failures],
  Description: [text("A <b> & c"), (it) => it.description],
};
const windowForm = (kind) => (id) => ({
  path: "settings/maintenance",
  open: async (page) => {
    await create(`New ${kind}`, ["Name", id])(page);
    await find(page, "radio", "A namespace").check();
  },
  load: () => named(`/v1/${kind}s`, id),
  fields: {
    Namespace: [name(id), (it) => it.namespace],
    Reason: [text("Upgrade"), (it) => it.note],
    From: [{ ...time("2097-01-02T03:04"), isNowIfEmpty: true }, (it) => it.from],
    Until: [future, (it) => it.until],
  },
});

/** The forms. `id` is a new namespace, with the schedule `job` and a queue of its name. */
const FORMS = {
  "a new schedule": (id) => ({
    path: "schedules",
    open: create("New schedule", ["Name", `${id}/new`], ["Command line", "true"]),
    load: () => named(`/v1/schedules?namespace=${id}`, "new"),
    fields: SCHEDULE_FIELDS,
  }),
  "an edit": (id) => ({ open: create("Edit"), load: () => job(id), fields: SCHEDULE_FIELDS }),
  "a new name": (id) => ({
    open: choose("More actions", "Rename"),
    load: () => itemOf(`/v1/schedules?namespace=${id}`, Boolean),
    fields: { Name: [name("nightly", "a b", " x.y "), (it) => it.name] },
  }),
  "a pause": (id) => ({
    open: (page) => press(page, "Pause").then(() => find(page, "radio", "Until …").check()),
    load: async () => (await job(id)).status,
    fields: { Reason: [text("Repair"), (it) => it.note], "Resume at": [future, (it) => it.until] },
  }),
  "a run": (id) => ({
    open: create("Run now"),
    load: () => itemOf(`/v1/firings?namespace=${id}`, Boolean),
    fields: { Payload: [json, (it) => it.payload] },
  }),
  "a backfill": (id) => ({
    open: choose("More actions", "Backfill"),
    load: async () => (await itemOf(`/v1/backfills?schedule=${id}/job`, Boolean))?.id,
    read: (backfill) => cluster.get(`/v1/backfills/${backfill}`),
    fields: {
      From: [time("2024-12-30T10:00"), (it) => new Date(Date.parse(it.after) + 1).toISOString()],
      Concurrency: [integer, (it) => it.max_in_flight],
    },
  }),
  "the limits of a queue": (id) => ({
    path: "workers",
    open: choose(`Actions for ${id}`, "Edit limits"),
    load: () => cluster.get(`/v1/queues/${id}`),
    fields: {
      Namespaces: [list("shop, ops"), (it) => it.namespaces],
      "Concurrency limit": [integer, (it) => it.max_in_flight],
      "Rate limit": [integer, (it) => it.rate?.count],
    },
  }),
  quotas: (id) => ({
    path: "settings/namespaces",
    open: create(`Quotas of ${id}`),
    load: async () => (await named("/v1/namespaces?limit=1000", id)).limits,
    fields: { Schedules: [integer, (it) => it.schedules], "Pending timers": [integer, (it) => it.timers] },
  }),
  "a freeze": windowForm("freeze"),
  "a silence": windowForm("silence"),
  "a calendar": (id) => ({
    path: "settings/calendars",
    open: create("New calendar", ["Name", id]),
    load: async () => (await named("/v1/calendars", id))?.name,
    read: () => cluster.get(`/v1/calendars/${id}`),
    fields: { "Time zone": [zone, (it) => it.time_zone], Dates: [list("2099-12-25, 2099-12-26"), (it) => it.dates] },
  }),
  "a secret": (id) => ({
    path: "settings/secrets",
    open: create("New secret", ["Value", "x"]),
    load: async () =>
      (await cluster.get("/v1/secrets")).items
        .toSorted((a, b) => Date.parse(a.rotated_at) - Date.parse(b.rotated_at))
        .at(-1),
    fields: { Name: [name(`${id}.db`), (it) => it.name] },
  }),
  "a token": (id) => ({
    path: "settings/tokens",
    open: async (page) => {
      await create("New token", ["Name", id])(page);
      for (const scope of [/^read/, pick([/^write/, /^metrics/, /^backup/])])
        await find(page, "checkbox", scope).check();
    },
    load: () => named("/v1/tokens", id),
    fields: { Namespaces: [list("ops, shop"), (it) => it.namespaces] },
  }),
  "notification channels": (id) => ({
    path: "settings/recipients",
    open: create("Add channels", ["Namespace", id]),
    load: () => itemOf("/v1/recipients", ({ namespace }) => namespace === id),
    fields: {
      "Webhook URL": [text("http://127.0.0.1:1/a"), (it) => it.webhook],
      "Failures in a row": [integer, (it) => it.after_failures],
    },
  }),
};

const inputOf = (page, label) =>
  dialog(page)
    .getByLabel(new RegExp(`^${label}( |$)`))
    .and(page.locator("input:not([type=radio]), textarea"))
    .first();

/** Types a sample into most fields, and now and then stops half way. */
async function typeInto(page, fields, log) {
  await dialog(page).locator("[data-pointer]").first().waitFor();
  await page.locator("dialog details").evaluateAll((all) => all.map((one) => one.toggleAttribute("open", true)));
  const share = Object.keys(fields).length + 1;
  for (const [label, [{ samples, isTime }]] of Object.entries(fields)) {
    if (random(5) === 0) continue;
    const whole = isTime ? timeKeys(pick(samples)) : pick(samples);
    const keys = random(share) === 0 ? whole.slice(0, random(whole.length)) : whole;
    log.push(`${label}: ${keys}`);
    await (isTime ? typeTime(inputOf(page, label), keys) : inputOf(page, label).fill(keys));
  }
}

async function assertStored(form, shown) {
  const found = await form.load();
  assert.ok(found, "the form has closed, but nothing is stored");
  const stored = form.read ? await form.read(found) : found;
  for (const [label, [kind, read]] of Object.entries(form.fields)) {
    const { value, isPartial } = shown[label];
    assert.ok(!isPartial, `${label} was incomplete`);
    if (value === "" && kind.isNowIfEmpty) continue;
    const actual = read(stored) ?? "";
    const expected = value === "" ? (kind.empty ?? "") : kind.meaning(value);
    assert.equal(actual !== "" && kind.normal ? kind.normal(actual) : actual, expected, label);
  }
}

/** Returns true if the form has stored its input. */
async function play(page, form, faults, log) {
  const before = await form.load();
  await form.open(page);
  await dialog(page).locator("[data-pointer]").first().waitFor();
  faults.reads = random(4) === 0;
  await typeInto(page, form.fields, log);
  faults.reads = false;
  const shown = {};
  for (const label of Object.keys(form.fields))
    shown[label] = await inputOf(page, label).evaluate(({ value, validity }) => ({
      value,
      isPartial: validity.badInput,
    }));

  const ending = pick(["Escape", "Back", "refused", "lost", "submit", "submit", "submit", "submit"]);
  log.push(ending);
  const shownForm = page.locator("dialog form");
  if (ending === "Escape" || ending === "Back") {
    await (ending === "Back" ? page.goBack() : page.keyboard.press("Escape"));
    await shownForm.waitFor({ state: "detached" });
  } else {
    faults.write = ending;
    const button = shownForm.locator("[type=submit]");
    await dialog(page)
      .getByText("Counting …")
      .waitFor({ state: "detached" })
      .catch(() => {});
    if (await button.isEnabled()) {
      await button.click();
      const refusal = page.locator("dialog:has([role=alert]) [type=submit]:not([aria-busy=true])");
      await waitFor(
        "the end of the request",
        async () => (await shownForm.count()) === 0 || (await refusal.count()) > 0,
      );
    }
    faults.write = undefined;
    if ((await shownForm.count()) === 0) {
      await assertStored(form, shown);
      return true;
    }
  }
  assert.deepEqual(await form.load(), before, "the form has stored something without closing");
  return false;
}

describe("random input", () => {
  before(async () => {
    cluster = await Cluster.start({ size: 1 });
  });
  after(() => cluster?.stop());

  test(`each form stores what it showed, or nothing (SEED=${SEED})`, { timeout: 120_000 * ROUNDS }, (context) => {
    const options = {
      url: cluster.nodes[0].url,
      path: "settings",
      timezoneId: "UTC",
      allowed: /Failed to load resource/,
    };
    return withPage(options, async (page) => {
      const faults = {};
      await page.route(/\/v1\/(?!ledger)/, async (route) => {
        const request = route.request();
        const isRead =
          request.method() === "GET" || /preview|dry_run(=|":)true/.test(request.url() + request.postData());
        if (isRead ? faults.reads : faults.write === "refused")
          return route.fulfill({ status: 500, json: { detail: "it has failed" } });
        if (isRead || faults.write !== "lost") return route.fallback();
        // The node acts, and the page repeats the request.
        faults.write = undefined;
        await route.fetch();
        return route.abort();
      });
      const plays = Array.from({ length: ROUNDS }, () => Object.entries(FORMS)).flat();
      let stored = 0;
      for (const [place, [title, formOf]] of plays.entries()) {
        const id = `r${place}`;
        await cluster.api("PUT", `/v1/schedules/${id}/job`, JOB);
        const form = formOf(id);
        if (form.path === "workers") await cluster.api("PUT", `/v1/queues/${id}`, {});
        for (const path of ["settings", form.path ?? `schedules/${id}/job`]) await page.goto(`/#/${path}`);
        const log = [];
        stored += await play(page, form, faults, log).catch((error) => {
          throw new Error(`SEED=${SEED}, ${title}, after ${JSON.stringify(log)}`, { cause: error });
        });
        for (const { name } of (await cluster.get(`/v1/schedules?namespace=${id}`)).items)
          await cluster.api("DELETE", `/v1/schedules/${id}/${name}`);
      }
      context.diagnostic(`${stored} of ${plays.length} forms have stored their input`);
    });
  });
});
