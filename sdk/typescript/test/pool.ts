import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { it, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { App, type WorkOptions } from "@escapement/sdk";
import { cancel, ended, logs, noop, startWorker, until } from "./harness.js";

function isAlive(pid: number): boolean {
  try {
    // In a container, nothing may reap an orphan.
    return process.kill(pid, 0) && (process.platform !== "linux" || !/\) Z/.test(readFileSync(`/proc/${pid}/stat`, "utf8")));
  } catch {
    return false;
  }
}

async function deploy(t: TestContext, app: string) {
  const directory = mkdtempSync(join(tmpdir(), "escapement-pool-"));
  process.once("exit", () => rmSync(directory, { recursive: true }));
  const journal = join(directory, "journal");
  writeFileSync(journal, "");
  const module = new URL(`./pool-app.js?${new URLSearchParams({ app, journal })}`, import.meta.url).href;
  const tasks: typeof import("./pool-app.js") = await import(module);
  await tasks.app.sync();

  const pids = (event: string) => [...readFileSync(journal, "utf8").matchAll(RegExp(`${event} (\\d+)`, "g"))].map(([, pid]) => Number(pid));
  const startProcess = (options: WorkOptions) => {
    const code = `const { app } = await import(${JSON.stringify(module)}); await app.work(${JSON.stringify(options)});`;
    const child = spawn(process.execPath, ["--input-type=module", "-e", code], { stdio: ["ignore", "ignore", "pipe"] });
    t.after(() => child.kill("SIGKILL"));
    return child;
  };
  return { ...tasks, pids, startProcess, pool: { pool: "processes", module, concurrency: 1 } as const };
}

export function poolTests() {
  it("a process is replaced after its jobs, its memory and a crash, and runs its hooks", async (t) => {
    const { app, pool, pids, pid, leak, crash } = await deploy(t, "recycling");
    const stop = startWorker(t, app, { ...pool, maxJobsPerProcess: 2, maxMemoryMib: 200 });
    const first = await ended(await pid.run({}));
    const used = [first.result, await pid.run({}).result(), await leak.run({}).result()];
    await assert.rejects(crash.run({}).result(), { message: /killed by SIGKILL/, failure: { class: "signal", code: 9 } });
    used.push(await pid.run({}).result());
    await stop();

    const [a, b, , d] = pids("start");
    assert.deepEqual([used, pids("stop"), pids("start").filter(isAlive)], [[a, a, b, d], [a, b, d], []]);
    assert.deepEqual(await logs(first), ["stdout in a child"]);
  });

  it("an uncaught error is named, and fails only the job that caused it", async (t) => {
    const { app, pool, forget, bystander, uncaught } = await deploy(t, "uncaught");
    startWorker(t, app, pool);
    await forget.run({}).result();
    assert.equal(await bystander.run({}).result(), 2);
    await assert.rejects(uncaught.run({}).result(), /uncaught RangeError: its own/);
  });

  it("a blocked process and its subprocess end before the retry, and with a killed worker", async (t) => {
    const { pool, pids, hang, startProcess } = await deploy(t, "killing");
    const worker = startProcess({ ...pool, concurrency: 2 });
    await until(() => pids("start").length === 2);
    await hang.run({});
    await until(() => pids("hang").length === 4);
    assert.deepEqual(pids("hang").map(isAlive), [false, false, true, true]);
    worker.kill("SIGKILL");
    await until(() => ![...pids("start"), ...pids("hang")].some(isAlive));
  });

  it("a cancellation reaches a blocked process", async (t) => {
    const { app, pool, pids, poll } = await deploy(t, "polling");
    startWorker(t, app, { ...pool, leaseMs: 12_000 });
    const run = await poll.run({});
    await until(() => pids("poll").length);
    await cancel(run);
    assert.deepEqual([(await ended(run)).status, pids("stop")], ["cancelled", pids("poll")]);
  });

  it("a pool that cannot start says why", async () => {
    const app = new App("unstartable");
    app.task("a", {}, noop);
    await assert.rejects(app.work({ pool: "processes" }), /needs module/);
    await assert.rejects(app.work({ maxMemoryMib: 1 }), /maxMemoryMib needs pool/);
    const module = new URL("../src/options.js", import.meta.url);
    await assert.rejects(app.work({ pool: "processes", module, concurrency: 1 }), /WorkerError: .* does not export the app/);
  });

  it("a worker without a pool fails when all of its slots hang", async () => {
    const app = new App("hanging", { onWarning: noop });
    const task = app.task("a", { timeout: "3s" }, () => new Promise(noop));
    await app.sync();
    await task.runMany([{}, {}]);
    await assert.rejects(app.work({ concurrency: 2, hangMs: 3_000 }), /WorkerError: all 2 slots hang/);
  });

  it("a worker without a pool ends when its event loop stays blocked", async (t) => {
    const { pids, hang, startProcess } = await deploy(t, "frozen");
    await hang.run({});
    const worker = startProcess({ hangMs: 100 });
    t.after(() => pids("hang").filter(isAlive).forEach((pid) => process.kill(pid)));
    assert.match(await text(worker.stderr), /event loop is still blocked/);
  });

  it("a retry waits for a handler that outlasts its timeout", async (t) => {
    const app = new App("outlasting");
    let hasEnded = false;
    const task = app.task("a", { timeout: "3s", retry: { max_attempts: 2, initial_delay: "100ms" } }, async (ctx) => {
      if (ctx.attempt === 1) hasEnded = await sleep(7_000, true);
      return [ctx.attempt, hasEnded];
    });
    await app.sync();
    // The test would time out if the retry had to wait for this lease.
    startWorker(t, app, { leaseMs: 600_000 });
    assert.deepEqual(await task.run({}).result({ timeout: "1m" }), [2, true]);
  });
}
