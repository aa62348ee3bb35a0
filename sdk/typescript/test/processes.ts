import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import { promisify } from "node:util";
import { App } from "@escapement/sdk";
import sqlite from "node-sqlite3-wasm";
import { credit, TABLES } from "../examples/exactly-once.js";
import { addresses, cancel, cluster, ended, logs, MANUAL, noop, read, startWorker, until } from "./harness.js";

function startProcess(t: TestContext, ...args: string[]) {
  const script = join(import.meta.dirname, "worker-process.js");
  const child = spawn(process.execPath, [script, ...args], { stdio: ["ignore", "ignore", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  return child;
}

export function processTests() {
  it("leases survive a blocked event loop, and SIGTERM lets a job finish", async (t) => {
    const app = new App("blocking");
    const [block, graceful] = [app.task("block", MANUAL, noop), app.task("graceful", MANUAL, noop)];
    await app.sync();
    const child = startProcess(t, "blocking", "10000");
    const blocked = await block.run({});
    await until(async () => (await logs(blocked)).includes("stdout blocking"));
    const waiting = await graceful.run({});
    await until(async () => (await read(blocked)).progress?.message === "outlasted the lease");
    await cancel(blocked);
    await until(async () => (await read(waiting)).progress);
    child.kill("SIGTERM");
    await until(() => child.exitCode === 0);

    const outcomes = [await read(blocked), await read(waiting)].map(({ status, attempt }) => [status, attempt]);
    assert.deepEqual(outcomes, [["cancelled", 1], ["succeeded", 1]]);
    const { stdout } = await promisify(execFile)(cluster.binary, ["logs", waiting.id, `--address=${addresses[1]}`]);
    assert.match(stdout, /no newline/);
  });

  it("a database write happens once although the worker crashes after its commit", async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "escapement-bank-"));
    const file = join(directory, "bank.db");
    const db = new sqlite.Database(file);
    t.after(() => {
      db.close();
      rmSync(directory, { recursive: true });
    });
    db.exec(`${TABLES} INSERT INTO accounts VALUES ('ada', 0)`);
    const app = new App("bank");
    const task = app.task("credit", MANUAL, (ctx) => credit(db, ctx, "ada", 100));
    const failing = app.task("failing", MANUAL, (ctx) => credit(db, ctx, "nobody", 100));
    await app.sync();
    const run = await task.run({});
    const child = startProcess(t, "bank", "4000", file);
    await until(() => child.signalCode);
    startWorker(t, app);
    assert.equal((await ended(await failing.run({}))).status, "failed");
    assert.equal((await ended(run)).result, "already credited");
    assert.deepEqual(db.all("SELECT cents FROM accounts"), [{ cents: 100 }]);
    assert.deepEqual(db.all("SELECT id FROM applied_executions"), [{ id: run.id }]);
  });
}
