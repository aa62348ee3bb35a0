// Runs jobs on the application's event loop, where a handler cannot be killed.
import { WorkerError } from "../errors.js";
import { Job, type JobHost, type Tasks } from "./job.js";
import type { Runner, Settings, Supervisor } from "./messages.js";
import type { JobInput } from "./packing.js";
import { Successes, type JobFlag } from "./shared.js";
import { JobTable } from "./table.js";

export class LoopRunner implements Runner {
  readonly #jobs = new JobTable<Job>();
  readonly #hangTimers = new Map<number, NodeJS.Timeout>();
  readonly #hanging = new Set<number>();
  readonly #successes: Successes;
  readonly #host: JobHost;
  #isCollectScheduled = false;

  constructor(
    tasks: Tasks,
    captureOutput: boolean,
    private readonly settings: Settings,
    private readonly supervisor: Supervisor,
  ) {
    const { post, warn } = supervisor;
    this.#successes = new Successes(settings.successes);
    const finish: JobHost["finish"] = (job, report, files) => {
      this.#forget(job);
      if (!report && this.#successes.add(job)) this.#announceSuccess();
      else post({ type: "finish", job, report: report ?? { outcome: "succeeded" }, files });
    };
    this.#host = { tasks, captureOutput, post, warn, finish };
  }

  start(number: number, input: JobInput, flag: JobFlag): void {
    const job = new Job(number, input, flag, this.#host);
    this.#jobs.add(job);
    // Each job gets its own turn of the event loop, so that it can report before the next one blocks.
    setImmediate(() => job.run());
  }

  stop(number: number): void {
    const job = this.#jobs.get(number);
    if (!job) return;

    const { concurrency, hangMs } = this.settings;
    const onHang = () => {
      this.supervisor.warn(`${job.taskName} still runs ${hangMs} ms after it was stopped, and keeps its slot`);
      if (this.#hanging.add(number).size < concurrency) return;
      const remedy = 'Pass ctx.signal to slow calls, or use pool: "processes"';
      this.supervisor.fail(new WorkerError(`all ${concurrency} slots hang in jobs that were stopped. ${remedy}`), 0);
    };
    this.#hangTimers.set(number, setTimeout(onHang, hangMs));
    job.checkStopFlag();
  }

  close(): void {
    for (const timer of this.#hangTimers.values()) clearTimeout(timer);
    for (const job of this.#jobs.values()) job.abandon();
    if (this.#jobs.size > 0) this.supervisor.warn(`jobs that ignore ctx.signal are still running: ${this.#jobs.size}`);
  }

  #forget(job: number): void {
    this.#jobs.delete(job);
    if (this.#hangTimers.size === 0) return;
    clearTimeout(this.#hangTimers.get(job));
    this.#hangTimers.delete(job);
    this.#hanging.delete(job);
  }

  #announceSuccess(): void {
    // The next job may block the event loop, so the message can wait only while the lease thread polls.
    if (!this.#successes.isPolled) {
      this.#successes.isPolled = true;
      this.supervisor.post({ type: "collect" });
    } else if (!this.#isCollectScheduled) {
      this.#isCollectScheduled = true;
      setImmediate(() => {
        this.#isCollectScheduled = false;
        this.supervisor.post({ type: "collect" });
      });
    }
  }
}
