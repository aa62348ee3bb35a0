// The module that the processes of a pool import. Its URL's query has the app's name, and a file for the hooks to write to.
import { spawn } from "node:child_process";
import { appendFileSync } from "node:fs";
import { App } from "@escapement/sdk";

const query = new URL(import.meta.url).searchParams;
const record = (line: string) => appendFileSync(query.get("journal") ?? "", `${line}\n`);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const leaked: Buffer[] = [];

export const app = new App(query.get("app") ?? "");
app.onProcessStart(() => record(`start ${process.pid}`));
app.onProcessStop(() => record(`stop ${process.pid}`));

export const pid = app.task("pid", {}, (ctx) => {
  ctx.log("in a child");
  ctx.addArtifact(Buffer.from("content"), "file.txt");
  return process.pid;
});

export const leak = app.task("leak", {}, () => leaked.push(Buffer.alloc(200 << 20, 1)) && process.pid);
export const crash = app.task("crash", {}, () => process.kill(process.pid, "SIGKILL"));

export const hang = app.task("hang", { timeout: "4s", retry: { max_attempts: 2, initial_delay: "100ms" } }, () => {
  record(`hang ${process.pid}\nhang ${spawn("sleep", ["300"]).pid}`);
  block(300_000);
});

export const poll = app.task("poll", {}, (ctx) => {
  record(`poll ${process.pid}`);
  for (;;) {
    block(50);
    ctx.throwIfStopped();
  }
});

let release: (() => void) | undefined;

export const forget = app.task("forget", {}, () => {
  void new Promise<void>((resolve) => (release = resolve)).then(() => Promise.reject(new Error("not awaited")));
});
export const bystander = app.task("bystander", {}, (ctx) => (release ? new Promise(release) : ctx.attempt));
export const uncaught = app.task("uncaught", {}, () => new Promise(() => void Promise.reject(new RangeError("its own"))));
