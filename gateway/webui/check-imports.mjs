// Fails if the modules in src have an import cycle. Type-only imports are included.
import { existsSync, readFileSync } from "node:fs";
import { dirname, relative, resolve } from "node:path";

const checked = new Set();

function check(file, importers) {
  if (importers.includes(file)) {
    const cycle = [...importers.slice(importers.indexOf(file)), file];
    throw new Error(`import cycle: ${cycle.map((path) => relative(".", path)).join(" -> ")}`);
  }
  if (checked.has(file)) {
    return;
  }
  checked.add(file);
  for (const [, name] of readFileSync(file, "utf8").matchAll(/\bfrom "(\.[^"]*)"/g)) {
    const base = resolve(dirname(file), name);
    check([`${base}.ts`, `${base}.tsx`, `${base}.d.ts`].find(existsSync) ?? base, [...importers, file]);
  }
}

check(resolve("src/main.tsx"), []);
