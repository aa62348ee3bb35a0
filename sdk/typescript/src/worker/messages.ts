// Messages between the application's thread, which runs the jobs, and the lease thread, which calls the cluster.
import type { Connection, Schemas } from "../client.js";
import type { StopReason } from "../errors.js";
import type { JobFile } from "./files.js";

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

/** A job's local number is `firstJob` plus its index in `jobs`, and its stop flag is at that index. */
export interface Start {
  type: "start";
  firstJob: number;
  /** A list of `LeasedJob` as JSON, which is faster to copy between threads than objects. */
  jobs: string;
  stopFlags: Int32Array;
}

/** `job` is a local number, because a worker can hold two attempts of one execution. */
export type ToLeaseThread =
  /** That job has succeeded without a result. */
  | number
  | { type: "line"; job: number; line: Line }
  | { type: "progress"; job: number; progress: Progress }
  | { type: "finish"; job: number; report: Report; files?: JobFile[] }
  | { type: "drain" }
  | { type: "interrupt" };

export type FromLeaseThread =
  | Start
  | { type: "stop"; job: number }
  | { type: "warning"; text: string }
  | { type: "refused"; status: number; problem: Partial<Schemas["Problem"]> }
  | { type: "drained" };
