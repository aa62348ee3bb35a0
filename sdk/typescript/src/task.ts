// The handle of a declared task: its timers and manual starts.
import { paginate, unwrap, type Schemas } from "./client.js";
import { ApiError } from "./errors.js";
import type { Hooks } from "./hooks.js";
import { rejectUnknown } from "./options.js";
import type { TaskParameters } from "./parameters.js";
import { resultOfLastStep, waitForResult, type Cluster, type HasResult, type Json } from "./result.js";

const TASK = "/api/scheduled-tasks/by-name/{name}";
const TIMERS = `${TASK}/timers`;
const TIMER = `${TASK}/timers/{key}`;
const RUNS_PER_REQUEST_MAX = 1_000;
/** Leaves room below the 256 KiB of a command for the run that crosses this limit. */
const RUNS_BYTES_MAX = 160 * 1024;
const FINAL_CODES = ["limit_reached", "quota_reached", "idempotency_key_reused"];

type RunBody = Schemas["RunRequest"] & { parameters: Record<string, unknown> | undefined };

/** Resolves to the new execution. `result()` is on the promise, because an execution has a field of that name. */
export type Run<Result> = Promise<Schemas["Execution"]> & HasResult<Result>;

export interface StartedJob<Result> extends HasResult<Result> {
  /** The id of the execution. */
  readonly id: string;
  /** For a job with a key: whether it was already waiting, so that none was added. */
  readonly joined?: boolean;
}

/** `parameters` may be omitted if all of them have defaults. */
type WithParameters<Input> = Record<never, never> extends Input ? { parameters?: Input } : { parameters: Input };

type TimerSchedule = {
  /** Identifies the timer within its task: 1 to 255 bytes, and not `.`, `..` or `bulk`. */
  key: string;
  /** Repeated calls postpone the timer by at most this long after the first. */
  maxDelay?: string;
} & ({ delay: string; at?: never } | { at: Date | string; delay?: never });

/** A timer that fires after a `delay` such as `30m`, or `at` a time. */
export type TimerRequest<Input> = TimerSchedule & WithParameters<Input>;

export interface WriteOptions {
  /** Makes it safe to repeat the call. The SDK's own retries are safe without it. */
  idempotencyKey?: string;
}

export interface JobOptions {
  /** While a job waits with this key, a start returns that job, or fails with `key_conflict` if its values differ. */
  key?: string;
  /** How long the job waits before it is queued, such as `30s`. */
  delay?: string;
  /** From 0 (lowest) to 9, in place of the task's priority. */
  priority?: number;
  /** Text for `ctx.headers`, up to 4 KiB in all. These take precedence over the headers of middleware. */
  headers?: Record<string, string>;
}

export interface RunOptions extends JobOptions, WriteOptions {
  /** Why the job runs despite enforced calendars. Only for administrators. */
  overrideCalendar?: string;
}

/** Each option of a job is one value for all, or a function of its parameters. */
export type RunManyOptions<Input> = WriteOptions & {
  [Name in keyof JobOptions]: JobOptions[Name] | ((parameters: Input, index: number) => JobOptions[Name]);
};

/** Only `cancelled` guarantees that the timer never runs. */
export type CancelResult = { status: "cancelled" } | { status: "fired"; executionId: string } | { status: "unknown" };

/** Methods throw `TypeError` for invalid parameters, and `ApiError` with the code `not_found` before `app.sync()`. */
export class Task<
  Input extends object = object,
  // `Result` is invariant, so with `unknown` a declared task would not be a `Task<Input>`.
  Result = any,
> {
  /** The name in the cluster: `APP.TASK`. */
  readonly name: string;
  /** Saves a request per start. It belongs to one cluster, since a test can replace that. */
  #cached: { cluster: Cluster; id: string } | undefined;

  constructor(
    private readonly cluster: () => Cluster,
    readonly definition: Schemas["TaskDefinition"],
    private readonly parameters: TaskParameters,
    private readonly hooks: Hooks,
  ) {
    this.name = definition.name;
  }

  /**
   * Sets a timer, or replaces the pending one with its key.
   *
   * @example await remind.setTimer({ key: "order-7", delay: "30m", parameters: { order: 7 } });
   */
  async setTimer(
    timer: TimerRequest<Input>,
    options: WriteOptions = {},
  ): Promise<Schemas["Timer"] & { replaced: boolean }> {
    const { key, ...body } = await this.#encode(timer, options);
    const params = { path: { name: this.name, key }, header: headerOf(options) };
    const call = this.cluster().client.PUT(TIMER, { params, body });
    return { ...(await unwrap(call)), replaced: (await call).response.status === 200 };
  }

  /** Sets up to 10,000 timers in one request. */
  async setTimers(
    timers: readonly TimerRequest<Input>[],
    options: WriteOptions = {},
  ): Promise<{ created: number; replaced: number }> {
    const body = await Promise.all(timers.map((timer) => this.#encode(timer, options)));
    const params = { path: { name: this.name }, header: headerOf(options) };
    return unwrap(this.cluster().client.POST(`${TIMERS}/bulk`, { params, body }));
  }

  /** Cancels a timer, and reports whether that came too late. */
  async cancelTimer(key: string, options: WriteOptions = {}): Promise<CancelResult> {
    const params = { path: { name: this.name, key }, header: headerOf(options) };
    try {
      await unwrap(this.cluster().client.DELETE(TIMER, { params }));
      return { status: "cancelled" };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const executionId = error.problem.execution_id;
      if (error.code === "timer_fired" && executionId) return { status: "fired", executionId };
      if (error.code === "no_such_timer") return { status: "unknown" };
      throw error;
    }
  }

  /** Returns a timer, or `undefined` unless it is pending. */
  async getTimer(key: string): Promise<Schemas["Timer"] | undefined> {
    const call = this.cluster().client.GET(TIMER, { params: { path: { name: this.name, key } } });
    return (await call).error?.code === "no_such_timer" ? undefined : unwrap(call);
  }

  /** Yields the pending timers in time order. */
  timers(): AsyncGenerator<Schemas["Timer"]> {
    const path = { name: this.name };
    return paginate((cursor) => this.cluster().client.GET(TIMERS, { params: { path, query: { cursor } } }));
  }

  /**
   * Starts an execution now. Rejects with the code `start_skipped` if the task's `overlap` forbids it.
   *
   * @example const { id } = await add.run({ a: 1, b: 2 }); // does not wait for the job
   * @example const sum = await add.run({ a: 1, b: 2 }).result({ timeout: "30s" });
   * @example const { joined } = await refresh.run({ shelf: 7 }, { key: "shelf-7", delay: "30s" });
   */
  run(parameters: Input, options: RunOptions = {}): Run<Result> {
    const started = this.#start(parameters, options);
    const result: Run<Result>["result"] = async (waiting) => this.#job((await started).id).result(waiting);
    return Object.assign(started, { result });
  }

  async #start(values: Input, options: RunOptions): Promise<Schemas["Execution"]> {
    const { key, delay, priority, headers, overrideCalendar, ...write } = options;
    const { parameters } = await this.#runBody(values, write);
    const body = { parameters, key, delay, priority, headers, override_calendar: overrideCalendar };
    return this.#enqueue([body], () => this.#runOne(body, write));
  }

  /** Calls `send` inside the middleware, after adding its headers to the bodies. */
  #enqueue<Started>(bodies: RunBody[], send: () => Promise<Started>): Promise<Started> {
    const request = { taskName: this.name, parameters: bodies.map((body) => ({ ...body.parameters })), headers: {} };
    return this.hooks.aroundEnqueue(request, async () => {
      for (const body of bodies) {
        const headers = { ...request.headers, ...body.headers };
        const invalid = Object.entries(headers).find(([, value]) => typeof value !== "string");
        if (invalid) throw new TypeError(`${this.name}: the header ${invalid[0]} must be a string`);
        body.headers = Object.keys(headers).length > 0 ? headers : undefined;
      }
      return send();
    });
  }

  /**
   * Starts one execution for each element, in order. All are validated first, and then sent in atomic requests of up
   * to 1,000. After an error, earlier requests have taken effect: repeat the call with the same `idempotencyKey`.
   *
   * @throws TypeError unless the task's `overlap` is `allow`.
   */
  async runMany(parameters: readonly Input[], options: RunManyOptions<Input> = {}): Promise<StartedJob<Result>[]> {
    if (this.definition.overlap !== "allow") throw new TypeError(`${this.name}: runMany needs overlap: "allow"`);
    const { key, delay, priority, headers, ...write } = options;
    const prefix = headerOf(write)["Idempotency-Key"];
    const bodies: RunBody[] = [];
    for (const [index, values] of parameters.entries()) {
      bodies.push({
        parameters: (await this.#runBody(values, write)).parameters,
        key: typeof key === "function" ? key(values, index) : key,
        delay: typeof delay === "function" ? delay(values, index) : delay,
        priority: typeof priority === "function" ? priority(values, index) : priority,
        headers: typeof headers === "function" ? headers(values, index) : headers,
      });
    }
    return this.#enqueue(bodies, () => this.#runAll(bodies, prefix));
  }

  async #runAll(bodies: RunBody[], prefix: string | undefined): Promise<StartedJob<Result>[]> {
    const jobs: StartedJob<Result>[] = [];
    // The first request uses the caller's key, as `run` does.
    const nextKey = () => ({ idempotencyKey: prefix && jobs.length > 0 ? `${prefix}:${jobs.length}` : prefix });
    while (jobs.length < bodies.length) {
      const runs = chunkAt(bodies, jobs.length);
      // One job with a key is the same request as in `run`, so that either finds the job of the other.
      const started = prefix && runs.length === 1 ? undefined : await this.#runBulk(runs, nextKey());
      started?.ids.forEach((id, index) => jobs.push(this.#job(id, started.joined?.[index])));
      for (const body of started ? [] : runs) {
        const execution = await this.#runOne(body, nextKey());
        jobs.push(this.#job(execution.id, execution.joined ?? false));
      }
    }
    return jobs;
  }

  #job(id: string, joined = false): StartedJob<Result> {
    const result: StartedJob<Result>["result"] = async (options) => {
      const own = await waitForResult<Json<Result>>(this.cluster(), id, options);
      return this.definition.action.type === "workflow" ? resultOfLastStep(this.cluster(), id) : own;
    };
    return { id, joined, result };
  }

  async #runBody(parameters: unknown, options: WriteOptions): Promise<Pick<RunBody, "parameters">> {
    return { parameters: await this.parameters.encode(parameters, options.idempotencyKey !== undefined) };
  }

  #runOne(body: RunBody, options: WriteOptions): Promise<Schemas["Execution"]> {
    const header = headerOf(options);
    const { client, post } = this.cluster();
    const key = header["Idempotency-Key"];
    // `fetch` sends a body through a stream, which is slow. A caller's key must always come with the same body.
    const isEmpty = key === undefined && ["{}", '{"parameters":{}}'].includes(JSON.stringify(body));
    return this.#withId(async (id) => {
      const direct = post?.(`/api/scheduled-tasks/${id}/run`, key, isEmpty ? undefined : body);
      if (direct) return (await direct) as Schemas["Execution"];
      return unwrap(client.POST("/api/scheduled-tasks/{id}/run", { params: { path: { id }, header }, body }));
    });
  }

  /** Returns `undefined` if the cluster has no bulk start. */
  async #runBulk(runs: RunBody[], options: WriteOptions): Promise<Schemas["StartedExecutions"] | undefined> {
    if (this.definition.action.type === "workflow") return undefined;
    const header = headerOf(options);
    try {
      return await this.#withId((id) => {
        const request = { params: { path: { id }, header }, body: { runs } };
        return unwrap(this.cluster().client.POST("/api/scheduled-tasks/{id}/runs", request));
      });
    } catch (error) {
      if (error instanceof ApiError && isBulkUnsupported(error)) return undefined;
      throw error;
    }
  }

  async #withId<Data>(call: (id: string) => Promise<Data>): Promise<Data> {
    const cluster = this.cluster();
    if (this.#cached?.cluster === cluster) {
      try {
        return await call(this.#cached.id);
      } catch (error) {
        // The task may have been deleted and created again, with another id.
        if (!(error instanceof ApiError && error.status === 404)) throw error;
      }
    }
    const { id } = await unwrap(cluster.client.GET(TASK, { params: { path: { name: this.name } } }));
    this.#cached = { cluster, id };
    return call(id);
  }

  async #encode(timer: TimerSchedule & { parameters?: unknown }, options: WriteOptions) {
    const { key, delay, at, maxDelay, parameters, ...rest } = timer;
    rejectUnknown(rest);
    if ((delay === undefined) === (at === undefined)) throw new TypeError("give exactly one of delay and at");
    if (at instanceof Date && Number.isNaN(at.getTime())) throw new TypeError("at is an invalid date");
    const time = at instanceof Date ? at.toISOString() : at;
    return { key, in: delay, at: time, max_delay: maxDelay, ...(await this.#runBody(parameters, options)) };
  }
}

/** Single starts may work with a limited API key or a very large task. */
function isBulkUnsupported({ status, code = "", problem }: ApiError): boolean {
  if (status !== 422) return status === 403;
  return !FINAL_CODES.includes(code) && !problem.errors?.some(({ pointer }) => pointer.startsWith("/runs"));
}

function chunkAt(bodies: RunBody[], first: number): RunBody[] {
  const chunk = [];
  let bytes = 0;
  for (const body of bodies.slice(first, first + RUNS_PER_REQUEST_MAX)) {
    chunk.push(body);
    bytes += Buffer.byteLength(JSON.stringify(body));
    if (bytes > RUNS_BYTES_MAX) break;
  }
  return chunk;
}

function headerOf({ idempotencyKey, ...rest }: WriteOptions) {
  rejectUnknown(rest);
  return { "Idempotency-Key": idempotencyKey };
}
