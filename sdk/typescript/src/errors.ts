// The errors that callers and jobs can tell apart.
import type { Schemas } from "./client.js";

/** The cluster, or a proxy in front of it, rejected a request. */
export class ApiError extends Error {
  override name = "ApiError";
  /** The error code, such as `not_found`. A proxy's response has none. */
  readonly code: string | undefined;

  constructor(
    readonly status: number,
    readonly problem: Partial<Schemas["Problem"]>,
  ) {
    const fields = (problem.errors ?? []).map(({ pointer, detail }) => `\n  ${pointer}: ${detail}`);
    super(`${status} ${problem.code ?? "error"}: ${problem.detail ?? "no details"}${fields.join("")}`);
    this.code = problem.code;
  }
}

/** No node responded. A write may still have taken effect: repeat it only with the same idempotency key. */
export class ConnectionError extends Error {
  override name = "ConnectionError";
}

/** `sync()` would destroy something, and changed nothing. */
export class SyncError extends Error {
  override name = "SyncError";
}

/** The worker cannot run jobs: all of its slots hang, or its processes do not start. Let the process exit. */
export class WorkerError extends Error {
  override name = "WorkerError";
}

/** A token or a signature is not valid. Reject the request. */
export class VerificationError extends Error {
  override name = "VerificationError";
}

/** An execution ended without a result: it failed, timed out, or was cancelled, skipped or lost. */
export class JobFailedError extends Error {
  override name = "JobFailedError";
  readonly status: Schemas["Status"];
  /** The class and code of the last attempt's failure. */
  readonly failure: Schemas["Failure"] | null;

  constructor(readonly execution: Schemas["Execution"]) {
    const { id, task_name, status, error, reason, attempts } = execution;
    super(`${task_name}, execution ${id}: ${[status, error ?? reason].filter(Boolean).join(": ")}`);
    this.status = status;
    this.failure = attempts.at(-1)?.failure ?? null;
  }
}

/** The `timeout` of `result()` has passed. The execution continues, and can be awaited again. */
export class ResultTimeoutError extends Error {
  override name = "ResultTimeoutError";

  constructor(readonly execution: Schemas["Execution"]) {
    super(`${execution.task_name}, execution ${execution.id}: still ${execution.status} after the timeout`);
  }
}

/** Why a job must stop. */
export type StopReason = "cancelled" | "timeout" | "lease_lost" | "shutdown";

/** The reason of `ctx.signal`, and the error that `ctx.throwIfStopped()` throws. */
export class JobStopped extends Error {
  override name = "JobStopped";

  constructor(readonly reason: StopReason) {
    super(`the job was stopped: ${reason}`);
  }
}

/**
 * Fails an attempt with details for the task's retry policy.
 *
 * @example throw new JobFailure("rate limited", { retry_after: "5m", failure: { class: "http_status", code: 429 } });
 */
export class JobFailure extends Error {
  override name = "JobFailure";

  constructor(
    message: string,
    readonly details: Pick<Schemas["CompletionReport"], "failure" | "retry_after" | "failed_items" | "result"> = {},
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** Fails the execution without a retry. */
export class PermanentError extends JobFailure {
  override name = "PermanentError";

  constructor(message: string, options?: ErrorOptions) {
    super(message, { failure: { class: "permanent" } }, options);
  }
}
