import assert from "node:assert/strict";
import { it } from "node:test";
import { App } from "@escapement/sdk";
import { TestCluster, testContext } from "@escapement/sdk/testing";
import { z } from "zod";

const NOW = new Date("2026-03-01T00:00:00Z");

function shop() {
  const app = new App("shop", { address: "not a URL, so that any real request fails" });
  const parameters = z.object({ order: z.int() });
  const mail = app.task("mail", { parameters }, (ctx, { order }) => {
    ctx.log("order %d", order);
    ctx.progress(50);
    ctx.throwIfStopped();
    if (order < 0) throw new Error("no such order");
    return { sentAt: ctx.scheduledAt };
  });
  const remind = app.task("remind", { parameters }, (_, values) => mail.run(values).result());
  return { mail, remind, cluster: new TestCluster(app, { now: NOW }) };
}

export function testingTests() {
  it("a handler is called with a context that records", async () => {
    const { mail, cluster } = shop();
    const ctx = testContext({ scheduledAt: NOW });
    assert.deepEqual(await cluster.call(mail, { order: 7 }, ctx), { sentAt: NOW });
    assert.deepEqual([ctx.logs, ctx.progressReports[0]?.percent], [["order 7"], 50]);
    ctx.stop();
    await assert.rejects(cluster.call(mail, { order: 7 }, ctx), { reason: "cancelled" });
  });

  it("a delayed job runs by the test's clock, and frees its key", async () => {
    const { mail, cluster } = shop();
    await mail.run({ order: 7 }, { key: "a", delay: "1m" });
    await cluster.advance("59s");
    assert.equal((await mail.run({ order: 7 }, { key: "a" })).joined, true);
    await cluster.advance("1s");
    await mail.run({ order: 8 }, { key: "a" });
    assert.deepEqual(cluster.jobs().map((job) => job.status), ["succeeded", "queued"]);
  });

  it("timers are debounced, cancelled and fired by the test's clock", async () => {
    const { mail, remind, cluster } = shop();
    const timer = { key: "order/7", delay: "30m", maxDelay: "40m", parameters: { order: 7 } };
    await remind.setTimers([timer, { ...timer, key: "paid" }]);
    await cluster.advance("20m");
    assert.equal((await remind.setTimer(timer)).replaced, true);
    assert.deepEqual(await remind.cancelTimer("paid"), { status: "cancelled" });
    const at = new Date("2026-03-01T00:40:00Z");
    assert.deepEqual(cluster.timers(), [{ key: "order/7", taskName: "shop.remind", at, parameters: { order: 7 } }]);
    await cluster.advance("1h30m");
    assert.deepEqual(cluster.jobs(remind).map((job) => job.result), [{ sentAt: at.toISOString() }]);
    assert.deepEqual(cluster.jobs(mail).map((job) => job.ctx.logs), [["order 7"]]);
    assert.equal((await remind.cancelTimer("order/7")).status, "fired");
  });

  it("started jobs wait for the test, and their failures reach it", async () => {
    const { mail, cluster } = shop();
    const start = () => mail.runMany([{ order: 1 }, { order: -1 }], { idempotencyKey: "once" });
    const [[, failing]] = [await start(), await start()];
    assert.deepEqual(cluster.jobs().map((job) => [job.status, job.parameters.order]), [["queued", 1], ["queued", -1]]);
    await assert.rejects(cluster.runDue(), /no such order/);
    await assert.rejects(async () => failing?.result(), { name: "JobFailedError", status: "failed" });
    cluster.close();
    await assert.rejects(mail.run({ order: 1 }), /address must be/);
  });
}
