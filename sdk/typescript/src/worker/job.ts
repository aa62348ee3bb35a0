// Runs one handler on the application's thread.
import { format, inspect } from "node:util";
import type { Schemas } from "../client.js";
import { JobFailure, JobStopped, PermanentError } from "../errors.js";
import { currentJob } from "./capture.js";
import { readJobFile, type FileSource, type JobFile } from "./files.js";
import { STOP_REASONS, type Progress, type Report, type ToLeaseThread } from "./messages.js";
import { JobOutput, truncate } from "./output.js";

export const ERROR_BYTES_MAX = 4 * 1024;
const PROGRESS_BYTES_MAX = 1024;

/** A handler's view of its attempt. */
export interface Context {
  /** The same for all attempts of an execution. Use it as an idempotency key. */
  readonly executionId: string;
  /** `APP.TASK`. */
  readonly taskName: string;
  /** Starts at 1. */
  readonly attempt: number;
  /** Grows with every attempt. */
  readonly fencingToken: number;
  readonly scheduledAt: Date;
  readonly timerKey: string | null;
  /** The `failed_items` of the previous attempt. */
  readonly retryItems: unknown[] | null;
  /** The W3C trace context, to use as the parent of the job's spans. */
  readonly traceparent: string;
  /** Aborts with `JobStopped` on cancellation, timeout, loss of the lease, or the end of the shutdown grace period. */
  readonly signal: AbortSignal;
  /** Throws `JobStopped` if the job must stop. Unlike `signal`, it works while the event loop is blocked. */
  throwIfStopped(): void;
  /** Writes to the execution's output, formatted as by `console.log`. */
  log(...values: unknown[]): void;
  /** Reports progress from 0 to 100. Frequent reports are merged. */
  progress(percent: number, message?: string): void;
  /** Like `addArtifact`, for a JUnit XML report. A failed case fails the attempt, even if the handler returns. */
  addReport(pathOrBytes: FileSource, name?: string): void;
  /**
   * Reads a file now, and sends it when the handler returns or throws. `name` is a relative path, by default the file's own name.
   *
   * @example ctx.addArtifact("/tmp/run/checkout.png", "screenshots/checkout.png");
   * @throws TypeError if the name is invalid or taken, and RangeError beyond 499 files or 63 MiB.
   * @throws Error if the file cannot be read, or the job has ended.
   */
  addArtifact(pathOrBytes: FileSource, name?: string): void;
}

export type Handler = (ctx: Context, parameters: unknown) => unknown;

const GET_SIGNAL = Symbol("getSignal");
/** A getter in an object literal would give each context a hidden class of its own, which costs more than an empty job. */
const SIGNAL_PROPERTY = {
  enumerable: true,
  configurable: true,
  get(this: { [GET_SIGNAL]: () => AbortSignal }) {
    return this[GET_SIGNAL]();
  },
};

export class Job {
  /** Created on first use, because it costs more than an empty job. */
  #lazyController: AbortController | undefined;
  #files: JobFile[] | undefined;
  #hasEnded = false;

  constructor(
    private readonly job: number,
    private readonly leased: Schemas["LeasedJob"],
    private readonly readStopFlag: () => number,
    private readonly post: (message: ToLeaseThread) => void,
    private readonly warn: (text: string) => void,
  ) {}

  get taskName(): string {
    return this.leased.task_name ?? this.leased.task_id;
  }

  get #controller(): AbortController {
    return (this.#lazyController ??= new AbortController());
  }

  /** Aborts the job's signal if the lease thread has set the stop flag. */
  checkStopFlag(): void {
    const reason = STOP_REASONS[this.readStopFlag()];
    if (reason) this.#controller.abort(new JobStopped(reason));
  }

  /** Stops a job whose lease thread has ended. */
  abandon(): void {
    this.#controller.abort(new JobStopped("lease_lost"));
  }

  async run(handler: Handler | undefined, captureOutput: boolean): Promise<void> {
    const { job, taskName } = this;
    const { traceparent, parameters } = this.leased;
    if (!handler) this.warn(`this worker has no handler for ${taskName}, and hands its job back`);
    // The attempt may have ended while another job blocked the event loop.
    this.checkStopFlag();
    if (!handler || this.#lazyController?.signal.aborted) {
      return this.post({ type: "finish", job, report: { outcome: "not_started" } });
    }
    const output = new JobOutput((line) => this.post({ type: "line", job, line }));
    const scope = { traceparent, output: captureOutput ? output : undefined };
    let report: Report;
    try {
      report = { outcome: "succeeded", result: await currentJob.run(scope, handler, this.#context(output), parameters) };
    } catch (error) {
      output.write("stderr", `${inspect(error)}\n`);
      report = failureOf(error);
    }
    output.close();
    this.#hasEnded = true;
    // Not batched, because the next job may block the event loop.
    const isPlain = report.outcome === "succeeded" && report.result === undefined && !this.#files;
    this.post(isPlain ? job : { type: "finish", job, report: asJson(report), files: this.#files });
  }

  #addFile(kind: JobFile["kind"], source: FileSource, name: string | undefined): void {
    if (this.#hasEnded) throw new Error("cannot add a file: the job has ended");
    const file = readJobFile(this.#files ?? [], kind, source, name);
    (this.#files ??= []).push(file);
  }

  #context(output: JobOutput): Context {
    const { leased } = this;
    const context: Omit<Context, "signal"> & { [GET_SIGNAL]: () => AbortSignal } = {
      executionId: leased.id,
      taskName: this.taskName,
      attempt: leased.attempt,
      fencingToken: Number(leased.lease_token),
      scheduledAt: new Date(leased.scheduled_at),
      timerKey: leased.timer_key ?? null,
      retryItems: leased.retry_items,
      traceparent: leased.traceparent,
      [GET_SIGNAL]: () => this.#controller.signal,
      throwIfStopped: () => {
        this.checkStopFlag();
        this.#lazyController?.signal.throwIfAborted();
      },
      log: (...values) => output.write("stdout", `${format(...values)}\n`),
      progress: (percent, message) => {
        this.post({ type: "progress", job: this.job, progress: progressOf(percent, message) });
      },
      addReport: (source, name) => this.#addFile("junit", source, name),
      addArtifact: (source, name) => this.#addFile("artifact", source, name),
    };
    return Object.defineProperty(context, "signal", SIGNAL_PROPERTY) as typeof context & Context;
  }
}

export function progressOf(percent: number, message: string | undefined): Progress {
  if (!(percent >= 0 && percent <= 100)) throw new RangeError(`percent must be from 0 to 100, got ${percent}`);
  return { percent: Math.floor(percent), message: message && truncate(message, PROGRESS_BYTES_MAX) };
}

function failureOf(error: unknown): Report {
  const text = error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
  const details = error instanceof JobFailure ? error.details : {};
  return { ...details, outcome: "failed", error: truncate(text, ERROR_BYTES_MAX) };
}

/** Converts on this thread, because passing a value to another one loses its `toJSON`. */
function asJson(report: Report): Report {
  try {
    return JSON.parse(JSON.stringify(report)) as Report;
  } catch (error) {
    const text = `the job's result is not JSON: ${String(error)}`;
    // A retry would repeat work that was done.
    return failureOf(report.outcome === "succeeded" ? new PermanentError(text) : new Error(text));
  }
}
