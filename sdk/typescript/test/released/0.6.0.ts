// A program that uses what release 0.6.0 added. Type-checked, never run or edited.
import * as sdk from "@escapement/sdk";

const app = new sdk.App("shop");
const { client } = app;
const params = { path: { id: "id" } };
const named = { path: { name: "maps" } };

const tidy = app.task("tidy", { overlap: "skip", keep_artifacts: "7d" }, () => {});
await app.sync({ force: true });
try {
  await tidy.run({});
} catch (error) {
  if (!(error instanceof sdk.ApiError) || error.code !== "start_skipped") throw error;
  console.log(error.problem.execution_id);
}

const result: sdk.Schemas["ResultSource"] = "stdout";
const settle: sdk.Schemas["TaskDefinition"] = {
  name: "settle",
  trigger: { type: "after", tasks: ["prices", "orders"], by: "order" },
  keep_artifacts: "7d",
  action: {
    type: "workflow",
    steps: {
      yesterday: { wait: { task: "settle", date: "previous" } },
      choose: { approval: { parameters: { region: { enum: ["eu", "us"] } } } },
      dump: {
        action: { type: "process", program: "", uses: "./steps/dump.yaml", result, credentials: ["login"], secrets_in_artifacts: ["db"] },
        delivery: "at_least_once",
      },
      load: { action: { type: "container", image: "postgres", result: "file", credentials: ["login"], secrets_in_artifacts: ["db"] } },
      report: { action: { type: "http", url: "https://example.com", secrets_in_artifacts: ["db"] } },
    },
  },
};
const labels = { team: "maps" };
const pool: sdk.Schemas["SettingToPlan"] = { kind: "pool", name: "maps", labels };
const planned: sdk.Schemas["TaskPlans"] = await sdk.unwrap(client.POST("/api/scheduled-tasks/plan", { body: { tasks: [settle], settings: [pool] } }));
export const changed: sdk.Schemas["ChangedTaskField"][] = planned.plans.flatMap((plan) => plan.fields);
await client.POST("/api/scheduled-tasks/apply", { body: { tasks: [settle], force: true, split: true } });

await client.PUT("/api/pools/{name}", { params: named, body: { capacity: 2, labels } });
await client.PUT("/api/calendars/{name}", { params: named, body: { days: ["12-25"], labels } });
await client.PUT("/api/notifications/{name}", { params: named, body: { channel: { type: "webhook", url: "https://example.com" }, labels } });
const secret = await sdk.unwrap(client.PUT("/api/secrets/{name}", { params: named, body: { source: "maps-db", labels } }));
export const source: string | null | undefined = secret.source;

const problems: sdk.Schemas["OpenProblemPage"] = await sdk.unwrap(client.GET("/api/problems", { params: { query: { limit: 10 } } }));
export const healthy: boolean = problems.healthy;
export const affected: sdk.Schemas["AffectedTask"][] = problems.items.flatMap((problem) => problem.tasks);
export const remedies: sdk.Schemas["ProblemRemedy"][] = problems.items.flatMap((problem) => problem.remedies);
const task = await sdk.unwrap(client.GET("/api/scheduled-tasks/{id}", { params: { ...params, header: { Prefer: "step-summary" } } }));
export const state: (string | boolean | undefined)[] = [task.cannot_run, task.masked, task.last_execution?.step_summary];

const started = await sdk.unwrap(
  client.POST("/api/scheduled-tasks/{id}/run", { params, body: { date: "2027-01-29", again: true, regular: true, replace: true } }),
);
export const date: string | null | undefined = started.business_date;
export const extra: boolean | undefined = started.extra;
const correction: sdk.Schemas["RetryCorrection"] = { again: true };
await client.POST("/api/bulk-operations", { params: { query: { action: "retry", task_id: "id" } }, body: correction });
await client.POST("/api/executions/{id}/retry", { params, body: { again: true } });
await client.POST("/api/runs/{id}/retry", { params, body: { from: "load", again: true } });
const skip: sdk.Schemas["StepSkip"] = { step: "load", reason: "loaded manually", again: true };
export const run: sdk.Schemas["Run"] = await sdk.unwrap(client.POST("/api/runs/{id}/skip", { params, body: skip }));
const range: sdk.Schemas["BackfillRange"] = { from: "2027-01-01", to: "2027-01-31", again: true, regular: true };
const backfill = await sdk.unwrap(client.POST("/api/scheduled-tasks/{id}/backfill", { params, body: range }));
export const leftOut: sdk.Schemas["LeftOutOccurrence"][] | undefined = backfill.left_out;

const approval = await sdk.unwrap(client.GET("/api/approvals/{id}", { params }));
console.log(approval.asks_for, approval.title, approval.description, approval.run_number);
await client.POST("/api/executions/{id}/approve", { params, body: { parameters: { region: "eu" } } });

const rotation: sdk.Schemas["WantedRotation"] = { overlap: "1h", expires_in: "90d" };
const key = await sdk.unwrap(client.POST("/api/api-keys/{name}/rotate", { params: named, body: rotation }));
console.log(key.overlap_until, key.rotated_at, key.rotated_by, key.suspended_with, key.unconfirmed);
const suspended: sdk.Schemas["KeysToConfirm"] = { names: ["maps"], users: ["ada"] };
await client.POST("/api/confirmed-api-keys", { body: suspended });
await client.DELETE("/api/api-keys/{name}", { params: { ...named, query: { stop_tasks: true } } });

const invitation: sdk.Schemas["WantedInvitation"] = { name: "ada", roles: ["viewer"], groups: ["maps"], expires_in: "90d" };
export const invited: sdk.Schemas["NewSignInLink"] = await sdk.unwrap(client.POST("/api/invitations", { body: invitation }));
export const accepted: sdk.Schemas["InvitationToken"] = await sdk.unwrap(client.POST("/api/invitations/accept", { body: { secret: "secret" } }));
export const link: string = (await sdk.unwrap(client.POST("/api/invitations/link"))).link;
export const users: sdk.Schemas["InvitedUser"][] = (await sdk.unwrap(client.GET("/api/users"))).items;
await client.GET("/api/owners/{name}/tasks", { params: { path: { name: "ada" }, query: { edited: true } } });
await client.POST("/api/disabled-users", { body: { subject: "ada", keep_keys: ["maps"], force: true } });

const pending: sdk.Schemas["PendingLogin"] = await sdk.unwrap(client.POST("/api/login"));
const progress: sdk.Schemas["LoginProgress"] = await sdk.unwrap(client.POST("/api/login/poll", { body: { device_code: pending.device_code } }));
const renewable: sdk.Schemas["RenewableLogin"] = { renewal_token: progress.login?.renewal_token ?? "" };
export const login: sdk.Schemas["Login"] = await sdk.unwrap(client.POST("/api/login/renew", { body: renewable }));
await client.POST("/api/logout", { body: renewable });

const resumed = await sdk.unwrap(client.POST("/api/scheduled-tasks/{id}/resume", { params: { ...params, query: { skip_missed: true } } }));
export const effect: sdk.Schemas["ResumeEffect"] | undefined = resumed.resume_effect;
const explanation = await sdk.unwrap(client.GET("/api/scheduled-tasks/{id}/explain", { params }));
export const day: sdk.Schemas["BusinessDay"] | null | undefined = explanation.business_day;
const published = await sdk.unwrap(client.POST("/api/events", { body: { name: "orders.arrived" } }));
export const unstarted: sdk.Schemas["UnstartedTask"][] = [...published.failed, ...published.skipped];
const imported = await sdk.unwrap(client.POST("/api/tenants/{name}/import", { params: named, body: { step: "step", again: true } }));
export const leftOutWork: sdk.Schemas["LeftOutWork"][] | undefined = imported.left_out;
export const expiry = (artifact: sdk.Schemas["Artifact"]): string | null => artifact.expires_at;
export const position = (node: sdk.Schemas["Node"]): number | undefined => node.history_index;
export const inclusion: sdk.Schemas["InclusionPath"] = await sdk.unwrap(client.GET("/api/audit/inclusion", { params: { query: { seq: 7, last: 100 } } }));
