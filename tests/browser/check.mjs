// The dashboard, used by a person in a browser.
//
//     node check.mjs BINARY
//
// It starts a development node of its own. Needs Node.js, `npm ci` in this folder, and a Chromium on the path or in CHROMIUM.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { startCluster } from "./cluster.mjs";

const PAGES = ["/", "/timeline", "/timeline?range=7d", "/timeline?by=worker", "/tasks", "/tasks/new", "/report", "/limits", "/alerts", "/notifications", "/audit", "/cluster"];
const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
const MARKUP = `<script>document.title = "taken"</script>`;
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

const [binary] = process.argv.slice(2);
if (!binary) throw new Error("usage: node check.mjs BINARY");
const found = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
const quiet = ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  server.close();
  await once(server, "close");
  return port;
}

/** Starts a node and answers with the link that its console names. */
async function start(data) {
  const listen = `127.0.0.1:${await freePort()}`;
  const node = spawn(binary, ["dev", "--listen", listen, "--data", data], { stdio: ["ignore", "pipe", "pipe"] });
  let told = "";
  const link = new Promise((found, failed) => {
    const hear = (text) => {
      told += text;
      const said = told.match(/Dashboard: (\S+)/);
      if (said) found(said[1]);
    };
    node.stdout.on("data", hear);
    node.stderr.on("data", hear);
    node.on("exit", () => failed(new Error(`the node ended:\n${told}`)));
  });
  return { node, link: await link };
}

/** Fills the form of a new task and sends it by the button that says `then`. */
async function create(page, name, command, then) {
  await page.goto("/tasks/new");
  await page.getByLabel("Name", { exact: true }).fill(name);
  await page.getByLabel("runs a command").check();
  await page.locator("#work").fill(command);
  await page.getByLabel("cron schedule").check();
  await page.locator("#when").fill("0 2 * * 1-5");
  await page.locator("#attempts").fill("1");
  await page.getByRole("button", { name: then, exact: true }).click();
}

/** What the rules for accessible pages find wrong on a page, in words. */
async function faults(page) {
  const { violations, passed } = await page.evaluate(async (runOnly) => {
    const { violations, passes } = await window.axe.run({ runOnly, resultTypes: ["violations"] });
    return { violations, passed: passes.length };
  }, RULES);
  assert.ok(passed > 10, "the rules were not tried");
  return violations.flatMap(({ id, help, nodes }) => nodes.map(({ target, failureSummary }) => `${id}: ${help}: ${target} ${failureSummary}`));
}

const steps = {
  "a link of the console signs in, once": async ({ page, link, browser, base }) => {
    await page.goto(link);
    await page.getByRole("heading", { level: 1 }).first().waitFor();
    assert.ok(!page.url().includes("once="), `the address still holds the code: ${page.url()}`);
    const other = await browser.newPage({ baseURL: base });
    await other.goto(link);
    await other.getByLabel("Token").waitFor();
    await other.close();
  },
  "a task that is made by the form fails, says why and runs again": async ({ page }) => {
    await create(page, "nightly", "set -e; echo disk is full; exit 3", "Create and run now");
    await page.getByText("disk is full").first().waitFor();
    const retry = page.getByRole("button", { name: "Retry execution" });
    await retry.waitFor();
    const failed = page.url();
    await retry.click();
    await page.waitForLoadState();
    await page.goto("/tasks");
    await page.getByRole("link", { name: "nightly" }).first().waitFor();
    await page.goto(failed);
    await page.getByText("disk is full").first().waitFor();
  },
  "a task is changed, and says why it did not run": async ({ page }) => {
    await page.goto("/tasks");
    await page.locator("#main").getByRole("link", { name: "nightly" }).first().click();
    await page.getByRole("link", { name: "Edit" }).click();
    await page.getByRole("button", { name: "YAML" }).click();
    await page.waitForLoadState();
    const definition = page.getByLabel("Definition in YAML");
    const before = await definition.inputValue();
    await definition.fill(before.replace("0 2 * * 1-5", "0 99 * * 1-5"));
    await page.locator("#means .note").waitFor();
    await page.getByRole("button", { name: "Review changes" }).click();
    await page.getByRole("alert").waitFor();
    await definition.fill(before.replace("0 2 * * 1-5", "30 4 * * 1-5"));
    await page.getByRole("button", { name: "Review changes" }).click();
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("04:30").first().waitFor();
    await page.getByText("Why did it run or not run?").click();
    await page.getByLabel("Time to explain, UTC").fill("2020-01-01T04:30");
    await page.getByRole("button", { name: "Explain" }).click();
    await page.getByRole("status").filter({ hasText: "created" }).waitFor();
  },
  "form and document are changed at once, and an older version comes back": async ({ page }) => {
    await page.goto("/tasks");
    await page.locator("#main").getByRole("link", { name: "nightly" }).first().click();
    await page.getByRole("link", { name: "Edit" }).click();
    await page.getByRole("button", { name: "YAML" }).click();
    const definition = page.getByLabel("Definition in YAML");
    await definition.fill(`${(await definition.inputValue()).trimEnd()}\nlabels: {team: qa}\ntimeout: 7m\n`);
    await page.getByRole("button", { name: "Form", exact: true }).click();
    assert.equal(await page.locator("#timeout").inputValue(), "7m");
    await page.waitForLoadState();
    await page.locator("#when").fill("15 5 * * *");
    await page.locator("#means").getByText("05:15 every day").first().waitFor();
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByRole("link", { name: "History" }).click();
    const newest = page.locator(".versions > li").first();
    await newest.getByText("Attempt timeout").waitFor();
    await newest.getByText("Label team").waitFor();
    await page.getByRole("link", { name: "Restore version 1" }).click();
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("02:00").first().waitFor();
  },
  "an instant on the time line is asked about by a click": async ({ page }) => {
    await page.goto("/timeline?range=1h");
    const lane = page.locator(".lanes [data-task] svg").first();
    await lane.click({ position: { x: 5, y: 30 } });
    await page.locator("#why").filter({ hasText: "did not exist yet" }).waitFor();
  },
  "times are those of the browser's zone": async ({ browser, base, page }) => {
    const storageState = await page.context().storageState();
    storageState.cookies = storageState.cookies.filter(({ name }) => name !== "zone");
    const there = await browser.newPage({ baseURL: base, storageState, timezoneId: "Asia/Tokyo" });
    await there.goto("/tasks");
    await there.waitForFunction(() => document.getElementById("zone").value === "Asia/Tokyo");
    await there.close();
  },
  "a page goes on with another node when the leader is killed": async ({ browser }) => {
    const ports = [];
    while (ports.length < 6) ports.push(await freePort());
    const cluster = await startCluster(binary, ports);
    try {
      const page = await browser.newPage({ baseURL: cluster.nodes.get(cluster.leader).address });
      await page.goto("/sign-in");
      await page.getByLabel("Token").fill(cluster.token);
      await page.getByRole("button", { name: "Sign in" }).click();
      await page.goto("/tasks");
      await page.getByText("Live: this page changes by itself").waitFor();
      await cluster.stop(cluster.leader);
      await page.getByText("Not connected since").waitFor();
      const task = { name: "after the leader", trigger: { type: "manual" }, action: { type: "builtin", operation: "noop" } };
      let made;
      while (!made) made = await cluster.ask("/api/scheduled-tasks/by-name/after the leader", { method: "PUT", body: JSON.stringify(task) });
      await page.getByRole("link", { name: "after the leader" }).waitFor();
      await page.getByText("Live: this page changes by itself").waitFor();
      await page.close();
    } finally {
      await cluster.stopAll();
    }
  },
  "what a schedule means is said while it is typed": async ({ page }) => {
    await page.goto("/tasks/new");
    await page.locator("#when").fill("0 2 * * 1-5");
    await page.locator("#means .fires li").first().waitFor();
    await page.locator("#when").fill("0 25 * * *");
    await page.locator("#means .note").waitFor();
  },
  "markup in a name and in output stays text": async ({ page }) => {
    await create(page, MARKUP, `echo '${MARKUP}'`, "Create and run now");
    await page.locator(".log").getByText(MARKUP).first().waitFor();
    for (const path of ["/tasks", "/", "/timeline", "/audit"]) {
      await page.goto(path);
      await page.locator("#main", { hasText: MARKUP }).waitFor();
      assert.notEqual(await page.title(), "taken", path);
    }
  },
  "the run form and the approval form are not live, so they keep their input": async ({ page, browser, base, data }) => {
    const body = JSON.stringify({ name: "release", trigger: { type: "manual" }, parameters: { days: { type: "integer", default: 7, minimum: 1 } }, steps: { gate: { approval: {} } } });
    const headers = { Authorization: `Bearer ${readFileSync(join(data, "admin.token"), "utf8").trim()}`, "Content-Type": "application/json" };
    const created = await fetch(`${base}/api/scheduled-tasks`, { method: "POST", headers, body });
    assert.equal(created.status, 201);
    const tab = await browser.newPage({ baseURL: base, storageState: await page.context().storageState() });
    await tab.addInitScript(() => {
      window.EventSource = class extends EventSource { constructor(url) { super(url); window.isLive = true; } };
    });
    const isLive = async () => {
      await tab.waitForLoadState();
      return tab.evaluate(() => window.isLive === true);
    };
    await tab.goto(`/tasks/${(await created.json()).id}/run`);
    assert.equal(await isLive(), false, "the run form is live");
    await tab.getByLabel("days").fill("0");
    await tab.getByRole("button", { name: "Run now" }).click();
    await tab.getByText("must be at least 1").first().waitFor();
    assert.equal(await isLive(), false, "the refused run form is live");
    assert.equal(await tab.getByLabel("days").inputValue(), "0");
    await tab.getByLabel("days").fill("3");
    await tab.getByRole("button", { name: "Run now" }).click();
    const review = tab.getByRole("link", { name: "Review approval: gate" });
    await review.waitFor();
    assert.equal(await isLive(), true, "the run's page is not live");
    await review.click();
    await tab.getByLabel("Comment").waitFor();
    assert.equal(await isLive(), false, "the approval form is live");
    await tab.getByRole("button", { name: "Approve", exact: true }).click();
    await tab.waitForURL(/\/executions\//);
    await tab.close();
  },
  "failures are grouped, searched, retried by cause and cancelled": async ({ page, base, data }) => {
    const headers = { Authorization: `Bearer ${readFileSync(join(data, "admin.token"), "utf8").trim()}`, "Content-Type": "application/json" };
    const post = async (path, body) => {
      const response = await fetch(`${base}/api/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
      const text = await response.text();
      assert.ok(response.ok, text);
      return JSON.parse(text);
    };
    const headline = async (name) => {
      await page.getByRole("heading", { level: 1, name }).waitFor();
      await page.evaluate(axe);
      assert.deepEqual(await faults(page), []);
    };
    const definition = { name: "refund", trigger: { type: "manual" }, overlap: "allow", retry: { max_attempts: 1 }, parameters: { order: { type: "integer" } } };
    const task = await post("scheduled-tasks", { ...definition, action: { type: "queue", queue: "payments" } });
    for (const order of [1, 2, 3, 4]) {
      await post(`scheduled-tasks/${task.id}/run`, { parameters: { order } });
      const [{ id, lease_token }] = (await post("workers/payments/lease", { worker: "w1" })).items;
      await post(`executions/${id}/complete`, { lease_token, outcome: "failed", error: order > 1 ? `KeyError: order ${order}` : MARKUP });
    }

    await page.goto(`/failures?task=${task.id}`);
    await headline("4 executions of refund failed, with 2 causes");
    await page.getByLabel("Parameters").fill("order=3");
    await page.getByRole("button", { name: "Search" }).click();
    await headline("1 execution of refund");
    await page.getByRole("link", { name: "Failures by cause" }).click();
    await page.getByRole("link", { name: "Retry 3…" }).click();
    await headline("Retry 3 executions?");
    await page.getByRole("button", { name: "Retry executions" }).click();
    await headline("Retried 3 executions");

    await page.getByRole("link", { name: "Queues" }).click();
    await page.getByRole("link", { name: "payments" }).click();
    await headline("3 jobs are waiting in payments");
    await page.goto("/executions?task=refund&status=waiting");
    await page.getByRole("link", { name: "Cancel all…" }).click();
    await page.getByRole("button", { name: "Cancel executions" }).click();
    await headline("Cancelled 3 executions");
  },
  "keys alone reach a task": async ({ page }) => {
    await page.goto("/");
    await page.keyboard.press("?");
    await page.getByRole("dialog").waitFor();
    await page.keyboard.press("Escape");
    await page.keyboard.press("/");
    await page.keyboard.type("nightly");
    await page.keyboard.press("Enter");
    await page.waitForURL(/name=nightly/);
    const task = page.locator("#main").getByRole("link", { name: "nightly" }).first();
    for (let presses = 0; !(await task.evaluate((link) => link === document.activeElement)); presses++) {
      assert.ok(presses < 60, "the tab key does not reach the task");
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { level: 1, name: "nightly" }).waitFor();
  },
  "another tenant sees none of it": async ({ browser, base, data }) => {
    const mint = ["token", "mint", "--key-file", join(data, "jwt.key"), "--subject", "somebody", "--tenant", "other", "--role", "admin"];
    const page = await browser.newPage({ baseURL: base });
    await page.goto("/sign-in");
    await page.getByLabel("Token").fill(execFileSync(binary, mint, { encoding: "utf8" }).trim());
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByText("Tenant other").waitFor();
    for (const path of PAGES) {
      await page.goto(path);
      await page.getByText("Tenant other").waitFor();
      assert.equal(await page.getByText("nightly").count(), 0, path);
    }
    await page.close();
  },
  "the API is described to people": async ({ page }) => {
    await page.goto("/docs");
    await page.getByText("/api/scheduled-tasks/{id}").first().waitFor();
  },
  "every page is accessible, light and dark, wide and narrow": async ({ page, base, browser }) => {
    await page.goto("/tasks");
    const task = await page.locator("#main").getByRole("link", { name: "nightly" }).first().getAttribute("href");
    await page.goto(task);
    const run = await page.locator('.run-list a[href^="/executions/"]').first().getAttribute("href");
    const storageState = await page.context().storageState();
    const wrong = [];
    const seen = await browser.newPage({ baseURL: base, storageState });
    for (const path of [...PAGES, task, `${task}/edit`, `${task}/history`, run]) {
      await seen.goto(path);
      await seen.evaluate(axe);
      for (const colorScheme of ["light", "dark"]) {
        for (const width of [1280, 390]) {
          await seen.emulateMedia({ colorScheme });
          await seen.setViewportSize({ width, height: 800 });
          wrong.push(...(await faults(seen)).map((fault) => `${path}, ${colorScheme}, ${width} px: ${fault}`));
          const wide = await seen.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
          if (wide > 0) wrong.push(`${path}, ${width} px: the page is ${wide} px wider than the window`);
        }
      }
    }
    await seen.close();
    assert.equal(wrong.join("\n"), "");
  },
};

const data = mkdtempSync(join(tmpdir(), "escapement-browser-"));
const { node, link } = await start(data);
const browser = await chromium.launch({ executablePath: found, args: quiet });
try {
  const base = new URL(link).origin;
  const page = await browser.newPage({ baseURL: base });
  // Swagger UI alone needs over 5 s of CPU, and in CI the browser shares two cores with the tests.
  page.setDefaultTimeout(90_000);
  for (const [what, step] of Object.entries(steps)) {
    await step({ page, link, browser, base, data });
    console.log(`${what}: ok`);
  }
} finally {
  await browser.close();
  node.removeAllListeners("exit");
  node.kill();
  await once(node, "exit");
  rmSync(data, { recursive: true, force: true });
}
