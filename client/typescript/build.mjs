// Builds dist as CommonJS for Node.js and as ES modules for bundlers. Node.js loads the CommonJS build
// for `import` too, so that each process has a single default client.
// The worker thread's code is inlined as a string, because bundlers would leave out a separate file.
// With --sql, it also copies the fencing SQL, which needs the rest of the repository.

import { cpSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { buildSync } from "esbuild";

/** Detects import cycles, including type-only imports, which esbuild does not report. */
function rejectImportCycles(file, importers = [], checked = new Set()) {
  if (importers.includes(file)) throw new Error(`import cycle: ${[...importers, file].join(" -> ")}`);
  if (checked.has(file)) return;
  checked.add(file);
  for (const [, name] of readFileSync(file, "utf8").matchAll(/"(\.\.?\/[^"]+)\.js"/g)) {
    rejectImportCycles(join(dirname(file), `${name}.ts`), [...importers, file], checked);
  }
}

for (const entry of ["src/index.ts", "src/worker/main.ts"]) rejectImportCycles(entry);

const common = { bundle: true, platform: "node", target: "node26", keepNames: true };
const worker = buildSync({
  ...common,
  entryPoints: ["src/worker/main.ts"],
  write: false,
  keepNames: false, // it slows down every closure, and no minifier can reach this code
  // Otherwise ws would load native add-ons from the application's directory.
  define: { "process.env.WS_NO_BUFFER_UTIL": "true", "process.env.WS_NO_UTF_8_VALIDATE": "true" },
}).outputFiles[0].text;
const license = (name) => `/*! This file includes the package ${name}.\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}*/`;

rmSync("dist", { recursive: true, force: true });
for (const [format, extension] of Object.entries({ cjs: "js", esm: "mjs" })) {
  buildSync({
    ...common,
    format,
    entryPoints: ["src/index.ts"],
    outfile: `dist/index.${extension}`,
    define: { WORKER_SOURCE: JSON.stringify(worker) },
    // The package's Node.js build calls require(), which is unavailable in an ES module bundle.
    alias: { yaml: "./node_modules/yaml/browser/index.js" },
    footer: { js: ["ws", "yaml"].map(license).join("\n") },
  });
  buildSync({ ...common, format, entryPoints: ["src/testing.ts"], outfile: `dist/testing.${extension}`, external: ["lockstep-client"] });
}
if (process.argv.includes("--sql")) for (const file of ["postgresql.sql", "mysql.sql"]) cpSync(`../fence/${file}`, `dist/fence/${file}`);
