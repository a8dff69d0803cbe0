// The page of `codeco simulate --report`, opened as a file.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";
import { audit, DESKTOP, launch, openPage, PATIENCE_MS, PHONE } from "./browser.mjs";

const MARKUP = "</script><!-- <script>alert(1)</script><img src=x onerror=alert(2)>";

/** The lead of c0 is killed for six seconds, and later c1 is cut off for four. */
const STORY = `
about = "${MARKUP}"
fleet = { clusters = 2 }
users = { apps = 2, requests_per_minute = 0.0 }
acts = [
  { at_s = 6.0, act = { crash = { machine = 1, for_s = 6.0 } } },
  { at_s = 9.0, act = { cut-clusters = { clusters = [1], for_s = 4.0 } } },
]
faults = { last_s = [12.0, 12.0] }
`;

/** It has no random part, so that the search for a smaller scenario is short. */
const FORBIDDEN = `
fleet = { clusters = 1, nodes = 1 }
users = { apps = 0, requests_per_minute = 0.0 }
acts = [{ at_s = 3.0, act = { crash = { machine = 0, for_s = 1.0 } } }]
ends = { never = ["hub_crashes"] }
`;

const WIDE = `
fleet = { clusters = 15, nodes = 1 }
users = { apps = 0, requests_per_minute = 0.0 }
acts = [{ at_s = 3.0, act = { lose-clusters = { percent = 20.0, declared_after_s = 0.5, lot = 1 } } }]
`;

/** The power of any replica is above the first limit. */
const JUDGED = `
fleet = { clusters = 1, nodes = 2, cpu = [4000, 4000] }
users = { apps = 0, requests_per_minute = 0.0 }
faults = { begin_s = 10.0 }
clusters = [{}]
kpis = [
  { about = "${MARKUP}", measure = "power", at_most = 0.0 },
  { about = "power again", measure = "power", at_most = 100.0 },
]
[[apps]]
manifest = "one"
text = """
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: { name: one }
spec:
  codecoapp-msspec:
    - serviceName: work
      podspec: { containers: [{ name: work, command: [work], resources: { requests: { cpu: 100m } } }] }
"""
`;

let browser;
let folder;

before(async () => {
  assert(process.env.CODECO_PROGRAM, "CODECO_PROGRAM must name the program");
  folder = mkdtempSync(join(tmpdir(), "codeco-report-"));
  browser = await launch();
});

after(async () => {
  await browser?.close();
  if (folder !== undefined) rmSync(folder, { recursive: true });
});

function simulate(...words) {
  const options = { cwd: folder, encoding: "utf8", timeout: PATIENCE_MS };
  return spawnSync(resolve(process.env.CODECO_PROGRAM), ["simulate", ...words], options);
}

function scenario(name, text) {
  writeFileSync(join(folder, name), text);
  return name;
}

/** Opens a report, lets `check` read it, and then applies the checks that every report must pass. */
async function withReport(name, check) {
  const context = await browser.newContext({ viewport: DESKTOP });
  const address = pathToFileURL(join(folder, name)).href;
  const page = await openPage(context, address);
  await page.locator("h1").waitFor();
  await check(page);
  await audit(page, `${name}, light`);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize(PHONE);
  await audit(page, `${name}, dark on a phone`);
  assert.deepEqual(page.problems, []);
  assert.deepEqual(
    page.requests.filter((url) => !url.startsWith("data:")),
    [address],
  );
  await context.close();
}

const panel = (page, title) =>
  page.locator(".panel", { has: page.getByRole("heading", { name: title, exact: true }) });

test("a report tells the story of its run, which it does not change, and markup stays text", async () => {
  const name = scenario("it's <b>.toml", STORY);
  const result = (...words) => ({
    ...JSON.parse(simulate(name, "-o", "json", ...words).stdout),
    real_seconds: 0,
  });
  assert.deepEqual(result("--report", "story.html"), result());

  await withReport("story.html", async (page) => {
    assert.equal(await page.locator("h1").innerText(), "Every invariant held through 2 faults");
    assert((await page.locator(".lead").textContent()).startsWith(MARKUP));
    assert.equal(
      await page.locator(".command code").innerText(),
      String.raw`codeco simulate 'it'\''s <b>.toml' --seed 1`,
    );
    const faults = await panel(page, "What happened").locator("tbody tr").allTextContents();
    assert.deepEqual(
      faults.map((row) => row.replace(/\s/g, " ")),
      ["6.0 sThe lead c0/n1 is killed6.0 s", "9.0 sCluster c1 is cut off4.0 s"],
    );

    const lane = (cluster) => page.locator(".row", { has: page.getByText(cluster, { exact: true }) });
    assert.equal(await lane("c0").locator(".incident.down").count(), 1);
    assert.equal(await lane("c0").locator(".elected").count(), 2);
    assert.equal(await lane("c1").locator(".incident.cut").count(), 1);
    assert.equal(await lane("c1").locator(".elected").count(), 1);

    await page.getByRole("slider").press("Home");
    assert.match(await lane("c0").innerText(), /no lead/);
    for (let step = 0; step < 5; step += 1) await page.keyboard.press("PageUp");
    assert.match(await page.locator(".readout").innerText(), /Cluster c1 is cut off/);
    await page.getByRole("button", { name: "More plots" }).click();

    const policy = await page.locator("meta[http-equiv=Content-Security-Policy]").getAttribute("content");
    assert.match(policy, /^default-src 'none'; script-src 'sha256-[^']+'; style-src 'sha256-[^']+';/);
  });
});

test("a failed run keeps its exit code, and its report shows the violation", async () => {
  const name = scenario("forbidden.toml", FORBIDDEN);
  const failed = simulate(name, "--seeds", "3..9", "--nodes", "2", "--report", "failed.html");
  assert.equal(failed.status, 1, failed.stderr);
  await withReport("failed.html", async (page) => {
    assert.match(await page.locator("h1").innerText(), /^Seed 3 violated an invariant after/);
    assert.equal(
      await page.locator(".command code").innerText(),
      "codeco simulate forbidden.toml --nodes 2 --seed 3 --trace",
    );
    assert.match(
      await page.locator(".breach").innerText(),
      /Nothing forbidden.*hub_crashes: 1.*hub-0 is killed/s,
    );
    assert.match(await panel(page, "Runs").innerText(), /nothing is known of 5 later seeds/);
    assert.equal(await page.locator(".invariants .status.failed").count(), 1);
  });
});

test("each KPI is judged, also after the first that is missed", async () => {
  const failed = simulate(scenario("judged.toml", JUDGED), "--report", "judged.html");
  assert.equal(failed.status, 1, failed.stderr);
  await withReport("judged.html", async (page) => {
    assert.deepEqual(await page.locator(".kpis .status").allInnerTexts(), ["missed", "met"]);
    assert((await page.locator(".kpis li").first().textContent()).startsWith(MARKUP));
  });
});

test("a range lists its runs, and a large fleet says which lanes are left out", async () => {
  const name = scenario("wide.toml", WIDE);
  const passed = simulate(name, "--seeds", "0..3", "--report", "range.html");
  assert.equal(passed.status, 0, passed.stderr);
  await withReport("range.html", async (page) => {
    assert.equal(await page.locator("h1").innerText(), "Every invariant held in 3 runs");
    assert.deepEqual(await panel(page, "Runs").locator("td:first-child").allInnerTexts(), ["0", "1", "2"]);
    assert.match(await panel(page, "Time line").innerText(), /Left out: the lanes of 3 clusters/);
    assert.equal(await page.locator(".incident.down").count(), 3);
    assert.match(await panel(page, "What happened").innerText(), /An operator declares 3 clusters lost/);
  });
});

test("a report that cannot be written is refused before the run", () => {
  // This run would outlast the test's patience.
  const unwritable = simulate("thousand-sites", "--seeds", "0..1000", "--report", "no/such/folder.html");
  assert.equal(unwritable.status, 1);
  assert.match(unwritable.stderr, /cannot write the report/);

  assert.match(simulate("schedules", "--report", "schedules.html").stderr, /--report does not apply/);
  assert(!existsSync(join(folder, "schedules.html")));

  const name = scenario("own.toml", FORBIDDEN);
  assert.match(simulate(name, "--report", name).stderr, /would overwrite the scenario/);
  assert.equal(readFileSync(join(folder, name), "utf8"), FORBIDDEN);
});
