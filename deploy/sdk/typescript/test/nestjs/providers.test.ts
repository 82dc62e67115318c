/** Tests providers that declare tasks, with a real node. */

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Dependencies, Logger } from "@nestjs/common";
import { Interval } from "@nestjs/schedule";

import { Campanile } from "../../src/index.js";
import { CampanileModule } from "../../src/nestjs/index.js";
import { LIMIT, until } from "../application.js";
import { Node } from "../node.js";
import { create, moduleOf, scheduling, start } from "./application.js";

const node = await Node.start();
after(() => node.remove());

@Dependencies(Campanile)
class Reminders {
  constructor(app: Campanile) {
    app.task("remind", { retry: { maxAttempts: 1 } }, () => Promise.reject(new Error("no address")));
  }
}

class Payments {
  @Interval(1000) check(): void {}
}

for (const [provider, first, second] of [
  [Reminders, "Billing", "Reports"],
  [Payments, "Shared", "Shared"],
] as const) {
  test(`the error for ${provider.name} in two modules names the cause and the remedy`, LIMIT, async (t) => {
    const modules = [first, second].map((name) => moduleOf({ providers: [provider] }, name));
    const expected = new RegExp(`${provider.name} is a provider of both ${first} and ${second}.*provide it in one`);
    await assert.rejects(create(t, { imports: [...scheduling("twice", node.url), ...modules] }), expected);
  });
}

test("the error of a task reaches the logger of NestJS with its stack", LIMIT, async (t) => {
  const { mock } = t.mock.method(Logger.prototype, "error", () => {});
  const imports = [CampanileModule.forRoot({ name: "errors", endpoints: [node.url] })];
  const { app } = await start(t, { imports, providers: [Reminders] });
  await app.schedules.trigger("remind");
  await until(t, () => mock.callCount() > 0);
  assert.match(String(mock.calls[0]?.arguments[0]), /no address\n.*providers\.test/);
});
