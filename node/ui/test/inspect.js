/** Checks a page in both themes and at two widths: it does not scroll sideways, and axe finds nothing. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { settle } from "./session.js";

const SCREENS = join(import.meta.dirname, "../../../target/screens");
const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const [WIDE, NARROW] = [
  { width: 1440, height: 900 },
  { width: 400, height: 860 },
];
/** Each width and each theme once. A theme changes only the colours, so the other two pairs need only their contrast checked. */
const VARIANTS = [
  [WIDE, "light"],
  ...(process.env.LONG
    ? [
        [WIDE, "dark", ["color-contrast"]],
        [NARROW, "light", ["color-contrast"]],
      ]
    : []),
  [NARROW, "dark"],
];

/** Takes a picture of the page if it has a problem. `screenshots.js` takes those that are for people. */
export async function inspect(page, name) {
  for (const [size, colorScheme, rules] of VARIANTS) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await settle(page);
    const found = await violations(page, rules);
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    if (width > size.width) found.push(`the page is ${width} pixels wide`);
    const path = join(SCREENS, `problem-${name}-${colorScheme}-${size.width}.png`);
    if (found.length > 0) await page.screenshot({ path, fullPage: true });
    assert.ok(found.length === 0, [path, ...found.slice(0, 10)].join("\n"));
  }
}

/** Runs axe, from outside: the page's policy forbids scripts of others. */
export async function violations(page, runOnly) {
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(AXE);
  const options = { resultTypes: ["violations"], ...(runOnly && { runOnly }) };
  const found = await page.evaluate(
    async (options) => (await globalThis.axe.run(document, options)).violations,
    options,
  );
  return found.flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html}\n${failureSummary}`));
}
