// Messages between the application's thread, which runs the jobs, and the lease thread, which calls the cluster.
import type { Connection, Schemas } from "../client.js";
import type { StopReason } from "../errors.js";

export interface Settings {
  connection: Connection;
  queue: string;
  name: string;
  concurrency: number;
  leaseMs: number;
  pollMs: number;
}

export interface Line {
  stream: "stdout" | "stderr";
  text: string;
  at: string;
}

export type Progress = Omit<Schemas["ProgressReport"], "lease_token">;
export type Report = Omit<Schemas["CompletionReport"], "lease_token">;

/** A job's stop flag holds an index into this list. It is shared memory, so a blocked event loop can read it. */
export const STOP_REASONS: readonly (StopReason | undefined)[] = [
  undefined,
  "cancelled",
  "timeout",
  "lease_lost",
  "shutdown",
];

export type Assignment = ReturnType<typeof assignmentOf>;

/** The fields that a job needs, since copying between threads is costly. `flag` is its index in `stopFlags`. */
export function assignmentOf(job: number, flag: number, execution: Schemas["Leased"]) {
  const { id, attempt, lease_token, scheduled_at, timer_key, retry_items, traceparent, parameters } = execution;
  const taskName = execution.task_name ?? execution.task_id;
  return { job, flag, id, taskName, attempt, lease_token, scheduled_at, timer_key, retry_items, traceparent, parameters };
}

/** `job` is a local number, because a worker can hold two attempts of one execution. */
export type ToLeaseThread =
  | { type: "line"; job: number; line: Line }
  | { type: "progress"; job: number; progress: Progress }
  | { type: "finish"; job: number; report: Report }
  | { type: "drain" }
  | { type: "interrupt" };

export type FromLeaseThread =
  | { type: "start"; assignments: Assignment[]; stopFlags: Int32Array }
  | { type: "stop"; job: number }
  | { type: "warning"; text: string }
  | { type: "refused"; status: number; problem: Partial<Schemas["Problem"]> }
  | { type: "drained" };
