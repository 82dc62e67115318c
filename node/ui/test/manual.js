/** A node serves the manual, whose search answers the questions of new users. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { QUESTIONS, search } from "./questions.js";
import { find, withPage } from "./session.js";

const LIMIT = { timeout: 180_000 };

test("a page of the dashboard leads to its section of the manual", LIMIT, () =>
  withPage({ path: "settings/secrets" }, async (page, context) => {
    const [manual] = await Promise.all([context.waitForEvent("page"), find(page, "link", "Manual").click()]);
    await manual.locator(":target", { hasText: "password" }).waitFor();
  }),
);

test("the search answers each question among its first three results", LIMIT, () =>
  withPage({}, async (page) => {
    const missed = {};
    for (const [question, answer] of Object.entries(QUESTIONS)) {
      const results = await search(page, "/docs/", question);
      if (!results.some((result) => answer.test(result))) missed[question] = results;
    }
    assert.deepEqual(missed, {});
  }),
);

test("every link, anchor and image of the book exists", LIMIT, () =>
  withPage({}, async (page) => {
    await page.goto("/docs");
    const { broken, count } = await page.evaluate(async () => {
      const files = new Map();
      const broken = [];
      // The loop also visits the addresses that it adds.
      const addresses = new Set([location.href]);
      for (const address of addresses) {
        const [file, anchor] = address.split("#");
        if (!files.has(file)) {
          const response = await fetch(file);
          const html = response.ok ? new DOMParser().parseFromString(await response.text(), "text/html") : null;
          files.set(file, html);
          for (const link of html?.querySelectorAll("main a[href], main img") ?? []) {
            const target = new URL(link.getAttribute("href") ?? link.getAttribute("src"), file);
            if (target.origin === location.origin) addresses.add(target.href);
          }
        }
        if (!(anchor ? files.get(file)?.getElementById(anchor) : files.get(file))) broken.push(address);
      }
      return { broken, count: files.size };
    });
    assert.deepEqual(broken, []);
    assert.ok(count > 45, `only ${count} files`);
  }),
);
