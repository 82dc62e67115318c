/** Tests that environments which share a cluster and a token do not touch each other, with a real node. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Campanile } from "../src/index.js";
import { LIMIT, NEVER, progress, proxy, QUIET, start, until } from "./application.js";
import { Node } from "./node.js";

let node: Node;
before(async () => {
  node = await Node.start();
});
after(() => node.remove());

test("staging neither prunes nor takes the work of production, unless it lists its namespace", LIMIT, async (t) => {
  const shop = (namespace: string) => {
    const app = new Campanile("shop", { endpoints: [node.url], namespace, logger: QUIET });
    app.task("remind", {}, () => {});
    app.job("report", NEVER, () => {});
    return app;
  };
  const [production, staging] = [shop("production"), shop("staging")];
  await production.apply();
  for (const namespaces of [["staging", "production"], []]) {
    const foreign = await production.schedules.trigger("remind");
    await staging.apply();
    const stop = start(t, staging);
    const own = await staging.schedules.trigger("remind");
    await until(t, async () => (await progress(staging, own)) === "succeeded,succeeded");
    await stop();
    assert.equal(await progress(production, foreign), "queued");
    assert(await production.schedules.get("report"));
    const stopBoth = start(t, staging, { namespaces });
    await until(t, async () => (await progress(production, foreign)) === "succeeded,succeeded");
    await stopBoth();
  }
});

test("a worker names as many of its namespaces as its token allows, unless the user lists them", LIMIT, async (t) => {
  for (const [denied, expected] of [
    ["other", "default,a,b"],
    ["default", "a,b"],
    ["b", ""],
  ] as const) {
    const namesOf = (path: string) => new URL(path, node.url).searchParams.getAll("namespace");
    const { url, seen } = await proxy(t, node.url, ({ path }) =>
      namesOf(path).includes(denied) ? [403, "forbidden"] : undefined,
    );
    const app = new Campanile("limited", { endpoints: [url], logger: QUIET });
    for (const namespace of ["a", "b"]) app.job(`${namespace}/job`, NEVER, () => {});
    const stop = start(t, app);
    await until(t, () => app.health().ok);
    await stop();
    assert.equal(namesOf(seen.findLast(({ path }) => path.includes("/lease"))?.path ?? "").join(), expected);
    await assert.rejects(app.work({ namespaces: [denied], signal: t.signal }), { code: "forbidden" });
  }
});
