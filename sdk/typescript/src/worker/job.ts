// Runs one handler on the application's thread, or in a process of the pool.
import { format, inspect } from "node:util";
import type { Client, Schemas } from "../client.js";
import { JobFailure, JobStopped, PermanentError } from "../errors.js";
import type { Callee } from "../fan-in.js";
import { isRetried, type ErrorMatcher } from "../hooks.js";
import type { TaskParameters } from "../parameters.js";
import { pick } from "../schema.js";
import { currentJob } from "./capture.js";
import { currentFields, fieldsOf } from "./fields.js";
import { readJobFile, type FileSource, type JobFile } from "./files.js";
import type { Progress, Report, Update } from "./messages.js";
import { JobOutput, truncate } from "./output.js";
import type { JobInput } from "./packing.js";
import type { JobFlag } from "./shared.js";

export const ERROR_BYTES_MAX = 4 * 1024;
const PATH_BYTES_MAX = 1024;
const PROGRESS_BYTES_MAX = 1024;

/** A handler's view of its attempt. */
export interface Context {
  /** The same for all attempts of an execution. Use it as an idempotency key. */
  readonly executionId: string;
  /** `APP.TASK`. */
  readonly taskName: string;
  /** Starts at 1. */
  readonly attempt: number;
  /** Grows with every attempt. */
  readonly fencingToken: number;
  readonly scheduledAt: Date;
  readonly timerKey: string | null;
  /** The `failed_items` of the previous attempt. */
  readonly retryItems: unknown[] | null;
  /** The W3C trace context, to use as the parent of the job's spans. */
  readonly traceparent: string;
  /** Aborts with `JobStopped` on cancellation, timeout, loss of the lease, or the end of the shutdown grace period. */
  readonly signal: AbortSignal;
  /** Throws `JobStopped` if the job must stop. Unlike `signal`, it works while the event loop is blocked. */
  throwIfStopped(): void;
  /** Writes to the execution's output, formatted as by `console.log`. */
  log(...values: unknown[]): void;
  /** Reports progress from 0 to 100. Frequent reports are merged. */
  progress(percent: number, message?: string): void;
  /** Like `addArtifact`, for a JUnit XML report. A failed case fails the attempt, even if the handler returns. */
  addReport(pathOrBytes: FileSource, name?: string): void;
  /**
   * Reads a file now, and sends it when the handler returns or throws. `name` is a relative path, by default the file's own name.
   *
   * @example ctx.addArtifact("/tmp/run/checkout.png", "screenshots/checkout.png");
   * @throws TypeError if the name is invalid or taken, and RangeError beyond 499 files or 63 MiB.
   * @throws Error if the file cannot be read, or the job has ended.
   */
  addArtifact(pathOrBytes: FileSource, name?: string): void;
}

/** The context that handlers and middleware get. */
export interface JobContext extends Context {
  /** The headers of the job's start. */
  readonly headers: Readonly<Record<string, string>>;
  /** The job's values as JSON, before the schema has parsed them. */
  readonly parameters: Readonly<Record<string, unknown>>;
}

export interface DeclaredTask {
  definition: Schemas["TaskDefinition"];
  parameters: TaskParameters;
  /** Includes the middleware, and the parsing of the values. A fan-in has none. */
  handler?: (ctx: JobContext) => unknown;
  client?: () => Client;
  retryOn?: readonly ErrorMatcher[];
  fanIn?: { each: Callee; last: Callee };
}

export type Tasks = ReadonlyMap<string, DeclaredTask>;

export interface JobHost {
  tasks: Tasks;
  captureOutput: boolean;
  post: (message: Update) => void;
  warn: (text: string) => void;
  /** Without a report, the job succeeded and has posted nothing that its completion could overtake. */
  finish: (job: number, report?: Report, files?: JobFile[]) => void;
}

const GET_SIGNAL = Symbol("getSignal");
/** A getter in an object literal would give each context a hidden class of its own, which costs more than an empty job. */
const SIGNAL_PROPERTY = {
  enumerable: true,
  configurable: true,
  get(this: { [GET_SIGNAL]: () => AbortSignal }) {
    return this[GET_SIGNAL]();
  },
};

export class Job {
  /** Created on first use, because it costs more than an empty job. */
  #lazyController: AbortController | undefined;
  #files: JobFile[] | undefined;
  #output: JobOutput | undefined;
  #hasProgress = false;
  #hasEnded = false;

  constructor(
    readonly job: number,
    private readonly input: JobInput,
    private readonly flag: JobFlag,
    private readonly host: JobHost,
  ) {}

  get taskName(): string {
    return this.input.taskName;
  }

  get #controller(): AbortController {
    return (this.#lazyController ??= new AbortController());
  }

  /** Aborts the job's signal if the lease thread has set the stop flag. */
  checkStopFlag(): void {
    const reason = this.flag.reason;
    if (reason) this.#controller.abort(new JobStopped(reason));
  }

  /** Stops a job whose lease thread has ended. */
  abandon(): void {
    this.#controller.abort(new JobStopped("lease_lost"));
  }

  write(stream: "stdout" | "stderr", chunk: string | Uint8Array): void {
    if (this.#hasEnded) return;
    this.#output ??= new JobOutput((line) => this.host.post({ type: "line", job: this.job, line }));
    this.#output.write(stream, chunk);
  }

  logError(error: unknown): void {
    this.write("stderr", `${inspect(error)}\n`);
  }

  /** It is not `async`, because `AsyncLocalStorage` makes each promise cost about as much as the rest of an empty job. */
  run(): void {
    const { host, input, taskName } = this;
    // The attempt may have ended while another job blocked the event loop.
    if (!this.flag.start() || this.#lazyController?.signal.aborted) return host.finish(this.job, { outcome: "not_started" });
    const task = host.tasks.get(taskName);
    if (!task?.handler) return this.#handBack(`this worker has no handler for ${taskName}`);
    const unknown = input.extras.explicit_parameters?.find((name) => !task.parameters.has(name));
    if (unknown !== undefined) return this.#handBack(`this worker's ${taskName} has no parameter \`${unknown}\``);

    const { handler, retryOn } = task;
    const { parameters, explicit_parameters } = input.extras;
    for (const name in parameters) {
      if (!task.parameters.has(name)) host.warn(`${taskName}, execution ${input.id}: ignoring the undeclared parameter \`${name}\``);
    }

    const nested = explicit_parameters?.filter((name) => typeof parameters?.[name] === "object");
    const paths = parameters && nested?.length ? fieldsOf(task.parameters.declared, pick(parameters, nested)).unknown : undefined;
    if (!paths?.length || !task.client) return this.#call(handler, retryOn);

    // A removed or surplus field must not make the job wait.
    currentFields(task.client(), taskName, parameters).then(
      (declared) => {
        const newer = paths.find((path) => declared.has(path));
        if (newer) return this.#handBack(`this worker's ${taskName} has no field \`${truncate(newer, PATH_BYTES_MAX)}\``);
        if (this.flag.reason || this.#lazyController?.signal.aborted) return host.finish(this.job, { outcome: "not_started" });
        return this.#call(handler, retryOn);
      },
      (cause) => {
        const error = truncate(`cannot read the definition of ${taskName} to check an unknown field: ${cause}`, ERROR_BYTES_MAX);
        host.finish(this.job, { outcome: "not_started", error });
      },
    );
  }

  #call(handler: (ctx: JobContext) => unknown, retryOn: DeclaredTask["retryOn"]): void {
    const { host, input } = this;
    const scope = { job: this.job, traceparent: input.traceparent, output: host.captureOutput ? this : undefined };
    const fail = (error: unknown) => {
      this.logError(error);
      const report = failureOf(error);
      this.#end(isRetried(error, retryOn) ? report : { ...report, failure: { class: "permanent" } });
    };
    try {
      const returned = currentJob.run(scope, handler, this.#context());
      Promise.resolve(returned).then((result) => this.#end({ outcome: "succeeded", result }), fail);
    } catch (error) {
      fail(error);
    }
  }

  #handBack(error: string): void {
    this.host.warn(`${error}, so it hands execution ${this.input.id} back. Deploy the current code`);
    this.host.finish(this.job, { outcome: "not_started", error });
  }

  #end(report: Report): void {
    this.#output?.close();
    this.#hasEnded = true;
    const hasExtras = this.#files || this.#output || this.#hasProgress;
    const isPlain = report.outcome === "succeeded" && report.result === undefined && !hasExtras;
    this.host.finish(this.job, isPlain ? undefined : asJson(report), this.#files);
  }

  #addFile(kind: JobFile["kind"], source: FileSource, name: string | undefined): void {
    if (this.#hasEnded) throw new Error("cannot add a file: the job has ended");
    const file = readJobFile(this.#files ?? [], kind, source, name);
    (this.#files ??= []).push(file);
  }

  #context(): JobContext {
    const { input } = this;
    const context: Omit<JobContext, "signal"> & { [GET_SIGNAL]?: () => AbortSignal } = {
      executionId: input.id,
      taskName: this.taskName,
      attempt: input.attempt,
      fencingToken: input.fencingToken,
      scheduledAt: new Date(input.scheduledAtMs),
      timerKey: input.timerKey,
      retryItems: input.extras.retry_items ?? null,
      traceparent: input.traceparent,
      headers: input.extras.headers ?? {},
      parameters: input.extras.parameters ?? {},
      throwIfStopped: () => {
        this.checkStopFlag();
        this.#lazyController?.signal.throwIfAborted();
      },
      log: (...values) => this.write("stdout", `${format(...values)}\n`),
      progress: (percent, message) => {
        this.#hasProgress = true;
        this.host.post({ type: "progress", job: this.job, progress: progressOf(percent, message) });
      },
      addReport: (source, name) => this.#addFile("junit", source, name),
      addArtifact: (source, name) => this.#addFile("artifact", source, name),
    };
    // V8 does not optimize a computed key in a literal.
    context[GET_SIGNAL] = () => this.#controller.signal;
    return Object.defineProperty(context, "signal", SIGNAL_PROPERTY) as typeof context & Context;
  }
}

export function progressOf(percent: number, message: string | undefined): Progress {
  if (!(percent >= 0 && percent <= 100)) throw new RangeError(`percent must be from 0 to 100, got ${percent}`);
  return { percent: Math.floor(percent), message: message && truncate(message, PROGRESS_BYTES_MAX) };
}

export function failureOf(error: unknown): Report {
  const text = error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
  const details = error instanceof JobFailure ? error.details : {};
  return { ...details, outcome: "failed", error: truncate(text, ERROR_BYTES_MAX) };
}

/** Converts on this thread, because passing a value to another one loses its `toJSON`. */
function asJson(report: Report): Report {
  try {
    return JSON.parse(JSON.stringify(report)) as Report;
  } catch (error) {
    const text = `the job's result is not JSON: ${String(error)}`;
    // A retry would repeat work that was done.
    return failureOf(report.outcome === "succeeded" ? new PermanentError(text) : new Error(text));
  }
}
