// Messages between the application's thread, the lease thread, which calls the cluster, and the processes of a pool.
import type { Connection, Schemas } from "../client.js";
import type { JobFile } from "./files.js";
import type { JobInput } from "./packing.js";
import type { JobFlag } from "./shared.js";

/** How long a stopped job has to clean up. */
export const CLEANUP_MS = 3_000;
export const STOP_HOOKS_MS_MAX = 10_000;
export const SIGNALS = ["SIGTERM", "SIGINT"];
/** The pipe on which a child gets the reason to stop its job. */
export const CONTROL_FD = 4;
/** A global that marks a process of a pool. */
export const IN_POOL = Symbol.for("escapement.inPool");

export interface Settings {
  connection: Connection;
  queue: string;
  name: string;
  concurrency: number;
  leaseMs: number;
  pollMs: number;
  hangMs: number;
  hasPool: boolean;
  /** The memory of `Successes`. */
  successes: Int32Array;
}

export interface Line {
  stream: "stdout" | "stderr";
  text: string;
  at: string;
}

export type Progress = Omit<Schemas["ProgressReport"], "lease_token">;
export type Report = Omit<Schemas["CompletionReport"], "lease_token">;

/** A job's local number is `firstJob` plus its index in `jobs`, and its flag is at that index. */
export interface Start {
  type: "start";
  firstJob: number;
  /** See `pack`. */
  jobs: string;
  flags: Int32Array;
}

/** `job` is a local number, because a worker can hold two attempts of one execution. */
export type Finish = { type: "finish"; job: number; report: Report; files?: JobFile[] };
export type Update = { type: "line"; job: number; line: Line } | { type: "progress"; job: number; progress: Progress };

export type ToLeaseThread =
  | Update
  | Finish
  /** `Successes` has new jobs. */
  | { type: "collect" }
  /** The response to `stop`, which shows that the event loop is not blocked. */
  | { type: "responsive" }
  | { type: "capacity"; slots: number }
  | { type: "drain" }
  | { type: "interrupt" };

export type FromLeaseThread =
  | Start
  | { type: "stop"; job: number }
  | { type: "warning"; text: string }
  | { type: "refused"; status: number; problem: Partial<Schemas["Problem"]> }
  | { type: "drained" };

export interface ChildSettings {
  app: string;
  /** A URL. */
  module: string;
  captureOutput: boolean;
  maxJobsPerProcess: number | undefined;
  maxMemoryMib: number | undefined;
}

export type ToChild = { type: "run"; job: number; input: JobInput } | { type: "exit" };

export type FromChild =
  | Update
  | (Finish & { isLast: boolean })
  | { type: "ready" }
  | { type: "received" }
  | { type: "uncaught"; error: string | null | undefined; isFromEarlierJob: boolean }
  | { type: "failed"; error: string }
  | { type: "warning"; text: string };

/** Runs handlers: on the event loop, or in a pool. */
export interface Runner {
  start(job: number, input: JobInput, flag: JobFlag): void;
  /** The job's flag has the reason. */
  stop(job: number): void;
  drain?(): void;
  close(): void | Promise<void>;
}

export interface Supervisor {
  post: (message: ToLeaseThread) => void;
  warn: (text: string) => void;
  /** Shuts down, and makes `work()` throw. */
  fail: (error: Error, graceMs?: number) => void;
}
