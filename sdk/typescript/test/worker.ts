import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { it } from "node:test";
import { App, createClient, JobFailure, PermanentError, unwrap, type Context } from "@escapement/sdk";
import { JobOutput } from "../src/worker/output.js";
import { cancel, ended, limitingProxy, logs, lossyProxy, MANUAL, noop, read, serve } from "./harness.js";
import { addresses, client, startWorker, until, untilStopped } from "./harness.js";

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
    const isolated = new App("moving", { address: await lossyProxy(t, (_, body) => body.includes("heartbeat")) });
    isolated.task("a", MANUAL, job);
    stopWorker = startWorker(t, isolated, { leaseMs: 2_000, concurrency: 1, graceMs: 60_000 });
    await until(() => reasons.length === 1);
    // The test would time out if the next attempt had to wait for this lease.
    stopWorker = startWorker(t, app, { leaseMs: 600_000, concurrency: 1, graceMs: 0 });
    await until(() => reasons.length === 2);
    startWorker(t, app);
    assert.equal((await ended(run)).status, "succeeded");
    assert.deepEqual(reasons, ["lease_lost", "shutdown"]);
  });

  it("a job without a handler goes to another worker, even if it runs at most once", async (t) => {
    const [older, newer] = [new App("rolling"), new App("rolling")];
    older.task("old", {}, noop);
    const task = newer.task("new", { delivery: "at_most_once" }, () => "done");
    await newer.sync();
    const warnings: string[] = [];
    const stop = startWorker(t, older, { leaseMs: 600_000, onWarning: (text) => warnings.push(text) });
    const run = task.run({});
    await until(() => warnings.join().includes("no handler for rolling.new"));
    await stop();
    startWorker(t, newer);
    assert.equal(await run.result(), "done");
  });

  for (const route of ["exchange", "lease"]) {
    it(`a job that arrives by ${route} during a shutdown is handed back`, async (t) => {
      let calls = 0;
      const [deployer, arrived] = [new App(`late-${route}`), new EventEmitter()];
      const task = deployer.task("a", {}, noop);
      await deployer.sync();
      const upstream = route === "lease" ? await limitingProxy(t) : addresses[0];
      const address = await serve(t, async ({ url = "", headers }, response, body) => {
        if (url.endsWith(`/${route}`)) arrived.emit("poll");
        const reply = await fetch(upstream + url, { method: "POST", headers: headers as Record<string, string>, body });
        response.writeHead(reply.status, { "content-type": "application/json" }).end(await reply.text());
      });
      const app = new App(deployer.name, { address });
      app.task("a", {}, () => ++calls);
      const stop = startWorker(t, app, { pollMs: 30_000, graceMs: 30_000 });
      await once(arrived, "poll");
      const [, run] = await Promise.all([stop(), task.run({})]);
      assert.equal(calls, 0);
      assert.notEqual((await read(run)).status, "running");
    });
  }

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
    const huge = app.task("huge", { retry: 2 }, () => "x".repeat(20_000));
    const bigint = app.task("bigint", { retry: 2 }, () => 1n);
    const permanent = app.task("permanent", { retry: 2 }, () => Promise.reject(new PermanentError("no such order")));
    const traced = app.task("traced", MANUAL, async (ctx) => {
      assert.equal((await createClient({ address: echo }).GET("/api/pools")).data, ctx.traceparent);
      return ctx.traceparent;
    });
    await app.sync();
    startWorker(t, app);
    const retried = await ended(await flaky.run({}));
    assert.deepEqual([retried.result, retried.attempts[0]?.failure?.code], [[4], 503]);
    for (const [task, error] of [[huge, /at most 16384 bytes/], [bigint, /not JSON/], [permanent, /no such order/]] as const) {
      const execution = await ended(await task.run({}));
      assert.deepEqual([execution.status, execution.attempt], ["failed", 1]);
      assert.match(`${execution.error}`, error);
    }
    assert.match(`${(await ended(await traced.run({}))).result}`, /^00-\w{32}-\w{16}-/);
    assert.deepEqual(await logs(await ended(await wordy.run({}))), lines.map((line) => `stdout ${line}`));
  });

  it("lost responses repeat nothing, and concurrency is bounded", async (t) => {
    const deployer = new App("lossy");
    const task = deployer.task("a", MANUAL, noop);
    await deployer.sync();
    const runs = [await task.run({}), await task.run({})];
    const seen = new Set<string>();
    const isFirst = (path: string, body: string) => seen.size < seen.add(path.endsWith("lease") ? path : body).size;
    const app = new App("lossy", { address: await lossyProxy(t, isFirst) });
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

  it("jobs share requests, within the concurrency, and a malformed result affects no other", async (t) => {
    const deployer = new App("batching");
    const task = deployer.task("a", {}, noop);
    await deployer.sync();
    const jobs = await task.runMany(Array.from({ length: 200 }, () => ({})));
    let [requests, started, running, peak] = [0, 0, 0, 0];
    const app = new App("batching", { address: await lossyProxy(t, () => ++requests < 0) });
    app.task("a", {}, async () => {
      peak = Math.max(peak, ++running);
      await new Promise(setImmediate);
      running -= 1;
      // The cluster may reject a whole request for a lone surrogate.
      return ++started === 200 ? "\ud800" : started;
    });
    const stop = startWorker(t, app, { concurrency: 20 });
    await until(() => started === jobs.length);
    await stop();
    const query = { task_id: (await read(jobs[0] ?? { id: "" })).task_id, status: "succeeded", limit: 200 } as const;
    const { items } = await unwrap(client.GET("/api/executions", { params: { query } }));
    assert.ok(items.length >= 199 && started === 200, `${items.length} of ${started} jobs succeeded`);
    assert.ok(peak <= 20 && requests < 150, `${peak} jobs at once, and ${requests} requests`);
  });

  it("long output keeps its start and its end", () => {
    const lines: string[] = [];
    const output = new JobOutput((line) => lines.push(line.text));
    output.write("stdout", `${"x".repeat(8_191)}🌙\n${"y".repeat(8_192 * 700)}\nend`);
    output.close();
    assert.deepEqual([lines[1], lines.at(-101), lines.at(-1)], ["🌙", "[the worker omitted 91 lines]", "end"]);
  });
}
