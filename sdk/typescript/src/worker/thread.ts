// The lease thread. It makes all of a worker's requests, so that a job that blocks the event loop delays none.
//
// Leasing is here too: a lease that arrived on a blocked thread would expire before its first heartbeat.
//
// Invariant: the running jobs and the leases that open requests may return never exceed `concurrency`.
import { randomUUID } from "node:crypto";
import { writeSync } from "node:fs";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import type { Schemas } from "../client.js";
import { Attempt } from "./attempt.js";
import { Exchange, LEASES_PER_REQUEST_MAX, type Slots } from "./exchange.js";
import type { FromLeaseThread, Settings, ToLeaseThread } from "./messages.js";
import { Nodes } from "./nodes.js";
import { pack } from "./packing.js";
import { isPermanent, pause, retryDelay } from "./retry.js";
import { JOB_NUMBER_MAX, JobFlag, sharedIntegers, Successes } from "./shared.js";
import { JobTable } from "./table.js";

const MESSAGES_PER_EVENT_MAX = 100;
/** How long a success can go unnoticed while another job blocks the event loop. */
const COLLECT_MS = 10;
/** How long an attempt can be without timers. It is far below the shortest lease. */
const WATCH_MS = 100;
/** How long a blocked worker has to hand its waiting jobs back. */
const HAND_BACK_MS = 1_000;

const settings = workerData as Settings;
const { connection, queue, concurrency, leaseMs, hangMs, hasPool } = settings;
const successes = new Successes(settings.successes);
const warn = (text: string) => post({ type: "warning", text });
const nodes = new Nodes(connection);

const attempts = new JobTable<Attempt>();
const draining = new AbortController();
let nextJob = 1;
let reserved = 0;
let capacity = hasPool ? 0 : concurrency;
let collectTimer: NodeJS.Timeout | undefined;
let watchTimer: NodeJS.Timeout | undefined;
let blockedTimer: NodeJS.Timeout | undefined;
/** Whether the last lease request got all that it asked for. If not, leasing is left to the long poll. */
let hasBacklog = false;
let onSlotFreed: (() => void) | undefined;

const slots: Slots = { held: () => attempts.size, reserve: (ending) => reserve(ending, hasBacklog) };
const environment = { exchange: new Exchange(settings, nodes, slots, warn), leaseMs, post, release };

parentPort?.on("message", (first: ToLeaseThread) => {
  receive(first);
  // Dispatching an event for each costs more than handling it. The limit lets timers run while a job floods the port.
  for (let count = 0; count < MESSAGES_PER_EVENT_MAX; count++) {
    const next = parentPort && receiveMessageOnPort(parentPort);
    if (!next) return;
    receive(next.message as ToLeaseThread);
  }
});

function post(message: FromLeaseThread): void {
  parentPort?.postMessage(message);
  if (message.type === "stop") blockedTimer ??= setTimeout(killBlockedWorker, hangMs);
}

/** A blocked event loop holds all slots and cannot throw, so only a signal can end the process. */
function killBlockedWorker(): void {
  draining.abort();
  for (const attempt of attempts.values()) attempt.stop("shutdown");
  setTimeout(() => {
    const problem = `the event loop is still blocked ${hangMs} ms after a job was stopped, so the worker kills itself`;
    try {
      // `console` writes through the blocked thread.
      writeSync(2, `escapement: ${problem}. Call ctx.throwIfStopped() in long loops, or use pool: "processes"\n`);
    } finally {
      process.kill(process.pid, "SIGKILL");
    }
  }, HAND_BACK_MS);
}

function receive(message: ToLeaseThread): void {
  switch (message.type) {
    case "line":
      return attempts.get(message.job)?.uploads.addLine(message.line);
    case "progress":
      return attempts.get(message.job)?.uploads.setProgress(message.progress);
    case "finish":
      return void attempts.get(message.job)?.finish(message.report, message.files);
    case "collect":
      pollSuccesses();
      return collect();
    case "responsive":
      clearTimeout(blockedTimer);
      blockedTimer = undefined;
      return;
    case "capacity":
      capacity = message.slots;
      return wake();
    case "drain":
      draining.abort();
      return wake();
    case "interrupt":
      return attempts.values().forEach((attempt) => attempt.stop("shutdown"));
  }
}

function collect(): void {
  for (let job = successes.take(); job !== 0; job = successes.take()) attempts.get(job)?.succeed();
}

function pollSuccesses(): void {
  successes.isPolled = true;
  collectTimer ??= setTimeout(() => {
    collectTimer = undefined;
    // In this order, each success is either collected now or announced by a message.
    successes.isPolled = false;
    collect();
  }, COLLECT_MS);
}

function watchAttempts(): void {
  watchTimer = undefined;
  for (const attempt of attempts.values()) attempt.watch();
}

function release(job: number): void {
  attempts.delete(job);
  wake();
}

function wake(): void {
  onSlotFreed?.();
  onSlotFreed = undefined;
}

function reserve(ending: number, isLeasing: boolean): ReturnType<Slots["reserve"]> {
  const available = Math.max(0, capacity - attempts.size - reserved + ending);
  const max = isLeasing && !draining.signal.aborted ? Math.min(available, LEASES_PER_REQUEST_MAX) : 0;
  // The ending attempts hold their own slots until the response.
  const added = Math.max(0, max - ending);
  reserved += added;
  const fill = (leased: Schemas["LeasedJob"][]) => {
    reserved -= added;
    if (max > 0) hasBacklog = leased.length === max;
    if (leased.length > 0) start(leased);
    wake();
  };
  return { max, fill };
}

function start(items: Schemas["LeasedJob"][]): void {
  const isDraining = draining.signal.aborted;
  const flags = sharedIntegers(items.length);
  const firstJob = takeNumbers(items.length);
  // The jobs start while their attempts are set up. No message of theirs is handled before that.
  successes.isPolled = true;
  if (!isDraining) post({ type: "start", firstJob, jobs: pack(items), flags });
  pollSuccesses();
  watchTimer ??= setTimeout(watchAttempts, WATCH_MS);

  const receivedAt = performance.now();
  items.forEach((execution, index) => {
    const job = firstJob + index;
    const attempt = new Attempt(job, execution, new JobFlag(flags, index), receivedAt, environment);
    attempts.add(attempt);
    if (execution.lease_ms < leaseMs / 6) attempt.watch();
    if (isDraining) void attempt.handBack();
  });
}

/** Returns the first of `count` consecutive numbers that no attempt has. */
function takeNumbers(count: number): number {
  if (nextJob > JOB_NUMBER_MAX) nextJob = 1;
  for (let free = 0; free < count; nextJob++) free = attempts.get(nextJob) ? 0 : free + 1;
  return nextJob - count;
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

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) {
    // One response frees many slots, so the count is read after all of them.
    await new Promise<void>((resolve) => (onSlotFreed = resolve));
    await new Promise(setImmediate);
  }
}

while (!draining.signal.aborted) {
  await until(() => attempts.size + reserved < capacity || draining.signal.aborted);
  const { max, fill } = reserve(0, true);
  fill(await poll(max));
}
await until(() => attempts.size + reserved === 0);
post({ type: "drained" });
