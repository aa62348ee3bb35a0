// Makes the cluster's tasks match an app's declarations.
import { paginate, unwrap, type Client, type Schemas } from "./client.js";
import { ApiError, SyncError } from "./errors.js";
import { isFanIn } from "./fan-in.js";
import { rejectUnknown } from "./options.js";

export interface SyncOptions {
  /** Only report the changes. */
  dryRun?: boolean;
  /** Delete this app's tasks that are no longer declared. Default: true. */
  prune?: boolean;
  /** Prune a task even if it has timers that are pending, or have fired and not finished. */
  dropTimers?: boolean;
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
  { dryRun = false, prune = true, dropTimers = false, allowEmpty = false, ...rest }: SyncOptions,
): Promise<SyncResult> {
  rejectUnknown(rest);
  const declared = new Set(tasks.map((task) => task.name));
  const existing = await ownTasks(client, app, declared);
  const obsolete = prune ? existing.filter((task) => !declared.has(task.name)) : [];
  if (tasks.length === 0 && obsolete.length > 0 && !allowEmpty) {
    throw new SyncError(`${app} declares no tasks. Import them before sync(), or pass allowEmpty to delete all`);
  }
  for (const task of obsolete) {
    if (dropTimers || !(await hasUnfinishedTimers(client, task))) continue;
    throw new SyncError(
      `${task.name} is no longer declared, but has unfinished timers. Declare it until they have run, or pass dropTimers`,
    );
  }
  const body = { tasks, delete: obsolete.map((task) => task.id) };
  const call = client.POST("/api/scheduled-tasks/apply", { params: { query: { dry_run: dryRun } }, body });
  const applied = await unwrap(call).catch((error: unknown) => {
    if (!(error instanceof ApiError)) throw error;
    // The caller never sees the list that the pointers index.
    const named = (text: string) => text.replace(/\/tasks\/(\d+)/, (all, index) => tasks[Number(index)]?.name ?? all);
    const errors = error.problem.errors?.map((field) => ({ ...field, pointer: named(field.pointer) }));
    throw new ApiError(error.status, { ...error.problem, errors });
  });
  const namesOf = (ids: string[]) => existing.filter((task) => ids.includes(task.id)).map((task) => task.name);
  return {
    created: [...declared].filter((name) => !existing.some((task) => task.name === name)),
    changed: namesOf(applied.changed),
    deleted: namesOf(applied.deleted),
    warnings: applied.warnings ?? [],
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

async function hasUnfinishedTimers(client: Client, { id, trigger }: Schemas["Task"]): Promise<boolean> {
  if (trigger.type !== "timer") return false;
  const params = { path: { id }, query: { limit: 1 } };
  const timers = await unwrap(client.GET("/api/scheduled-tasks/{id}/timers", { params }));
  if (timers.items.length > 0) return true;
  // Executions are read second, so that a timer that fires in between is still found.
  for (const status of ["retrying", "queued", "running"] as const) {
    const query = { task_id: id, status, limit: 1 };
    const executions = await unwrap(client.GET("/api/executions", { params: { query } }));
    if (executions.items.length > 0) return true;
  }
  return false;
}
