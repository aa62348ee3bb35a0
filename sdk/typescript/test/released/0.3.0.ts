// A program that uses what release 0.3.0 added. Type-checked, never run or edited.
import * as sdk from "@escapement/sdk";
import * as testing from "@escapement/sdk/testing";
import { z } from "zod";

export { JobFailedError, ResultTimeoutError, type HasResult } from "@escapement/sdk";

type Order = { order: number };

function handle(ctx: sdk.Context, { order }: Order): number {
  ctx.addReport("junit.xml");
  ctx.addArtifact(new Uint8Array() satisfies sdk.FileSource, "last.png");
  if (order < 0) throw new sdk.PermanentError("no such order");
  return order;
}

const app = new sdk.App("shop");
const total: sdk.Task<Order, number> = app.task("total", { parameters: z.object({ order: z.int() }) }, handle);

const run: sdk.Run<number> = total.run({ order: 7 });
const execution: sdk.Schemas["Execution"] = await run;
export const sum: number = await run.result({ timeout: "30s" } satisfies sdk.ResultOptions);
export const jobs: sdk.StartedJob<number>[] = await total.runMany([{ order: 7 }], { idempotencyKey: "k" });
export const date: sdk.Json<Date> = "2026-03-01";
export const inputs: sdk.Schemas["AgentInputs"] = { items: [], links: {}, next_cursor: null };

// A double stops compiling when its type gains a required member.
export const contextDouble: sdk.Context = {
  executionId: "id",
  taskName: "shop.total",
  attempt: 1,
  fencingToken: 1,
  scheduledAt: new Date(),
  timerKey: null,
  retryItems: null,
  traceparent: "",
  signal: AbortSignal.abort(),
  throwIfStopped() {},
  log() {},
  progress() {},
  addReport: (source, name) => console.log(source, name),
  addArtifact() {},
};
export const taskDouble: Pick<typeof total, "run" | "runMany"> = {
  run: ({ order }) => Object.assign(Promise.resolve(execution), { result: async () => order }),
  runMany: async () => [{ id: "id", result: async () => 7 }],
};

const ctx: testing.TestContext = testing.testContext({ attempt: 2 } satisfies testing.ContextFields);
handle(ctx, { order: 7 });

const cluster = new testing.TestCluster(app, { now: new Date() });
await cluster.advance("30m");
export const ended: readonly testing.TestJob[] = cluster.jobs(total);
export const pending: readonly testing.TestTimer[] = cluster.timers(total);
cluster.close();
