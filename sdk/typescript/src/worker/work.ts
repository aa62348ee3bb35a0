// The worker's side on the application's thread: starts the lease thread, runs its jobs, and shuts down.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { availableParallelism, hostname } from "node:os";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import type { Connection } from "../client.js";
import { ApiError } from "../errors.js";
import type { Hooks } from "../hooks.js";
import { rejectUnknown, requireInteger } from "../options.js";
import { captureStandardStreams } from "./capture.js";
import entryPath from "./entry.cjs";
import type { Tasks } from "./job.js";
import { LoopRunner } from "./loop.js";
import { CLEANUP_MS, IN_POOL, SIGNALS, STOP_HOOKS_MS_MAX } from "./messages.js";
import type { FromLeaseThread, Runner, Settings, Supervisor, ToLeaseThread } from "./messages.js";
import { unpack } from "./packing.js";
import { ProcessPool } from "./pool.js";
import { JobFlag, Successes } from "./shared.js";

/** How long a shutdown waits for the reports of killed processes. */
const REPORT_MS = 1_500;

export interface WorkOptions {
  /** Where handlers run. Child processes run one job at a time, and can be killed. Default: `event-loop`. */
  pool?: "event-loop" | "processes";
  /** For `processes`: the path or URL of a module that exports the app with its tasks, and does not call `work()`. */
  module?: string | URL;
  /** For `processes`: replaces a process after this many jobs. */
  maxJobsPerProcess?: number;
  /** For `processes`: replaces a process whose resident memory exceeds this after a job. */
  maxMemoryMib?: number;
  /** How many jobs run at once. Default: 10, or the number of CPUs with `processes`. */
  concurrency?: number;
  /** A job hangs if it still runs this long after it was stopped. The worker fails when all do. Default: 30,000. */
  hangMs?: number;
  /** The name shown in attempts, which must differ between workers. Default: `HOST-PID-RANDOM`. */
  name?: string;
  /** How long an attempt survives without a heartbeat. Default: 30,000. */
  leaseMs?: number;
  /** How long one request waits for work. A shutdown waits for that request. Default: 5,000. */
  pollMs?: number;
  /** How long running jobs may continue after a shutdown begins. Default: 25,000. */
  graceMs?: number;
  /** Begins the shutdown. With it, the worker does not handle SIGTERM and SIGINT. */
  signal?: AbortSignal;
  /** Copy a job's writes to `console` and the standard streams into its output. Default: true. */
  captureOutput?: boolean;
  /** Receives the worker's own warnings. Default: the app's `onWarning`. */
  onWarning?: (text: string) => void;
}

interface AppState {
  queue: string;
  tasks: Tasks;
  hooks: Hooks;
  warn: (text: string) => void;
}

export async function work(connection: Connection, { queue, tasks, hooks, warn }: AppState, options: WorkOptions) {
  const {
    pool = "event-loop",
    module,
    maxJobsPerProcess,
    maxMemoryMib,
    concurrency = pool === "processes" ? availableParallelism() : 10,
    hangMs = 30_000,
    name = `${hostname()}-${process.pid}-${randomUUID().slice(0, 4)}`,
    leaseMs = 30_000,
    pollMs = 5_000,
    graceMs = 25_000,
    signal,
    captureOutput = true,
    onWarning = warn,
    ...rest
  } = options;
  rejectUnknown(rest);
  requireInteger("concurrency", concurrency, 1);
  requireInteger("leaseMs", leaseMs, 1_000, 3_600_000);
  requireInteger("pollMs", pollMs, 100, 60_000);
  requireInteger("graceMs", graceMs, 0);
  requireInteger("hangMs", hangMs, 100);
  checkPoolOptions(options);
  if (signal?.aborted) return;

  const successes = new Successes().memory;
  const settings = { connection, queue, name, concurrency, leaseMs, pollMs, hangMs, hasPool: !!module, successes };
  const lifetime = { signal, graceMs, warn: onWarning };
  if (module) {
    const url = String(module).startsWith("file:") ? String(module) : pathToFileURL(String(module)).href;
    const child = { app: queue, module: url, captureOutput, maxJobsPerProcess, maxMemoryMib };
    return supervise(settings, lifetime, (supervisor) => new ProcessPool(concurrency, child, supervisor));
  }

  if (captureOutput) captureStandardStreams();
  await hooks.startProcess();
  // A stop hook may wait for a resource that a hanging job holds, and must not keep the worker from failing.
  let timer: NodeJS.Timeout | undefined;
  try {
    await supervise(settings, lifetime, (supervisor) => new LoopRunner(tasks, captureOutput, settings, supervisor));
  } finally {
    const timeout = new Promise((resolve) => (timer = setTimeout(resolve, STOP_HOOKS_MS_MAX, true)));
    const isLate = await Promise.race([hooks.stopProcess(onWarning), timeout]);
    clearTimeout(timer);
    if (isLate) onWarning(`the hooks of onProcessStop did not end within ${STOP_HOOKS_MS_MAX} ms`);
  }
}

function checkPoolOptions({ pool = "event-loop", module, maxJobsPerProcess, maxMemoryMib }: WorkOptions): void {
  if (IN_POOL in globalThis) throw new TypeError("a pool's module must not call work(): move that call to another file");
  if (!["event-loop", "processes"].includes(pool)) throw new TypeError(`pool must be "event-loop" or "processes", got "${pool}"`);
  if (pool === "processes" && !module) throw new TypeError('pool: "processes" needs module, the file that exports the app');
  for (const [name, value] of Object.entries({ module, maxJobsPerProcess, maxMemoryMib })) {
    if (value === undefined) continue;
    if (pool !== "processes") throw new TypeError(`${name} needs pool: "processes"`);
    if (name !== "module") requireInteger(name, value as number, 1);
  }
}

async function supervise(
  settings: Settings,
  { signal, graceMs, warn }: { signal: AbortSignal | undefined; graceMs: number; warn: Supervisor["warn"] },
  createRunner: (supervisor: Supervisor) => Runner,
): Promise<void> {
  if (signal?.aborted) return;
  // The application's loaders and preloaded modules must not run a second time.
  const thread = new Worker(entryPath("thread"), { workerData: settings, execArgv: [] });
  const post = (message: ToLeaseThread) => thread.postMessage(message);
  let failure: Error | undefined;
  let timer: NodeJS.Timeout | undefined;

  const onSignal = () => drain(graceMs);
  const stopListening = () => {
    signal?.removeEventListener("abort", onSignal);
    for (const event of SIGNALS) process.off(event, onSignal);
  };
  const drain = (limitMs: number) => {
    // A second signal then ends the process at once.
    stopListening();
    post({ type: "drain" });
    runner.drain?.();
    timer ??= setTimeout(() => {
      post({ type: "interrupt" });
      timer = setTimeout(() => void thread.terminate(), CLEANUP_MS + (settings.hasPool ? REPORT_MS : 0));
    }, limitMs);
  };
  const fail = (error: Error, limitMs = graceMs) => {
    failure ??= error;
    drain(limitMs);
  };
  const runner = createRunner({ post, warn, fail });
  if (signal) signal.addEventListener("abort", onSignal);
  else for (const event of SIGNALS) process.on(event, onSignal);

  thread.on("message", (message: FromLeaseThread) => {
    switch (message.type) {
      case "start":
        return unpack(message.jobs).forEach((input, index) => {
          runner.start(message.firstJob + index, input, new JobFlag(message.flags, index));
        });
      case "stop":
        post({ type: "responsive" });
        return runner.stop(message.job);
      case "warning":
        return warn(message.text);
      case "refused":
        return fail(new ApiError(message.status, message.problem));
      case "drained":
        return void thread.terminate();
    }
  });
  try {
    await once(thread, "exit");
  } finally {
    clearTimeout(timer);
    stopListening();
    await runner.close();
  }
  if (failure) throw failure;
}
