import assert from "node:assert/strict";
import { test } from "node:test";

import { LazyAbort } from "../src/lazy-abort.js";

for (const isReadEarly of [true, false]) {
  test(`a signal that is first read ${isReadEarly ? "before" : "after"} the abort has the first reason`, () => {
    const [stop, reason] = [new LazyAbort(), new Error("first")];
    if (isReadEarly) assert.equal(stop.signal.aborted, false);
    stop.abort(reason);
    stop.abort(new Error("second"));
    assert.equal(stop.signal.reason, reason);
    assert.equal(stop.signal, stop.signal);
  });
}
