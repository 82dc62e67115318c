/**
 * Compiles the package to CommonJS in dist/cjs, for loaders that cannot `require` an ES module, such as Jest.
 *
 * `exports` in package.json gives a loader one form for both `import` and `require`, so that a program does not get two
 * copies of a class or of the current job. Node.js 20.19 and bundlers get the ES modules, and the others get this form.
 */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import ts from "typescript";

const { compilerOptions } = JSON.parse(readFileSync("tsconfig.json", "utf8"));
const changes = { rootDir: "src", outDir: "dist/cjs", emitDeclarationOnly: true, noCheck: true };
const { options } = ts.convertCompilerOptionsFromJson({ ...compilerOptions, ...changes }, process.cwd());
const files = readdirSync("src", { recursive: true }).filter((file) => file.endsWith(".ts"));

/** A program would keep the module format of package.json if this folder is in `node_modules`. */
function transpile(file, module, extension) {
  const compilerOptions = { target: options.target, module, esModuleInterop: true };
  const { outputText } = ts.transpileModule(readFileSync(join("src", file), "utf8"), { compilerOptions });
  writeFileSync(join("dist/cjs", file.replace(/\.ts$/, extension)), outputText);
}

const { diagnostics } = ts
  .createProgram(
    files.map((file) => join("src", file)),
    options,
  )
  .emit();
if (diagnostics.length > 0) throw new Error("the declarations have errors; run `npm run check`");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
for (const file of files) transpile(file, ts.ModuleKind.CommonJS, ".js");
// NestJS 12 is an ES module, which such a loader can only import. This entry imports it, and shares all other files.
transpile("nestjs/index.ts", ts.ModuleKind.ES2022, ".mjs");
