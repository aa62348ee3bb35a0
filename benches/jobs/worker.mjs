// Enqueues and runs empty jobs in one process: node worker.mjs escapement|bullmq|graphile ADDRESS COUNT
// Prints a line when the first job starts and one when the last does, and then the delays of single jobs in ms.
import { setTimeout as sleep } from "node:timers/promises";

const [system, address] = process.argv.slice(2);
const count = Number(process.argv[4]);
const CONCURRENCY = 256;
const BATCH = 1000;
const SINGLE_JOBS = 200;

let onStart = () => {};
const handler = async () => onStart();
const batchOf = (job) => Array.from({ length: BATCH }, () => job);

const systems = {
  async escapement() {
    const { App } = await import("@escapement/sdk");
    const app = new App("bench", { address });
    const task = app.task("job", {}, handler);
    await app.sync();
    return { add: () => task.run(), addBatch: () => task.runMany(batchOf({})), work: () => app.work({ concurrency: CONCURRENCY }) };
  },
  async bullmq() {
    const { Queue, Worker } = await import("bullmq");
    const connection = { host: "127.0.0.1", port: Number(address), maxRetriesPerRequest: null };
    const queue = new Queue("bench", { connection });
    return {
      add: () => queue.add("job", {}),
      addBatch: () => queue.addBulk(batchOf({ name: "job", data: {} })),
      work: () => new Worker("bench", handler, { connection, concurrency: CONCURRENCY }),
    };
  },
  async graphile() {
    const { Logger, makeWorkerUtils, run } = await import("graphile-worker");
    const options = { connectionString: address, logger: new Logger(() => () => {}) };
    const queue = await makeWorkerUtils(options);
    await queue.migrate();
    // Its batching options. It is slower with more concurrency.
    const preset = { worker: { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 } };
    return {
      add: () => queue.addJob("job", {}),
      addBatch: () => queue.addJobs(batchOf({ identifier: "job", payload: {} })),
      work: () => run({ ...options, concurrency: 24, preset, taskList: { job: handler } }),
    };
  },
};

const queue = await systems[system]();
for (let added = 0; added < count; added += BATCH) await queue.addBatch();
await new Promise((resolve) => {
  let started = 0;
  onStart = () => {
    started += 1;
    if (started === 1 || started === count) console.log(started);
    if (started === count) resolve();
  };
  void queue.work();
});

await sleep(2000);
const delays = [];
while (delays.length < SINGLE_JOBS) {
  const addedAt = performance.now();
  const started = new Promise((resolve) => (onStart = () => resolve(delays.push(performance.now() - addedAt))));
  await Promise.all([started, queue.add()]);
  await sleep(20);
}
console.log(JSON.stringify(delays));
process.exit(0);
