// The worker's side on the application's thread: starts the lease thread, runs its jobs, and shuts down.
import { once } from "node:events";
import { hostname } from "node:os";
import { Worker } from "node:worker_threads";
import type { Connection, Schemas } from "../client.js";
import { ApiError } from "../errors.js";
import { rejectUnknown, requireInteger } from "../options.js";
import { captureStandardStreams } from "./capture.js";
import { Job, type Handler } from "./job.js";
import type { FromLeaseThread, Settings, ToLeaseThread } from "./messages.js";

/** How long interrupted jobs have to clean up. */
const CLEANUP_MS = 3_000;
const SIGNALS = ["SIGTERM", "SIGINT"];

export interface WorkOptions {
  /** How many jobs run at once. Default: 10. */
  concurrency?: number;
  /** The name shown in attempts. Default: `HOST-PID`. */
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
  /** Receives the worker's own warnings. Default: `console.warn`. */
  onWarning?: (text: string) => void;
}

export async function work(
  connection: Connection,
  queue: string,
  tasks: ReadonlyMap<string, { handler: Handler }>,
  options: WorkOptions,
) {
  const {
    concurrency = 10,
    name = `${hostname()}-${process.pid}`,
    leaseMs = 30_000,
    pollMs = 5_000,
    graceMs = 25_000,
    signal,
    captureOutput = true,
    onWarning = (text: string) => console.warn(`escapement: ${text}`),
    ...rest
  } = options;
  rejectUnknown(rest);
  requireInteger("concurrency", concurrency, 1);
  requireInteger("leaseMs", leaseMs, 1_000, 3_600_000);
  requireInteger("pollMs", pollMs, 100, 60_000);
  requireInteger("graceMs", graceMs, 0);
  if (signal?.aborted) return;
  if (captureOutput) captureStandardStreams();

  const workerData: Settings = { connection, queue, name, concurrency, leaseMs, pollMs };
  // The application's loaders and preloaded modules must not run a second time.
  const thread = new Worker(new URL("./thread.js", import.meta.url), { workerData, execArgv: [] });
  const post = (message: ToLeaseThread) => thread.postMessage(message);
  const jobs = new Map<number, Job>();
  let refusal: ApiError | undefined;
  let timer: NodeJS.Timeout | undefined;

  const stopListening = () => {
    signal?.removeEventListener("abort", drain);
    for (const event of SIGNALS) process.off(event, drain);
  };
  const drain = () => {
    // A second signal then ends the process at once.
    stopListening();
    post({ type: "drain" });
    timer ??= setTimeout(() => {
      post({ type: "interrupt" });
      timer = setTimeout(() => void thread.terminate(), CLEANUP_MS);
    }, graceMs);
  };
  if (signal) signal.addEventListener("abort", drain);
  else for (const event of SIGNALS) process.on(event, drain);

  thread.on("message", (message: FromLeaseThread) => {
    switch (message.type) {
      case "start":
        for (const [index, leased] of (JSON.parse(message.jobs) as Schemas["LeasedJob"][]).entries()) {
          const number = message.firstJob + index;
          const job = new Job(number, leased, () => Atomics.load(message.stopFlags, index), post, onWarning);
          jobs.set(number, job);
          // Each job gets its own turn of the event loop, so that it can report before the next one blocks.
          setImmediate(async () => {
            await job.run(tasks.get(job.taskName)?.handler, captureOutput);
            jobs.delete(number);
          });
        }
        return;
      case "stop":
        return jobs.get(message.job)?.checkStopFlag();
      case "warning":
        return onWarning(message.text);
      case "refused":
        refusal = new ApiError(message.status, message.problem);
        return drain();
      case "drained":
        return void thread.terminate();
    }
  });
  try {
    await once(thread, "exit");
  } finally {
    clearTimeout(timer);
    stopListening();
    for (const job of jobs.values()) job.abandon();
  }
  if (jobs.size > 0) onWarning(`jobs that ignore ctx.signal are still running: ${jobs.size}`);
  if (refusal) throw refusal;
}
