// Waits for the result of an execution.
import { setTimeout as sleep } from "node:timers/promises";
import { unwrap, type Client, type DirectPost, type Schemas } from "./client.js";
import { JobFailedError, ResultTimeoutError } from "./errors.js";
import { durationMs, rejectUnknown } from "./options.js";

const WAIT_MS_MAX = 60_000;
const POLL_INTERVAL_MS_MIN = 20;
const POLL_INTERVAL_MS_MAX = 1_000;
const OPEN: Schemas["Status"][] = ["queued", "running", "retrying"];

/** The type of a value after it was sent as JSON: a `Date` is a string, and `undefined` is `null`. */
export type Json<Value> = unknown extends Value
  ? Value
  : Value extends { toJSON(): infer Encoded }
    ? Encoded
    : Value extends void
      ? null
      : Value extends object
        ? { [Key in keyof Value]: JsonField<Value[Key]> }
        : Value;

type JsonField<Value> = Value extends undefined ? undefined : Json<Value>;

export interface ResultOptions {
  /** How long to wait: a duration such as `30s`, or milliseconds. Default: no limit. */
  timeout?: string | number;
}

export interface HasResult<Result> {
  /**
   * Waits through all attempts, and returns the handler's return value.
   *
   * @throws JobFailedError if the execution failed, timed out, or was cancelled, skipped or lost.
   * @throws ResultTimeoutError after `timeout`. The execution continues.
   */
  result(options?: ResultOptions): Promise<Json<Result>>;
}

/** A task's access to the cluster. */
export interface Cluster {
  post?: DirectPost;
  readonly client: Client;
  /** How long the client waits for one node. */
  readonly timeoutMs: number;
}

/** The result of a fan-in that has succeeded. */
export async function resultOfLastStep<Result>(cluster: Cluster, id: string): Promise<Result> {
  const params = { path: { id }, query: { consistency: "linearizable" } };
  const { steps } = await unwrap(cluster.client.GET("/api/runs/{id}", { params }));
  const step = steps.find(({ name }) => name === "then")?.execution_id;
  if (!step) throw new Error(`the result of run ${id} is no longer stored`);
  return waitForResult(cluster, step);
}

export async function waitForResult<Result>(
  { client, timeoutMs }: Cluster,
  id: string,
  { timeout, ...rest }: ResultOptions = {},
): Promise<Result> {
  rejectUnknown(rest);
  const deadline = performance.now() + (timeout === undefined ? Infinity : durationMs("timeout", timeout));
  for (let interval = POLL_INTERVAL_MS_MIN; ; interval = Math.min(interval * 2, POLL_INTERVAL_MS_MAX)) {
    const sentAt = performance.now();
    // The node must respond before the client takes it for hanging.
    const waitMs = Math.ceil(Math.min(deadline - sentAt, timeoutMs / 2, WAIT_MS_MAX));
    const query: { wait?: string } = waitMs > 0 ? { wait: `${waitMs}ms` } : {};
    const execution = await unwrap(client.GET("/api/executions/{id}", { params: { path: { id }, query } }));
    if (execution.status === "succeeded") return execution.result as Result;
    if (!OPEN.includes(execution.status)) throw new JobFailedError(execution);
    if (performance.now() >= deadline) throw new ResultTimeoutError(execution);
    await sleep(Math.max(0, Math.min(sentAt + interval, deadline) - performance.now()));
  }
}
