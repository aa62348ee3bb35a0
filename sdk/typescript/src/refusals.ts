// The checks that a node makes beyond the SDK's own, for `TestCluster`. A test compares the two.
import { durationMs } from "./options.js";
import type { TaskParameters } from "./parameters.js";
import type { JobOptions } from "./task.js";

const KEY_BYTES_MAX = 256;
const TIMER_KEY_BYTES_MAX = 255;
const DELAY_MS_MAX = 366 * 86_400_000;
const PRIORITY_MAX = 9;
export const VALUES_BYTES_MAX = 64 * 1024;
const VALUE_DEPTH_MAX = 32;
const HEADERS_MAX = 32;
const HEADERS_BYTES_MAX = 4_096;
const HEADER_NAME_BYTES_MAX = 128;

export type Values = Record<string, unknown>;
export type RunBody = JobOptions & { parameters?: Values };
export type TimerBody = { key: string; in?: string; at?: string; max_delay?: string; parameters?: Values };

/** Whether a rule holds, its field, and the message if it does not. */
type Rule = [boolean, string, string];

export function refuseRun(declared: TaskParameters, run: RunBody, prefix: string): Response | undefined {
  const { key, delay, priority = 0, headers = {} } = run;
  const names = Object.keys(headers);
  const hasValidNames = names.length <= HEADERS_MAX && names.every((name) => name && Buffer.byteLength(name) <= HEADER_NAME_BYTES_MAX);
  return refuse(prefix, [
    [key === undefined || (isLine(key, KEY_BYTES_MAX) && key.trim() !== ""), "key", `expected one line of 1 to ${KEY_BYTES_MAX} bytes`],
    [isDuration(delay, DELAY_MS_MAX), "delay", "expected a duration of up to 366d"],
    [Number.isInteger(priority) && priority >= 0 && priority <= PRIORITY_MAX, "priority", `expected 0 to ${PRIORITY_MAX}`],
    [hasValidNames, "headers", `expected up to ${HEADERS_MAX} names of 1 to ${HEADER_NAME_BYTES_MAX} bytes`],
    [jsonBytes(headers) <= HEADERS_BYTES_MAX, "headers", `expected up to ${HEADERS_BYTES_MAX} bytes of JSON`],
    ...valueRules(declared, run.parameters),
  ]);
}

export function refuseTimer(declared: TaskParameters, timer: TimerBody, prefix: string): Response | undefined {
  const { key, at } = timer;
  return refuse(prefix, [
    [isLine(key, TIMER_KEY_BYTES_MAX), "key", `expected one line of 1 to ${TIMER_KEY_BYTES_MAX} bytes`],
    [![".", "..", "bulk"].includes(key), "key", "is reserved"],
    [isDuration(timer.in), "in", "expected a duration"],
    [isDuration(timer.max_delay), "max_delay", "expected a duration"],
    [at === undefined || (/(Z|[+-]\d\d:\d\d)$/i.test(at) && !Number.isNaN(Date.parse(at))), "at", "expected an RFC 3339 time"],
    ...valueRules(declared, timer.parameters),
  ]);
}

export function jsonBytes(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}

function valueRules(parameters: TaskParameters, values: Values = {}): Rule[] {
  const rules: Rule[] = [[jsonBytes(values) <= VALUES_BYTES_MAX, "parameters", `expected up to ${VALUES_BYTES_MAX} bytes of JSON`]];
  for (const [name, value] of Object.entries(values)) {
    rules.push([parameters.has(name), `parameters/${name}`, "the task has no such parameter"]);
    rules.push([isWithinDepth(value, VALUE_DEPTH_MAX), `parameters/${name}`, `is nested more than ${VALUE_DEPTH_MAX} deep`]);
  }
  for (const [name, schema] of Object.entries(parameters.declared ?? {})) {
    rules.push([name in values || "default" in schema || schema.from === "/scheduled_at", `parameters/${name}`, "is required"]);
  }
  return rules;
}

function refuse(prefix: string, rules: Rule[]): Response | undefined {
  const errors = rules.filter(([holds]) => !holds).map(([, field, detail]) => ({ pointer: `${prefix}/${field}`, detail }));
  if (errors.length === 0) return undefined;
  return Response.json({ status: 422, code: "invalid", detail: "the request is not valid", errors }, { status: 422 });
}

function isLine(text: unknown, bytesMax: number): boolean {
  return typeof text === "string" && /^\P{Cc}+$/u.test(text) && Buffer.byteLength(text) <= bytesMax;
}

function isDuration(text: unknown, msMax = Infinity): boolean {
  try {
    return text === undefined || (typeof text === "string" && durationMs("", text) <= msMax);
  } catch {
    return false;
  }
}

function isWithinDepth(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return true;
  return depth > 0 && Object.values(value).every((child) => isWithinDepth(child, depth - 1));
}
