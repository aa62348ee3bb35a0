// A page updates within two seconds or says that it does not, and its actions cover the rows that it lists.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** Two seconds, and time for the footer's timer and for a line of output to reach the node. */
const LAG_MS_MAX = 3000;
/** One more than the connections that a browser opens to a node. */
const TABS = 7;

function instrument() {
  window.streams = [];
  window.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      window.streams.push(this);
    }
  };
  // A headless browser hides no tab.
  window.setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
}

export default async function ({ browser, context, base, api, until }) {
  const own = await browser.newContext({ baseURL: base, storageState: await context.storageState() });
  own.setDefaultTimeout(60_000);
  const errors = [];
  own.on("weberror", (error) => errors.push(error.error()));
  await own.addInitScript(instrument);
  const create = (name, fields = { action: { type: "builtin", operation: "noop" } }) =>
    api("POST", "scheduled-tasks", { name, trigger: { type: "manual" }, ...fields });

  /** Waits for the text of a change that was just made. The page must not claim to be live while it lacks it. */
  async function shows(tab, text, selector = "#main") {
    const changedAt = Date.now();
    await until(`the page shows ${text}`, async () => {
      const lag = Date.now() - changedAt;
      const [content, footer] = await tab.evaluate((it) => [it, "#live"].map((part) => document.querySelector(part)?.textContent ?? ""), selector);
      assert.ok(content.includes(text) || lag < LAG_MS_MAX || !footer.startsWith("Live"), `a live page lacks ${text} after ${lag} ms`);
      return content.includes(text);
    });
  }

  async function openStreams() {
    const count = (tab) => tab.evaluate(() => window.streams.filter((stream) => stream.readyState !== EventSource.CLOSED).length);
    return (await Promise.all(own.pages().map(count))).reduce((sum, one) => sum + one);
  }

  // Visible tabs share one stream, and hidden tabs hold none.
  await create("live-m");
  while (own.pages().length < TABS) await (await own.newPage()).goto("/tasks?name=live-&sort=name");
  const [tab, ...others] = own.pages().toReversed();
  await until("the tabs share one stream", async () => (await openStreams()) === 1);
  await create("live-n");
  await Promise.all(own.pages().map((one) => shows(one, "live-n")));
  await Promise.all(own.pages().map((one) => one.evaluate(() => window.setHidden(true))));
  assert.equal(await openStreams(), 0);
  await Promise.all(others.map((other) => other.close()));
  await tab.evaluate(() => window.setHidden(false));

  // The focus and typed text neither stop an update nor get lost by it.
  const search = tab.getByLabel("Filter by name or label");
  await search.fill("half a wor");
  await tab.getByRole("checkbox", { name: "live-m" }).focus();
  await tab.keyboard.press("Tab");
  await create("live-a");
  await shows(tab, "live-a");
  assert.equal(await tab.evaluate(() => document.activeElement.textContent), "live-m");
  assert.equal(await search.inputValue(), "half a wor");

  // A page that does not update says so.
  await tab.getByRole("checkbox", { name: "live-m" }).check();
  await tab.getByText("Paused while rows are selected").waitFor();
  await tab.route(/\/tasks\?/, (route) => route.fulfill({ status: 503 }));
  await tab.getByRole("checkbox", { name: "live-m" }).uncheck();
  await tab.getByText("Delayed: last updated at").waitFor();
  await tab.unrouteAll();

  // Output is not an event, and appears as soon.
  const directory = mkdtempSync(join(tmpdir(), "escapement-live-"));
  const signal = join(directory, "go");
  const script = `echo first line; until [ -e ${signal} ]; do sleep 0.1; done; echo second line; sleep 60`;
  const busy = await api("POST", `scheduled-tasks/${(await create("live-busy", { steps: { work: { script } } })).id}/run`, {});
  await tab.goto(`/executions/${busy.id}`);
  await tab.locator(".pane .log").getByText("first line").waitFor();
  writeFileSync(signal, "");
  await shows(tab, "second line", ".pane .log");
  rmSync(directory, { recursive: true });

  // The list of running executions hides a run that waits, so its button must not cancel that run.
  const gated = await api("POST", `scheduled-tasks/${(await create("live-gated", { steps: { gate: { approval: {} } } })).id}/run`, {});
  const status = async ({ id }) => (await api("GET", `executions/${id}`)).status;
  for (const [filter, run] of [["running", busy], ["waiting", gated]]) {
    assert.equal(await status(run), "running");
    await tab.goto(`/executions?status=${filter}&from=${busy.scheduled_at}`);
    await tab.getByRole("heading", { name: "1 execution", exact: true }).waitFor();
    await tab.getByRole("link", { name: "Cancel all…" }).click();
    await tab.getByRole("heading", { name: "Cancel 1 execution?" }).waitFor();
    await tab.getByRole("button", { name: "Cancel executions" }).click();
    await until(`the ${filter} run is cancelled`, async () => (await status(run)) === "cancelled");
  }

  await own.close();
  assert.deepEqual(errors, []);
}
