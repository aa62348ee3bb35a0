// Jobs as one string, which passes between threads in a fraction of the time that objects or JSON take.
import type { Schemas } from "../client.js";

/** Names and keys have no control characters, and JSON escapes them. */
const SEPARATOR = "\0";

type Extras = Partial<Pick<Schemas["LeasedJob"], "parameters" | "explicit_parameters" | "headers" | "retry_items">>;

/** The part of a lease that a handler needs. */
export interface JobInput {
  id: string;
  taskName: string;
  attempt: number;
  fencingToken: number;
  scheduledAtMs: number;
  timerKey: string | null;
  traceparent: string;
  extras: Extras;
}

export function pack(jobs: Schemas["LeasedJob"][]): string {
  return jobs.map(packOne).join(SEPARATOR);
}

function packOne(job: Schemas["LeasedJob"]): string {
  const { id, attempt, lease_token, scheduled_at, traceparent, parameters, explicit_parameters, headers, retry_items } = job;
  const extras = parameters || headers || retry_items ? JSON.stringify({ parameters, explicit_parameters, headers, retry_items }) : "";
  return [id, job.task_name ?? job.task_id, attempt, lease_token, scheduled_at, job.timer_key, traceparent, extras].join(SEPARATOR);
}

export function unpack(text: string): JobInput[] {
  const fields = text.split(SEPARATOR);
  const jobs = [];
  let position = 0;
  const next = () => fields[position++] ?? "";
  while (position < fields.length) {
    jobs.push({
      id: next(),
      taskName: next(),
      attempt: Number(next()),
      fencingToken: Number(next()),
      scheduledAtMs: parseTime(next()),
      timerKey: next() || null,
      traceparent: next(),
      extras: parseExtras(next()),
    });
  }
  return jobs;
}

function parseExtras(json: string): Extras {
  return json ? JSON.parse(json) : {};
}

/** The jobs of a bulk start share their time. */
let lastTime = { text: "", ms: Number.NaN };

function parseTime(text: string): number {
  if (text !== lastTime.text) lastTime = { text, ms: Date.parse(text) };
  return lastTime.ms;
}
