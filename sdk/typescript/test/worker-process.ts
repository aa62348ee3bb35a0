// A worker for tests that block, signal or crash its process. Arguments: APP LEASE_MS [DATABASE].
import { once } from "node:events";
import { App } from "@escapement/sdk";
import { credit } from "../examples/exactly-once.js";

const [name = "", leaseMs, database] = process.argv.slice(2);
const app = new App(name);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

app.task("block", {}, (ctx) => {
  console.log("blocking");
  // The cluster takes up to a second to notice an expired lease.
  block(Number(leaseMs) + 2_000);
  ctx.progress(50, "outlasted the lease");
  for (;;) {
    block(50);
    ctx.throwIfStopped();
  }
});

app.task("graceful", {}, async (ctx) => {
  const terminated = once(process, "SIGTERM");
  ctx.progress(1);
  await terminated;
  process.stdout.write("no newline");
  ctx.throwIfStopped();
});

app.task("credit", {}, async (ctx) => {
  const { default: sqlite } = await import("node-sqlite3-wasm");
  credit(new sqlite.Database(database), ctx, "ada", 100);
  process.kill(process.pid, "SIGKILL");
});

await app.work({ leaseMs: Number(leaseMs), pollMs: 1_000 });
