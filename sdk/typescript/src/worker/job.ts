// Runs one handler on the application's thread.
import { format, inspect } from "node:util";
import type { Schemas } from "../client.js";
import { JobFailure, JobStopped } from "../errors.js";
import { currentJob } from "./capture.js";
import { STOP_REASONS, type FromLeaseThread, type Report, type ToLeaseThread } from "./messages.js";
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
}

export type Handler = (ctx: Context, parameters: unknown) => unknown;

export class Job {
  readonly #controller = new AbortController();

  constructor(
    private readonly start: Extract<FromLeaseThread, { type: "start" }>,
    private readonly post: (message: ToLeaseThread) => void,
  ) {}

  /** Aborts the job's signal if the lease thread has set the stop flag. */
  checkStopFlag(): void {
    const reason = STOP_REASONS[Atomics.load(this.start.stopFlag, 0)];
    if (reason) this.#controller.abort(new JobStopped(reason));
  }

  /** Stops a job whose lease thread has ended. */
  abandon(): void {
    this.#controller.abort(new JobStopped("lease_lost"));
  }

  async run(handler: Handler, captureOutput: boolean): Promise<void> {
    const { job, execution } = this.start;
    const output = new JobOutput((line) => this.post({ type: "line", job, line }));
    const ctx = this.#context(execution, output);
    const scope = { traceparent: execution.traceparent, output: captureOutput ? output : undefined };
    let report: Report;
    try {
      // The attempt may have ended while another job blocked the event loop.
      ctx.throwIfStopped();
      report = { outcome: "succeeded", result: await currentJob.run(scope, handler, ctx, execution.parameters) };
    } catch (error) {
      output.write("stderr", `${inspect(error)}\n`);
      report = failureOf(error);
    }
    output.close();
    this.post({ type: "finish", job, report: asJson(report) });
  }

  #context(execution: Schemas["Leased"], output: JobOutput): Context {
    const { signal } = this.#controller;
    return {
      executionId: execution.id,
      taskName: execution.task_name ?? execution.task_id,
      attempt: execution.attempt,
      fencingToken: Number(execution.lease_token),
      scheduledAt: new Date(execution.scheduled_at),
      timerKey: execution.timer_key ?? null,
      retryItems: execution.retry_items,
      traceparent: execution.traceparent,
      signal,
      throwIfStopped: () => {
        this.checkStopFlag();
        signal.throwIfAborted();
      },
      log: (...values) => output.write("stdout", `${format(...values)}\n`),
      progress: (percent, message) => {
        if (!(percent >= 0 && percent <= 100)) throw new RangeError(`percent must be from 0 to 100, got ${percent}`);
        const progress = { percent: Math.floor(percent), message: message && truncate(message, PROGRESS_BYTES_MAX) };
        this.post({ type: "progress", job: this.start.job, progress });
      },
    };
  }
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
    return failureOf(new Error(`the job's result is not JSON: ${String(error)}`));
  }
}
