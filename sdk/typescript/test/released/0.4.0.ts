// A program that uses what release 0.4.0 added. Type-checked, never run or edited.
import * as sdk from "@escapement/sdk";
import * as testing from "@escapement/sdk/testing";
import { z } from "zod";

type Photo = { photo: string; width?: number };

const app = new sdk.App("shop", { onWarning: (text) => console.warn(text.trim()) });
const retryOn: sdk.ErrorMatcher[] = [RangeError, "ECONNRESET"];
const photo = z.object({ photo: z.string(), width: z.int().optional() });
const resize = app.task("resize", { parameters: photo, retry: 3, retryOn }, (ctx, values) => `${ctx.headers.tenant}/${values.photo}`);
const publish = app.task("publish", { parameters: z.object({ urls: z.array(z.string()), title: z.string() }) }, (_, { urls }) => urls.length);
export const declared: sdk.Task<Photo> = resize;

const fanIn: sdk.FanInOptions<"photo", "urls"> = { item: "photo", results: "urls", maxParallel: 4, priority: 7 };
const album = app.fanIn("album", resize, publish, fanIn);
export const published: number = await album.run({ items: ["a.jpg"], width: 400, title: "Ulm" }).result();

const sendTenant: sdk.EnqueueMiddleware = (request, next) => {
  request.headers.tenant = `${request.taskName} ${request.parameters[0]?.photo}`;
  return next();
};
const trace: sdk.RunMiddleware = (ctx, next) => next().finally(() => ctx.log(ctx.parameters.photo));
const connect: sdk.ProcessHook = async () => {};
app.enqueueMiddleware(sendTenant);
app.runMiddleware(trace);
app.onProcessStart(connect);
app.onProcessStop(() => {});

const job: sdk.JobOptions = { key: "a", delay: "30s", priority: 9, headers: { tenant: "acme" } };
const urgent: sdk.RunOptions = { ...job, overrideCalendar: "hotfix", idempotencyKey: "k" };
const each: sdk.RunManyOptions<Photo> = { key: (values, index) => `${values.photo}-${index}`, delay: "30s", priority: () => 9 };
export const delayedUntil: string | null | undefined = (await resize.run({ photo: "a.jpg" }, urgent)).delayed_until;
export const joined: boolean | undefined = (await resize.runMany([{ photo: "a.jpg" }], each))[0]?.joined;

try {
  await app.work({ pool: "processes", module: new URL(import.meta.url), maxJobsPerProcess: 100, maxMemoryMib: 512 });
  await app.work({ pool: "event-loop", hangMs: 10_000 });
} catch (error) {
  if (error instanceof sdk.WorkerError) console.error(error.message);
}

// A double stops compiling when its type gains a required member.
export const requestDouble: sdk.EnqueueRequest = { taskName: "shop.resize", parameters: [{ photo: "a.jpg" }], headers: {} };
export const contextDouble = (ctx: sdk.Context): sdk.JobContext => ({ ...ctx, headers: {}, parameters: {} });

export const ctx: sdk.JobContext = testing.testContext({ headers: { tenant: "acme" }, parameters: { photo: "a.jpg" } });
const cluster = new testing.TestCluster(app);
export const options: { key?: string; delayedUntil?: Date; priority?: number }[] = cluster
  .jobs(album)
  .filter(({ status }) => status !== "skipped" && status !== "cancelled")
  .map((one) => ({ key: one.key, delayedUntil: one.delayedUntil, priority: one.priority }));
cluster.close();

const { client } = app;
const params = { path: { id: "id" } };
export const started: sdk.Schemas["Execution"] = await sdk.unwrap(
  client.POST("/api/scheduled-tasks/by-name/{name}/run", { params: { path: { name: "shop.resize" } }, body: { ...job, on: ["web-1"] } }),
);
export const operation: sdk.Schemas["BulkOperation"] = await sdk.unwrap(
  client.POST("/api/bulk-operations", { params: { query: { action: "retry", error: "timeout" } } }),
);
export const causes: sdk.Schemas["FailureGroups"] = await sdk.unwrap(client.GET("/api/scheduled-tasks/{id}/errors", { params }));
export const summary: sdk.Schemas["TestSummary"] = await sdk.unwrap(client.GET("/api/executions/{id}/tests/summary", { params }));
export const memory: sdk.Schemas["MemoryStatus"] = await sdk.unwrap(client.GET("/api/cluster/memory"));
await client.POST("/api/scheduled-tasks/{id}/tests/exemptions", { params, body: { run: "86", reason: "the database was down" } });
await client.POST("/api/scheduled-tasks/{id}/pause", { params, body: { hold: true } });
