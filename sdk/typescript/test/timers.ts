import assert from "node:assert/strict";
import { it } from "node:test";
import { App } from "@escapement/sdk";
import { z } from "zod";
import { collect, ended, noop, startWorker, until } from "./harness.js";

export function timerTests() {
  it("a timer is set, debounced, listed and cancelled", async () => {
    const app = new App("pending");
    const task = app.task("remind", {}, noop);
    const key = "order/7 ü?#%2F";
    await assert.rejects(task.cancelTimer(key), { code: "not_found" });
    await app.sync();
    const first = await task.setTimer({ key, delay: "30m", maxDelay: "1h" });
    const second = await task.setTimer({ key, delay: "5h", maxDelay: "1h" });
    assert.deepEqual([first.replaced, second.replaced, second.key], [false, true, key]);
    assert.equal(Date.parse(second.at) - Date.parse(first.first_set_at), 3_600_000);

    await assert.rejects(task.cancelTimer(".."), /key cannot be/);
    assert.deepEqual(await task.cancelTimer(key), { status: "cancelled" });
    assert.deepEqual(await task.cancelTimer(key), { status: "unknown" });

    const many = Array.from({ length: 120 }, (_, n) => ({ key: `${n}`, at: new Date(Date.now() + (n + 1) * 600_000) }));
    assert.deepEqual(await task.setTimers(many), { created: 120, replaced: 0 });
    assert.deepEqual((await collect(task.timers())).map((timer) => timer.key), many.map((timer) => timer.key));
  });

  it("a timer runs its handler, and is then too late to cancel", async (t) => {
    const app = new App("firing");
    const parameters = z.object({ order: z.int().transform((n) => n + 1), region: z.string().default("eu") });
    const task = app.task("remind", { parameters }, (ctx, values) => ({ key: ctx.timerKey, ...values }));
    await app.sync();
    startWorker(t, app);
    await task.setTimer({ key: "order-7", delay: "100ms", parameters: { order: 7 } });
    await until(async () => !(await task.getTimer("order-7")));
    const outcome = await task.cancelTimer("order-7");
    assert.ok(outcome.status === "fired");
    assert.deepEqual((await ended({ id: outcome.executionId })).result, { key: "order-7", order: 8, region: "eu" });
  });
}
