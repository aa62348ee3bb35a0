// Holds the lease of one attempt, and completes it.
//
// A job that fails after a timeout, a lost lease or a shutdown is not reported. The cluster ends such an attempt
// itself, and so an interruption uses up none of the task's retries.
import { randomUUID } from "node:crypto";
import { unwrap, type Client, type Schemas } from "../client.js";
import type { StopReason } from "../errors.js";
import { ERROR_BYTES_MAX } from "./job.js";
import { STOP_REASONS, type FromLeaseThread, type Report } from "./messages.js";
import { truncate } from "./output.js";
import { isPermanent, pause, RETRY_DELAY_MS } from "./retry.js";
import { Uploads } from "./uploads.js";

/** Bounds how long a cancellation takes to arrive. */
const HEARTBEAT_INTERVAL_MS_MAX = 5_000;
const INVALID_REPORT_STATUSES = [400, 413, 422];

interface Environment {
  heartbeats: Client;
  reports: Client;
  leaseMs: number;
  post: (message: FromLeaseThread) => void;
}

export class Attempt {
  readonly stopFlag = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  readonly uploads: Uploads;
  readonly #released = new AbortController();
  #reason: StopReason | undefined;
  #isJobRunning = true;
  #expiry: NodeJS.Timeout | undefined;
  #expiresAt = 0;

  constructor(
    private readonly job: number,
    private readonly execution: Schemas["Leased"],
    private readonly environment: Environment,
  ) {
    this.uploads = new Uploads(environment.reports, execution, (text) => this.#warn(text));
    void this.#keepAlive();
  }

  stop(reason: StopReason): void {
    if (this.#reason || !this.#isJobRunning) return;
    this.#reason = reason;
    Atomics.store(this.stopFlag, 0, STOP_REASONS.indexOf(reason));
    this.environment.post({ type: "stop", job: this.job });
    if (reason !== "cancelled") this.#warn(`stopping the job: ${reason}`);
  }

  async finish(report: Report): Promise<void> {
    this.#isJobRunning = false;
    // The result matters more than the output, so it keeps half of the remaining time.
    await this.uploads.close((this.#expiresAt - performance.now()) / 2);
    if (report.outcome === "succeeded" || !this.#reason || this.#reason === "cancelled") {
      const rejection = await this.#complete(report);
      if (rejection && INVALID_REPORT_STATUSES.includes(rejection.status)) {
        const error = truncate(`the job's report was rejected: ${rejection.message}`, ERROR_BYTES_MAX);
        await this.#complete({ outcome: "failed", error });
      }
    }
    this.#released.abort();
  }

  /** Retries beyond the local end of the lease: a new leader renews it, and the cluster rejects a stale report. */
  async #complete(report: Report) {
    const { id, lease_token, traceparent } = this.execution;
    const params = { path: { id }, header: { "Idempotency-Key": randomUUID() } };
    const request = { params, headers: { traceparent }, body: { ...report, lease_token } };
    for (let failures = 0; ; failures++) {
      try {
        await unwrap(this.environment.reports.POST("/api/executions/{id}/complete", request));
        return undefined;
      } catch (error) {
        if (isPermanent(error)) {
          this.#warn(`the result was rejected: ${error.message}`);
          return error;
        }
        if (failures === 0) this.#warn(`cannot report the result, retrying: ${String(error)}`);
        await pause(Math.min(RETRY_DELAY_MS * 2 ** failures, HEARTBEAT_INTERVAL_MS_MAX));
      }
    }
  }

  async #keepAlive(): Promise<void> {
    const { heartbeats, leaseMs } = this.environment;
    const { id, lease_token, lease_ms } = this.execution;
    const { signal } = this.#released;
    const request = { params: { path: { id } }, body: { lease_token } };
    const interval = Math.min(leaseMs / 6, HEARTBEAT_INTERVAL_MS_MAX);
    let reasonAtExpiry = this.#extend(performance.now(), lease_ms);
    await pause(interval, signal);
    while (!signal.aborted) {
      const sentAt = performance.now();
      try {
        const extension = await unwrap(heartbeats.POST("/api/executions/{id}/heartbeat", request));
        reasonAtExpiry = this.#extend(sentAt, extension.lease_ms);
        if (extension.cancel) this.stop("cancelled");
        await pause(interval, signal);
      } catch (error) {
        if (isPermanent(error)) this.#release(reasonAtExpiry);
        await pause(RETRY_DELAY_MS, signal);
      }
    }
    clearTimeout(this.#expiry);
  }

  #extend(from: number, grantedMs: number): StopReason {
    // The cluster grants less than the requested lease only when the task's timeout comes first.
    const reason = grantedMs < this.environment.leaseMs ? "timeout" : "lease_lost";
    this.#expiresAt = from + grantedMs;
    clearTimeout(this.#expiry);
    this.#expiry = setTimeout(() => this.#release(reason), Math.max(0, this.#expiresAt - performance.now()));
    return reason;
  }

  #release(reason: StopReason): void {
    this.stop(reason);
    this.#released.abort();
  }

  #warn(text: string): void {
    const { task_name, id } = this.execution;
    this.environment.post({ type: "warning", text: `${task_name}, execution ${id}: ${text}` });
  }
}
