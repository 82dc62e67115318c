/** Tests the definitions that the SDK sends. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { definition, type Settings } from "../src/schedule.js";

function policies(settings: Settings): object {
  const { namespace, name, specs, target, labels, ...rest } = definition("a/b", "app", { every: "1m", ...settings });
  return JSON.parse(JSON.stringify(rest));
}

test("a definition has only the policies that are given", () => {
  assert.deepEqual(policies({}), {});
  assert.deepEqual(policies({ retry: {}, catchUp: {} }), {});
  assert.deepEqual(policies({ overlap: "auto", retry: { auto: true }, catchUp: { inQueue: false } }), {
    overlap: "auto",
    retry: { auto: true },
    catch_up: { in_queue: false },
  });
});
