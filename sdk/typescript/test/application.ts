// What an application sees. Most tests run against both a real cluster and a `TestCluster`, which must agree.
import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";
import { App, type RunOptions } from "@escapement/sdk";
import { TestCluster } from "@escapement/sdk/testing";
import { z } from "zod";
import { ended, MANUAL, noop, read, startWorker, until } from "./harness.js";

export function applicationTests() {
  for (const kind of ["real", "test"]) sharedTests(kind);

  it("a test cluster refuses and skips the same starts as a real one", async () => {
    assert.deepEqual(await outcomesOfStarts((app) => new TestCluster(app)), await outcomesOfStarts((app) => app.sync()));
  });

  it("only listed errors are retried", async (t) => {
    const app = new App("listed");
    const errors = [new RangeError(), new TypeError("fetch failed", { cause: { code: "ECONNRESET" } }), new TypeError("a bug")];
    const options = { retry: { max_attempts: 9, initial_delay: "100ms" }, retryOn: [RangeError, "ECONNRESET"] };
    const task = app.task("a", options, (ctx) => Promise.reject(errors[ctx.attempt - 1]));
    await app.sync();
    startWorker(t, app);
    const { attempt, error } = await ended(await task.run({}));
    assert.deepEqual([attempt, error], [3, "TypeError: a bug"]);
  });

  it("an older worker hands back a job with an argument that it would drop, and its forced sync warns", async (t) => {
    const warnings: string[] = [];
    const older = new App("refunds", { onWarning: (text) => warnings.push(text) });
    const newer = new App("refunds");
    older.task("refund", {}, () => "everything");
    const refund = newer.task("refund", { parameters: z.object({ cents: z.int().optional() }) }, (_, { cents }) => cents);
    await newer.sync();
    const partial = refund.run({ cents: 100 });
    await partial;
    await older.sync({ dryRun: true, force: true });
    assert.match(warnings.join(), /refunds.refund.*cents/);

    startWorker(t, older);
    assert.equal(await refund.run({}).result(), "everything");
    await until(async () => (await read(await partial)).error?.includes("no parameter `cents`"));
    startWorker(t, newer);
    assert.equal(await partial.result(), 100);
  });

  it("after a rollback, a worker warns of the argument that it drops", async (t) => {
    const warnings: string[] = [];
    const older = new App("rollback", { onWarning: noop });
    const newer = new App("rollback");
    older.task("refund", {}, noop);
    const refund = newer.task("refund", { parameters: z.object({ cents: z.int() }) }, noop);
    await newer.sync();
    const waiting = await refund.run({ cents: 100 });
    await older.sync({ force: true });

    startWorker(t, older, { onWarning: (text) => warnings.push(text) });
    assert.equal((await ended(waiting)).status, "succeeded");
    assert.match(warnings.join(), new RegExp(`${waiting.id}.*cents`));
  });

  it("an older worker hands back a job with a nested field that the task declares", async (t) => {
    const older = new App("nested-fields", { onWarning: noop });
    const newer = new App("nested-fields");
    older.task("refund", { parameters: z.object({ lines: z.array(z.object({})).optional() }) }, () => "everything");
    const refund = newer.task("refund", { parameters: z.object({ lines: z.array(z.object({ cents: z.int().optional() })) }) }, noop);
    await newer.sync();
    startWorker(t, older);

    const partial = await refund.run({ lines: [{}, { cents: 100 }] });
    await until(async () => (await read(partial)).error?.includes("no field `lines.1.cents`"));
    assert.equal(await refund.run({ lines: [{ surplus: 1 } as object] }).result(), "everything");
  });
}

function sharedTests(kind: string) {
  const serve = async (t: TestContext, app: App) => (kind === "test" ? new TestCluster(app) : app.sync().then(() => startWorker(t, app)));

  it(`middleware passes headers, and optional parameters stay absent, in a ${kind} cluster`, async (t) => {
    const app = new App("layers");
    const parameters = z.object({ count: z.int().optional(), note: z.string().nullish(), at: z.date().optional() });
    const task = app.task("a", { parameters }, (_, values): unknown => values);
    app.enqueueMiddleware(({ headers }, next) => {
      headers.tenant = "acme";
      return next();
    });
    app.runMiddleware(async (ctx, next) => [ctx.headers, await next()]);
    app.runMiddleware(async (_, next) => ({ inner: await next() }));
    await serve(t, app);

    assert.deepEqual(await task.run({}).result(), [{ tenant: "acme" }, { inner: {} }]);
    const [job] = await task.runMany([{ count: 0, note: null }], { headers: { user: "ada" } });
    assert.deepEqual(await job?.result(), [{ tenant: "acme", user: "ada" }, { inner: { count: 0, note: null } }]);
    app.enqueueMiddleware(noop);
    await assert.rejects(task.run({}), /without calling next/);
  });

  it(`a fan-in passes the results in order, in a ${kind} cluster`, async (t) => {
    const app = new App("fanning");
    const scale = app.task("scale", { parameters: z.object({ n: z.int(), by: z.int().optional() }) }, (_, { n, by = 2 }) => {
      assert.ok(n >= 0, "negative");
      return n * by;
    });
    const parameters = z.object({ parts: z.array(z.int()), glue: z.string() });
    const join = app.task("join", { parameters }, (_, { parts, glue }) => parts.join(glue));
    const all = app.fanIn("all", scale, join, { item: "n", results: "parts", maxParallel: 2 });
    await serve(t, app);

    const runs = await all.runMany([{ items: [3, 1, 2], glue: "+" }, { items: [1], glue: "", by: 7 }, { items: [], glue: "" }]);
    const results: string[] = await Promise.all(runs.map((run) => run.result()));
    assert.deepEqual(results, ["6+2+4", "7", ""]);
    await assert.rejects(all.run({ items: [1, -1], glue: "" }).result(), /JobFailedError: .*negative/);
    // @ts-expect-error An item is a number.
    await assert.rejects(all.run({ items: [1, "2"], glue: "" }), /parameters.items.1: /);
    // @ts-expect-error The glue is required.
    await assert.rejects(all.run({ items: [] }), /parameters.glue: /);
    if (kind === "test") return;
    assert.deepEqual(await app.sync(), { created: [], changed: [], deleted: [], warnings: [] });
    assert.equal((await new App("fanning").sync({ allowEmpty: true })).deleted.length, 3);
  });
}

async function outcomesOfStarts(deploy: (app: App) => unknown): Promise<unknown[]> {
  const app = new App("agreeing");
  const task = app.task("a", { parameters: z.looseObject({ value: z.unknown().optional() }) }, noop);
  const nightly = app.task("nightly", { cron: "0 0 29 2 *" }, noop);
  const policies = (["queue_one", "queue_all", "cancel_running"] as const).map((overlap) => app.task(overlap, { ...MANUAL, overlap }, noop));
  await deploy(app);

  const nested = (depth: number) => ({ value: JSON.parse("[".repeat(depth) + "]".repeat(depth)) });
  const options: RunOptions[] = [
    ...["", " ", "a\nb", "k".repeat(256), "k".repeat(257)].map((key) => ({ key })),
    ...["soon", "366d", "367d"].map((delay) => ({ delay })),
    ...[9, 10].map((priority) => ({ priority })),
    ...[1, 2].map((priority) => ({ priority, idempotencyKey: "agreeing" })),
    ...["", "a"].map((name) => ({ headers: { [name]: name.repeat(4_096) } })),
  ];
  const starts: (() => Promise<object>)[] = [
    ...options.map((option) => () => task.run({}, option)),
    ...[{ unknown: 1 }, { value: "x".repeat(70_000) }, nested(32), nested(33)].map((values) => () => task.run(values)),
    ...["k", "bulk", "k".repeat(256)].map((key) => () => task.setTimers([{ key, delay: "1h" }])),
    () => task.setTimer({ key: "k", at: "2099-01-01" }),
    () => nightly.setTimer({ key: "k", delay: "1h" }),
    ...[nightly, ...policies].flatMap((other) => [{ delay: "1h" }, {}, {}, {}, { key: "k" }].map((option) => () => other.run({}, option))),
  ];
  const outcomes = [];
  for (const [index, start] of starts.entries()) {
    const outcome = await start().then((started) => ("status" in started ? started.status : "set"), (error) => `${error.status} ${error.code}`);
    outcomes.push(`${index}: ${outcome}`);
  }
  assert.equal(outcomes.filter((outcome) => outcome.endsWith("409 start_skipped")).length, 3);
  return outcomes;
}
