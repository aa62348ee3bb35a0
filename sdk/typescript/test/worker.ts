import assert from "node:assert/strict";
import { it } from "node:test";
import { App, createClient, JobFailure, type Context } from "@escapement/sdk";
import { JobOutput } from "../src/worker/output.js";
import { cancel, ended, logs, lossyProxy, MANUAL, noop, read, serve } from "./harness.js";
import { startWorker, until, untilStopped } from "./harness.js";

export function workerTests() {
  stoppingTests();
  reportingTests();
}

function stoppingTests() {
  it("a cancellation and a timeout abort the signal", async (t) => {
    const app = new App("stopping");
    const states: Record<string, unknown> = {};
    const wait = async (ctx: Context) => {
      states[ctx.executionId] = "running";
      states[ctx.executionId] = await untilStopped(ctx);
      ctx.throwIfStopped();
    };
    const [long, short] = [app.task("long", MANUAL, wait), app.task("short", { ...MANUAL, timeout: "5s" }, wait)];
    await app.sync();
    startWorker(t, app);
    const cancelled = await long.run({});
    await until(() => states[cancelled.id]);
    const late = await short.run({});
    await cancel(cancelled);
    assert.deepEqual([(await ended(cancelled)).status, (await ended(late)).status], ["cancelled", "timed_out"]);
    await until(() => states[late.id] !== "running");
    assert.deepEqual(states, { [cancelled.id]: "cancelled", [late.id]: "timeout" });
  });

  it("a job that loses its lease or outlasts a shutdown runs again without using a retry", async (t) => {
    const reasons: unknown[] = [];
    let stopWorker: () => Promise<void>;
    const job = async (ctx: Context) => {
      if (reasons.length === 2) return;
      // Otherwise this worker could lease the next attempt too.
      void stopWorker();
      reasons.push(await untilStopped(ctx));
      ctx.throwIfStopped();
    };
    const app = new App("moving");
    const task = app.task("a", MANUAL, job);
    await app.sync();
    const run = await task.run({});
    const isolated = new App("moving", { address: await lossyProxy(t, (path) => path.endsWith("heartbeat")) });
    isolated.task("a", MANUAL, job);
    stopWorker = startWorker(t, isolated, { leaseMs: 2_000, concurrency: 1, graceMs: 60_000 });
    await until(() => reasons.length === 1);
    stopWorker = startWorker(t, app, { leaseMs: 5_000, concurrency: 1, graceMs: 0 });
    await until(() => reasons.length === 2);
    startWorker(t, app);
    assert.equal((await ended(run)).status, "succeeded");
    assert.deepEqual(reasons, ["lease_lost", "shutdown"]);
  });

  it("a refused token ends the worker", async () => {
    const app = new App("refused", { token: "wrong" });
    app.task("a", {}, noop);
    await assert.rejects(app.work(), { name: "ApiError", status: 401 });
  });
}

function reportingTests() {
  it("results, failures, output and trace context are reported", async (t) => {
    const echo = await serve(t, (request, response) => response.end(JSON.stringify(request.headers.traceparent)));
    const app = new App("reporting");
    const flaky = app.task("flaky", { ...MANUAL, retry: { max_attempts: 2, initial_delay: "100ms" } }, (ctx) => {
      if (ctx.attempt > 1) return ctx.retryItems;
      throw new JobFailure("語".repeat(5_000), { failed_items: [4], failure: { class: "http_status", code: 503 } });
    });
    const lines = Array.from({ length: 1_100 }, (_, n) => `${n}`);
    const wordy = app.task("wordy", MANUAL, (ctx) => ctx.log(lines.join("\n")));
    const huge = app.task("huge", MANUAL, () => "x".repeat(20_000));
    const bigint = app.task("bigint", MANUAL, () => 1n);
    const traced = app.task("traced", MANUAL, async (ctx) => {
      assert.equal((await createClient({ address: echo }).GET("/api/pools")).data, ctx.traceparent);
      return ctx.traceparent;
    });
    await app.sync();
    startWorker(t, app);
    const retried = await ended(await flaky.run({}));
    assert.deepEqual([retried.result, retried.attempts[0]?.failure?.code], [[4], 503]);
    assert.match(`${(await ended(await huge.run({}))).error}`, /at most 16384 bytes/);
    assert.match(`${(await ended(await bigint.run({}))).error}`, /not JSON/);
    assert.match(`${(await ended(await traced.run({}))).result}`, /^00-\w{32}-\w{16}-/);
    assert.deepEqual(await logs(await ended(await wordy.run({}))), lines.map((line) => `stdout ${line}`));
  });

  it("lost responses repeat nothing, and concurrency is bounded", async (t) => {
    const deployer = new App("lossy");
    const task = deployer.task("a", MANUAL, noop);
    await deployer.sync();
    const runs = [await task.run({}), await task.run({})];
    const seen = new Set<string>();
    const app = new App("lossy", { address: await lossyProxy(t, (path) => seen.size < seen.add(path).size) });
    app.task("a", MANUAL, async (ctx) => {
      ctx.log("once");
      return (await Promise.all(runs.map(read))).filter((run) => run.status === "running").length;
    });
    const warnings: string[] = [];
    startWorker(t, app, { concurrency: 1, onWarning: (text) => warnings.push(text) });
    for (const run of runs) {
      const { attempt, result } = await ended(run);
      assert.deepEqual([attempt, result, await logs(run)], [1, 1, ["stdout once"]]);
    }
    assert.doesNotMatch(warnings.join(), /rejected/);
  });

  it("long output keeps its start and its end", () => {
    const lines: string[] = [];
    const output = new JobOutput((line) => lines.push(line.text));
    output.write("stdout", `${"x".repeat(8_191)}🌙\n${"y".repeat(8_192 * 700)}\nend`);
    output.close();
    assert.deepEqual([lines[1], lines.at(-101), lines.at(-1)], ["🌙", "[the worker omitted 91 lines]", "end"]);
  });
}
