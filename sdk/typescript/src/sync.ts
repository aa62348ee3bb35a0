// Makes the cluster's tasks match an app's declarations.
import { paginate, unwrap, type Client, type Schemas } from "./client.js";
import { ApiError, SyncError } from "./errors.js";
import { isFanIn } from "./fan-in.js";
import { rejectUnknown } from "./options.js";

// Deleting a task cancels these executions, and leaves the failed ones without a retry.
const OPEN = ["retrying", "queued", "running"] as const;
const FAILED = ["failed", "timed_out", "lost"] as const;

export interface SyncOptions {
  /** Only report the changes. */
  dryRun?: boolean;
  /** Delete this app's tasks that are no longer declared. Default: true. */
  prune?: boolean;
  /** Prune a task even if it has timers or unfinished jobs, and remove a parameter even if they have a value for it. */
  force?: boolean;
  /** Let an app without declarations delete all of its tasks. */
  allowEmpty?: boolean;
}

/** Task names, and the cluster's warnings about the definitions. */
export interface SyncResult {
  created: string[];
  changed: string[];
  deleted: string[];
  warnings: string[];
}

export async function sync(
  client: Client,
  app: string,
  tasks: Schemas["TaskDefinition"][],
  { dryRun = false, prune = true, force = false, allowEmpty = false, ...rest }: SyncOptions,
): Promise<SyncResult> {
  rejectUnknown(rest);
  const declared = new Set(tasks.map((task) => task.name));
  const existing = await ownTasks(client, app, declared);
  const obsolete = prune ? existing.filter((task) => !declared.has(task.name)) : [];
  if (tasks.length === 0 && obsolete.length > 0 && !allowEmpty) {
    throw new SyncError(`${app} declares no tasks. Import them before sync(), or pass allowEmpty to delete all`);
  }
  for (const task of obsolete) {
    // Executions are read second, so that a timer that fires in between is still found.
    if (force || !((await hasTimers(client, task)) || (await hasExecutions(client, task, OPEN)))) continue;
    const work = task.trigger.type === "timer" ? "timers" : "jobs";
    throw new SyncError(
      `${task.name} is no longer declared, but has unfinished ${work}. Declare it until they have run, or pass force`,
    );
  }
  const created = tasks.filter(({ name }) => !existing.some((task) => task.name === name));
  const losses = await lossesOf(client, obsolete, created);
  // A node of 0.5.0 refuses the field `force`.
  const body = { tasks, delete: obsolete.map((task) => task.id), ...(force && { force }) };
  const call = client.POST("/api/scheduled-tasks/apply", { params: { query: { dry_run: dryRun } }, body });
  const applied = await unwrap(call).catch((error: unknown) => {
    if (!(error instanceof ApiError)) throw error;
    // The caller never sees the list that the pointers index.
    const lists: Record<string, { name: string }[]> = { tasks, delete: obsolete };
    const named = (text: string) =>
      text.replace(/^\/(tasks|delete)\/(\d+)/, (all, list, index) => lists[list]?.[Number(index)]?.name ?? all);
    const errors = error.problem.errors?.map((field) => ({ ...field, pointer: named(field.pointer) }));
    if (error.code === "force_required") {
      const dropped = (errors ?? []).map(({ pointer, detail }) => `${pointer}: ${detail}`);
      throw new SyncError(`${dropped.join("; ")}. Restore the declarations, or pass force`);
    }
    throw new ApiError(error.status, { ...error.problem, errors });
  });
  const namesOf = (ids: string[]) => existing.filter((task) => ids.includes(task.id)).map((task) => task.name);
  return {
    created: created.map((task) => task.name),
    changed: namesOf(applied.changed),
    deleted: namesOf(applied.deleted),
    warnings: [...losses, ...(applied.warnings ?? [])],
  };
}

async function ownTasks(client: Client, app: string, declared: Set<string>): Promise<Schemas["Task"][]> {
  const prefix = `${app}.`;
  const own = [];
  const matches = paginate((cursor) =>
    client.GET("/api/scheduled-tasks", { params: { query: { search: prefix, cursor } } }),
  );
  for await (const task of matches) {
    // `app` is a common label, so it does not prove ownership on its own.
    const usesQueue = task.action.type === "queue" ? task.action.queue === app : isFanIn(task.action);
    if (task.labels?.app === app && task.name.startsWith(prefix) && usesQueue) {
      own.push(task);
    } else if (declared.has(task.name)) {
      throw new SyncError(`${task.name} exists without the label app=${app} or the queue ${app}. Rename or delete it`);
    }
  }
  return own;
}

/** Warns of what is lost with the tasks that are deleted. */
async function lossesOf(
  client: Client,
  obsolete: Schemas["Task"][],
  created: Schemas["TaskDefinition"][],
): Promise<string[]> {
  const shape = ({ trigger, parameters }: Schemas["Task"] | Schemas["TaskDefinition"]) =>
    JSON.stringify([trigger?.type, Object.keys(parameters ?? {}).toSorted()]);
  const losses = [];
  for (const task of obsolete) {
    if (await hasExecutions(client, task, FAILED)) {
      losses.push(`${task.name} is no longer declared, so its failed jobs can no longer be retried`);
    }
    for (const { name } of created.filter((other) => shape(other) === shape(task))) {
      losses.push(`if ${task.name} was renamed to ${name}, its jobs and history do not follow; keep the old name`);
    }
  }
  return losses;
}

async function hasTimers(client: Client, { id, trigger }: Schemas["Task"]): Promise<boolean> {
  if (trigger.type !== "timer") return false;
  const params = { path: { id }, query: { limit: 1 } };
  const timers = await unwrap(client.GET("/api/scheduled-tasks/{id}/timers", { params }));
  return timers.items.length > 0;
}

async function hasExecutions(
  client: Client,
  { id }: Schemas["Task"],
  statuses: typeof OPEN | typeof FAILED,
): Promise<boolean> {
  for (const status of statuses) {
    const query = { task_id: id, status, limit: 1 };
    const executions = await unwrap(client.GET("/api/executions", { params: { query } }));
    if (executions.items.length > 0) return true;
  }
  return false;
}
