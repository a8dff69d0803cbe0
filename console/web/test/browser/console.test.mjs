// The console in Chromium, against one live fleet. Each test leaves the fleet as the next one needs it.
import assert from "node:assert/strict";
import { after, afterEach, before, describe, it } from "node:test";
import { audit, DESKTOP, launch, openPage, PATIENCE_MS, PHONE } from "./browser.mjs";
import { Fleet, settled, show, until, visit } from "./fleet.mjs";
import { application, applyHealthy, causeTrouble, porch, SCREENS, script } from "./scenery.mjs";

const MARKUP = '<img src=x onerror="alert(1)"><script>alert(2)</script>';

let browser;
let fleet;
/** A tab of each role, and one whose token is confined to the namespace `team`. */
let admin;
let operator;
let viewer;
let confined;
let sleeper;
const tabs = () => [admin, operator, viewer, confined].filter(Boolean);

const textOf = (page, selector = "main") => page.locator(selector).first().innerText();
const panel = (page, title) =>
  page.locator(".panel", { has: page.getByRole("heading", { name: title, exact: true }) });

function sees(target, pattern) {
  const locator = "goto" in target ? target.locator("main") : target;
  return until(
    `${pattern} is shown`,
    async () => assert.match(await locator.innerText({ timeout: 2_000 }), pattern) ?? true,
  );
}

/** Sends a request as the page would, but from outside it, so that the expected refusal is no error of the page. */
async function request(page, path, body) {
  const key = await page.evaluate(() => localStorage.getItem("codeco:/:key"));
  const { origin } = new URL(page.url());
  const headers = { "x-codeco-key": key, origin, "content-type": "application/json" };
  const method = body ? "POST" : "GET";
  const signal = AbortSignal.timeout(PATIENCE_MS);
  return fetch(`${origin}/${path}`, { method, headers, body: JSON.stringify(body), signal });
}

async function confirm(page, label, command) {
  const dialog = page.getByRole("dialog");
  await sees(dialog, command);
  assert.notEqual(await dialog.locator(".effects li").count(), 0, "the effect is told first");
  await audit(page, `the dialog ${label}`);
  await dialog.getByRole("button", { name: label, exact: true }).click();
  await sees(dialog, /Done\./);
  await dialog.getByRole("button", { name: "Close" }).click();
}

async function findsWhyAndWhoRefused(page) {
  await show(page, "");
  await page.keyboard.press("/");
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type("visi");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Why here?" }).first().click();
  const [{ cluster, node }] = await fleet.list("replicas", "--app", "vision");
  await sees(page.locator(".lead"), new RegExp(`${cluster}/${node}`));
  const refused = panel(page, "Left out").getByRole("row").filter({ hasText: "position" });
  await sees(refused.first(), new RegExp(`refused[^]*${cluster}/node-1[^]*${cluster}/node-2`));

  await page.getByRole("combobox", { name: "A cluster, or CLUSTER/NODE" }).fill(`${cluster}/node-2`);
  await page.keyboard.press("Enter");
  await sees(panel(page, "Why not"), /position/);
}

async function watchesAKillAndGoesBack(page, member) {
  const [cluster, node] = member.split("/");
  const card = page.locator(".card", { hasText: cluster });
  await show(page, "");
  await sees(card, /healthy[\s\S]*3 of 3 nodes/);
  await fleet.kill(member);
  await sees(card, /degraded[\s\S]*2 of 3 nodes[\s\S]*since \d\d:\d\d/);

  const change = panel(page, "Last changes")
    .getByRole("listitem")
    .filter({ hasText: "Warning" })
    .filter({ hasText: member });
  await change.first().getByRole("link", { name: "before" }).click();
  await sees(card, /healthy[\s\S]*3 of 3 nodes/);
  await card.click();
  const row = panel(page, "Nodes").getByRole("row").filter({ hasText: node });
  await sees(row, /ready/);
  await page.getByRole("button", { name: "Back to now" }).click();
  await sees(row, /unreachable/);

  // The slider's beginning is before the kill too, and its end is the present.
  await page.getByRole("slider").press("Home");
  await until("the slider has set a time", () => /at=\d+/.test(page.url()));
  await page.getByRole("slider").press("End");
  await until("the slider has returned", () => !/at=/.test(page.url()));
  fleet.revive(member);
  await sees(row, /ready/);
}

async function restartsAnActor(member) {
  const actor = "agent/mdm/host";
  const address = `actors/${member}?actor=${actor}`;
  const restarts = (page) => panel(page, actor).locator("dt:text-is('Restarts') + dd");

  await show(viewer, address);
  assert(await viewer.getByRole("button", { name: "Restart needs operator" }).isDisabled());
  assert.equal(
    (await request(viewer, "console/actions/run", { kind: "restartActor", member, actor })).status,
    403,
  );

  await show(operator, address);
  const count = Number(await restarts(operator).innerText());
  await operator.getByRole("button", { name: "Restart", exact: true }).click();
  await confirm(operator, "Restart", new RegExp(`codeco restart actor/${actor} --member[ =]${member}`));
  await sees(restarts(viewer), new RegExp(`^${count + 1}$`));
  await show(operator, "");
  await show(viewer, "");
}

/** Returns the text of the first screen, without the ages that tick. */
async function firstScreen(page) {
  return (await textOf(page)).replace(/just now|\d[\d.]* \w+ ago/g, "");
}

async function equalsAFreshLoad(pages) {
  const fresh = await openPage(admin.context(), new URL(admin.url()).origin);
  await until("the open tabs equal a fresh load", async () => {
    await fresh.reload();
    await settled(fresh);
    const expected = await firstScreen(fresh);
    for (const page of pages) assert.equal(await firstScreen(page), expected);
    return true;
  });
  await fresh.close();
}

let hasFailed = false;

/** A test that builds on those before it. After a failure the others would only wait for their deadlines. */
function step(name, body) {
  it(name, async (test) => {
    if (hasFailed) return test.skip("an earlier step has failed");
    hasFailed = true;
    await body();
    hasFailed = false;
  });
}

describe("the console", () => {
  before(async () => {
    browser = await launch();
    fleet = await Fleet.start();
    await applyHealthy(fleet);
    const links = await Promise.all([
      fleet.console("operator"),
      fleet.console("viewer"),
      fleet.console("operator", "team", "-n", "team", "--pod-security", "privileged"),
    ]);
    admin = await visit(browser, fleet.link);
    operator = await visit(browser, links[0]);
    viewer = await visit(browser, links[1]);
    confined = await visit(browser, links[2]);
  });

  after(async () => {
    await browser?.close();
    await fleet?.stop();
  });

  afterEach(() =>
    assert.deepEqual(
      tabs().flatMap(({ problems }) => problems.splice(0)),
      [],
    ),
  );

  step("opens by the link of `codeco dev`, which works once, and shows a healthy fleet", async () => {
    await sees(admin, /The fleet is healthy[\s\S]*2 of 2 healthy[\s\S]*6 of 6 ready/);
    assert.doesNotMatch(admin.url(), /code=/);
    assert.equal(await admin.locator(".changes .warning").count(), 0);

    const second = await visit(browser, fleet.link);
    await sees(second, /Sign in[\s\S]*works once/);
    await audit(second);
    await second.context().close();
  });

  step("finds an application, and tells why it is where it is and which nodes refused", () =>
    findsWhyAndWhoRefused(viewer),
  );

  step("shows a killed agent, and the fleet before the kill", () =>
    watchesAKillAndGoesBack(viewer, "edge-1/node-2"),
  );

  step("lets an operator restart an actor, refuses a viewer, and records both", async () => {
    await restartsAnActor("edge-2/node-2");
    await show(admin, "events/audit");
    await sees(admin, /operator\s+operator\s+POST \/actors\/restart.*agent\/mdm\/host.*\s+done/);
    await sees(admin, /viewer\s+viewer\s+POST \/actors\/restart\s+refused/);
  });

  step("scales, cordons and drains after it has shown the effect and the command", async () => {
    await show(operator, "apps/default/vision");
    await operator.getByRole("button", { name: "Scale" }).click();
    await operator.getByRole("spinbutton").fill("2");
    await confirm(operator, "Scale", /codeco scale app\/vision.* --replicas[ =]2/);
    await sees(operator, /2 of 2 replicas ready/);
    await show(operator, "clusters/edge-1/node-1");
    assert(await operator.getByRole("button", { name: "Drain needs admin" }).isDisabled());

    await show(admin, "clusters/edge-1/node-1");
    await admin.getByRole("button", { name: "Cordon" }).click();
    await confirm(admin, "Cordon", /codeco cordon .*edge-1\/node-1/);
    await admin.getByRole("button", { name: "Drain" }).click();
    await confirm(admin, "Drain", /codeco drain .*edge-1\/node-1/);
    await sees(admin, /Draining[\s\S]*There is no replica here/);
    await admin.getByRole("button", { name: "Uncordon" }).click();
    await confirm(admin, "Uncordon", /codeco uncordon .*edge-1\/node-1/);
    await admin.getByRole("button", { name: "Cordon", exact: true }).waitFor();
    await show(operator, "");
  });

  step("draws a camera with its reader, and follows both to another node", async () => {
    await fleet.apply(porch, "--wait");
    await show(viewer, "sources?app=porch");
    const graph = panel(viewer, "The way of the data");
    await sees(graph, /runs on edge-1\/node-1[\s\S]*fresh on edge-1\/node-1[\s\S]*feeds porch\/watcher/);
    await fleet.codeco(["dev", "plug", "camera/front", "--node", "edge-1/node-3"]);
    await sees(graph, /runs on edge-1\/node-3[\s\S]*fresh on edge-1\/node-3[\s\S]*feeds porch\/watcher/);
    await sees(panel(viewer, "Devices and streams"), /camera\/front\s+fresh\s+edge-1\/node-3\s+porch/);
    await fleet.codeco(["delete", "app/porch"]);
    await until("the reader is gone", async () =>
      (await fleet.list("apps")).every(({ name }) => name !== "porch"),
    );
    await show(viewer, "");
  });

  step("keeps markup in logs, manifests, messages, filters and addresses as text", async () => {
    const loud = (text) => ({
      ...script('echo "$TEXT"; exec sleep 600'),
      env: [{ name: "TEXT", value: text }],
    });
    await fleet.apply(application("loud", { echo: loud("plain") }, {}, "team"), "--wait");
    await fleet.apply(application("loud", { echo: loud(MARKUP), broken: { command: [MARKUP] } }, {}, "team"));
    // A request for the log of a copy that is being replaced may be refused, which is an error of the page.
    await until("the new copy has written", async () =>
      (await fleet.codeco(["logs", "loud/echo-0", "-n", "team"])).includes("onerror"),
    );
    const encoded = encodeURIComponent(MARKUP);
    const views = [
      "apps/team/loud/logs?of=echo-0",
      "apps/team/loud/revisions",
      "apps/team/loud",
      `clusters/${encoded}`,
      `events?cluster=edge-1&search=${encoded}`,
    ];
    for (const view of views) {
      await show(admin, view);
      if (!view.includes("search")) await sees(admin, /<img src=x onerror=/);
      assert.equal(await admin.locator("main img, main script").count(), 0, view);
    }
    await fleet.apply(application("loud", { echo: loud("plain") }, {}, "team"), "--wait");
  });

  step("shows a log since a time and of the run before, and the pin of a tag", async () => {
    const failsOnce = `if mkdir ${fleet.folder}/ran; then echo early end; exit 1; fi; echo goes on; exec sleep 600`;
    const main = { ...script(failsOnce), image: "once:1" };
    const app = application("once", { main }, {});
    app.spec.images = [{ name: "once:1", digest: `sha256:${"ab".repeat(32)}` }];
    await fleet.apply(app, "--wait");
    await show(viewer, "apps/default/once");
    await sees(panel(viewer, "Images"), /once:1\s+sha256:abababababab/);
    await show(viewer, "apps/default/once/logs?part=10m");
    await sees(viewer.locator(".log"), /Z early end[\s\S]*Z goes on/);
    await viewer.getByRole("combobox", { name: /^Show/ }).selectOption("the run before");
    await sees(viewer.locator(".log"), /Z early end\s*$/);
    await show(viewer, "");
    await fleet.codeco(["delete", "app/once"]);
    await until("it is gone", async () => (await fleet.list("apps")).every(({ name }) => name !== "once"));
  });

  step("shows a confined token its own namespace only, on every screen and in the stream", async () => {
    await sees(confined, /1 of 1 healthy/);
    for (const view of [
      "",
      "clusters/edge-2",
      "clusters/edge-2/node-1",
      "apps",
      "sources",
      "actors",
      "learning",
      "events",
      "events/members",
      "apps/team/loud",
      "apps/team/loud/why/echo/0",
    ]) {
      await show(confined, view);
      assert.doesNotMatch(await textOf(confined), /media-streaming|\bvision|shop/, view);
    }
    assert.equal((await request(confined, "api/v1/apps?namespace=default")).status, 403);

    const stream = (await request(confined, "api/v1/watch")).body.pipeThrough(new TextDecoderStream());
    await fleet.codeco(["scale", "app/vision", "--replicas", "1", "--wait"]);
    await fleet.codeco(["scale", "app/loud", "-n", "team", "--replicas", "2"]);
    const ownReplica = /"app":"loud".*"index":1/;
    let heard = "";
    for await (const piece of stream) {
      heard += piece;
      if (ownReplica.test(heard)) break;
    }
    assert.match(heard, ownReplica);
    assert.doesNotMatch(heard, /media-streaming|vision/);
    await confined.context().close();
  });

  step("passes axe on every screen, in both themes and at a phone's width", async () => {
    await causeTrouble(fleet);
    for (const address of Object.values(SCREENS)) {
      await show(admin, address);
      await audit(admin);
      await admin.emulateMedia({ colorScheme: "dark" });
      await admin.setViewportSize(PHONE);
      await audit(admin);
      await admin.emulateMedia({ colorScheme: "light" });
      await admin.setViewportSize(DESKTOP);
    }
    for (const key of ["/", "?"]) {
      await admin.keyboard.press(key);
      await admin.getByRole("dialog").waitFor();
      await settled(admin);
      await audit(admin, `the dialog of ${key}`);
      await admin.keyboard.press("Escape");
      await admin.getByRole("dialog").waitFor({ state: "hidden" });
    }
  });

  step("names every filter that a node fails for a replica that fits nowhere", async () => {
    await show(viewer, SCREENS.waiting);
    for (const reason of ["accelerator", /cpu/i]) {
      await sees(
        panel(viewer, "Left out").getByRole("row").filter({ hasText: reason }).first(),
        /edge-\d\/node-\d/,
      );
    }
  });

  step("leads to the failures of an actor in two clicks", async () => {
    await show(viewer, "");
    await viewer.getByRole("link", { name: "Actors" }).click();
    // An actor whose messages have waited long on a busy machine ranks higher for a while.
    const worst = panel(viewer, "The worst first").getByRole("link").first();
    await sees(worst, /measuring/);
    await worst.click();
    await sees(viewer.locator(".failures"), /(\d\d:\d\d:\d\d[\s\S]*a fault was injected[\s\S]*){2}/);
    await show(viewer, "");
  });

  step("leads from a stopped rollout to its logs, and rolls it back", async () => {
    const entry = operator.locator(".attention li").filter({ hasText: "shop" }).first();
    await entry.getByRole("link", { name: "Logs" }).click();
    await sees(operator, /cannot open basket\.db/);
    await operator.goBack();
    await entry.getByRole("button", { name: "Roll back" }).click();
    await confirm(operator, "Roll back", /codeco rollback app\/shop/);
    await fleet.codeco(["delete", "app/trainer"]);
    await sees(operator, /The fleet is healthy/);
  });

  step(
    "keeps twelve tabs live on one stream, three of them with logs, also when the reading tab closes",
    async () => {
      const { origin } = new URL(admin.url());
      await show(admin, "");
      const opened = [];
      for (let count = 1; count < 12; count += 1) {
        opened.push(
          await openPage(admin.context(), `${origin}/#/${count <= 3 ? "apps/default/shop/logs" : ""}`),
        );
      }
      const following = opened.slice(0, 3);
      const watching = opened.slice(3);
      const lines = (page) => page.locator(".log > div").count();
      const seeAllChange = async (name, total) => {
        const counts = await Promise.all(following.map(lines));
        await fleet.apply(application(name, { main: script("exec sleep 600") }, {}));
        for (const page of watching)
          await sees(page, new RegExp(`Applications\\s+${total} of ${total} healthy`));
        for (const [index, page] of following.entries())
          await until("the log grows", async () => (await lines(page)) > counts[index]);
      };
      const streams = () =>
        opened.filter(({ requests }) => requests.some((url) => url.includes("/watch"))).length;
      await seeAllChange("first", 6);
      assert.equal(streams(), 0, "only the first tab reads the stream");

      await admin.goto("about:blank");
      await seeAllChange("second", 7);
      assert.equal(streams(), 1, "one tab has taken over");
      assert.deepEqual(
        opened.flatMap(({ problems }) => problems),
        [],
      );
      await Promise.all(opened.map((page) => page.close()));
      await admin.goto(origin);
    },
  );

  step("does all that with the hub dead, and shows each live node rightly", async () => {
    // The admin's tab sleeps through all of this, as on a laptop that is closed.
    await settled(admin);
    sleeper = await admin.context().newCDPSession(admin);
    await sleeper.send("Debugger.enable");
    await sleeper.send("Debugger.pause");
    await fleet.kill("hub");
    for (const page of [operator, viewer]) await sees(page.locator(".source"), /edge-\d\/node-\d[\s\S]*live/);
    await show(viewer, "nodes");
    await sees(viewer, /(node-\d\s+edge-\d\s+ready\s+[^\n]*\s*){6}/);
    await findsWhyAndWhoRefused(viewer);
    await watchesAKillAndGoesBack(viewer, "edge-2/node-2");
    await restartsAnActor("edge-2/node-1");
    await show(viewer, "apps/default/shop/logs");
    await sees(viewer, /web-0[\s\S]*GET \/basket/);
    await sees(viewer, /web-1[\s\S]*GET \/basket/);
    await show(viewer, "");
  });

  step("returns to the hub, and then equals a fresh load, also in a tab that has slept", async () => {
    fleet.revive("hub");
    await sees(viewer.locator(".source"), /\bhub\s+live/);
    await fleet.codeco(["delete", "app/first"]);
    await sees(viewer, /The fleet is healthy[\s\S]*first is deleted/);
    await sleeper.send("Debugger.disable");
    await equalsAFreshLoad([admin, viewer]);
  });

  step(
    "has loaded nothing from elsewhere, under a strict policy, and left no secret in an address or a log",
    async () => {
      const pages = [admin, operator, viewer];
      const keys = await Promise.all(
        pages.map((page) => page.evaluate(() => localStorage.getItem("codeco:/:key"))),
      );
      const written = [await fleet.logs(), ...pages.flatMap(({ requests }) => requests)].join("\n");
      for (const secret of [...fleet.secrets, ...keys]) assert(!written.includes(secret));
      for (const page of pages) {
        const { origin } = new URL(page.url());
        assert.deepEqual(
          page.requests.filter((url) => !url.startsWith(`${origin}/`)),
          [],
        );
        assert.deepEqual(await page.context().cookies(), []);
        const policy = (await fetch(origin)).headers.get("content-security-policy");
        assert.match(policy, /default-src 'none'.*require-trusted-types-for 'script'/);
        assert.doesNotMatch(policy, /unsafe|\*/);
      }
    },
  );

  step("says that it is stale when its server is gone", async () => {
    fleet.children.find(({ output }) => output.includes(new URL(viewer.url()).host)).kill();
    await sees(viewer, /Stale:[\s\S]*as of \d\d:\d\d[\s\S]*2 of 2 healthy/);
    await viewer.context().close();
    viewer = undefined;
  });
});
