/**
 * Plays random hours with pauses, freezes, an outage, backfills and fixed delays. The API, the command line and the
 * dashboard must then agree on the next runs and the missed ones, and with what really happens. The test computes the
 * scheduled times itself. SEED repeats a run, and LONG=1 has more rounds.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { BINARY, Cluster, waitFor } from "./cluster.js";
import { randomNumbers, SEED } from "./random.js";
import { find, receiver, withPage } from "./session.js";

const ROUNDS = process.env.LONG ? 10 : 1;
const MINUTE = 60_000;
/** Cron schedules run only in slots that are this far apart, so no scheduled time passes during a comparison. */
const SLOT = 20 * MINUTE;
/** The numbers of slots before and after the comparison. All freezes end within them. */
const [PAST, FUTURE] = [10, 4];
const NAMESPACES = ["east", "west"];
const CATCH_UP = [{ mode: "latest" }, { mode: "none" }, { mode: "all" }, { mode: "all", window: "30m" }];
const FREEZE_ENDS = [{ catch_up: false }, { catch_up: true }, { run_once: true }];

const iso = (at) => new Date(at).toISOString();
const clockOf = (at) => iso(at).slice(11, 16);
const range = (length) => Array.from({ length }, (_, place) => place);
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);
const isIn = ({ from, until }, at) => from <= at && at < until;
const timesIn = (job, { from, to }) => job.times.filter((at) => Date.parse(from) <= at && at <= Date.parse(to));
const hasStarted = ({ attempts }) => attempts.length > 0;
const isRegular = ({ kind, skipped }) => !skipped && kind !== "backfill";

/** Repeats a comparison until it holds, because a page loads in parts, and the ledger follows the state. */
const eventually = (what, compare) => waitFor(what, () => compare().then(() => true), 10_000);

/** One node with random schedules, and what the test has done to them. */
class World {
  log = [];
  /** The last slot of the past was three or four minutes ago. */
  origin = Math.floor(Date.now() / MINUTE) * MINUTE - 3 * MINUTE - PAST * SLOT;
  now = this.origin;
  jobs = [];
  freezes = {};

  constructor(seed) {
    // Xorshift would begin with similar numbers for neighbouring seeds.
    Object.assign(this, randomNumbers(Math.imul(seed, 0x9e3779b1)));
    const first = 1 + this.random(PAST - 5);
    this.outage = { from: this.slot(first) + MINUTE, until: this.slot(first + 2 + this.random(3)) + 15 * MINUTE };
  }

  slot = (place) => this.origin + place * SLOT;
  isFrozen = (job, at = this.now) => isIn(this.freezes[job.namespace], at);
  isPaused = (job, at = this.now) => job.pauses.some((pause) => isIn(pause, at));
  statusOf = async ({ name }) => (await this.cluster.get(`/v1/schedules/${name}`)).status;
  firingsOf = async ({ name }) => (await this.cluster.get(`/v1/schedules/${name}/firings?limit=1000`)).items;
  /** Returns the time of the node. That of `/v1/cluster` moves only with a write. */
  clock = async () => Date.parse((await this.cluster.get("/v1/upcoming?namespace=none")).from);
  missed = () => this.cluster.get(`/v1/missed?after=${iso(this.origin)}`);

  write(method, path, body) {
    this.log.push(`${clockOf(this.now)} ${method} ${path} ${JSON.stringify(body)}`);
    return this.cluster.api(method, path, body);
  }

  /** Returns the cells of the table that the command line prints. */
  async table(...args) {
    const { folder, nodes } = this.cluster;
    const env = { TZ: "UTC", HOME: folder, CAMPANILE_ENDPOINT: nodes[0].url };
    env.CAMPANILE_TOKEN_FILE = join(folder, "admin.token");
    const { stdout } = await promisify(execFile)(BINARY, args, { env });
    return stdout.split("\n").map((line) => line.split(/ {2,}/));
  }

  async start() {
    this.cluster = await Cluster.start({ size: 1, startAt: this.origin + 1_000 });
    for (const namespace of NAMESPACES) {
      const first = this.random(PAST + 1);
      const [from, until] = [first, first + 1 + this.random(3)].map((place) => this.slot(place) + SLOT / 2);
      this.freezes[namespace] = { from, until };
      const window = { namespace, from: iso(from), until: iso(until), ...this.pick(FREEZE_ENDS) };
      await this.write("PUT", `/v1/freezes/${namespace}`, window);
      for (const place of range(3)) {
        // The bits say in which of the three slots of an hour it runs.
        const bits = 1 + this.random(7);
        const slots = range(PAST + FUTURE + 4).filter((slot) => slot > 0 && bits & (1 << (slot % 3)));
        const times = slots.map(this.slot);
        const minutes = new Set(times.map((at) => new Date(at).getUTCMinutes()));
        const definition = { specs: [{ cron: `${[...minutes]} * * * *` }], catch_up: this.pick(CATCH_UP) };
        await this.create({ namespace, name: `${namespace}/cron-${place}`, times }, definition);
      }
      const delay = (1 + this.random(3)) * SLOT;
      const specs = [{ fixed_delay: `${delay / MINUTE}m` }];
      await this.create({ namespace, name: `${namespace}/delay`, delay }, { specs });
    }
  }

  async create(job, definition) {
    const target = { webhook: { url: `${receiver.url}/ok` } };
    await this.write("PUT", `/v1/schedules/${job.name}`, { ...definition, target, overlap: "allow" });
    this.jobs.push({ ...job, pauses: [], backfills: [] });
  }

  /** Waits until everything that is due and not held has run. Returns the next times. */
  settle() {
    return waitFor(`the runs until ${iso(this.now)}`, async () => {
      const { items } = await this.cluster.get("/v1/schedules");
      const free = items.filter((schedule) => !this.isFrozen(schedule)).map(({ status }) => status);
      // A pause holds the runs that have waited for the end of a freeze.
      const due = ({ state, queued, waiting }) => (state === "paused" ? 0 : queued + waiting);
      if (free.some((status) => due(status) + status.running > 0)) return false;
      const next = free.filter(({ state }) => state === "active").map(({ next }) => Date.parse(next[0]));
      return next.every((at) => at > this.now) && next;
    });
  }

  /** Moves the clock to a time. It stops wherever something is due, because a jump over such a time is an outage. */
  async advance(to) {
    const edges = Object.values(this.freezes).flatMap(({ from, until }) => [from, until]);
    for (;;) {
      const due = await this.settle();
      const at = Math.min(...[to, ...edges, ...due].filter((at) => at > this.now));
      // A fixed delay is due some seconds after a slot, and must not race with the next action.
      if (at > to + MINUTE) return;
      if (at > (await this.clock())) this.cluster.moveTo(at);
      await waitFor("the clock", async () => (await this.clock()) >= at);
      this.now = at;
    }
  }

  /** Pauses, resumes or backfills a schedule. */
  async act() {
    const job = this.pick(this.jobs);
    const path = `/v1/schedules/${job.name}`;
    if (this.isPaused(job, this.now + 1)) {
      job.pauses.at(-1).until = this.now + 1;
      return this.write("POST", `${path}/resume`, {});
    }
    if (job.delay || this.isFrozen(job) || this.random(2)) {
      job.pauses.push({ from: this.now + 1, until: Infinity });
      return this.write("POST", `${path}/pause`, {});
    }
    await this.backfill(job, Math.max(this.origin + 1, this.now - (1 + this.random(6)) * SLOT - MINUTE));
  }

  async backfill(job, from) {
    const until = Math.min(this.now + 1, from + (2 + this.random(3)) * SLOT);
    if (!job.times.some((at) => isIn({ from, until }, at))) return;
    job.backfills.push({ from, until });
    const body = { schedule: job.name, after: iso(from - 1), until: iso(until - 1) };
    const { id } = await this.write("POST", "/v1/backfills", body);
    await waitFor("the backfill", async () => (await this.cluster.get(`/v1/backfills/${id}`)).state === "completed");
  }

  async playPast() {
    for (const at of range(PAST).map((place) => this.slot(place + 1))) {
      if (at < this.now) continue;
      await this.advance(at);
      for (const _ of range(this.random(4))) await this.act();
      if (at + MINUTE !== this.outage.from) continue;
      await this.settle();
      this.log.push(`outage until ${clockOf(this.outage.until)}`);
      await this.cluster.kill(0);
      this.now = this.outage.until;
      this.cluster.moveTo(this.now);
      await this.cluster.startNode(0);
    }
    for (const job of this.jobs.filter((job) => !job.delay && !this.isFrozen(job) && !this.isPaused(job, this.now + 1)))
      if (this.random(2)) await this.backfill(job, this.outage.from);
    await this.advance(Date.now() - MINUTE);
    this.now = Date.now();
    await this.cluster.arriveAt(this.now);
    await this.settle();
  }
}

/** Each past time has started or is listed, exactly once, and for a reason that the test has caused. */
async function checkTimes(world, job, missed) {
  const firings = await world.firingsOf(job);
  const [items, pauses] = [missed.items, missed.pauses].map((all) => all.filter((it) => it.schedule === job.name));
  const startsAt = (at) => firings.filter((it) => hasStarted(it) && Date.parse(it.scheduled_at) === at);
  const isHeld = (at) => world.isPaused(job, at) || world.isFrozen(job, at);
  for (const at of job.times.filter((at) => at <= world.now)) {
    const what = `${job.name} at ${clockOf(at)}`;
    const regular = startsAt(at).filter(isRegular);
    const lists = [...items, ...pauses].filter((item) => timesIn(job, item).includes(at));
    const outcomes = regular.length + lists.length;
    const isDisturbed = isHeld(at) || isIn(world.outage, at);
    // The end of a freeze decides the times that it holds.
    if (outcomes === 0 && isDisturbed && world.isFrozen(job)) continue;
    const isWaiting = firings.some((it) => it.state === "waiting" && Date.parse(it.scheduled_at) === at);
    if (outcomes === 0 && isWaiting && isDisturbed && world.isPaused(job, world.now + 1)) continue;
    assert.equal(outcomes, 1, `${what} has ${regular.length} runs, and is in ${JSON.stringify(lists)}`);
    if (!isDisturbed) assert.ok(regular[0]?.start_delay_ms < MINUTE, `${what} has not started in time`);
    if (job.backfills.some((backfill) => isIn(backfill, at))) assert.equal(startsAt(at).length, 1, `runs of ${what}`);
  }
  for (const item of [...items, ...pauses]) {
    const [times, what] = [timesIn(job, item), JSON.stringify(item)];
    assert.equal(item.count, times.length, `the count of ${what}`);
    const hasCause =
      item.intended === false ? times.some((at) => isIn(world.outage, at) && !isHeld(at)) : times.some(isHeld);
    assert.ok(hasCause, `nothing has caused ${what}`);
    if (pauses.includes(item)) assert.ok(world.isPaused(job, world.now + 1), `the pause of ${what} has ended`);
    else assert.equal(item.made_up, times.filter((at) => startsAt(at).length > 0).length, `made up of ${what}`);
  }
  const strays = firings.filter((it) => !job.times.includes(Date.parse(it.scheduled_at)));
  assert.deepEqual(strays, [], `firings of ${job.name} at other times`);
}

/** A fixed delay loses no run, and each is due that long after the previous one has ended. Returns the next time. */
async function checkDelay(world, job, missed) {
  const lost = [...missed.items, ...missed.pauses].filter(({ schedule }) => schedule === job.name);
  assert.deepEqual(lost, []);
  let due;
  for (const { scheduled_at: at, attempts } of (await world.firingsOf(job)).reverse()) {
    if (due) assert.equal(iso(Date.parse(at)), iso(due), `a run of ${job.name}`);
    due = attempts.length > 0 ? Date.parse(attempts.at(-1).settled_at) + job.delay : undefined;
  }
  return due;
}

/** Compares the API with the times that the test computes. Returns its missed runs, and the next time of each job. */
async function checkApi(world) {
  const missed = await world.missed();
  const count = (items, field = "count") => sum(items.map((item) => item[field]));
  const [lost, intended] = [false, true].map((wanted) => missed.items.filter((item) => item.intended === wanted));
  assert.deepEqual(
    [missed.complete, missed.missed, missed.made_up, missed.intended, missed.paused],
    [true, count(lost), count(lost, "made_up"), count(intended), count(missed.pauses)],
  );
  const next = new Map();
  for (const job of world.jobs) {
    if (!job.delay) await checkTimes(world, job, missed);
    const at = job.delay ? await checkDelay(world, job, missed) : job.times.find((at) => at > world.now);
    const status = await world.statusOf(job);
    assert.equal(status.state, world.isPaused(job, world.now + 1) ? "paused" : "active", job.name);
    if (status.state === "paused") continue;
    // The run of a fixed delay that a freeze holds is overdue or waiting, so it has no time to announce.
    if (job.delay && world.isFrozen(job) && !(at > world.now)) continue;
    const shown = Date.parse(status.next[0]);
    if (!job.delay && shown <= world.now) {
      // The oldest time that waits for the end of a freeze stays the next one.
      assert.ok(world.isFrozen(job) && job.times.includes(shown), `${job.name} is overdue since ${iso(shown)}`);
      job.isOverdue = true;
    } else {
      assert.equal(iso(shown), iso(at), `the next run of ${job.name}`);
      job.isOverdue = false;
    }
    next.set(job, at);
  }
  return { missed, next };
}

/** Returns the runs that Upcoming announces, each as `name HH:MM` with its hold. They must be the computed ones. */
async function checkUpcoming(world, next, end) {
  const { items } = await world.cluster.get(`/v1/upcoming?to=${iso(end)}`);
  const all = items.map((item) => ({ ...item, job: world.jobs.find(({ name }) => name === item.schedule) }));
  const announced = all
    .filter(({ job }) => next.has(job) || !job.delay)
    .map((it) => ({ ...it, at: Date.parse(it.at) }));
  const computed = [...next].flatMap(([job, first]) =>
    (job.times ?? [first]).filter((at) => at >= first && at < end).map((at) => `${job.name} ${clockOf(at)}`),
  );
  assert.deepEqual(announced.map(({ job, at }) => `${job.name} ${clockOf(at)}`).sort(), computed.sort());
  for (const { job, at, hold, fixed_delay: delay } of announced) {
    assert.equal(Boolean(hold), world.isFrozen(job, at), `the hold of ${job.name} at ${clockOf(at)}`);
    assert.equal(Boolean(delay), Boolean(job.delay), job.name);
  }
  return announced;
}

const isSkipped = ({ hold }) => hold?.times === "skipped";
const lineOf = (name, time, skipped) => `${name} ${time}${skipped ? " skipped" : ""}`;
const linesOf = (announced) => announced.map((run) => lineOf(run.schedule, clockOf(run.at), isSkipped(run))).sort();

async function checkCommandLine(world, { missed, next, announced, end }) {
  const schedules = await world.table("schedule", "ls");
  for (const job of world.jobs) {
    const [, state, shown] = schedules.find(([name]) => name === job.name);
    if (world.isPaused(job)) assert.deepEqual([state.split(",")[0], shown], ["paused", "-"], job.name);
    if (next.has(job) && !job.isOverdue) {
      const [, hours = 0, minutes = 0] = shown.match(/^in(?: (\d+) h)?(?: (\d+) min)?/) ?? [];
      const error = Date.now() + (hours * 60 + Number(minutes)) * MINUTE - next.get(job);
      assert.ok(Math.abs(error) < 2 * MINUTE, `${job.name} runs at ${clockOf(next.get(job))}, and not ${shown}`);
    }
    const firings = await world.table("firing", "ls", "--schedule", job.name);
    const unstarted = firings.filter(([, , state]) => /^(skipped|cancelled|timed_out)/.test(state));
    assert.deepEqual(
      unstarted.map((cells) => `${cells[7]} ${cells[2].match(/× (\d+)/)?.[1] ?? 1}`).sort(),
      missed.items.flatMap(({ schedule, id, count }) => (schedule === job.name ? `${id} ${count}` : [])).sort(),
    );
  }
  const listed = [];
  for (const namespace of NAMESPACES) {
    const agenda = await world.table("agenda", "--namespace", namespace, "--until", iso(end));
    for (const [time, names, note] of agenda.filter(([time]) => /^\d{4}-/.test(time)))
      for (const name of names.split(", ")) listed.push(lineOf(name, time.slice(11, 16), note.startsWith("skipped")));
  }
  assert.deepEqual(listed.filter(isAnnounced(world, next)).sort(), linesOf(announced));
}

/** Leaves out the lines of a fixed delay that has no next time. */
const isAnnounced = (world, next) => (line) =>
  world.jobs.some((job) => line.startsWith(`${job.name} `) && (next.has(job) || !job.delay));

const rowOf = (rows, name) => rows.filter({ has: rows.page().locator(`a[href$="${name}"]`) });

async function checkDashboard(page, world, { missed, next, announced, end }) {
  const lost = missed.missed - missed.made_up;
  const onPurpose = missed.intended + missed.paused;
  for (const job of world.jobs) {
    const cell = rowOf(page.getByRole("row"), job.name).locator(".next");
    const text = world.isPaused(job) ? "Paused" : world.isFrozen(job) ? "Frozen" : clockOf(next.get(job));
    await cell.getByText(text).waitFor();
  }

  await eventually("the figures of the start page", async () => {
    const figures = await page.locator(".figures").innerText();
    const shown = [/(\d+) missed/, /(\d+) skipped on purpose/].map((text) => Number(figures.match(text)?.[1] ?? 0));
    assert.deepEqual([figures.includes(" missed"), ...shown], [true, lost, onPurpose], figures);
  });

  const tabs = {
    [`Missed ${lost}`]: (item) => (item.intended ? 0 : item.count - item.made_up),
    [`Backfilled ${missed.made_up}`]: (item) => (item.intended ? 0 : item.made_up),
    [`Skipped on purpose ${onPurpose}`]: (item) => (item.intended ? item.count : 0),
  };
  await page.goto("/#/missed");
  for (const [name, countOf] of Object.entries(tabs)) {
    await find(page, "radio", name, { exact: true }).check();
    await eventually(`the counts under ${name}`, async () => {
      for (const job of world.jobs) {
        const shown = await rowOf(page.locator(".group"), job.name).locator(".group-count").allInnerTexts();
        const own = missed.items.filter(({ schedule }) => schedule === job.name);
        assert.equal(sum(shown.map((text) => Number.parseInt(text, 10))), sum(own.map(countOf)), job.name);
      }
    });
  }
  for (const { schedule, count } of missed.pauses) {
    const row = rowOf(find(page, "table", "Still paused").getByRole("row"), schedule);
    await find(row, "cell", String(count), { exact: true }).waitFor();
  }

  await page.goto("/#/upcoming?range=12h");
  for (const job of [...next.keys()].filter(({ delay }) => delay))
    await rowOf(page.locator(".upcoming li"), job.name).getByText("after each run").waitFor();
  await eventually("the page Upcoming", async () => {
    const rows = await page.locator(".upcoming li").evaluateAll((all) =>
      all.map((row) => ({
        name: row.querySelector("a").hash.replace("#/schedules/", ""),
        at: Date.parse(row.querySelector("time").dateTime),
        time: row.querySelector("time").textContent,
        notes: row.querySelector(".notes").textContent,
      })),
    );
    // A schedule with many runs has one row, for the first of them.
    const frequent = rows.filter(({ notes }) => notes.includes("First of"));
    for (const { name, time } of frequent)
      assert.equal(time, clockOf(announced.find((run) => run.schedule === name).at));
    const single = rows.filter((row) => row.at < end && !frequent.includes(row));
    const shown = single.map(({ name, time, notes }) => lineOf(name, time, notes.includes("Skipped")));
    const others = announced.filter(({ schedule }) => !frequent.some(({ name }) => name === schedule));
    assert.deepEqual(shown.filter(isAnnounced(world, next)).sort(), linesOf(others));
  });
}

/** A run that was announced starts, on time unless it has a hold. One that was announced as skipped never starts. */
async function checkAnnounced(world, announced) {
  for (const run of announced) {
    const firings = (await world.firingsOf(run.job)).filter((it) => Date.parse(it.scheduled_at) === run.at);
    const starts = firings.filter(hasStarted).map(({ attempts }) => Date.parse(attempts[0].started_at));
    const what = `${run.schedule} at ${clockOf(run.at)} with the hold ${JSON.stringify(run.hold)}`;
    assert.equal(starts.length, isSkipped(run) ? 0 : 1, `the runs of ${what}`);
    const expected = run.hold ? Date.parse(run.hold.until) : run.at;
    for (const at of starts)
      assert.ok(isIn({ from: expected, until: expected + MINUTE }, at), `${what} ran at ${iso(at)}`);
  }
}

async function play(world) {
  await world.start();
  await world.playPast();
  const end = world.slot(PAST + FUTURE) + MINUTE;
  const { missed, next } = await waitFor("the API", () => checkApi(world), 10_000);
  const facts = { missed, next, end, announced: await checkUpcoming(world, next, end) };
  await checkCommandLine(world, facts);
  await withPage({ url: world.cluster.nodes[0].url, timezoneId: "UTC" }, (page) => checkDashboard(page, world, facts));

  await world.advance(end + SLOT / 2);
  await eventually("the announced runs", () => checkAnnounced(world, facts.announced));
  await eventually("the API after all freezes", () => checkApi(world));
  return `${missed.missed} missed, ${missed.made_up} made up, ${missed.intended} intended, ${missed.paused} paused`;
}

for (const seed of range(ROUNDS).map((round) => SEED + round)) {
  test(`all surfaces agree on the next and the missed runs (SEED=${seed})`, { timeout: 180_000 }, async (context) => {
    const world = new World(seed);
    context.after(() => world.cluster?.stop());
    const summary = await play(world).catch((error) => {
      throw new Error(`SEED=${seed}, after\n${world.log.join("\n")}`, { cause: error });
    });
    context.diagnostic(summary);
  });
}
