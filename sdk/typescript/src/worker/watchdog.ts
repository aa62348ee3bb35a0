// A thread in each process of the pool. It reads the parent's control pipe, also while a job blocks the event loop.
import { Socket } from "node:net";
import { parentPort, workerData } from "node:worker_threads";
import type { StopReason } from "../errors.js";
import { CONTROL_FD } from "./messages.js";
import { JobFlag } from "./shared.js";

const control = new Socket({ fd: CONTROL_FD, writable: false });
let line = "";

control.on("data", (chunk) => {
  line += String(chunk);
  if (!line.endsWith("\n")) return;
  new JobFlag(workerData as Int32Array, 0).stop(line.trim() as StopReason);
  parentPort?.postMessage("stop");
});

// The pipe closes when the parent dies, in whatever way. The job's lease is then no longer renewed.
control.on("error", () => {});
control.on("close", () => process.kill(process.platform === "win32" ? process.pid : -process.pid, "SIGKILL"));
parentPort?.postMessage("ready");
