// Holds the lease of one attempt, and completes it.
//
// A job that fails after a lost lease is not reported, and one that fails after a shutdown is reported as interrupted.
// An interruption therefore uses up none of the task's retries.
//
// After a timeout, heartbeats continue until the job has ended, which holds its retry back.
//
// Most jobs end within milliseconds and write nothing, so an attempt has no timer until `watch` is called.
import type { Schemas } from "../client.js";
import { ApiError, type StopReason } from "../errors.js";
import type { Exchange } from "./exchange.js";
import { encodeForm, type JobFile } from "./files.js";
import { ERROR_BYTES_MAX } from "./job.js";
import type { FromLeaseThread, Report } from "./messages.js";
import { truncate } from "./output.js";
import { isPermanent, pause, RETRY_DELAY_MS, retryDelay } from "./retry.js";
import type { JobFlag } from "./shared.js";
import { Uploads } from "./uploads.js";

/** Bounds how long a cancellation takes to arrive. */
const HEARTBEAT_INTERVAL_MS_MAX = 5_000;
const INVALID_REPORT_STATUSES = [400, 413, 422];
/** How long a failed upload of files is repeated. */
const UPLOAD_MS_MAX = 300_000;

interface Environment {
  exchange: Exchange;
  leaseMs: number;
  post: (message: FromLeaseThread) => void;
  /** Called once, when the attempt no longer needs its slot. */
  release: (job: number) => void;
}

export class Attempt {
  #uploads: Uploads | undefined;
  #reason: StopReason | undefined;
  #reasonAtExpiry: StopReason = "lease_lost";
  #isJobRunning = true;
  #isReleased = false;
  #heartbeat: NodeJS.Timeout | undefined;
  #expiry: NodeJS.Timeout | undefined;
  #expiresAt: number;

  constructor(
    readonly job: number,
    private readonly execution: Schemas["LeasedJob"],
    private readonly flag: JobFlag,
    private readonly receivedAt: number,
    private readonly environment: Environment,
  ) {
    this.#expiresAt = receivedAt + execution.lease_ms;
  }

  /** Starts the heartbeats, unless they have started. */
  watch(): void {
    if (!this.#heartbeat && !this.#isReleased) this.#extend(this.receivedAt, this.execution.lease_ms);
  }

  get uploads(): Uploads {
    return (this.#uploads ??= new Uploads(this.environment.exchange, this.execution, (text) => this.#warn(text)));
  }

  stop(reason: StopReason): void {
    if (this.#reason || !this.#isJobRunning) return;
    this.#reason = reason;
    if (!this.flag.stop(reason)) void this.finish({ outcome: "not_started" });
    this.environment.post({ type: "stop", job: this.job });
    if (reason !== "cancelled") this.#warn(`stopping the job: ${reason}`);
  }

  /** Returns a job that was not passed to the application's thread. */
  async handBack(): Promise<void> {
    await this.#complete({ outcome: "not_started" });
    this.#release();
  }

  /** `finish` for a job with nothing to report but its success, without the cost of promises. */
  succeed(): void {
    if (this.#reason || this.#uploads) return void this.finish({ outcome: "succeeded" });
    this.#isJobRunning = false;
    const { exchange } = this.environment;
    const failuresBefore = exchange.nodes.failures;
    const retry = async () => {
      const rejection = await this.#complete({ outcome: "succeeded" }, failuresBefore);
      if (rejection) await this.#recover({ outcome: "succeeded" }, rejection);
      this.#release();
    };
    exchange.succeed(this.execution, () => this.#release(), retry);
  }

  async finish(jobReport: Report, files?: JobFile[]): Promise<void> {
    // A job that is stopped before its start is finished by `stop`, and again when its turn comes.
    if (!this.#isJobRunning) return;
    this.#isJobRunning = false;
    // The result matters more than the output, so it keeps half of the remaining time.
    if (this.#uploads) await this.#uploads.close((this.#expiresAt - performance.now()) / 2);
    let report = this.#reportOf(jobReport);
    // An attempt that is handed back, lost or timed out keeps no files.
    if (files && this.#reason !== "timeout" && (report?.outcome === "succeeded" || report?.outcome === "failed")) {
      const problem = await this.#completeWithFiles(report, files);
      if (problem) this.#warn(problem);
      report = problem ? failedWithoutFiles(report, problem) : undefined;
    }
    const rejection = report && (await this.#complete(report));
    if (report && rejection) await this.#recover(report, rejection);
    this.#release();
  }

  #release(): void {
    this.#clearTimers();
    this.environment.release(this.job);
  }

  #reportOf(report: Report): Report | undefined {
    if (this.#reason === "timeout") return { outcome: "failed", error: "timed out", failure: { class: "timeout" } };
    if (report.outcome === "succeeded" || !this.#reason) return report;
    if (this.#reason === "shutdown") return report.outcome === "failed" ? { outcome: "interrupted" } : report;
    if (this.#reason !== "cancelled") return undefined;
    return report.outcome === "failed" ? report : { outcome: "failed", error: "cancelled before it started" };
  }

  async #recover({ outcome }: Report, rejection: ApiError): Promise<void> {
    // The cluster waits for this report only if a retry follows.
    if (this.#reason === "timeout") return;
    if (outcome === "interrupted" || outcome === "not_started") {
      return this.#warn(`cannot hand the job back, so it waits for its lease to expire: ${rejection.message}`);
    }
    this.#warn(`the result was rejected: ${rejection.message}`);
    if (!isInvalid(rejection)) return;
    const error = truncate(`the job's report was rejected: ${rejection.message}`, ERROR_BYTES_MAX);
    // A retry would repeat work that was done.
    const failure = outcome === "succeeded" ? ({ class: "permanent" } as const) : undefined;
    await this.#complete({ outcome: "failed", error, failure });
  }

  /** Retries beyond the local end of the lease: a new leader renews it, and the cluster rejects a stale report. */
  async #complete(report: Report, failuresBefore = this.environment.exchange.nodes.failures): Promise<ApiError | undefined> {
    const { exchange } = this.environment;
    for (let failures = 0; ; failures++) {
      try {
        await exchange.complete(this.execution, report);
        return undefined;
      } catch (error) {
        if (isPermanent(error)) {
          // A completion that is repeated after a lost response finds the attempt ended.
          const mayBeRepeated = failures > 0 || exchange.nodes.failures > failuresBefore;
          return error.status === 409 && mayBeRepeated ? undefined : error;
        }
        if (failures === 0) this.#warn(`cannot report the result, retrying: ${String(error)}`);
        await pause(retryDelay(failures));
      }
    }
  }

  /** Returns why the files were not stored, in which case the attempt still has to be completed. */
  async #completeWithFiles(report: Report, files: JobFile[]): Promise<string | undefined> {
    const form = encodeForm({ ...report, lease_token: this.execution.lease_token }, files);
    const deadline = performance.now() + UPLOAD_MS_MAX;
    for (let failures = 0; ; failures++) {
      try {
        await this.environment.exchange.completeWithFiles(this.execution, form);
        return undefined;
      } catch (error) {
        if (isPermanent(error) || performance.now() > deadline) {
          const cause = error instanceof Error ? error.message : String(error);
          return truncate(`the job's files were not stored: ${cause}`, ERROR_BYTES_MAX / 4);
        }
        if (failures === 0) this.#warn(`cannot upload the job's files, retrying: ${String(error)}`);
        await pause(retryDelay(failures));
      }
    }
  }

  async #sendHeartbeat(): Promise<void> {
    const sentAt = performance.now();
    this.#watchExpiry();
    try {
      const extension = await this.environment.exchange.heartbeat(this.execution);
      if (this.#isReleased) return;
      this.#extend(sentAt, extension.lease_ms);
      if (extension.cancel) this.stop("cancelled");
    } catch (error) {
      if (isPermanent(error) && !this.#isReleased) {
        this.#expire();
        this.#clearTimers();
      }
      if (!this.#isReleased) this.#heartbeat = setTimeout(() => void this.#sendHeartbeat(), RETRY_DELAY_MS);
    }
  }

  #extend(from: number, grantedMs: number): void {
    const { leaseMs } = this.environment;
    // The cluster grants less than the requested lease only when the task's timeout comes first.
    this.#reasonAtExpiry = grantedMs < leaseMs ? "timeout" : "lease_lost";
    this.#expiresAt = from + grantedMs;
    clearTimeout(this.#expiry);
    this.#expiry = undefined;
    const intervalMs = Math.min(leaseMs / 6, HEARTBEAT_INTERVAL_MS_MAX);
    if (this.#expiresAt - performance.now() <= intervalMs) this.#watchExpiry();
    this.#heartbeat = setTimeout(() => void this.#sendHeartbeat(), intervalMs);
  }

  #watchExpiry(): void {
    this.#expiry ??= setTimeout(() => this.#expire(), Math.max(0, Math.ceil(this.#expiresAt - performance.now())));
  }

  #expire(): void {
    this.stop(this.#reasonAtExpiry);
    if (this.#reason !== "timeout") this.#clearTimers();
  }

  #clearTimers(): void {
    this.#isReleased = true;
    clearTimeout(this.#heartbeat);
    clearTimeout(this.#expiry);
  }

  #warn(text: string): void {
    const { task_name, id } = this.execution;
    this.environment.post({ type: "warning", text: `${task_name}, execution ${id}: ${text}` });
  }
}

function failedWithoutFiles(report: Report, problem: string): Report {
  // A retry would repeat work that was done.
  if (report.outcome === "succeeded") return { outcome: "failed", error: problem, failure: { class: "permanent" } };
  const ownError = truncate(report.error ?? "failed", ERROR_BYTES_MAX - Buffer.byteLength(`; ${problem}`));
  return { ...report, error: `${ownError}; ${problem}` };
}

function isInvalid(rejection: ApiError | undefined): boolean {
  return rejection !== undefined && INVALID_REPORT_STATUSES.includes(rejection.status);
}
