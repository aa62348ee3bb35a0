// One task for each item, then another with the results: a workflow with a matrix of calls.
import { isDeepStrictEqual } from "node:util";
import type { Schemas } from "./client.js";
import { define, type TaskOptions } from "./definition.js";
import { requireInteger } from "./options.js";
import { pathOf, type ParameterSchema } from "./parameters.js";
import { pick, type JsonSchema } from "./schema.js";
import type { DeclaredTask } from "./worker/job.js";

const ITEMS_MAX = 10_000;
/** A call uses these settings of the called task. */
const CALLEE_OPTIONS = ["parameters", "retry", "retryOn", "timeout"] as const;

export interface FanInOptions<Item = string, Results = string> extends Omit<TaskOptions, (typeof CALLEE_OPTIONS)[number]> {
  /** The parameter of the first task that gets each item. */
  item: Item;
  /** The parameter of the second task that gets the list of results, in the order of the items. */
  results: Results;
  /** How many items are open at once. Default: 100. */
  maxParallel?: number;
}

/** A task that a fan-in calls. It gets the item or the results in `target`, and the run's values of `shared`. */
export interface Callee {
  task: DeclaredTask;
  target: string;
  shared: string[];
}

export function defineFanIn(app: string, name: string, each: DeclaredTask, last: DeclaredTask, options: FanInOptions): DeclaredTask {
  const fullName = `${app}.${name}`;
  const { item, results, maxParallel, ...fields } = options;
  const misplaced = CALLEE_OPTIONS.find((option) => option in fields);
  if (misplaced) throw new TypeError(`${fullName}: give ${misplaced} to the tasks that it calls`);
  if (maxParallel !== undefined) requireInteger(`${fullName}: maxParallel`, maxParallel, 1, ITEMS_MAX);

  const fanIn = { each: calleeOf(each, "item", item), last: calleeOf(last, "results", results) };
  if (![last.parameters.declared?.[results]?.type ?? "array"].flat().includes("array")) {
    throw new TypeError(`${fullName}: the parameter ${results} of ${last.definition.name} must be an array`);
  }

  const { definition, parameters } = define(app, name, { ...fields, parameters: schemaOf(fullName, fanIn.each, fanIn.last) });
  const steps = Object.fromEntries([
    ["each", { matrix: { item: "{{parameters.items}}" }, max_parallel: maxParallel, call: callOf(fanIn.each, "matrix.item") }],
    // oxlint-disable-next-line no-thenable -- The step is not a function.
    ["then", { needs: ["each"], call: callOf(fanIn.last, "steps.each.result") }],
  ]);
  return { definition: { ...definition, action: { type: "workflow", steps } }, parameters, fanIn };
}

/** Whether a stored action has the form of a fan-in. */
export function isFanIn(action: Schemas["Action"]): boolean {
  if (action.type !== "workflow" || Object.keys(action.steps).toSorted().join() !== "each,then") return false;
  return Object.values(action.steps).every((step) => step.call);
}

function calleeOf(task: DeclaredTask, option: string, target: string): Callee {
  if (!task.parameters.has(target)) throw new TypeError(`${option} must name a parameter of ${task.definition.name}, got ${target}`);
  return { task, target, shared: Object.keys(task.parameters.declared ?? {}).filter((name) => name !== target) };
}

function callOf({ task, target, shared }: Callee, reference: string): Schemas["StepCall"] {
  const values = Object.fromEntries(shared.map((name) => [name, `{{parameters.${name}}}`]));
  return { task: task.definition.name, parameters: { ...values, [target]: `{{${reference}}}` } };
}

function schemaOf(fanIn: string, each: Callee, last: Callee): ParameterSchema {
  const { from: _from, ...item } = each.task.parameters.declared?.[each.target] ?? {};
  const properties: JsonSchema = { items: { type: "array", items: item, maxItems: ITEMS_MAX } };
  for (const { task, shared } of [each, last]) {
    for (const name of shared) {
      const schema = task.parameters.declared?.[name];
      if (isDeepStrictEqual((properties[name] ??= schema), schema)) continue;
      throw new TypeError(`the parameter ${name} of ${task.definition.name} has another type or default in ${fanIn}`);
    }
  }

  const validate = async (input: unknown) => {
    const values = input as Record<string, unknown>;
    if (!Array.isArray(values.items) || values.items.length > ITEMS_MAX) {
      return { issues: [{ path: ["items"], message: `expected an array of at most ${ITEMS_MAX} items` }] };
    }
    for (const { task, shared } of [each, last]) {
      const all = await task.parameters.issues(pick(values, shared));
      const issues = all.filter((issue) => shared.includes(pathOf(issue)[0] ?? ""));
      if (issues.length > 0) return { issues };
    }
    for (const [index, value] of values.items.entries()) {
      const [issue] = await each.task.parameters.issues({ ...pick(values, each.shared), [each.target]: value });
      if (issue) return { issues: [{ message: issue.message, path: ["items", index, ...pathOf(issue).slice(1)] }] };
    }
    return { value: pick(values, Object.keys(properties)) };
  };
  const input = () => ({ type: "object", properties, required: Object.keys(properties) });
  return { "~standard": { version: 1, vendor: "escapement", validate, jsonSchema: { input, output: input } } };
}
