// Sends the output and the progress of one attempt.
//
// Output is stored only on the node that receives it, so all lines are kept, to send again after a failover.
import type { Schemas } from "../client.js";
import type { Exchange } from "./exchange.js";
import type { Line, Progress } from "./messages.js";
import { isPermanent, pause, RETRY_DELAY_MS } from "./retry.js";

const UPLOAD_INTERVAL_MS = 1_000;
const CLOSE_MS_MIN = 500;
const CLOSE_MS_MAX = 30_000;
const BATCH_LINES_MAX = 1_000;
/** Leaves room below the API's 1 MiB for the line that crosses this limit. */
const BATCH_BYTES_MAX = 512 * 1024;

export class Uploads {
  readonly #lines: Line[] = [];
  readonly #closing = new AbortController();
  readonly #periodic: Promise<unknown>;
  readonly #refused = new Set<string>();
  #isAbandoned = false;
  #stored = 0;
  #progress: Progress | undefined;

  constructor(
    private readonly exchange: Exchange,
    private readonly execution: Schemas["LeasedJob"],
    private readonly warn: (text: string) => void,
  ) {
    this.#periodic = Promise.all([
      this.#repeat("output", () => this.#sendLines(false)),
      this.#repeat("progress", () => this.#sendProgress()),
    ]);
  }

  addLine(line: Line): void {
    this.#lines.push(line);
  }

  setProgress(progress: Progress): void {
    this.#progress = progress;
  }

  /** Sends the rest, or gives up after about `timeoutMs`. */
  async close(timeoutMs: number): Promise<void> {
    this.#closing.abort();
    const rest = this.#periodic.then(() =>
      Promise.all([
        this.#retry("output", () => this.#sendLines(true)),
        this.#retry("progress", () => this.#sendProgress()),
      ]),
    );
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<false>((resolve) => {
      timer = setTimeout(resolve, Math.min(Math.max(timeoutMs, CLOSE_MS_MIN), CLOSE_MS_MAX), false);
    });
    if (!(await Promise.race([rest, timeout]))) {
      this.#isAbandoned = true;
      this.warn("some output or progress was not stored: no node accepted it in time");
    }
    clearTimeout(timer);
  }

  async #repeat(subject: string, send: () => Promise<void>): Promise<void> {
    for (;;) {
      await pause(UPLOAD_INTERVAL_MS, this.#closing.signal);
      if (this.#closing.signal.aborted) return;
      await this.#retry(subject, send);
    }
  }

  async #retry(subject: string, send: () => Promise<void>): Promise<void> {
    while (!this.#isAbandoned && !this.#refused.has(subject)) {
      try {
        return await send();
      } catch (error) {
        if (isPermanent(error)) {
          this.#refused.add(subject);
          return this.warn(`some ${subject} was not stored: ${String(error)}`);
        }
        await pause(RETRY_DELAY_MS);
      }
    }
  }

  async #sendLines(isLast: boolean): Promise<void> {
    // Repeating the last line reveals whether the current node has the earlier ones.
    if (isLast && this.#stored > 0 && this.#stored === this.#lines.length) this.#stored -= 1;
    const end = this.#lines.length;
    while (this.#stored < end && !this.#isAbandoned) {
      const from = this.#stored;
      this.#stored = await this.exchange.output(this.execution, from, this.#batch(from));
      if (this.#stored === from) throw new Error("the node stored no lines");
    }
  }

  #batch(from: number): Line[] {
    const batch = [];
    let bytes = 0;
    for (const line of this.#lines.slice(from, from + BATCH_LINES_MAX)) {
      batch.push(line);
      bytes += Buffer.byteLength(JSON.stringify(line));
      if (bytes > BATCH_BYTES_MAX) break;
    }
    return batch;
  }

  async #sendProgress(): Promise<void> {
    const progress = this.#progress;
    if (!progress) return;
    await this.exchange.progress(this.execution, progress);
    if (this.#progress === progress) this.#progress = undefined;
  }
}
