import assert from "node:assert/strict";
import { it } from "node:test";
import { App } from "@escapement/sdk";
import { z } from "zod";
import { MANUAL, noop } from "./harness.js";

export function declarationTests() {
  it("one schema gives the types and the validation", async () => {
    const parameters = z.object({ order: z.int(), region: z.string().default("eu") });
    const task = new App("typed").task("remind", { parameters }, (_, { order, region }) => region.repeat(order));
    // @ts-expect-error The order is a number.
    await assert.rejects(task.run({ order: "7" }), /typed.remind: parameters.order: /);
    // @ts-expect-error The order is required.
    await assert.rejects(task.setTimer({ key: "a", delay: "1m" }), /parameters.order: /);
    // @ts-expect-error A time is required.
    await assert.rejects(task.setTimer({ key: "a", parameters: { order: 7 } }), /one of delay and at/);
  });

  it("mistakes are rejected by name", async () => {
    const app = new App("mistakes");
    app.task("a", {}, noop);
    assert.throws(() => new App("a.b"), /name of an app/);
    assert.throws(() => app.task("a", {}, noop), /declared twice/);
    assert.throws(() => app.task("b", { cron: "@daily", every: "1h" }, noop), /only one of/);
    assert.throws(() => app.task("b", { timezone: "UTC" }, noop), /timezone needs cron/);
    assert.throws(() => app.task("b", { labels: { app: "x" } }, noop), /labels.app/);
    assert.throws(() => app.task("b", { parameters: z.object({ n: z.int().optional() }) }, noop), /n needs a default/);
    await assert.rejects(app.work({ concurrency: 0 }), /concurrency must be/);
    // @ts-expect-error The option is dryRun.
    await assert.rejects(app.sync({ dry_run: true }), /unknown option: dry_run/);
  });

  it("the cluster accepts the schemas of common types", async () => {
    const app = new App("schemas");
    const parameters = z.object({
      to: z.array(z.object({ email: z.email(), format: z.enum(["html", "text"]) })),
      id: z.uuid(),
      url: z.url(),
      due: z.iso.datetime().meta({ from: "/scheduled_at" }),
      sku: z.string().startsWith("sku-"),
      counts: z.record(z.string(), z.number().positive()),
      pair: z.tuple([z.boolean(), z.base64()]),
      note: z.string().nullable().default(null).describe("A note"),
    });
    app.task("a", { ...MANUAL, parameters }, noop);
    assert.deepEqual((await app.sync()).created, ["schemas.a"]);
  });
}
