// Builds dist/, which the program embeds. Names are fixed and nothing is minified, so that git stores small differences.
import { copyFile, mkdir, readFile, rm } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const GZIPPED_BYTES_MAX = 150_000;
const LIBRARIES = ["preact", "@preact/signals", "@preact/signals-core"];

process.chdir(fileURLToPath(new URL("..", import.meta.url)));

// The MIT licence asks that copies carry its text.
const licences = await Promise.all(
  LIBRARIES.map(async (name) => `${name}\n\n${await readFile(`node_modules/${name}/LICENSE`, "utf8")}`),
);

await rm("dist", { recursive: true, force: true });
await mkdir("dist");
await build({
  absWorkingDir: process.cwd(),
  entryPoints: [
    { in: "src/main.tsx", out: "console" },
    { in: "src/styles/index.css", out: "console" },
    { in: "src/report/main.tsx", out: "report" },
    { in: "src/report/report.css", out: "report" },
  ],
  outdir: "dist",
  bundle: true,
  // The bundle names the paths of its libraries, which must not depend on where a linked node_modules lies.
  preserveSymlinks: true,
  format: "esm",
  target: ["chrome123", "firefox121", "safari17.5"],
  footer: { js: `/*\n${licences.join("\n")}*/` },
  logLevel: "warning",
});
await copyFile("src/index.html", "dist/index.html");
await copyFile("src/icon.svg", "dist/icon.svg");

// The program writes these into elements of one HTML file. The parser would end an element early at such text, or change
// its line ends and so its hash.
for (const name of ["report.js", "report.css"]) {
  const found = /<\/(script|style)|<!--|\r/i.exec(await readFile(`dist/${name}`, "utf8"));
  if (found) throw new Error(`dist/${name} contains ${JSON.stringify(found[0])}`);
}

let gzipped = 0;
for (const name of ["index.html", "console.js", "console.css", "icon.svg"]) {
  gzipped += gzipSync(await readFile(`dist/${name}`)).length;
}
console.log(`the page has ${gzipped} bytes gzipped, of at most ${GZIPPED_BYTES_MAX}`);
if (gzipped > GZIPPED_BYTES_MAX) process.exit(1);
