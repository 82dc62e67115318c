/** Installs the package as a user does, and runs the programs of the documentation. */

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { Node } from "./node.js";

const PACKAGE = fileURLToPath(new URL("../..", import.meta.url));
/** A line of each program. */
const PROGRAMS = [
  { page: "README.md", name: "readme", expected: "hello Ada" },
  { page: "README.md", heading: "## Run jobs in a web server", name: "web", expected: "counting the orders" },
  { page: "../../../docs/guides/sdks.md", name: "guide", expected: "payments until" },
];

/** Loads the installed package with both `import` and `require`, with NestJS beside it. */
function checkFormats(folder: string, compile: readonly string[]): void {
  const run = (...args: string[]) => execFileSync(process.execPath, args, { cwd: folder, stdio: ["ignore", 2, 2] });
  symlinkSync(join(PACKAGE, "node_modules/@nestjs"), join(folder, "node_modules/@nestjs"));
  const program = `import assert from "node:assert/strict";
    import { createRequire } from "node:module";
    const require = createRequire(import.meta.url);
    for (const path of ["campanile", "campanile/testing", "campanile/nestjs"]) {
      const imported = await import(path);
      // NestJS accepts either class of the module, which has no state.
      const names = Object.keys(require(path)).filter((name) => name !== "CampanileModule");
      assert(names.length > 0);
      for (const name of names) assert.equal(imported[name], require(path)[name], name);
    }`;
  writeFileSync(join(folder, "both.mjs"), program);
  run("both.mjs");
  // As in Jest, and in Node.js before 20.19.
  const flag = "--no-experimental-require-module";
  if (process.allowedNodeEnvironmentFlags.has(flag)) run(flag, "both.mjs");

  const typed = `import { Campanile } from "campanile";
    import { CampanileModule } from "campanile/nestjs";
    import { TestMode } from "campanile/testing";
    new TestMode(new Campanile("shop"));
    CampanileModule.forRootAsync({ useFactory: () => ({ name: "shop", enabled: false }) });
    // @ts-expect-error
    CampanileModule.forRoot({ enabled: false });`;
  writeFileSync(join(folder, "typed.ts"), typed);
  for (const module of ["commonjs", "node16"]) run(...compile, "--module", module, "typed.ts");
}

test("the programs of the documentation work and end after SIGTERM, and both module formats load", {
  timeout: 400_000,
}, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "campanile-readme-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "package.json"), "{}");
  // The tests have already built the package.
  execFileSync("npm", ["pack", "--ignore-scripts", "--silent", "--pack-destination", folder], { cwd: PACKAGE });
  execFileSync("npm", ["install", "--offline", "--silent", "./campanile-0.6.0.tgz"], { cwd: folder });
  for (const { page, heading = "", name } of PROGRAMS) {
    const text = readFileSync(join(PACKAGE, page), "utf8");
    const program = /```[jt]s\n(import .*?)```/s.exec(text.slice(text.indexOf(heading)))?.[1];
    assert(program, page);
    writeFileSync(join(folder, `${name}.mts`), program);
  }
  const tests = /```ts\n(import [^`]*campanile\/testing.*?)```/s.exec(readFileSync(join(PACKAGE, "README.md"), "utf8"));
  writeFileSync(join(folder, "tests.mts"), tests?.[1] ?? assert.fail("the README shows no test"));
  const compiler = join(PACKAGE, "node_modules/typescript/bin/tsc");
  const types = ["--types", "node", "--typeRoots", join(PACKAGE, "node_modules/@types")];
  const options = ["--strict", "--target", "es2022", "--module", "nodenext", ...types];
  const files = [...PROGRAMS.map(({ name }) => `${name}.mts`), "tests.mts"];
  execFileSync(process.execPath, [compiler, ...options, ...files], { cwd: folder, stdio: ["ignore", 2, 2] });
  execFileSync(process.execPath, ["tests.mjs"], { cwd: folder, timeout: 30_000 });

  checkFormats(folder, [compiler, "--strict", "--noEmit", "--skipLibCheck", "--target", "es2022", ...types]);

  const node = await Node.start();
  t.after(() => node.remove());
  const env = { ...process.env, CAMPANILE_ENDPOINT: node.url, CAMPANILE_TOKEN_FILE: "", PORT: "0" };
  for (const { name, expected } of PROGRAMS) {
    const child = spawn(process.execPath, [`${name}.mjs`], { cwd: folder, env, stdio: ["ignore", "pipe", "inherit"] });
    t.after(() => child.kill("SIGKILL"));
    const exit = once(child, "exit");
    const lines = createInterface(child.stdout);
    for await (const line of lines) if (line.includes(expected)) break;
    child.kill("SIGTERM");
    assert.deepEqual(await exit, [0, null], name);
  }
});
