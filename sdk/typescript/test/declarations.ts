import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { it } from "node:test";
import { App, unwrap } from "@escapement/sdk";
import { z } from "zod";
import { ended, MANUAL, noop, startWorker, until } from "./harness.js";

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
    assert.throws(() => app.task("b", { retryOn: [Error] }, noop), /retryOn needs retry/);
    await assert.rejects(app.work({ concurrency: 0 }), /concurrency must be/);
    // @ts-expect-error The option is dryRun.
    await assert.rejects(app.sync({ dry_run: true }), /unknown option: dry_run/);
  });

  it("from applies wherever it stands in a parameter's chain", async (t) => {
    const app = new App("sources");
    const meta = { from: "/event/payload/n" };
    const text = z.string().meta(meta);
    const parameters = z.object({
      nullable: text.nullable().default(null),
      nullish: text.nullish(),
      optional: z.string().optional().meta(meta),
      named: z.string().meta({ ...meta, id: "Named" }).nullish(),
      piped: z.string().transform(Number).pipe(z.number().meta(meta)).optional(),
    });
    const seen: unknown[] = [];
    app.task("a", { trigger: { type: "event", name: "sources" }, parameters }, (_, values) => void seen.push(values));
    await app.sync();
    startWorker(t, app);
    for (const [index, payload] of [{ n: "7" }, {}].entries()) {
      await unwrap(app.client.POST("/api/events", { body: { name: "sources", payload } }));
      await until(() => seen.length > index);
    }
    assert.deepEqual(seen, [{ nullable: "7", nullish: "7", optional: "7", named: "7", piped: 7 }, { nullable: null }]);
  });

  it("a source that would not reach the handler is rejected", () => {
    const app = new App("unread");
    const meta = { from: "/event/payload/n" };
    const n = z.string().meta(meta);
    const declare = (parameters: z.ZodObject) => () => app.task("a", { parameters }, noop);
    assert.throws(declare(z.object({ order: z.object({ n }).nullable() })), /parameters.order.n cannot have from/);
    assert.throws(declare(z.object({ list: z.array(n) })), /parameters.list.\* cannot have from/);
    assert.throws(declare(z.object({}).meta(meta)), /parameters cannot have from/);
    assert.throws(declare(z.object({ n: n.or(z.int().meta({ from: "/event/at" })) })), /more than one from/);
    // @ts-expect-error There is no such option.
    assert.throws(() => app.task("a", { inputs: { "/n": meta.from } }, noop), /inputs do not reach/);

    // The items of a fan-in replace the source.
    const each = app.task("each", { parameters: z.object({ n }) }, noop);
    const last = app.task("last", { parameters: z.object({ all: z.array(z.unknown()) }) }, noop);
    app.fanIn("both", each, last, { item: "n", results: "all" });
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

  it("the cluster accepts every value that the schema accepts", async () => {
    const tree = z.object({
      name: z.string(),
      get children() {
        return z.array(tree);
      },
    });
    const address = z.object({ city: z.string().default("Ulm") }).meta({ id: "Address" });
    const wide = Object.fromEntries(Array.from({ length: 70 }, (_, n) => [`f${n}`, z.int().optional()]));
    const cases: Record<string, [z.ZodType, unknown]> = {
      flags: [z.string().regex(/x/i), "X"],
      units: [z.string().regex(/^..$/), "🌙"],
      trimmed: [z.string().trim().max(2).describe("Trimmed"), " ab "],
      coerced: [z.coerce.number(), "7"],
      preprocessed: [z.preprocess(Number, z.number()), "7"],
      caught: [z.int().catch(0), "x"],
      url: [z.url(), "https://example.com/ü b"],
      fraction: [z.number().multipleOf(0.1), 0.1 + 0.2],
      union: [z.xor([z.string().regex(/a/i), z.string().regex(/b/i)]), "A"],
      recursive: [tree, { name: "a", children: [{ name: "b", children: [] }] }],
      named: [z.array(address).readonly(), [{}]],
      numeric: [z.record(z.number(), z.int()), { 1: 1 }],
      wide: [z.object(wide), {}],
    };
    const column = <T>(index: 0 | 1) => Object.fromEntries(Object.entries(cases).map(([name, pair]) => [name, pair[index] as T]));
    const app = new App("loose");
    const shape = { ...column<z.ZodType>(0), sku: z.string().regex(/^[A-Z]{2}-\d+$/) };
    const task = app.task("a", { ...MANUAL, parameters: z.object(shape).meta({ id: "Root" }) }, noop);
    await app.sync();
    const values = { ...column(1), sku: "AB-1", stripped: true };
    const { task_id: id } = await task.run(values);
    const body = { parameters: { ...column(1), sku: "wrong" } };
    const unchecked = app.client.POST("/api/scheduled-tasks/{id}/run", { params: { path: { id } }, body });
    await assert.rejects(unwrap(unchecked), /parameters\/sku/);
  });

  it("dates are restored, and computed defaults are not stored", async (t) => {
    const app = new App("computed");
    const parameters = z.object({
      id: z.uuid().default(() => randomUUID()).describe("An id"),
      year: z.int().default(() => new Date().getFullYear()),
      at: z.date().default(new Date(0)),
      due: z.date().meta({ from: "/scheduled_at" }).optional(),
      history: z.array(z.union([z.object({ at: z.date() }), z.string()])).default([]),
    });
    const seen: z.output<typeof parameters>[] = [];
    const task = app.task("a", { parameters }, (_, values) => void seen.push(values));
    const { id, year, at } = task.definition.parameters as Record<string, { default: unknown }>;
    assert.deepEqual([id?.default, year?.default, at?.default], [{ computed: true }, { computed: true }, new Date(0).toJSON()]);
    await app.sync();
    startWorker(t, app);
    const history = [{ at: new Date(5) }, new Date(5).toJSON()];
    const filled = await ended(await task.run({ history }));
    await task.run({}, { idempotencyKey: "left to the worker" }).result();
    assert.deepEqual([seen[0]?.id, seen[0]?.at, seen[0]?.history], [filled.parameters?.id, new Date(0), history]);
    assert.deepEqual([new Set(seen.map((values) => values.id)).size, seen[1]?.due instanceof Date], [2, true]);
  });
}
