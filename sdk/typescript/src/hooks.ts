// Middleware, process hooks, and the choice of errors to retry.
import { JobFailure, JobStopped } from "./errors.js";
import type { JobContext } from "./worker/job.js";

const CAUSES_MAX = 8;

/** Wraps a handler. Its return value becomes the job's result, so it usually returns that of `next()`. */
export type RunMiddleware = (ctx: JobContext, next: () => Promise<unknown>) => unknown;
export type ProcessHook = () => unknown;

/** One call of `run` or `runMany`. */
export interface EnqueueRequest {
  /** `APP.TASK`. */
  readonly taskName: string;
  /** The values of each job. */
  readonly parameters: readonly Readonly<Record<string, unknown>>[];
  /** Travel with each job, to `ctx.headers`. Change them before `next()`. */
  headers: Record<string, string>;
}

/** Wraps a start. It must call `next()`, or throw. */
export type EnqueueMiddleware = (request: EnqueueRequest, next: () => Promise<unknown>) => unknown;

/** An error class, or the `code` of an error or of its `cause`, such as `ECONNRESET`. */
export type ErrorMatcher = (abstract new (...values: never[]) => unknown) | string;

export class Hooks {
  readonly run: RunMiddleware[] = [];
  readonly enqueue: EnqueueMiddleware[] = [];
  readonly processStart: ProcessHook[] = [];
  readonly processStop: ProcessHook[] = [];

  async startProcess(): Promise<void> {
    for (const hook of this.processStart) await hook();
  }

  async stopProcess(warn: (text: string) => void): Promise<void> {
    for (const hook of this.processStop.toReversed()) {
      try {
        await hook();
      } catch (error) {
        warn(`a hook of onProcessStop failed: ${String(error)}`);
      }
    }
  }

  /** Returns the outcome of `send` itself, so that middleware cannot make a failed start look like a success. */
  async aroundEnqueue<Started>(request: EnqueueRequest, send: () => Promise<Started>): Promise<Started> {
    let sent: Promise<Started> | undefined;
    await chain(this.enqueue, request, () => (sent ??= send()));
    if (!sent) throw new TypeError(`${request.taskName}: an enqueue middleware returned without calling next()`);
    return sent;
  }
}

/** Calls `last` inside all middleware, of which the first is outermost. */
export function chain<Subject>(
  middleware: readonly ((subject: Subject, next: () => Promise<unknown>) => unknown)[],
  subject: Subject,
  last: () => unknown,
  index = 0,
): unknown {
  const current = middleware[index];
  return current ? current(subject, async () => chain(middleware, subject, last, index + 1)) : last();
}

export function isRetried(error: unknown, retryOn: readonly ErrorMatcher[] | undefined): boolean {
  if (!retryOn || error instanceof JobFailure || error instanceof JobStopped) return true;
  return retryOn.some((matcher) => (typeof matcher === "string" ? hasCode(error, matcher) : error instanceof matcher));
}

function hasCode(error: unknown, code: string, depth = 0): boolean {
  if (typeof error !== "object" || error === null || depth > CAUSES_MAX) return false;
  return ("code" in error && error.code === code) || ("cause" in error && hasCode(error.cause, code, depth + 1));
}
