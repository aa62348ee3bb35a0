// Tests without a server: `@escapement/sdk/testing`.
import { randomUUID } from "node:crypto";
import { format, isDeepStrictEqual } from "node:util";
import { INTERNALS, type App } from "./app.js";
import { connect, type Schemas } from "./client.js";
import { JobStopped, PermanentError, type StopReason } from "./errors.js";
import type { Callee } from "./fan-in.js";
import { durationMs } from "./options.js";
import { jsonBytes, refuseRun, refuseTimer, VALUES_BYTES_MAX, type RunBody, type TimerBody, type Values } from "./refusals.js";
import { pick } from "./schema.js";
import type { Task } from "./task.js";
import { readJobFile, type JobFile } from "./worker/files.js";
import { progressOf, type Context, type JobContext } from "./worker/job.js";
import type { Progress } from "./worker/messages.js";

/** Ends `runDue()` if jobs keep starting each other. */
const JOBS_PER_INSTANT_MAX = 100_000;
const PRIORITY_DEFAULT = 5;
const RESULT_BYTES_MAX = 16 * 1024;
/** For a fan-in, and a task without `overlap: allow`. */
const OPEN_JOBS_MAX = 1_000;
const TIMERS_PER_REQUEST_MAX = 10_000;
const IDEMPOTENCY_MS = 3_600_000;
const ROUTE = /^\/api\/(?:scheduled-tasks(?:\/by-name)?|(executions|runs))\/([^/]+)(?:\/(runs?|timers)(?:\/([^/]+))?)?$/;

type Named = { readonly name: string };

export type ContextFields = Partial<Omit<JobContext, "signal" | "throwIfStopped" | "log" | "progress" | "addReport" | "addArtifact">>;

export interface TestContext extends JobContext {
  /** The text of each call of `log`. */
  readonly logs: string[];
  readonly progressReports: Progress[];
  /** The content of each `addReport` by name. It is not parsed, so a failed case does not fail the job. */
  readonly reports: Map<string, Uint8Array>;
  /** The content of each `addArtifact` by name. */
  readonly artifacts: Map<string, Uint8Array>;
  /** Aborts `signal`. Default: `cancelled`. */
  stop(reason?: StopReason): void;
}

/** Creates a context that records what a handler reports. */
export function testContext(fields: ContextFields = {}): TestContext {
  const controller = new AbortController();
  const files: JobFile[] = [];
  const record = (file: JobFile) => {
    files.push(file);
    (file.kind === "junit" ? ctx.reports : ctx.artifacts).set(file.name, file.content);
  };
  const ctx: TestContext = {
    executionId: randomUUID(),
    taskName: "test",
    attempt: 1,
    fencingToken: 1,
    scheduledAt: new Date(),
    timerKey: null,
    retryItems: null,
    traceparent: `00-${randomUUID().replaceAll("-", "")}-0000000000000001-00`,
    headers: {},
    parameters: {},
    ...fields,
    signal: controller.signal,
    logs: [],
    progressReports: [],
    reports: new Map(),
    artifacts: new Map(),
    throwIfStopped: () => controller.signal.throwIfAborted(),
    log: (...values) => void ctx.logs.push(format(...values)),
    progress: (percent, message) => void ctx.progressReports.push(progressOf(percent, message)),
    addReport: (source, name) => record(readJobFile(files, "junit", source, name)),
    addArtifact: (source, name) => record(readJobFile(files, "artifact", source, name)),
    stop: (reason = "cancelled") => controller.abort(new JobStopped(reason)),
  };
  return ctx;
}

/** A job that was started by `run`, `runMany` or a timer. `parameters` and `result` are JSON. */
export interface TestJob {
  readonly id: string;
  readonly taskName: string;
  readonly parameters: Values;
  readonly ctx: TestContext;
  status: "queued" | "running" | "succeeded" | "failed" | "skipped" | "cancelled";
  result: unknown;
  /** The handler's exception. */
  error?: unknown;
  readonly key?: string;
  readonly delayedUntil?: Date;
  readonly priority?: number;
}

export interface TestTimer {
  readonly key: string;
  readonly taskName: string;
  readonly at: Date;
  readonly parameters: Values;
}

type PendingTimer = TestTimer & { executionId: string; firstSetAt: Date };

/**
 * Keeps an app's jobs and timers in memory until `close()`. It refuses and skips starts as a node does. Each job has one attempt.
 *
 * @example
 * const cluster = new TestCluster(app);
 * await placeOrder(7);
 * assert.deepEqual(cluster.timers(remind).map((timer) => timer.key), ["order-7"]);
 * await cluster.advance("30m");
 */
export class TestCluster {
  readonly #app: App;
  readonly #jobs = new Map<string, TestJob>();
  readonly #timers = new Map<string, PendingTimer>();
  readonly #lastWithKey = new Map<string, TestJob>();
  readonly #responses = new Map<string, { request: string; response: Promise<Response>; expiresAt: number }>();
  #now: number;

  constructor(app: App, { now = new Date() }: { now?: Date } = {}) {
    this.#app = app;
    this.#now = now.getTime();
    const connection = { addresses: [], token: "test", timeoutMs: 1_000, retryMs: 0 };
    const client = connect(connection, { fetch: (request) => this.#respondOnce(request) });
    app[INTERNALS].substitute = { client, timeoutMs: connection.timeoutMs };
  }

  /** The cluster's clock. Only `advance` moves it, and `Date` is not affected. */
  get now(): Date {
    return new Date(this.#now);
  }

  /** All jobs, or those of one task, in the order of their starts. */
  jobs(task?: Named): TestJob[] {
    return [...this.#jobs.values()].filter((job) => !task || job.taskName === task.name);
  }

  /** All pending timers, or those of one task, in time order. */
  timers(task?: Named): TestTimer[] {
    return this.#pending(task?.name).map(({ key, taskName, at, parameters }) => ({ key, taskName, at, parameters }));
  }

  /** Calls a handler as a worker would, with values that went through JSON, and returns its return value. */
  async call<Input extends object, Result>(
    task: Task<Input, Result>,
    parameters: Input,
    ctx: Context = testContext({ taskName: task.name, scheduledAt: this.now }),
  ): Promise<Result> {
    const values = await this.#declared(task.name).parameters.encode(parameters, false);
    return (await this.#invoke(task.name, ctx, throughJson(values ?? {}) as Values)) as Result;
  }

  /** Runs the queued jobs and due timers, and those that they start. Rejects with the first exception of a handler. */
  async runDue(): Promise<void> {
    for (let count = 0; count < JOBS_PER_INSTANT_MAX; ) {
      for (const timer of this.#pending()) {
        if (timer.at.getTime() > this.#now) break;
        this.#timers.delete(`${timer.taskName}/${timer.key}`);
        this.#jobs.set(timer.executionId, this.#newJob(timer.taskName, timer.parameters, timer));
      }
      const queued = this.jobs().filter((job) => job.status === "queued" && !this.#isDelayed(job));
      if (queued.length === 0) return;
      for (const job of queued.toSorted((a, b) => this.#boost(b) - this.#boost(a))) {
        // An earlier job may have run this one, by waiting for its result.
        if (job.status !== "queued") continue;
        if (!(await this.#run(job))) throw job.error;
      }
      // Each round reads all jobs, so rounds count for more.
      count += Math.max(queued.length, 100);
    }
    throw new Error("jobs keep starting each other without a delay");
  }

  /** Moves the clock by a duration such as `30m`, or by milliseconds, and calls `runDue()` whenever work is due. */
  async advance(duration: string | number): Promise<void> {
    const end = this.#now + durationMs("duration", duration);
    await this.runDue();
    while (this.#now < end) {
      const next = Math.min(this.#pending()[0]?.at.getTime() ?? end, end);
      const delayed = this.jobs().filter((job) => this.#isDelayed(job));
      this.#now = delayed.reduce((first, job) => Math.min(first, Number(job.delayedUntil)), next);
      await this.runDue();
    }
  }

  /** Connects the app to its real cluster again. */
  close(): void {
    this.#app[INTERNALS].substitute = undefined;
  }

  #declared(taskName: string) {
    const declared = this.#app[INTERNALS].tasks.get(taskName);
    if (!declared) throw new TypeError(`${taskName} is not a task of ${this.#app.name}`);
    return declared;
  }

  #pending(taskName?: string): PendingTimer[] {
    const timers = [...this.#timers.values()].filter((timer) => !taskName || timer.taskName === taskName);
    return timers.toSorted((a, b) => a.at.getTime() - b.at.getTime());
  }

  #isDelayed({ delayedUntil }: TestJob): boolean {
    return delayedUntil !== undefined && delayedUntil.getTime() > this.#now;
  }

  /** A job's priority relative to that of its task. */
  #boost({ taskName, priority }: TestJob): number {
    return priority === undefined ? 0 : priority - (this.#declared(taskName).definition.priority ?? PRIORITY_DEFAULT);
  }

  /** Starts all jobs or none. */
  #start(taskName: string, runs: RunBody[], isBulk: boolean): Response {
    const declared = Object.entries(this.#declared(taskName).parameters.declared ?? {});
    const valuesOf = ({ parameters }: TestJob) =>
      declared.map(([name, schema]) => (name in parameters ? parameters[name] : schema.default));
    const keyed = new Map<string, TestJob>();
    const started = [];
    for (const [index, run] of runs.entries()) {
      const refusal = refuseRun(this.#declared(taskName).parameters, run, isBulk ? `/runs/${index}` : "");
      if (refusal) return refusal;
      const { parameters, key, delay, priority, headers } = run;
      const delayedUntil = delay === undefined ? undefined : new Date(this.#now + durationMs("delay", delay));
      const fresh = { ...this.#newJob(taskName, parameters, undefined, headers), key, delayedUntil, priority };
      const slot = `${taskName}/${key}`;
      const last = key === undefined ? undefined : (keyed.get(slot) ?? this.#lastWithKey.get(slot));
      const job = last?.status === "queued" ? last : fresh;
      if (!isDeepStrictEqual(valuesOf(job), valuesOf(fresh))) return problem(409, "key_conflict", job.id);
      if (job === fresh && !this.#admit(job)) return problem(422, "limit_reached");
      if (key !== undefined) keyed.set(slot, job);
      started.push({ job, joined: job !== fresh });
    }

    for (const [slot, job] of keyed) this.#lastWithKey.set(slot, job);
    for (const { job } of started) this.#jobs.set(job.id, job);
    const [first] = started;
    if (first?.job.status === "skipped") return problem(409, "start_skipped", first.job.id);
    if (first && !isBulk) return Response.json({ ...executionOf(first.job), joined: first.joined });
    return Response.json({ ids: started.map(({ job }) => job.id), joined: started.map(({ joined }) => joined) });
  }

  /** Applies the task's `overlap`. Returns false if it has too many open jobs. */
  #admit(job: TestJob): boolean {
    const { definition, fanIn } = this.#declared(job.taskName);
    const { overlap = defaultOverlap(definition) } = definition;
    if (overlap === "allow" && !fanIn) return true;
    const open = this.jobs(definition).filter(({ status }) => status === "queued" || status === "running");
    if (open.length >= OPEN_JOBS_MAX) return false;
    if (this.#isDelayed(job) || (job.key !== undefined && open.some(({ key }) => key === job.key))) return true;

    const due = open.filter((other) => !this.#isDelayed(other));
    for (const other of overlap === "cancel_running" ? due : []) {
      other.ctx.stop();
      if (other.status === "queued") other.status = "cancelled";
    }
    const isFull = (overlap === "skip" && due.length > 0) || (overlap === "queue_one" && due.length > 1);
    if (isFull && job.key === undefined) job.status = "skipped";
    return true;
  }

  #newJob(taskName: string, parameters: Values = {}, timer?: PendingTimer, headers: JobContext["headers"] = {}): TestJob {
    const id = timer?.executionId ?? randomUUID();
    const scheduledAt = timer?.at ?? this.now;
    const ctx = testContext({ executionId: id, taskName, scheduledAt, timerKey: timer?.key ?? null, headers });
    return { id, taskName, parameters, ctx, status: "queued", result: null };
  }

  async #invoke(taskName: string, given: Context & Partial<JobContext>, explicit: Values): Promise<unknown> {
    const { parameters, handler, fanIn } = this.#declared(taskName);
    const values = { ...explicit };
    for (const [name, schema] of Object.entries(parameters.declared ?? {})) {
      if (!(name in values)) values[name] = schema.from === "/scheduled_at" ? given.scheduledAt : schema.default;
    }
    const ctx = Object.assign(given, { headers: given.headers ?? {}, parameters: throughJson(values) as Values });
    if (!fanIn) return handler?.(ctx);

    const results = await this.#callFor(fanIn.each, ctx.parameters.items as unknown[], ctx);
    return (await this.#callFor(fanIn.last, [results], ctx))[0];
  }

  /** Runs a job for each value, also after a failure. */
  async #callFor({ task, target, shared }: Callee, values: unknown[], run: JobContext): Promise<unknown[]> {
    const jobs = [];
    for (const value of values) {
      const job = this.#newJob(task.definition.name, { ...pick(run.parameters, shared), [target]: value }, undefined, run.headers);
      requireSize(`the values of ${job.taskName}`, job.parameters, VALUES_BYTES_MAX);
      this.#jobs.set(job.id, job);
      jobs.push(job);
      await this.#run(job);
    }
    const failed = jobs.find((job) => job.status !== "succeeded");
    if (failed) throw failed.error;
    return jobs.map((job) => job.result);
  }

  /** Returns false if the job failed. */
  async #run(job: TestJob): Promise<boolean> {
    job.status = "running";
    try {
      const result = throughJson(await this.#invoke(job.taskName, job.ctx, job.parameters));
      requireSize("the job's result", result, RESULT_BYTES_MAX);
      job.result = result;
      job.status = "succeeded";
    } catch (error) {
      job.error = error;
      job.status = job.ctx.signal.reason?.reason === "cancelled" ? "cancelled" : "failed";
    }
    return job.status !== "failed";
  }

  async #respondOnce(request: Request): Promise<Response> {
    const key = request.headers.get("idempotency-key");
    if (!key) return this.#respond(request);
    const text = `${request.method} ${request.url} ${await request.clone().text()}`;
    let first = this.#responses.get(key);
    if (!first || first.expiresAt < this.#now) {
      first = { request: text, response: this.#respond(request), expiresAt: this.#now + IDEMPOTENCY_MS };
      this.#responses.set(key, first);
    }
    if (first.request !== text) return problem(422, "idempotency_key_reused");
    const response = await first.response;
    // A skipped start is recorded, so its key stays in use.
    const isRecorded = response.ok || (await response.clone().text()).includes('"start_skipped"');
    if (!isRecorded) this.#responses.delete(key);
    return response.clone();
  }

  /** Serves the calls that `Task` makes. A task's id is its name. */
  async #respond(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const [, executions, name = "", operation, key] = ROUTE.exec(pathname) ?? [];
    const body = JSON.parse((await request.text()) || "{}");
    if (executions && request.method === "GET" && !operation) {
      const job = this.#jobs.get(name);
      // Code that waits for a result cannot also call `runDue()`.
      if (job?.status === "queued") await this.#run(job);
      if (!job) return problem(404, "not_found");
      return Response.json(executions === "runs" ? { steps: [{ name: "then", execution_id: job.id }] } : executionOf(job));
    }
    if (this.#app[INTERNALS].tasks.has(name)) {
      switch (`${request.method} ${operation ?? "task"}${key ? "/KEY" : ""}`) {
        case "GET task":
          return Response.json({ ...this.#declared(name).definition, id: name });
        case "POST run":
          return this.#start(name, [body], false);
        case "POST runs":
          return this.#start(name, body.runs, true);
        case "GET timers":
          return Response.json({ items: this.#pending(name).map(timerOf) });
        case "POST timers/KEY": {
          const refusal = this.#refuseTimers(name, body, true);
          if (refusal) return refusal;
          const replaced = body.filter((timer: TimerBody) => this.#setTimer(name, timer).isReplaced).length;
          return Response.json({ created: body.length - replaced, replaced });
        }
        case "PUT timers/KEY": {
          body.key = decodeURIComponent(key ?? "");
          const refusal = this.#refuseTimers(name, [body], false);
          if (refusal) return refusal;
          const { timer, isReplaced } = this.#setTimer(name, body);
          return Response.json(timerOf(timer), { status: isReplaced ? 200 : 201 });
        }
        case "GET timers/KEY": {
          const timer = this.#timers.get(`${name}/${decodeURIComponent(key ?? "")}`);
          return timer ? Response.json(timerOf(timer)) : problem(404, "no_such_timer");
        }
        case "DELETE timers/KEY":
          return this.#cancelTimer(name, decodeURIComponent(key ?? ""));
      }
    }
    throw new Error(`TestCluster does not serve ${request.method} ${pathname}`);
  }

  #refuseTimers(taskName: string, timers: TimerBody[], isBulk: boolean): Response | undefined {
    const { definition, parameters } = this.#declared(taskName);
    if (definition.trigger.type !== "timer") return problem(409, "wrong_trigger");
    if (timers.length > TIMERS_PER_REQUEST_MAX) return problem(422, "invalid");
    return timers.map((timer, index) => refuseTimer(parameters, timer, isBulk ? `/${index}` : "")).find(Boolean);
  }

  #setTimer(taskName: string, { key, in: delay, at, max_delay, parameters = {} }: TimerBody) {
    const previous = this.#timers.get(`${taskName}/${key}`);
    const firstSetAt = previous?.firstSetAt ?? this.now;
    const requested = at === undefined ? this.#now + durationMs("delay", delay ?? "") : Date.parse(at);
    const latest = max_delay === undefined ? Infinity : firstSetAt.getTime() + durationMs("maxDelay", max_delay);
    const due = new Date(Math.max(this.#now, Math.min(requested, latest)));
    const timer = { key, taskName, at: due, parameters, firstSetAt, executionId: randomUUID() };
    this.#timers.set(`${taskName}/${key}`, timer);
    return { timer, isReplaced: previous !== undefined };
  }

  #cancelTimer(taskName: string, key: string): Response {
    if (this.#timers.delete(`${taskName}/${key}`)) return new Response(null, { status: 204 });
    const fired = this.jobs({ name: taskName }).findLast((job) => job.ctx.timerKey === key);
    return fired ? problem(409, "timer_fired", fired.id) : problem(404, "no_such_timer");
  }
}

function throughJson(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value) ?? "null");
}

function requireSize(subject: string, value: unknown, bytesMax: number): void {
  if (jsonBytes(value) > bytesMax) throw new PermanentError(`${subject} must have at most ${bytesMax} bytes of JSON`);
}

function defaultOverlap({ trigger, misfire }: Schemas["TaskDefinition"]): Schemas["Overlap"] {
  const parts = trigger?.type === "schedules" ? trigger.schedules : [trigger];
  const hasOnlySchedules = parts.every((part) => ["cron", "rrule", "interval", "once"].includes(String(part?.type)));
  return hasOnlySchedules && misfire?.policy !== "run_all" ? "skip" : "queue_all";
}

function problem(status: number, code: string, execution_id?: string): Response {
  return Response.json({ status, code, execution_id }, { status });
}

function timerOf({ key, taskName, at, parameters, executionId, firstSetAt }: PendingTimer): Schemas["Timer"] {
  const times = { at: at.toISOString(), first_set_at: firstSetAt.toISOString() };
  return { key, task_id: taskName, parameters, execution_id: executionId, set_by: "test", ...times };
}

function executionOf(job: TestJob): Partial<Schemas["Execution"]> {
  const { id, taskName, parameters, ctx, status, result, error, key, priority } = job;
  const start = { parameters, key, priority, delayed_until: job.delayedUntil?.toISOString() };
  const task = { task_id: taskName, task_name: taskName, scheduled_at: ctx.scheduledAt.toISOString() };
  const reason = status === "skipped" ? "an earlier execution of the task had not ended" : null;
  return { id, ...task, ...start, status, reason, result, error: status === "failed" ? String(error) : null, attempts: [] };
}
