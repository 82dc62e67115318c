/**
 * Compiles the package to CommonJS in dist/cjs, for loaders that cannot `require` an ES module, such as Jest.
 *
 * `exports` in package.json gives each loader one form for both `import` and `require`, so that a program never has two
 * copies of a class or of the current job. Node.js 20.19 and bundlers get the ES modules, and all others get this form.
 */

import { readFileSync, writeFileSync } from "node:fs";

import ts from "typescript";

const { compilerOptions } = JSON.parse(readFileSync("tsconfig.json", "utf8"));
const changes = { module: "commonjs", verbatimModuleSyntax: false, esModuleInterop: true, noCheck: true };
const { options } = ts.convertCompilerOptionsFromJson(
  { ...compilerOptions, ...changes, rootDir: "src", outDir: "dist/cjs" },
  process.cwd(),
);
const { emitSkipped } = ts.createProgram(["src/index.ts", "src/testing.ts", "src/nestjs/index.ts"], options).emit();
if (emitSkipped) throw new Error("the compiler has written no CommonJS; run `npm run check`");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');

// NestJS 12 is an ES module, which such a loader can only import. This entry imports it, and shares all other files.
const source = readFileSync("src/nestjs/index.ts", "utf8");
const { outputText } = ts.transpileModule(source, { compilerOptions: { ...options, module: ts.ModuleKind.ES2022 } });
writeFileSync("dist/cjs/nestjs/index.mjs", outputText);
