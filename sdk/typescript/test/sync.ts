import assert from "node:assert/strict";
import { it } from "node:test";
import { App, unwrap, type TaskOptions } from "@escapement/sdk";
import { z } from "zod";
import { client, MANUAL, noop, until } from "./harness.js";

const UNCHANGED = { created: [], changed: [], deleted: [], warnings: [] };

function appOf(name: string, tasks: Record<string, TaskOptions<object>>): App {
  const app = new App(name);
  for (const [task, options] of Object.entries(tasks)) app.task(task, options, noop);
  return app;
}

export function syncTests() {
  it("creates, updates and prunes only the app's own tasks", async () => {
    await appOf("workshop", { a: MANUAL }).sync();
    const action = { type: "queue", queue: "other" } as const;
    const body = { ...MANUAL, name: "shop.foreign", labels: { app: "shop" }, action };
    await unwrap(client.POST("/api/scheduled-tasks", { body }));

    const first = appOf("shop", { a: { cron: "0 2 * * *", retry: 3 }, b: { every: "1h" } });
    assert.deepEqual(await first.sync(), { ...UNCHANGED, created: ["shop.a", "shop.b"] });
    assert.deepEqual(await first.sync(), UNCHANGED);
    const second = appOf("shop", { a: MANUAL, c: MANUAL });
    const changes = { ...UNCHANGED, created: ["shop.c"], changed: ["shop.a"], deleted: ["shop.b"] };
    assert.deepEqual(await second.sync({ dryRun: true }), changes);
    assert.deepEqual(await second.sync(), changes);

    await assert.rejects(appOf("shop", { foreign: MANUAL }).sync(), /SyncError: shop.foreign exists/);
    await assert.rejects(appOf("shop", { a: { cron: "never" } }).sync(), /shop.a\/trigger\/expression/);
    await assert.rejects(new App("shop").sync(), /declares no tasks/);
    assert.deepEqual((await new App("shop").sync({ allowEmpty: true })).deleted.toSorted(), ["shop.a", "shop.c"]);
  });

  it("keeps the jobs of a periodic task, and warns of what a rename loses", async () => {
    const yearly = { cron: "0 2 1 1 *" };
    const old = new App("periodic");
    const report = old.task("report", yearly, noop);
    await old.sync();
    await report.run({});
    const renamed = appOf("periodic", { summary: yearly });
    await assert.rejects(renamed.sync(), /periodic.report .* unfinished jobs/);

    const params = { path: { queue: "periodic" } };
    const leased = await unwrap(client.POST("/api/workers/{queue}/lease", { params, body: { worker: "test" } }));
    const { id, lease_token } = leased.items[0]!;
    const body = { lease_token, outcome: "failed", error: "broken" } as const;
    await unwrap(client.POST("/api/executions/{id}/complete", { params: { path: { id } }, body }));
    assert.match((await renamed.sync()).warnings.join("\n"), /failed jobs .*\n.* renamed to periodic.summary/);
  });

  it("drops timers only on request", async () => {
    const app = appOf("guarded", { other: MANUAL });
    const task = app.task("remind", {}, noop);
    await app.sync();
    await task.setTimer({ key: "a", delay: "1h" });
    const without = appOf("guarded", { other: MANUAL });
    await assert.rejects(without.sync(), /guarded.remind .* unfinished timers/);
    await assert.rejects(appOf("guarded", { remind: MANUAL }).sync(), { code: "timers_pending" });
    assert.deepEqual(await without.sync({ prune: false }), UNCHANGED);
    assert.ok(await task.getTimer("a"));

    await task.setTimer({ key: "a", delay: "1ms" });
    await until(async () => !(await task.getTimer("a")));
    await assert.rejects(without.sync(), /unfinished timers/);
    assert.deepEqual((await without.sync({ force: true })).deleted, ["guarded.remind"]);
  });

  it("removes a parameter of a waiting job only on request", async () => {
    const app = new App("refunds");
    const task = app.task("refund", { parameters: z.object({ cents: z.int() }) }, noop);
    await app.sync();
    await task.run({ cents: 100 });
    const without = new App("refunds");
    without.task("refund", {}, noop);
    await assert.rejects(without.sync(), { name: "SyncError", message: /refunds\.refund: the parameter `cents`/ });
    assert.deepEqual((await without.sync({ force: true })).changed, ["refunds.refund"]);
  });
}
