// The handle of a declared task: its timers and manual starts.
import { paginate, unwrap, type Client, type Schemas } from "./client.js";
import { ApiError } from "./errors.js";
import { rejectUnknown } from "./options.js";

const TASK = "/api/scheduled-tasks/by-name/{name}";
const TIMERS = `${TASK}/timers`;
const TIMER = `${TASK}/timers/{key}`;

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

/** Only `cancelled` guarantees that the timer never runs. */
export type CancelResult = { status: "cancelled" } | { status: "fired"; executionId: string } | { status: "unknown" };

/** Methods throw `TypeError` for invalid parameters, and `ApiError` with the code `not_found` before `app.sync()`. */
export class Task<Input extends object = object> {
  /** The name in the cluster: `APP.TASK`. */
  readonly name: string;

  constructor(
    private readonly app: { readonly client: Client },
    readonly definition: Schemas["TaskDefinition"],
    private readonly validate: (values: unknown) => Promise<unknown>,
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
    const { key, ...body } = await this.#encode(timer);
    const params = { path: { name: this.name, key }, header: headerOf(options) };
    const call = this.app.client.PUT(TIMER, { params, body });
    return { ...(await unwrap(call)), replaced: (await call).response.status === 200 };
  }

  /** Sets up to 10,000 timers in one request. */
  async setTimers(
    timers: readonly TimerRequest<Input>[],
    options: WriteOptions = {},
  ): Promise<{ created: number; replaced: number }> {
    const body = await Promise.all(timers.map((timer) => this.#encode(timer)));
    const params = { path: { name: this.name }, header: headerOf(options) };
    return unwrap(this.app.client.POST(`${TIMERS}/bulk`, { params, body }));
  }

  /** Cancels a timer, and reports whether that came too late. */
  async cancelTimer(key: string, options: WriteOptions = {}): Promise<CancelResult> {
    const params = { path: { name: this.name, key }, header: headerOf(options) };
    try {
      await unwrap(this.app.client.DELETE(TIMER, { params }));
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
    const call = this.app.client.GET(TIMER, { params: { path: { name: this.name, key } } });
    return (await call).error?.code === "no_such_timer" ? undefined : unwrap(call);
  }

  /** Yields the pending timers in time order. */
  timers(): AsyncGenerator<Schemas["Timer"]> {
    const path = { name: this.name };
    return paginate((cursor) => this.app.client.GET(TIMERS, { params: { path, query: { cursor } } }));
  }

  /** Starts an execution now, without waiting for it. Its status is `skipped` if the task's `overlap` forbids it. */
  async run(parameters: Input, options: WriteOptions = {}): Promise<Schemas["Execution"]> {
    const body = { parameters: await this.#checked(parameters) };
    const { id } = await unwrap(this.app.client.GET(TASK, { params: { path: { name: this.name } } }));
    const params = { path: { id }, header: headerOf(options) };
    return unwrap(this.app.client.POST("/api/scheduled-tasks/{id}/run", { params, body }));
  }

  async #encode({ key, delay, at, maxDelay, parameters, ...rest }: TimerSchedule & { parameters?: unknown }) {
    rejectUnknown(rest);
    if ((delay === undefined) === (at === undefined)) throw new TypeError("give exactly one of delay and at");
    if (at instanceof Date && Number.isNaN(at.getTime())) throw new TypeError("at is an invalid date");
    const time = at instanceof Date ? at.toISOString() : at;
    return { key, in: delay, at: time, max_delay: maxDelay, parameters: await this.#checked(parameters) };
  }

  /** Returns the input, not the parsed value: the worker parses it, and a transform must apply only once. */
  async #checked(parameters: unknown) {
    await this.validate(parameters);
    return parameters as Record<string, unknown> | undefined;
  }
}

function headerOf({ idempotencyKey, ...rest }: WriteOptions) {
  rejectUnknown(rest);
  return { "Idempotency-Key": idempotencyKey };
}
