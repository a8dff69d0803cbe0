// Takes the pictures of docs/operations/console.md from a live fleet. With a folder as its argument it takes
// every screen instead, in both themes and at a phone's width, for looking at a change.
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { DESKTOP, launch, openPage, PHONE } from "./browser.mjs";
import { Fleet, show, until, visit } from "./fleet.mjs";
import { applyHealthy, causeTrouble, loseMachines, porch, SCREENS } from "./scenery.mjs";

const DOCS = fileURLToPath(new URL("../../../../docs/images", import.meta.url));
const IN_DOCS = { fleet: "light", application: "light", sources: "light", decision: "light", actor: "dark" };
const LOOKS = {
  light: { colorScheme: "light", viewport: DESKTOP },
  dark: { colorScheme: "dark", viewport: DESKTOP },
  phone: { colorScheme: "light", viewport: PHONE },
};

async function take(page, look, address, path) {
  await page.emulateMedia({ colorScheme: LOOKS[look].colorScheme });
  await page.setViewportSize(LOOKS[look].viewport);
  await show(page, address);
  await page.screenshot({ path, fullPage: folder !== undefined });
  console.log(path);
}

async function takeReport(path) {
  const report = join(fleet.folder, "chaos.html");
  await fleet.codeco(["simulate", "chaos", "--seed", "7", "--report", report]);
  const page = await openPage(
    await browser.newContext({ viewport: { ...DESKTOP, height: 1270 } }),
    pathToFileURL(report).href,
  );
  await page.screenshot({ path });
  console.log(path);
}

const folder = process.argv[2];
const browser = await launch();
const fleet = await Fleet.start(["--clusters", "4"]);
try {
  await applyHealthy(fleet);
  await fleet.apply(porch, "--wait");
  await causeTrouble(fleet);
  const page = await visit(browser, fleet.link);
  await loseMachines(fleet);
  await until("a cluster is silent", () => page.locator(".card.silent").isVisible());
  if (folder === undefined) {
    for (const [name, look] of Object.entries(IN_DOCS))
      await take(page, look, SCREENS[name], join(DOCS, `console-${name}.png`));
    await takeReport(join(DOCS, "console-report.png"));
  } else {
    for (const [name, address] of Object.entries(SCREENS)) {
      for (const look of Object.keys(LOOKS))
        await take(page, look, address, join(folder, `${name}-${look}.png`));
    }
  }
} finally {
  await browser.close();
  await fleet.stop();
}
