import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "node:test";
import { App, unwrap, type Context } from "@escapement/sdk";
import { testContext } from "@escapement/sdk/testing";
import { client, ended, limitingProxy, logs, lossyProxy, noop, startWorker } from "./harness.js";

const RETRY = { retry: { max_attempts: 2, initial_delay: "100ms" } };
/** Larger than a JSON request may be. */
const SCREENSHOT = Buffer.alloc(2_000_000, Buffer.from([0, 13, 10, 45, 45, 255]));
const SCREENSHOT_NAME = "shots/größe 1;%20.png";

/** The case `pay` fails in the first attempt. */
function suite(ctx: Context) {
  ctx.log("testing");
  const pay = `<testcase classname="shop" name="pay">${ctx.attempt === 1 ? "<failure/>" : ""}</testcase>`;
  const browse = ctx.retryItems ? "" : '<testcase classname="shop" name="browse"/>';
  const directory = mkdtempSync(join(tmpdir(), "escapement-suite-"));
  writeFileSync(join(directory, "report.xml"), `<testsuite>${pay}${browse}</testsuite>`);
  ctx.addReport(join(directory, "report.xml"));
  rmSync(directory, { recursive: true });
  const reused = Buffer.from(SCREENSHOT);
  ctx.addArtifact(reused, SCREENSHOT_NAME);
  reused.fill(0);
  return ctx.retryItems ?? undefined;
}

function throwingSuite(ctx: Context) {
  const result = suite(ctx);
  if (ctx.attempt === 1) throw new Error("the suite failed");
  return result;
}

async function download(id: string, path: string): Promise<Buffer> {
  const params = { path: { id }, query: { path, attempt: 1 } };
  return Buffer.from(await unwrap(client.GET("/api/executions/{id}/artifacts/content", { params, parseAs: "arrayBuffer" })));
}

export function fileTests() {
  it("files are stored, and failed cases are retried", async (t) => {
    const app = new App("suites");
    const [returns, throws] = [app.task("returns", RETRY, suite), app.task("throws", RETRY, throwingSuite)];
    await app.sync();
    startWorker(t, app);
    for (const [task, error] of [[returns, /shop::pay/], [throws, /the suite failed/]] as const) {
      const { id, status, result, attempts } = await ended(await task.run({}));
      assert.deepEqual([status, result], ["succeeded", ["shop::pay"]]);
      assert.match(`${attempts[0]?.error}`, error);
      const { items } = await unwrap(client.GET("/api/executions/{id}/tests", { params: { path: { id } } }));
      assert.deepEqual(items.map((item) => `${item.name} ${item.status}`).toSorted(), ["shop::browse passed", "shop::pay flaky"]);
      assert.ok(SCREENSHOT.equals(await download(id, SCREENSHOT_NAME)));
      assert.ok((await logs({ id })).includes("stdout testing"));
    }
  });

  it("an upload whose response is lost is repeated, and a file cannot be added afterwards", async (t) => {
    let uploads = 0;
    let context: Context | undefined;
    const address = await lossyProxy(t, (path) => path.endsWith("complete-with-files") && ++uploads === 1);
    const app = new App("lossy-upload", { address });
    const task = app.task("a", {}, (ctx) => (context = ctx).addArtifact(Buffer.from("text"), "a.txt"));
    await app.sync();
    const warnings: string[] = [];
    const stop = startWorker(t, app, { onWarning: (text) => warnings.push(text) });
    const { id, status } = await ended(await task.run({}));
    await stop();
    assert.deepEqual([status, uploads, `${await download(id, "a.txt")}`], ["succeeded", 2, "text"]);
    assert.doesNotMatch(warnings.join(), /not stored|rejected/);
    assert.throws(() => context?.addArtifact(SCREENSHOT, "late"), /has ended/);
  });

  it("a refused upload fails the attempt, and keeps the job's own error", async (t) => {
    const app = new App("suites-limited", { address: await limitingProxy(t) });
    const [returns, throws] = [app.task("returns", {}, suite), app.task("throws", {}, throwingSuite)];
    await app.sync();
    startWorker(t, app, { onWarning: noop });
    assert.match(`${(await ended(await returns.run({}))).error}`, /^the job's files were not stored.*403/);
    assert.match(`${(await ended(await throws.run({}))).error}`, /the suite failed; the job's files were not stored.*403/);
  });

  it("names and limits are checked when a file is added", () => {
    const [ctx, empty] = [testContext(), Buffer.alloc(0)];
    ctx.addReport(Buffer.from("<testsuite/>"), "report.xml");
    ctx.addArtifact(empty, "logs/a");
    for (const name of ["", "/a", "a//b", "./a", "a/..", 'a"', "a\\b", "a\n", "\x85", "\udc80", ".escapement/a", "é".repeat(513)]) {
      assert.throws(() => ctx.addArtifact(empty, name), /the file name/);
    }
    for (const name of ["report.xml", "logs", "logs/a/b"]) assert.throws(() => ctx.addArtifact(empty, name), /already has/);
    assert.throws(() => ctx.addReport(empty), /name is required/);
    assert.throws(() => ctx.addArtifact("no such file"), { code: "ENOENT" });
    assert.throws(() => ctx.addArtifact(new Uint8Array(63 * 1024 * 1024), "large"), /63 MiB/);
    assert.deepEqual([`${ctx.reports.get("report.xml")}`, [...ctx.artifacts.keys()]], ["<testsuite/>", ["logs/a"]]);
    for (let number = 0; number < 497; number++) ctx.addArtifact(empty, `${number}`);
    assert.throws(() => ctx.addArtifact(empty, "last"), /499 files/);
  });

  it("fewer files fit if their names are long", () => {
    const ctx = testContext();
    const add = (number: number) => ctx.addArtifact(Buffer.alloc(0), `${number}`.padStart(66, "0"));
    for (let number = 0; number < 494; number++) add(number);
    assert.throws(() => add(494), /long names/);
  });
}
