// Times the main calls of the TypeScript SDK: node sdk_calls.mjs COUNT REPEATS. COUNT is the size of each batch.
import { once } from "node:events";
import { writeSync } from "node:fs";
import { App, createClient, paginate } from "@escapement/sdk";

const [count, repeats] = process.argv.slice(2).map(Number);

// The size is that of the input, if it is given, and otherwise that of the result.
async function timed(name, call, given) {
  const started = performance.now();
  const result = await call();
  const ms = performance.now() - started;
  // A worker captures `process.stdout`.
  writeSync(1, `${JSON.stringify([name, ms, JSON.stringify(given ?? result ?? null).length])}\n`);
  return result;
}

async function timeCalls(name) {
  const app = new App(name);
  const jobs = Array.from({ length: count }, () => ({}));
  const stop = new AbortController();
  let handled = 0;
  const handle = async () => {
    handled += 1;
    if (handled > count) stop.abort();
    return handled;
  };

  const names = Array.from({ length: Math.floor(count / 10) + 1 }, (_, number) => `${name}-${number}`);
  const [job] = names.map((task) => app.task(task, {}, handle));
  await timed("sync, new tasks", () => app.sync(), names);
  await timed("sync, no change", () => app.sync(), names);

  const started = job.run({});
  await timed("run", () => started);
  await timed("runMany", () => job.runMany(jobs), jobs);

  // A stopping worker waits for its last poll, which is not timed.
  const worker = app.work({ concurrency: 64, pollMs: 1000, signal: stop.signal });
  await timed("work", () => Promise.race([once(stop.signal, "abort"), worker]), jobs);
  await worker;
  await timed("result", () => started.result());

  const timers = jobs.map((_, order) => ({ key: `order-${order}`, delay: "9h" }));
  await timed("setTimer", () => job.setTimer({ key: "one", delay: "9h" }));
  await timed("getTimer", () => job.getTimer("one"));
  await timed("cancelTimer", () => job.cancelTimer("one"));
  await timed("setTimers", () => job.setTimers(timers), jobs);
  await timed("timers", () => Array.fromAsync(job.timers()));

  const client = createClient();
  const page = (cursor) => client.GET("/api/scheduled-tasks", { params: { query: { label: "team=qa", cursor } } });
  await timed("paginate tasks", () => Array.fromAsync(paginate(page)));
}

for (let repetition = 0; repetition < repeats; repetition += 1) await timeCalls(`typescript-${repetition}`);
