// Sends the output and the progress of one attempt.
//
// Output is stored only on the node that receives it, so all lines are kept, to send again after a failover.
import { unwrap, type Client, type Schemas } from "../client.js";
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
  readonly #abandoned = new AbortController();
  readonly #done: Promise<unknown>;
  #stored = 0;
  #progress: Progress | undefined;

  constructor(
    private readonly client: Client,
    private readonly execution: Schemas["Leased"],
    private readonly warn: (text: string) => void,
  ) {
    this.#done = Promise.all([
      this.#repeat("output", (isLast) => this.#sendLines(isLast)),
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
    const timer = setTimeout(() => this.#abandoned.abort(), Math.min(Math.max(timeoutMs, CLOSE_MS_MIN), CLOSE_MS_MAX));
    this.#closing.abort();
    await this.#done;
    clearTimeout(timer);
  }

  async #repeat(subject: string, send: (isLast: boolean) => Promise<void>): Promise<void> {
    for (;;) {
      await pause(UPLOAD_INTERVAL_MS, this.#closing.signal);
      const isLast = this.#closing.signal.aborted;
      try {
        await send(isLast);
        if (isLast) return;
      } catch (error) {
        if (isPermanent(error) || this.#abandoned.signal.aborted) {
          return this.warn(`some ${subject} was not stored: ${String(error)}`);
        }
        await pause(RETRY_DELAY_MS);
      }
    }
  }

  async #sendLines(isLast: boolean): Promise<void> {
    const { id, lease_token } = this.execution;
    // Repeating the last line reveals whether the current node has the earlier ones.
    if (isLast && this.#stored > 0 && this.#stored === this.#lines.length) this.#stored -= 1;
    const end = this.#lines.length;
    while (this.#stored < end) {
      const from = this.#stored;
      const body = { lease_token, from, lines: this.#batch(from) };
      const request = { params: { path: { id } }, body, signal: this.#abandoned.signal };
      this.#stored = (await unwrap(this.client.POST("/api/executions/{id}/output", request))).stored;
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
    const { id, lease_token } = this.execution;
    const request = { params: { path: { id } }, body: { ...progress, lease_token }, signal: this.#abandoned.signal };
    await unwrap(this.client.POST("/api/executions/{id}/progress", request));
    if (this.#progress === progress) this.#progress = undefined;
  }
}
