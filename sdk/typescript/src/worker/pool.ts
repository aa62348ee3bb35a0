// Runs jobs in child processes, one at a time in each. Every child leads a process group, which ends with it.
//
// Invariant: a job that was stopped is reported only after its process has ended, so no retry runs beside it.
import { fork, type ChildProcess } from "node:child_process";
import { constants } from "node:os";
import type { Duplex } from "node:stream";
import { WorkerError } from "../errors.js";
import entryPath from "./entry.cjs";
import { ERROR_BYTES_MAX } from "./job.js";
import { CLEANUP_MS, CONTROL_FD, STOP_HOOKS_MS_MAX } from "./messages.js";
import type { ChildSettings, Finish, FromChild, Report, Runner, Supervisor, ToChild } from "./messages.js";
import { truncate } from "./output.js";
import type { JobInput } from "./packing.js";
import type { JobFlag } from "./shared.js";

const START_MS_MAX = 120_000;
/** Node's options that concern only the main program. Children inherit the others, such as loaders. */
const OWN_OPTION = /^--(inspect|watch|test|input-type|eval|print)|^-(e|p|pe)$/;

interface Assignment {
  job: number;
  input: JobInput;
  flag: JobFlag;
  /** Whether the child has confirmed the job. Until then, its handler was not called. */
  isReceived: boolean;
  uncaught?: Extract<FromChild, { type: "uncaught" }>;
}

interface Child {
  process: ChildProcess;
  state: "starting" | "ready" | "ending";
  closed: Promise<void>;
  killTimer?: NodeJS.Timeout;
  assignment?: Assignment;
  /** The report of a stopped job, until the process has ended. */
  finish?: Finish;
  startError?: string;
}

export class ProcessPool implements Runner {
  readonly #children = new Set<Child>();
  /** Jobs whose lease request was open while a child ended. */
  readonly #waiting: Assignment[] = [];
  #isDraining = false;

  constructor(
    size: number,
    private readonly settings: ChildSettings,
    private readonly supervisor: Supervisor,
  ) {
    for (let count = 0; count < size; count++) this.#spawn();
  }

  start(job: number, input: JobInput, flag: JobFlag): void {
    this.#waiting.push({ job, input, flag, isReceived: false });
    this.#dispatch();
  }

  stop(job: number): void {
    const child = [...this.#children].find(({ assignment }) => assignment?.job === job);
    if (!child) return;
    (child.process.stdio[CONTROL_FD] as Duplex).write(`${child.assignment?.flag.reason}\n`);
    this.#retire(child, CLEANUP_MS);
  }

  drain(): void {
    this.#isDraining = true;
    this.#dispatch();
  }

  async close(): Promise<void> {
    this.#isDraining = true;
    for (const child of this.#children) {
      if (child.assignment || child.state === "starting") kill(child);
      this.#retire(child, STOP_HOOKS_MS_MAX);
    }
    await Promise.all([...this.#children].map((child) => child.closed));
  }

  #spawn(): void {
    let forked: ChildProcess;
    try {
      forked = fork(entryPath("child"), [JSON.stringify(this.settings)], {
        execArgv: inheritedOptions(),
        detached: process.platform !== "win32",
        serialization: "advanced",
        stdio: ["ignore", "inherit", "inherit", "ipc", "pipe"],
      });
    } catch (error) {
      // The supervisor may still be constructing this pool.
      return queueMicrotask(() => this.#failToStart(String(error)));
    }

    const closed = new Promise<void>((resolve) => forked.once("close", () => resolve(this.#onClose(child))));
    const child: Child = { process: forked, state: "starting", closed };
    this.#children.add(child);
    child.killTimer = setTimeout(() => {
      child.startError = `it was not ready after ${START_MS_MAX} ms`;
      kill(child);
    }, START_MS_MAX);

    // The application's libraries may send messages of their own.
    forked.on("message", (message: { escapement?: FromChild } | null) => {
      if (message?.escapement) this.#receive(child, message.escapement);
    });
    // `close` follows a failed start or write.
    forked.on("error", (error) => (child.startError ??= String(error)));
    forked.stdio?.[CONTROL_FD]?.on("error", () => {});
    forked.once("exit", () => kill(child));
  }

  #receive(child: Child, message: FromChild): void {
    switch (message.type) {
      case "ready":
        if (child.state !== "starting") return;
        clearTimeout(child.killTimer);
        child.state = "ready";
        this.#postCapacity();
        return this.#dispatch();
      case "failed":
        child.startError = message.error;
        return kill(child);
      case "received":
        if (child.assignment) child.assignment.isReceived = true;
        return;
      case "uncaught":
        if (child.assignment) child.assignment.uncaught = message;
        return;
      case "warning":
        return this.supervisor.warn(message.text);
      case "finish":
        if (child.assignment?.flag.reason) {
          child.finish = message;
          return;
        }
        child.assignment = undefined;
        // The capacity falls first, so that the report leases no successor for this process.
        if (message.isLast) this.#retire(child, STOP_HOOKS_MS_MAX);
        this.supervisor.post(message);
        return this.#dispatch();
      default:
        return this.supervisor.post(message);
    }
  }

  #dispatch(): void {
    for (const child of this.#children) {
      while (child.state === "ready" && !child.assignment) {
        const next = this.#waiting.shift();
        if (!next) return;
        if (!next.flag.start()) continue;
        child.assignment = next;
        child.process.send({ type: "run", job: next.job, input: next.input } satisfies ToChild);
      }
    }
    if (this.#isDraining) for (const { job } of this.#waiting.splice(0)) this.#report(job, { outcome: "not_started" });
  }

  /** Lets the child end its job and run its stop hooks, and kills it after `limitMs`. */
  #retire(child: Child, limitMs: number): void {
    if (child.state === "ending") return;
    child.state = "ending";
    this.#postCapacity();
    clearTimeout(child.killTimer);
    child.killTimer = setTimeout(() => kill(child), limitMs);
    if (child.process.connected) child.process.send({ type: "exit" } satisfies ToChild);
  }

  #onClose(child: Child): void {
    clearTimeout(child.killTimer);
    this.#children.delete(child);
    this.#postCapacity();
    const { assignment, finish, state } = child;
    const { ending, failure } = describeExit(child.process);
    if (state === "starting") return this.#failToStart(child.startError ?? `it ${ending}`);
    if (state === "ready") this.supervisor.warn(`process ${child.process.pid} of the pool ${ending}`);

    if (finish) {
      this.supervisor.post(finish);
    } else if (assignment?.uncaught?.isFromEarlierJob) {
      // A promise that an earlier job did not await must not use up this job's retries.
      this.#report(assignment.job, { outcome: "interrupted" });
    } else if (assignment?.isReceived) {
      const cause = assignment.uncaught ? ` after an uncaught ${assignment.uncaught.error}` : "";
      const error = truncate(`the job's process ${ending}${cause}`, ERROR_BYTES_MAX);
      this.#report(assignment.job, { outcome: "failed", error, failure });
    } else if (assignment) {
      this.#report(assignment.job, { outcome: "not_started" });
    }
    if (!this.#isDraining) this.#spawn();
  }

  #failToStart(cause: string): void {
    // A service manager sends its SIGTERM to the children too, which ignore it only once they have started.
    if (!this.#isDraining) this.supervisor.fail(new WorkerError(`cannot start a process of the pool: ${cause}`));
  }

  #report(job: number, report: Report): void {
    this.supervisor.post({ type: "finish", job, report });
  }

  /** Only ready children count, so that no job spends its timeout waiting for one to start. */
  #postCapacity(): void {
    const slots = [...this.#children].filter((child) => child.state === "ready" || child.assignment).length;
    this.supervisor.post({ type: "capacity", slots });
  }
}

function kill({ process: child }: Child): void {
  try {
    if (child.pid) process.kill(-child.pid, "SIGKILL");
  } catch {
    // The group is empty, or the system has no groups.
    child.kill("SIGKILL");
  }
}

function describeExit({ signalCode, exitCode }: ChildProcess): { ending: string; failure: Report["failure"] } {
  if (signalCode) {
    return { ending: `was killed by ${signalCode}`, failure: { class: "signal", code: constants.signals[signalCode] } };
  }
  return { ending: `exited with code ${exitCode}`, failure: exitCode ? { class: "exit_code", code: exitCode } : undefined };
}

function inheritedOptions(): string[] {
  // An argument without a dash is the value of the option before it.
  return process.execArgv.filter((text, index, all) => !OWN_OPTION.test(text.startsWith("-") ? text : (all[index - 1] ?? "")));
}
