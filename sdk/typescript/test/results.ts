import assert from "node:assert/strict";
import { it } from "node:test";
import { App, JobFailure, unwrap } from "@escapement/sdk";
import { TestCluster } from "@escapement/sdk/testing";
import { z } from "zod";
import { cancel, client, limitingProxy, noop, read, startWorker } from "./harness.js";

export function resultTests() {
  it("the client's middleware sees a start", async () => {
    const [app, paths] = [new App("middleware"), [] as string[]];
    const task = app.task("a", {}, noop);
    await app.sync();
    const first = await task.run({}, { idempotencyKey: "middleware" });
    app.client.use({ onRequest: ({ schemaPath }) => void paths.push(schemaPath) });
    assert.equal((await task.run({}, { idempotencyKey: "middleware" })).id, first.id);
    assert.deepEqual(paths, ["/api/scheduled-tasks/{id}/run"]);
  });

  for (const kind of ["real", "test"]) {
    it(`starts with a key share a job in a ${kind} cluster`, async () => {
      const app = new App(`options-${kind}`);
      const task = app.task("a", { parameters: z.object({ key: z.int().default(1) }) }, noop);
      const fake = kind === "test" ? new TestCluster(app) : void (await app.sync());
      const first = await task.run({}, { key: "1", delay: "1h", priority: 0 });
      assert.deepEqual([first.key, first.priority, first.joined], ["1", 0, false]);
      await assert.rejects(task.run({ key: 2 }, { key: "1" }), { code: "key_conflict" });
      const jobs = await task.runMany([{ key: 1 }, { key: 2 }], { key: ({ key }) => `${key}`, delay: "1h" });
      assert.deepEqual([jobs[0]?.id, jobs.map((job) => job.joined)], [first.id, [true, false]]);
      fake?.close();
    });
  }

  for (const calls of ["batched", "single"]) {
    it(`results and failures are awaited with ${calls} calls`, async (t) => {
      const app = new App(`results-${calls}`, calls === "single" ? { address: await limitingProxy(t) } : {});
      const next = app.task("next", { parameters: z.object({ day: z.date() }) }, (ctx, { day }) => {
        ctx.log("adding");
        if (day.getTime() === 0) throw new JobFailure("too early", { failure: { class: "exit_code", code: 3 } });
        return { day: new Date(day.getTime() + 86_400_000) };
      });
      await app.sync();
      const early = next.run({ day: new Date(0) });
      assert.equal((await early).result, null);
      await assert.rejects(early.result({ timeout: "50ms" }), { name: "ResultTimeoutError" });
      const cancelled = next.run({ day: new Date(0) });
      await cancel(await cancelled);
      await assert.rejects(cancelled.result(), { name: "JobFailedError", status: "cancelled" });

      startWorker(t, app);
      await assert.rejects(early.result(), { message: /too early/, failure: { class: "exit_code", code: 3 } });
      const jobs = await next.runMany([{ day: new Date("2026-03-01") }, { day: new Date("2026-03-05") }]);
      const days: string[] = await Promise.all(jobs.map(async (job) => (await job.result()).day));
      assert.deepEqual(days, ["2026-03-02T00:00:00.000Z", "2026-03-06T00:00:00.000Z"]);
    });
  }

  it("a bulk start is split, and can be repeated", async () => {
    const app = new App("bulk");
    const task = app.task("a", { parameters: z.object({ n: z.int() }) }, noop);
    await app.sync();
    const values = Array.from({ length: 1_001 }, (_, n) => ({ n }));
    const start = async () => (await task.runMany(values, { idempotencyKey: "bulk" })).map((job) => job.id);
    const ids = await start();
    assert.deepEqual([new Set(ids).size, await start()], [1_001, ids]);
    const { status, parameters } = await read({ id: ids[1_000] ?? "" });
    assert.deepEqual([status, parameters], ["queued", { n: 1_000 }]);
  });

  it("run and runMany with one idempotency key start one job", async () => {
    const app = new App("once");
    const task = app.task("a", { parameters: z.object({ n: z.int() }) }, noop);
    await app.sync();
    const once = { idempotencyKey: "one job" };
    const first = await task.run({ n: 1 }, once);
    assert.equal((await task.runMany([{ n: 1 }], once))[0]?.id, first.id);
    await assert.rejects(task.runMany([{ n: 1 }, { n: 2 }], once), { code: "idempotency_key_reused" });
  });

  it("only a task with a schedule skips starts, and a recreated task is found", async () => {
    const app = new App("overlap");
    const [plain, nightly] = [app.task("plain", {}, noop), app.task("nightly", { cron: "0 0 29 2 *" }, noop)];
    await app.sync();
    const [first, second] = [await plain.run({}), await plain.run({})];
    assert.deepEqual([first.status, second.status], ["queued", "queued"]);
    await nightly.run({});
    await assert.rejects(nightly.run({}).result(), { name: "ApiError", code: "start_skipped" });
    await assert.rejects(nightly.runMany([{}]), /needs overlap/);

    await unwrap(client.DELETE("/api/scheduled-tasks/{id}", { params: { path: { id: first.task_id } } }));
    await app.sync();
    assert.notEqual((await plain.run({})).task_id, first.task_id);
  });
}
