// Memory that two threads share. It works while one of them is blocked, and costs less than a message for each job.
import type { StopReason } from "../errors.js";

const STOP_REASONS: readonly (StopReason | undefined)[] = [undefined, "cancelled", "timeout", "lease_lost", "shutdown"];
/** The lower bits of a flag are an index into `STOP_REASONS`. */
const STARTED = 8;

export function sharedIntegers(count: number): Int32Array {
  return new Int32Array(new SharedArrayBuffer(count * Int32Array.BYTES_PER_ELEMENT));
}

/** Whether a job has started, and why it must stop. A job that is stopped first never starts. */
export class JobFlag {
  constructor(
    private readonly flags: Int32Array,
    private readonly index: number,
  ) {}

  get reason(): StopReason | undefined {
    return STOP_REASONS[Atomics.load(this.flags, this.index) & ~STARTED];
  }

  /** Returns whether the job may start. */
  start(): boolean {
    return Atomics.compareExchange(this.flags, this.index, 0, STARTED) === 0;
  }

  /** Returns whether the job had started. Call it only once. */
  stop(reason: StopReason): boolean {
    return Atomics.or(this.flags, this.index, STOP_REASONS.indexOf(reason)) === STARTED;
  }

  /** Frees the flag for another job, unless it was stopped. */
  reset(): void {
    Atomics.compareExchange(this.flags, this.index, STARTED, 0);
  }
}

const RING_JOBS = 4_096;
/** Job numbers start at 1 and wrap here, so that they fit into the ring. */
export const JOB_NUMBER_MAX = 2 ** 30;

/** A ring of the jobs that succeeded with nothing else to report, for one writer and one reader. 0 marks a free cell. */
export class Successes {
  #position = 0;

  constructor(readonly memory = sharedIntegers(RING_JOBS + 1)) {}

  /** Whether the reader will soon check the ring without a message. */
  get isPolled(): boolean {
    return Atomics.load(this.memory, RING_JOBS) === 1;
  }

  set isPolled(value: boolean) {
    Atomics.store(this.memory, RING_JOBS, Number(value));
  }

  /** Returns false if the ring is full. */
  add(job: number): boolean {
    if (Atomics.compareExchange(this.memory, this.#position, 0, job) !== 0) return false;
    this.#position = (this.#position + 1) % RING_JOBS;
    return true;
  }

  /** Returns 0 if the ring is empty. */
  take(): number {
    const job = Atomics.exchange(this.memory, this.#position, 0);
    if (job !== 0) this.#position = (this.#position + 1) % RING_JOBS;
    return job;
  }
}
