// A program for release 0.2.0, without what the release notes list as broken. Type-checked, never run or edited.
import * as sdk from "@escapement/sdk";
import { z } from "zod";

export type { components, operations, ParameterSchema, paths, StopReason, TaskOptions } from "@escapement/sdk";
export { ConnectionError, JobStopped, SyncError, VerificationError } from "@escapement/sdk";

type Order = { order: number };

function handle(ctx: sdk.Context, { order }: Order): void {
  ctx.log(ctx.executionId, ctx.attempt + ctx.fencingToken, ctx.scheduledAt.getTime(), ctx.signal.aborted);
  ctx.progress(50, "half");
  ctx.throwIfStopped();
  if (order < 0) throw new sdk.JobFailure("no such order");
}

const app = new sdk.App("shop", {} satisfies sdk.AppOptions);
const remind: sdk.Task<Order> = app.task("remind", { parameters: z.object({ order: z.int() }) }, handle);
app.task("report", { cron: "0 2 * * *", retry: 3, timeout: "1h" }, async (ctx) => ctx.taskName);

export const synced: sdk.SyncResult = await app.sync({ prune: true } satisfies sdk.SyncOptions);
await app.work({ concurrency: 2 } satisfies sdk.WorkOptions);

const timer: sdk.TimerRequest<Order> = { key: "a", delay: "30m", maxDelay: "1h", parameters: { order: 7 } };
const once: sdk.WriteOptions = { idempotencyKey: "k" };
export const replaced: boolean = (await remind.setTimer(timer, once)).replaced;
export const created: number = (await remind.setTimers([timer])).created;
export const cancelled: sdk.CancelResult = await remind.cancelTimer("a");
export const pending: AsyncIterable<sdk.Schemas["Timer"]> = remind.timers();
export const started: Promise<sdk.Schemas["Execution"]> = remind.run({ order: 7 }, once);

export const timersDouble: Pick<sdk.Task<Order>, "cancelTimer" | "getTimer" | "setTimers"> = {
  cancelTimer: async () => ({ status: "unknown" }),
  getTimer: async () => undefined,
  setTimers: async (timers) => ({ created: timers.length, replaced: 0 }),
};

const client: sdk.Client = sdk.createClient({ token: "t" } satisfies sdk.ClientOptions);
export const executions: AsyncIterable<sdk.Schemas["Execution"]> = sdk.paginate((cursor) =>
  client.GET("/api/executions", { params: { query: { cursor } } }),
);
export const inputs: sdk.Schemas["List_AgentInput"][] = [
  { items: [] },
  await sdk.unwrap(client.GET("/api/agent/inputs/{id}", { params: { path: { id: "id" } } })),
];
export const isMissing = (error: unknown) => error instanceof sdk.ApiError && error.code === "not_found";

const trust: sdk.IdTokenOptions = { issuer: "https://scheduler.example", audience: "shop", tenant: "acme" };
export const claims: sdk.IdTokenClaims = await sdk.verifyIdToken("Bearer t", trust);
export const event: sdk.NotificationEvent = sdk.verifyNotification("{}", new Headers(), "secret");
