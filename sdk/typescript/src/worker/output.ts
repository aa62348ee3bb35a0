// Splits a job's output into lines, and bounds it: the start is sent at once, and the last lines at the end.
import { StringDecoder } from "node:string_decoder";
import type { Line } from "./messages.js";

const LINE_BYTES_MAX = 8 * 1024;
const HEAD_BYTES_MAX = 4 * 1024 * 1024;
const HEAD_LINES_MAX = 50_000;
const TAIL_LINES_MAX = 100;

/** Cuts text at a character boundary. Also replaces lone surrogates, which the cluster's JSON parser rejects. */
export function truncate(text: string, bytesMax: number): string {
  return new StringDecoder().write(Buffer.from(text.slice(0, bytesMax)).subarray(0, bytesMax));
}

export class JobOutput {
  readonly #decoders: Partial<Record<Line["stream"], StringDecoder>> = {};
  readonly #partial = { stdout: "", stderr: "" };
  readonly #tail: Line[] = [];
  #bytes = 0;
  #lines = 0;
  #omitted = 0;
  #isClosed = false;

  constructor(private readonly send: (line: Line) => void) {}

  write(stream: Line["stream"], chunk: string | Uint8Array): void {
    if (this.#isClosed) return;
    const text = typeof chunk === "string" ? chunk : (this.#decoders[stream] ??= new StringDecoder()).write(chunk);
    const lines = (this.#partial[stream] + text).split(/\r?\n/);
    const partial = lines.pop() ?? "";
    for (const line of lines) this.#add(stream, this.#wrap(stream, line));
    this.#partial[stream] = this.#wrap(stream, partial);
  }

  close(): void {
    this.#isClosed = true;
    for (const stream of ["stdout", "stderr"] as const) {
      if (this.#partial[stream]) this.#add(stream, this.#partial[stream]);
    }
    const [first] = this.#tail;
    if (first && this.#omitted > 0) {
      this.send({ stream: "stderr", text: `[the worker omitted ${this.#omitted} lines]`, at: first.at });
    }
    for (const line of this.#tail) this.send(line);
  }

  /** Emits full-length pieces of a long line, and returns the rest. */
  #wrap(stream: Line["stream"], text: string): string {
    for (;;) {
      const piece = truncate(text, LINE_BYTES_MAX);
      if (piece.length === text.length) return piece;
      this.#add(stream, piece);
      text = text.slice(piece.length);
    }
  }

  #add(stream: Line["stream"], text: string): void {
    const line = { stream, text, at: new Date().toISOString() };
    this.#bytes += Buffer.byteLength(text);
    this.#lines += 1;
    if (this.#bytes <= HEAD_BYTES_MAX && this.#lines <= HEAD_LINES_MAX) {
      this.send(line);
    } else if (this.#tail.push(line) > TAIL_LINES_MAX) {
      this.#tail.shift();
      this.#omitted += 1;
    }
  }
}
