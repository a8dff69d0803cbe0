// Runs test/unit. Node.js cannot resolve imports without an extension, so each test is bundled first.
import { spawnSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { build } from "esbuild";

const outdir = await mkdtemp(join(tmpdir(), "codeco-console-"));
await build({
  entryPoints: ["test/unit/*.test.mjs"],
  outdir,
  outExtension: { ".js": ".mjs" },
  bundle: true,
  platform: "node",
  format: "esm",
});
const { status } = spawnSync(process.execPath, ["--test", "--test-reporter=spec"], {
  cwd: outdir,
  stdio: "inherit",
});
await rm(outdir, { recursive: true });
process.exit(status ?? 1);
