// The client of endurance.py: node endurance.mjs load|verify OPTIONS_AS_JSON
//
// `load` starts single jobs, runs them in an SDK worker, and prints the number done every second. Its ledger has only what
// the responses to its starts and its own handlers said. `verify` compares every execution of a node with that ledger.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { App } from "@escapement/sdk";
import { z } from "zod";

const CONCURRENCY = 256;
/** The producers wait beyond this, so that the rate is that of whole jobs. */
const BACKLOG_MAX = 5_000;
const SCHEDULES = 10;
/** Jobs without a worker, so that the state has open executions to lose. */
const PARKED_JOBS = 500;
const TIMEOUT_MS = 120_000;
const ID_BYTES = 16;
const TASKS = "/api/scheduled-tasks/";

const { address, ledger, jobs, seconds, parameterBytes, hasWorker, hasOtherWork } = JSON.parse(process.argv[3]);
const { hostname, port } = new URL(address);
const agent = new Agent({ keepAlive: true });
const authorization = `Bearer ${process.env.ESCAPEMENT_TOKEN}`;

// The SDK's `run` sends the same request, but its `fetch` would take most of the processors from the node.
function send(path, body, key) {
  const headers = { authorization, ...(body && { "content-type": "application/json", "idempotency-key": key }) };
  return new Promise((resolve, reject) => {
    const outgoing = request({ hostname, port, path, agent, headers, method: body ? "POST" : "GET" }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk) => (text += chunk));
      response.on("end", () => resolve({ status: response.statusCode, text })).on("error", reject);
    });
    outgoing.on("error", reject).end(body && JSON.stringify(body));
  });
}

async function call(path, body, key = randomUUID()) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    const { status, text } = await send(path, body, key).catch((error) => ({ status: 503, text: String(error) }));
    if (status < 300) return JSON.parse(text);
    assert([408, 503, 504].includes(status) && performance.now() < deadline, `${path}: ${status} ${text}`);
    await sleep(100);
  }
}

async function until(what, condition) {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!(await condition())) {
    assert(performance.now() < deadline, `timed out waiting for ${what}`);
    await sleep(50);
  }
}

const idOfTask = async (name) => (await call(`${TASKS}?name=bench.${name}`)).items[0].id;
const digitsOf = (id) => id.replaceAll("-", "");
const idAt = (ids, number) => ids.toString("hex", number * ID_BYTES, (number + 1) * ID_BYTES);

/** Declares schedules and a workflow. Returns a function that runs them until a signal, and returns their ledger. */
function declareOtherWork(app) {
  const statuses = {};
  const schedules = Array.from({ length: SCHEDULES }, (_, number) => ({ name: `tick-${number}`, times: [] }));
  for (const { name, times } of schedules) {
    app.task(name, { every: "1s", overlap: "allow" }, (context) => {
      times.push(Number(new Date(context.scheduledAt)));
      statuses[context.executionId] = "succeeded";
    });
  }

  return async (signal) => {
    const manual = { trigger: { type: "manual" }, overlap: "allow" };
    const action = { type: "builtin", operation: "noop" };
    const steps = { build: { action }, test: { needs: ["build"], matrix: { part: [1, 2, 3] }, action }, ship: { needs: ["test"], action } };
    const workflow = await call(TASKS, { name: "workflow", ...manual, steps });
    const began = Date.now();
    while (!signal.aborted) {
      statuses[(await call(`${TASKS}${workflow.id}/run`, {})).id] = "succeeded";
      await sleep(1000);
    }

    const ended = Date.now();
    await until("the schedules", () => schedules.every(({ times }) => times.at(-1) >= ended));
    for (const { name } of schedules) await call(`${TASKS}${await idOfTask(name)}/pause`, {});
    await untilDrained();
    for (const { name, times } of schedules) {
      times.sort((one, other) => one - other);
      const isComplete = times[0] <= began + 1000 && times.every((time, place) => time === times[0] + place * 1000);
      assert(isComplete, `${name} did not run once for every second`);
    }

    const parked = await call(TASKS, { name: "parked", ...manual, action: { type: "queue", queue: "parked" } });
    let last;
    for (let count = 0; count < PARKED_JOBS; count++) {
      last = { path: `${TASKS}${parked.id}/run`, key: randomUUID() };
      last.id = (await call(last.path, {}, last.key)).id;
      statuses[last.id] = "queued";
    }
    return { statuses, last };
  };
}

function untilDrained() {
  return until("the last results", async () => {
    const { counts } = await call("/api/executions/status");
    return !counts.queued && !counts.running;
  });
}

async function load() {
  const accepted = Buffer.alloc(jobs * ID_BYTES);
  const handled = Buffer.alloc(jobs * ID_BYTES);
  let started = 0;
  let done = 0;

  const app = new App("bench", { address });
  const parameters = z.object({ number: z.int(), ...(parameterBytes && { data: z.string() }) });
  app.task("job", { parameters }, (context, { number }) => {
    handled.write(digitsOf(context.executionId), number * ID_BYTES, "hex");
    done += 1;
  });
  const runOtherWork = hasOtherWork ? declareOtherWork(app) : undefined;
  await app.sync();
  const path = `${TASKS}${await idOfTask("job")}/run`;

  if (hasWorker) void app.work({ concurrency: CONCURRENCY });
  const producing = new AbortController();
  const otherWork = runOtherWork?.(producing.signal);
  const progress = setInterval(() => console.log(hasWorker ? done : started), 1000);
  const deadline = performance.now() + (seconds ?? Infinity) * 1000;
  const produce = async () => {
    while (started < jobs && performance.now() < deadline) {
      const number = started++;
      // Random data, because compression would hide a stored copy of anything else.
      const data = parameterBytes ? randomBytes(parameterBytes).toString("base64").slice(0, parameterBytes) : undefined;
      const { id } = await call(path, { parameters: { number, data } });
      accepted.write(digitsOf(id), number * ID_BYTES, "hex");
      if (hasWorker) await until("the worker", () => started - done <= BACKLOG_MAX);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, produce));
  clearInterval(progress);
  producing.abort();
  if (!hasWorker) return;

  const others = await (otherWork ?? untilDrained());
  assert.equal(done, started, "the handler must run once for each job");
  assert(handled.equals(accepted), "the handler ran other executions than were accepted");
  if (ledger) {
    writeFileSync(`${ledger}.ids`, accepted.subarray(0, started * ID_BYTES));
    writeFileSync(`${ledger}.json`, JSON.stringify(others));
  }
}

async function verify() {
  const ids = readFileSync(`${ledger}.ids`);
  const { statuses, last } = JSON.parse(readFileSync(`${ledger}.json`, "utf8"));
  const seen = new Uint8Array(ids.length / ID_BYTES);
  assert.equal((await call(last.path, {}, last.key)).id, last.id, "a repeated start must return its first execution");

  // A local read comes from this node's own copy.
  const first = "/api/executions/?limit=1000&consistency=local";
  for (let path = first; path; ) {
    const page = await call(path);
    for (const execution of page.items) {
      const { id, status, attempt } = execution;
      const number = execution.parameters?.number;
      const matches =
        number === undefined
          ? statuses[id] === status && delete statuses[id]
          : idAt(ids, number) === digitsOf(id) && status === "succeeded" && attempt === 1 && seen[number]++ === 0;
      if (!matches) assert.fail(`this execution differs from the ledger: ${JSON.stringify(execution)}`);
    }
    path = page.next_cursor && `${first}&cursor=${encodeURIComponent(page.next_cursor)}`;
  }

  assert(!seen.includes(0), `the node lacks job ${seen.indexOf(0)}`);
  assert.deepEqual(statuses, {}, "the node lacks executions of the other work");
}

await { load, verify }[process.argv[2]]();
process.exit(0);
