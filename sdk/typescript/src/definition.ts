// Builds a task definition from the options of `app.task()`.
import type { Schemas } from "./client.js";
import { requireInteger } from "./options.js";
import { declareParameters, type ParameterSchema } from "./parameters.js";

type Definition = Schemas["TaskDefinition"];

/** A task's fields under their API names, and shorthands. Without `cron`, `every` or `trigger`, it runs on timers. */
export interface TaskOptions<Input = unknown, Output = Input>
  extends Partial<Omit<Definition, "name" | "action" | "parameters" | "retry">> {
  /** A cron expression. */
  cron?: string;
  /** The time zone of `cron`. Default: UTC. */
  timezone?: string;
  /** An interval, such as `5m`. */
  every?: string;
  /** The maximum number of attempts, including the first, or a retry policy. Default: 1. */
  retry?: number | Schemas["Retry"];
  /** Gives the types of the parameters, and the schema that the cluster enforces. */
  parameters?: ParameterSchema<Input, Output>;
}

export function define(app: string, task: string, options: TaskOptions): Definition {
  const name = `${app}.${task}`;
  const { cron, timezone, every, trigger, retry, parameters, labels, ...fields } = options;
  const triggers: Schemas["Trigger"][] = trigger ? [trigger] : [];
  if (cron !== undefined) triggers.push({ type: "cron", expression: cron, timezone });
  if (every !== undefined) triggers.push({ type: "interval", every });
  if (triggers.length > 1) throw new TypeError(`${name}: give only one of cron, every and trigger`);
  if (timezone !== undefined && cron === undefined) throw new TypeError(`${name}: timezone needs cron`);
  if ("name" in fields || "action" in fields || labels?.app !== undefined) {
    throw new TypeError(`${name}: name, action and labels.app are set by the app`);
  }
  if (typeof retry === "number") requireInteger(`${name}: retry`, retry, 1);
  return {
    ...fields,
    name,
    labels: { ...labels, app },
    trigger: triggers[0] ?? { type: "timer" },
    action: { type: "queue", queue: app },
    retry: typeof retry === "number" ? { max_attempts: retry } : retry,
    parameters: parameters && declareParameters(name, parameters),
  };
}
