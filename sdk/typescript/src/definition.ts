// Builds a task definition from the options of `app.task()`.
import type { Schemas } from "./client.js";
import type { ErrorMatcher } from "./hooks.js";
import { requireInteger } from "./options.js";
import { TaskParameters, type ParameterSchema } from "./parameters.js";

type Definition = Schemas["TaskDefinition"];

/** A task's fields under their API names, and shorthands. Without `cron`, `every` or `trigger`, it runs on timers. */
export interface TaskOptions<Input = unknown, Output = Input>
  extends Partial<Omit<Definition, "name" | "action" | "inputs" | "parameters" | "retry">> {
  /** A cron expression. */
  cron?: string;
  /** The time zone of `cron`. Default: UTC. */
  timezone?: string;
  /** An interval, such as `5m`. */
  every?: string;
  /** The maximum number of attempts, including the first, or a retry policy. Default: 1. */
  retry?: number | Schemas["Retry"];
  /** The errors that `retry` applies to. Others are permanent, except `JobFailure`, timeouts and crashes. Default: all. */
  retryOn?: readonly ErrorMatcher[];
  /** Gives the types of the parameters, and the schema that the cluster enforces. */
  parameters?: ParameterSchema<Input, Output>;
}

export function define(
  app: string,
  task: string,
  options: TaskOptions,
): { definition: Definition; parameters: TaskParameters } {
  const name = `${app}.${task}`;
  const { cron, timezone, every, trigger, retry, retryOn, parameters: schema, labels, ...fields } = options;
  const triggers: Schemas["Trigger"][] = trigger ? [trigger] : [];
  if (cron !== undefined) triggers.push({ type: "cron", expression: cron, timezone });
  if (every !== undefined) triggers.push({ type: "interval", every });
  if (triggers.length > 1) throw new TypeError(`${name}: give only one of cron, every and trigger`);
  if (timezone !== undefined && cron === undefined) throw new TypeError(`${name}: timezone needs cron`);
  if ("name" in fields || "action" in fields || labels?.app !== undefined) {
    throw new TypeError(`${name}: name, action and labels.app are set by the app`);
  }
  if ("inputs" in fields) {
    const example = 'z.string().meta({ from: "/event/payload/id" })';
    throw new TypeError(`${name}: inputs do not reach a handler: declare a parameter with from, such as ${example}`);
  }
  if (typeof retry === "number") requireInteger(`${name}: retry`, retry, 1);
  const policy = typeof retry === "number" ? { max_attempts: retry } : retry;
  if (retryOn !== undefined) {
    const isValid = Array.isArray(retryOn) && retryOn.every((matcher) => typeof matcher === "string" || matcher?.prototype);
    if (!isValid) throw new TypeError(`${name}: retryOn must be a list of error classes and codes`);
    if (!policy) throw new TypeError(`${name}: retryOn needs retry`);
  }
  const parameters = new TaskParameters(name, schema);
  // Otherwise each `run` would wait for the one before.
  if (["timer", "manual"].includes(triggers[0]?.type ?? "timer")) fields.overlap ??= "allow";
  const definition: Definition = {
    ...fields,
    name,
    labels: { ...labels, app },
    trigger: triggers[0] ?? { type: "timer" },
    action: { type: "queue", queue: app },
    retry: policy,
    parameters: parameters.declared,
  };
  return { definition, parameters };
}
