// The lease thread. It makes all of a worker's requests, so that a job that blocks the event loop delays none.
//
// Leasing is here too: a lease that arrived on a blocked thread would expire before its first heartbeat.
//
// Invariant: the running jobs and the leases that open requests may return never exceed `concurrency`.
import { randomUUID } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import type { Schemas } from "../client.js";
import { Attempt } from "./attempt.js";
import { Exchange, failoverMs, LEASES_PER_REQUEST_MAX, type Slots } from "./exchange.js";
import { assignmentOf, type Assignment, type FromLeaseThread, type Settings, type ToLeaseThread } from "./messages.js";
import { Nodes } from "./nodes.js";
import { isPermanent, pause, retryDelay } from "./retry.js";

const settings = workerData as Settings;
const { connection, queue, name, concurrency, leaseMs, pollMs } = settings;
const post = (message: FromLeaseThread) => parentPort?.postMessage(message);
const warn = (text: string) => post({ type: "warning", text });
const nodes = new Nodes(connection);

const attempts = new Map<number, Attempt>();
const draining = new AbortController();
let isInterrupted = false;
let lastJob = 0;
let reserved = 0;
/** Whether the last lease request got all that it asked for. If not, leasing is left to the long poll. */
let hasBacklog = false;
let onSlotFreed = () => {};

const slots: Slots = { held: () => attempts.size, reserve: (ending) => reserve(ending, hasBacklog) };
const environment = { exchange: new Exchange(settings, nodes, slots, warn), leaseMs, post };

parentPort?.on("message", (message: ToLeaseThread) => {
  switch (message.type) {
    case "line":
      return attempts.get(message.job)?.uploads.addLine(message.line);
    case "progress":
      return attempts.get(message.job)?.uploads.setProgress(message.progress);
    case "finish":
      return void attempts.get(message.job)?.finish(message.report).then(() => release(message.job));
    case "drain":
      return draining.abort();
    case "interrupt":
      isInterrupted = true;
      return attempts.forEach((attempt) => attempt.stop("shutdown"));
  }
});

function release(job: number): void {
  attempts.delete(job);
  onSlotFreed();
}

function reserve(ending: number, isLeasing: boolean): ReturnType<Slots["reserve"]> {
  const available = Math.max(0, concurrency - attempts.size - reserved + ending);
  const max = isLeasing && !draining.signal.aborted ? Math.min(available, LEASES_PER_REQUEST_MAX) : 0;
  // The ending attempts hold their own slots until the response.
  const added = Math.max(0, max - ending);
  reserved += added;
  const fill = (leased: Schemas["Leased"][]) => {
    reserved -= added;
    if (max > 0) hasBacklog = leased.length === max;
    if (leased.length > 0) start(leased);
    onSlotFreed();
  };
  return { max, fill };
}

function start(leased: Schemas["Leased"][]): void {
  const stopFlags = new Int32Array(new SharedArrayBuffer(leased.length * Int32Array.BYTES_PER_ELEMENT));
  const assignments: Assignment[] = [];
  for (const [flag, execution] of leased.entries()) {
    const job = ++lastJob;
    const attempt = new Attempt(job, execution, stopFlags.subarray(flag, flag + 1), environment);
    const assignment = assignmentOf(job, flag, execution);
    attempts.set(job, attempt);
    if (!draining.signal.aborted) {
      assignments.push(assignment);
      continue;
    }
    void attempt.handBack().then((isReturned) => {
      if (isReturned) return release(job);
      // An older node cannot take the job back, and running it is better than letting its lease expire.
      if (isInterrupted) attempt.stop("shutdown");
      post({ type: "start", assignments: [assignment], stopFlags });
    });
  }
  if (assignments.length > 0) post({ type: "start", assignments, stopFlags });
}

/** A shutdown does not abort the request, because its response may already carry leases. */
async function poll(max: number): Promise<Schemas["Leased"][]> {
  const json = JSON.stringify({ worker: name, max, lease: `${leaseMs}ms`, wait: `${pollMs}ms` });
  const headers = { "idempotency-key": randomUUID() };
  const call = { target: queue, json, timeoutMs: pollMs + failoverMs(settings), headers };
  for (let failures = 0; !draining.signal.aborted; failures++) {
    try {
      return (await nodes.post("/api/workers/{queue}/lease", call)).items;
    } catch (error) {
      if (isPermanent(error)) {
        post({ type: "refused", status: error.status, problem: error.problem });
        draining.abort();
      } else {
        warn(`cannot lease from ${queue}, retrying: ${String(error)}`);
        await pause(retryDelay(failures), draining.signal);
      }
    }
  }
  return [];
}

async function untilFewerThan(count: number): Promise<void> {
  while (attempts.size + reserved >= count) {
    // One response frees many slots, so the count is read after all of them.
    await new Promise<void>((resolve) => (onSlotFreed = resolve));
    await new Promise(setImmediate);
  }
}

while (!draining.signal.aborted) {
  const { max, fill } = reserve(0, true);
  fill(await poll(max));
  await untilFewerThan(concurrency);
}
await untilFewerThan(1);
post({ type: "drained" });
