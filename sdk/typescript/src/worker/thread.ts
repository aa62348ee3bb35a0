// The lease thread. It makes all of a worker's requests, so that a job that blocks the event loop delays none.
//
// Leasing is here too: a lease that arrived on a blocked thread would expire before its first heartbeat.
import { randomUUID } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import { connect, unwrap, type Schemas } from "../client.js";
import { Transport } from "../transport.js";
import { Attempt } from "./attempt.js";
import type { FromLeaseThread, Settings, ToLeaseThread } from "./messages.js";
import { isPermanent, pause, RETRY_DELAY_MS } from "./retry.js";

const LEASES_PER_REQUEST_MAX = 100;
const RETRY_DELAY_MS_MAX = 5_000;

const { connection, queue, name, concurrency, leaseMs, pollMs } = workerData as Settings;
const post = (message: FromLeaseThread) => parentPort?.postMessage(message);
const transport = new Transport(connection.addresses);
// A node that hangs must leave time to renew the lease through another one.
const timeoutMs = Math.min(connection.timeoutMs, leaseMs / 4);
const poller = connect({ ...connection, timeoutMs: pollMs + timeoutMs, retryMs: 0 }, transport);
const heartbeats = connect({ ...connection, timeoutMs, retryMs: 0 }, transport);
const reports = connect({ ...connection, retryMs: 0 }, transport);

const attempts = new Map<number, Attempt>();
const draining = new AbortController();
let isInterrupted = false;
let onSlotFreed = () => {};

parentPort?.on("message", (message: ToLeaseThread) => {
  switch (message.type) {
    case "line":
      return attempts.get(message.job)?.uploads.addLine(message.line);
    case "progress":
      return attempts.get(message.job)?.uploads.setProgress(message.progress);
    case "finish":
      return void attempts.get(message.job)?.finish(message.report).finally(() => {
        attempts.delete(message.job);
        onSlotFreed();
      });
    case "drain":
      return draining.abort();
    case "interrupt":
      isInterrupted = true;
      return attempts.forEach((attempt) => attempt.stop("shutdown"));
  }
});

/** A shutdown does not abort the request, because its response may already carry leases. */
async function lease(): Promise<Schemas["Leased"][]> {
  const max = Math.min(concurrency - attempts.size, LEASES_PER_REQUEST_MAX);
  const body = { worker: name, max, lease: `${leaseMs}ms`, wait: `${pollMs}ms` };
  const params = { path: { queue }, header: { "Idempotency-Key": randomUUID() } };
  for (let failures = 0; !draining.signal.aborted; failures++) {
    try {
      return (await unwrap(poller.POST("/api/workers/{queue}/lease", { params, body }))).items;
    } catch (error) {
      if (isPermanent(error)) {
        post({ type: "refused", status: error.status, problem: error.problem });
        draining.abort();
      } else {
        post({ type: "warning", text: `cannot lease from ${queue}, retrying: ${String(error)}` });
        await pause(Math.min(RETRY_DELAY_MS * 2 ** failures, RETRY_DELAY_MS_MAX), draining.signal);
      }
    }
  }
  return [];
}

async function untilFewerThan(count: number): Promise<void> {
  while (attempts.size >= count) await new Promise<void>((resolve) => (onSlotFreed = resolve));
}

let lastJob = 0;
while (!draining.signal.aborted) {
  for (const execution of await lease()) {
    const job = ++lastJob;
    const attempt = new Attempt(job, execution, { heartbeats, reports, leaseMs, post });
    attempts.set(job, attempt);
    if (isInterrupted) attempt.stop("shutdown");
    post({ type: "start", job, execution, stopFlag: attempt.stopFlag });
  }
  await untilFewerThan(concurrency);
}
await untilFewerThan(1);
post({ type: "drained" });
