// The lease thread. It makes all of a worker's requests, so that a job that blocks the event loop delays none.
//
// Leasing is here too: a lease that arrived on a blocked thread would expire before its first heartbeat.
//
// Invariant: the running jobs and the leases that open requests may return never exceed `concurrency`.
import { randomUUID } from "node:crypto";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import type { Schemas } from "../client.js";
import { Attempt } from "./attempt.js";
import { Exchange, LEASES_PER_REQUEST_MAX, type Slots } from "./exchange.js";
import type { JobFile } from "./files.js";
import type { FromLeaseThread, Report, Settings, ToLeaseThread } from "./messages.js";
import { Nodes } from "./nodes.js";
import { isPermanent, pause, retryDelay } from "./retry.js";

const MESSAGES_PER_EVENT_MAX = 100;

const settings = workerData as Settings;
const { connection, queue, concurrency, leaseMs } = settings;
const post = (message: FromLeaseThread) => parentPort?.postMessage(message);
const warn = (text: string) => post({ type: "warning", text });
const nodes = new Nodes(connection);

const attempts = new Map<number, Attempt>();
const draining = new AbortController();
let isInterrupted = false;
let nextJob = 1;
let reserved = 0;
/** Whether the last lease request got all that it asked for. If not, leasing is left to the long poll. */
let hasBacklog = false;
let onSlotFreed = () => {};

const slots: Slots = { held: () => attempts.size, reserve: (ending) => reserve(ending, hasBacklog) };
const environment = { exchange: new Exchange(settings, nodes, slots, warn), leaseMs, post };

parentPort?.on("message", (first: ToLeaseThread) => {
  receive(first);
  // Dispatching an event for each costs more than handling it. The limit lets timers run while a job floods the port.
  for (let count = 0; count < MESSAGES_PER_EVENT_MAX; count++) {
    const next = parentPort && receiveMessageOnPort(parentPort);
    if (!next) return;
    receive(next.message as ToLeaseThread);
  }
});

function receive(message: ToLeaseThread): void {
  if (typeof message === "number") return finish(message, { outcome: "succeeded" });
  switch (message.type) {
    case "line":
      return attempts.get(message.job)?.uploads.addLine(message.line);
    case "progress":
      return attempts.get(message.job)?.uploads.setProgress(message.progress);
    case "finish":
      return finish(message.job, message.report, message.files);
    case "drain":
      return draining.abort();
    case "interrupt":
      isInterrupted = true;
      return attempts.forEach((attempt) => attempt.stop("shutdown"));
  }
}

function finish(job: number, report: Report, files?: JobFile[]): void {
  void attempts.get(job)?.finish(report, files).then(() => release(job));
}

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
  const fill = (leased: Schemas["LeasedJob"][]) => {
    reserved -= added;
    if (max > 0) hasBacklog = leased.length === max;
    if (leased.length > 0) start(leased);
    onSlotFreed();
  };
  return { max, fill };
}

function start(leased: Schemas["LeasedJob"][]): void {
  const stopFlags = new Int32Array(new SharedArrayBuffer(leased.length * Int32Array.BYTES_PER_ELEMENT));
  const firstJob = nextJob;
  nextJob += leased.length;
  // The jobs start while their attempts are set up. No message of theirs is handled before that.
  if (!draining.signal.aborted) post({ type: "start", firstJob, jobs: JSON.stringify(leased), stopFlags });
  for (const [index, execution] of leased.entries()) {
    const [job, stopFlag] = [firstJob + index, stopFlags.subarray(index, index + 1)];
    const attempt = new Attempt(job, execution, stopFlag, environment);
    attempts.set(job, attempt);
    if (!draining.signal.aborted) continue;
    void attempt.handBack().then((isReturned) => {
      if (isReturned) return release(job);
      // An older node cannot take the job back, and running it is better than letting its lease expire.
      if (isInterrupted) attempt.stop("shutdown");
      post({ type: "start", firstJob: job, jobs: JSON.stringify([execution]), stopFlags: stopFlag });
    });
  }
}

/** A shutdown does not abort the request, because its response may already carry leases. */
async function poll(max: number): Promise<Schemas["LeasedJob"][]> {
  const key = randomUUID();
  for (let failures = 0; !draining.signal.aborted; failures++) {
    try {
      return await environment.exchange.poll(max, key);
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
