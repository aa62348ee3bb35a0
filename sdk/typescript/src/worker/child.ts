// A process of the pool. It imports the application's module, and runs one job at a time.
import { once } from "node:events";
import { inspect } from "node:util";
import { Worker } from "node:worker_threads";
import { App, INTERNALS } from "../app.js";
import { captureStandardStreams, currentJob } from "./capture.js";
import entryPath from "./entry.cjs";
import { failureOf, Job, type JobHost } from "./job.js";
import { IN_POOL, SIGNALS, type ChildSettings, type FromChild, type ToChild } from "./messages.js";
import { JobFlag, sharedIntegers } from "./shared.js";

const settings = JSON.parse(process.argv.pop() ?? "") as ChildSettings;
const post = (message: FromChild, onSent = () => {}) => void process.send?.({ escapement: message }, onSent);
const warn = (text: string) => post({ type: "warning", text });

// One flag serves all jobs, because a process whose job was stopped gets no other.
const flags = sharedIntegers(1);
const flag = new JobFlag(flags, 0);
let current: Job | undefined;
let finishedJobs = 0;

async function importApp(): Promise<App> {
  const exported = await import(settings.module);
  const candidates = [...Object.values(exported), ...Object.values(exported.default ?? {})];
  const app = candidates.find((value): value is App => value instanceof App && value.name === settings.app);
  if (!app) throw new TypeError(`${settings.module} does not export the app ${settings.app}`);
  return app;
}

function hasReachedLimit(): boolean {
  const { maxJobsPerProcess = Infinity, maxMemoryMib } = settings;
  return finishedJobs >= maxJobsPerProcess || (!!maxMemoryMib && process.memoryUsage.rss() > maxMemoryMib * 2 ** 20);
}

function serve({ tasks, hooks }: App[typeof INTERNALS]): void {
  let mustExit = false;
  const exit = async () => {
    await hooks.stopProcess(warn);
    // Messages are written in order, so the earlier ones are not cut off.
    process.send?.({}, () => process.exit(0));
  };
  const finish: JobHost["finish"] = (job, report = { outcome: "succeeded" }, files) => {
    current = undefined;
    finishedJobs += 1;
    flag.reset();
    post({ type: "finish", job, report, files, isLast: hasReachedLimit() });
    if (mustExit) void exit();
  };
  const host = { tasks, captureOutput: settings.captureOutput, post, warn, finish };

  process.on("message", (message: ToChild) => {
    if (message.type === "run") {
      const job = (current = new Job(message.job, message.input, flag, host));
      post({ type: "received" }, () => job.run());
    } else {
      mustExit = true;
      if (!current) void exit();
    }
  });
  post({ type: "ready" });
}

Reflect.set(globalThis, IN_POOL, true);
// The parent decides when to stop, also if a service manager signals all processes.
for (const signal of SIGNALS) process.on(signal, () => {});
process.on("uncaughtExceptionMonitor", (error) => {
  if (!current) return;
  // With a listener of the application, the process survives.
  if (process.listenerCount("uncaughtException") === 0) {
    const origin = currentJob.getStore()?.job ?? current.job;
    post({ type: "uncaught", error: failureOf(error).error, isFromEarlierJob: origin !== current.job });
  }
  current.logError(error);
});

// It starts first, because the import may hang. Without an environment, it does not preload `NODE_OPTIONS`.
const watchdog = new Worker(entryPath("watchdog"), { workerData: flags, execArgv: [], env: {} });
watchdog.on("message", () => current?.checkStopFlag());
try {
  const [app] = await Promise.all([importApp(), once(watchdog, "message")]);
  await app[INTERNALS].hooks.startProcess();
  if (settings.captureOutput) captureStandardStreams();
  serve(app[INTERNALS]);
} catch (error) {
  post({ type: "failed", error: inspect(error) });
}
