// Sends the reports of many attempts in one `exchange` call, and leases their successors in the same call.
//
// If a node refuses the call, each report is sent by itself. That serves API keys that are limited to other calls, and
// keeps one malformed report from failing the others.
import { randomUUID } from "node:crypto";
import type { Schemas } from "../client.js";
import { ApiError } from "../errors.js";
import type { Form } from "./files.js";
import type { Line, Progress, Report, Settings } from "./messages.js";
import type { Call, Nodes } from "./nodes.js";
import { isPermanent, pause, retryDelay } from "./retry.js";

export const LEASES_PER_REQUEST_MAX = 100;
/** Leaves room below the API's 1 MiB for the rest of the request. */
const BATCH_BYTES_MAX = 768 * 1024;
/** Further completions wait, and so form larger batches. */
const COMPLETION_REQUESTS_MAX = 4;
/** How long a completion waits for those of other running jobs. */
const LINGER_MS = 2;
/** How long until a forbidden `exchange` is tried again. */
const FORBIDDEN_MS = 60_000;
/** An upload gets the time that it needs at this rate, in addition to the usual timeout. */
const UPLOAD_BYTES_PER_MS_MIN = 256;

type Lease = Pick<Schemas["LeasedJob"], "id" | "lease_token" | "traceparent">;
type Part = "heartbeat" | "output" | "completion";
type Outcome = Schemas["ReportResult"];
type Exchanged = Partial<Pick<Outcome, "heartbeat" | "output">>;

interface Pending {
  /** The report as JSON, which is encoded once because its size is needed. */
  json: string;
  bytes: number;
  sendAlone(): void;
  resolve(outcome: Exchanged): void;
  reject(error: unknown): void;
}

/** The worker's capacity, which the long poll shares. */
export interface Slots {
  /** The number of attempts that have not been reported yet. */
  held(): number;
  /** Reserves slots for the successors of `ending` attempts. `fill` must be called, with the leases if any. */
  reserve(ending: number): { max: number; fill(leased: Schemas["LeasedJob"][]): void };
}

export class Exchange {
  /** Parts travel separately, so that no heartbeat waits behind output or a commit. */
  readonly #queues: Record<Part, Pending[]> = { heartbeat: [], output: [], completion: [] };
  #isFlushScheduled = false;
  #linger: NodeJS.Timeout | undefined;
  #completionRequests = 0;
  #completing = 0;
  #forbiddenUntil = 0;

  constructor(
    private readonly settings: Settings,
    readonly nodes: Nodes,
    private readonly slots: Slots,
    private readonly warn: (text: string) => void,
  ) {}

  /** Waits for up to `max` jobs. A repetition with the same `key` returns the same ones. */
  async poll(max: number, key: string): Promise<Schemas["LeasedJob"][]> {
    const { queue, name, leaseMs, pollMs } = this.settings;
    const body = JSON.stringify({ worker: name, max, lease: `${leaseMs}ms`, wait: `${pollMs}ms` });
    const call = { target: queue, body, timeoutMs: pollMs + failoverMs(this.settings), headers: { "idempotency-key": key } };
    if (performance.now() >= this.#forbiddenUntil) {
      try {
        return (await this.nodes.post("/api/workers/{queue}/exchange", call)).items;
      } catch (error) {
        if (!isPermanent(error) || error.status !== 403) throw error;
        this.#forbiddenUntil = performance.now() + FORBIDDEN_MS;
      }
    }
    // A key belongs to one route.
    const headers = { "idempotency-key": `${key}:lease` };
    const { items } = await this.nodes.post("/api/workers/{queue}/lease", { ...call, headers });
    return items.map((item) => ({ ...item, timer_key: item.timer_key ?? null }));
  }

  async heartbeat({ id, lease_token }: Lease): Promise<Schemas["LeaseExtension"]> {
    const { heartbeat } = await this.#enqueue("heartbeat", id, { lease_token }, async (call) => ({
      heartbeat: await this.nodes.post("/api/executions/{id}/heartbeat", call),
    }));
    if (!heartbeat) throw new Error("the response has no heartbeat");
    return heartbeat;
  }

  /** Returns the number of lines that the node has. */
  async output({ id, lease_token }: Lease, from: number, lines: Line[]): Promise<number> {
    const { output } = await this.#enqueue("output", id, { lease_token, from, lines }, async (call) => ({
      output: await this.nodes.post("/api/executions/{id}/output", call),
    }));
    return output?.stored ?? from;
  }

  async progress({ id, lease_token }: Lease, progress: Progress): Promise<void> {
    const body = JSON.stringify({ ...progress, lease_token });
    const { timeoutMs } = this.settings.connection;
    await this.nodes.post("/api/executions/{id}/progress", { target: id, body, timeoutMs });
  }

  complete({ id, lease_token, traceparent }: Lease, report: Report): Promise<unknown> {
    return this.#enqueue("completion", id, { ...report, lease_token }, async (call) => {
      await this.nodes.post("/api/executions/{id}/complete", { ...call, headers: { traceparent } });
      return {};
    });
  }

  /** A faster `complete` for a plain success. After any problem it calls `retry`, which must use `complete`. */
  succeed({ id, lease_token }: Lease, resolve: () => void, retry: () => void): void {
    if (this.#forbiddenUntil > 0 && performance.now() < this.#forbiddenUntil) return retry();
    // A UUID and a number need no escaping.
    const json = `{"id":"${id}","completion":{"outcome":"succeeded","lease_token":"${lease_token}"}}`;
    this.#queues.completion.push({ json, bytes: json.length, sendAlone: retry, resolve, reject: retry });
    this.#scheduleFlush();
  }

  /** Bypasses the batches, so that it delays no other report. */
  async completeWithFiles({ id, traceparent }: Lease, { body, headers }: Form): Promise<void> {
    const timeoutMs = this.settings.connection.timeoutMs + Math.ceil(body.length / UPLOAD_BYTES_PER_MS_MIN);
    const call = { target: id, body, timeoutMs, headers: { ...headers, traceparent } };
    await this.nodes.post("/api/executions/{id}/complete-with-files", call);
  }

  #timeoutMs(part: Part): number {
    return part === "heartbeat" ? failoverMs(this.settings) : this.settings.connection.timeoutMs;
  }

  #enqueue(part: Part, id: string, body: object, post: (call: Call) => Promise<Exchanged>): Promise<Exchanged> {
    const sendAlone = () => post({ target: id, body: JSON.stringify(body), timeoutMs: this.#timeoutMs(part) });
    if (performance.now() < this.#forbiddenUntil) return sendAlone();
    return new Promise((resolve, reject) => {
      const json = JSON.stringify({ id, [part]: body });
      const bytes = Buffer.byteLength(json);
      this.#queues[part].push({ json, bytes, sendAlone: () => resolve(sendAlone()), resolve, reject });
      this.#scheduleFlush();
    });
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      const { heartbeat, output } = this.#queues;
      while (heartbeat.length > 0) void this.#send("heartbeat", takeBatch(heartbeat), 0);
      while (output.length > 0) void this.#send("output", takeBatch(output), 0);
      this.#flushCompletions(false);
    });
  }

  #flushCompletions(hasLingered: boolean): void {
    const queue = this.#queues.completion;
    while (queue.length > 0 && this.#completionRequests < COMPLETION_REQUESTS_MAX) {
      const canGrow = queue.length < LEASES_PER_REQUEST_MAX && queue.length + this.#completing < this.slots.held();
      if (canGrow && !hasLingered) {
        this.#linger ??= setTimeout(() => this.#flushCompletions(true), LINGER_MS);
        return;
      }
      void this.#sendCompletions(takeBatch(queue));
    }
    clearTimeout(this.#linger);
    this.#linger = undefined;
  }

  async #sendCompletions(batch: Pending[]): Promise<void> {
    this.#completionRequests += 1;
    this.#completing += batch.length;
    const { max, fill } = this.slots.reserve(batch.length);
    fill(await this.#send("completion", batch, max));
    this.#completionRequests -= 1;
    this.#completing -= batch.length;
    this.#scheduleFlush();
  }

  /** Settles every report of the batch, and returns the new leases. */
  async #send(part: Part, batch: Pending[], max: number): Promise<Schemas["LeasedJob"][]> {
    const { queue, name, leaseMs } = this.settings;
    const reports = batch.map((pending) => pending.json).join(",");
    const body = `{"worker":${JSON.stringify(name)},"max":${max},"lease":"${leaseMs}ms","reports":[${reports}]}`;
    const call = { target: queue, body, timeoutMs: this.#timeoutMs(part), headers: { "idempotency-key": randomUUID() } };
    for (let failures = 0; ; failures++) {
      try {
        const response = await this.nodes.post("/api/workers/{queue}/exchange", call);
        batch.forEach((pending, index) => settle(pending, response.reports[index]));
        return response.items;
      } catch (error) {
        if (isPermanent(error)) {
          if (error.status === 403) this.#forbiddenUntil = performance.now() + FORBIDDEN_MS;
          for (const pending of batch) pending.sendAlone();
          return [];
        }
        if (max === 0) {
          for (const pending of batch) pending.reject(error);
          return [];
        }
        // The lost response may have carried leases, which only the same request returns.
        if (failures === 0) this.warn(`cannot report results to ${queue}, retrying: ${String(error)}`);
        await pause(retryDelay(failures));
      }
    }
  }
}

/** A node that hangs must leave time to renew the lease through another one. */
function failoverMs({ connection, leaseMs }: Settings): number {
  return Math.min(connection.timeoutMs, leaseMs / 4);
}

function takeBatch(queue: Pending[]): Pending[] {
  let count = 0;
  let bytes = 0;
  for (const pending of queue) {
    bytes += pending.bytes;
    if (count === LEASES_PER_REQUEST_MAX || (count > 0 && bytes > BATCH_BYTES_MAX)) break;
    count += 1;
  }
  return queue.splice(0, count);
}

function settle(pending: Pending, outcome: Outcome | undefined): void {
  if (!outcome) pending.reject(new Error("the response lacks a report"));
  else if (outcome.error) pending.reject(new ApiError(outcome.error.status, outcome.error));
  else pending.resolve(outcome);
}
