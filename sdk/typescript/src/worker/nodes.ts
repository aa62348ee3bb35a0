// The lease thread's requests. They use `node:http`, which takes a fifth of the CPU time of `fetch`.
//
// Every request of a worker is safe to repeat, so each is tried once on every node. The caller retries after that.
import http from "node:http";
import https from "node:https";
import type { Connection } from "../client.js";
import { ApiError, ConnectionError } from "../errors.js";
import type { paths } from "../generated/api.js";
import { problemOf, TRANSIENT_STATUSES } from "../transport.js";

export interface Call {
  /** The value of the path's parameter. */
  target: string;
  /** JSON, unless `headers` has another content type. */
  body: string | Buffer;
  timeoutMs: number;
  headers?: Record<string, string>;
}

interface Reply {
  status: number;
  text: string;
}

type Data<Path extends keyof paths> = paths[Path] extends {
  post: { responses: { 200: { content: { "application/json": infer Content } } } };
}
  ? Content
  : unknown;

export class Nodes {
  /** The number of tries that got no response, or a transient error. Each may have taken effect. */
  failures = 0;
  #current = 0;

  constructor(private readonly connection: Connection) {}

  /** Throws `ApiError` or `ConnectionError`. */
  async post<Path extends keyof paths>(path: Path, call: Call): Promise<Data<Path>> {
    const { addresses } = this.connection;
    const first = this.#current;
    for (let tries = 1; ; tries++) {
      const node = (first + tries - 1) % addresses.length;
      try {
        const url = addresses[node] + path.replace(/\{\w+\}/, encodeURIComponent(call.target));
        const { status, text } = await this.#send(url, call);
        if (status >= 200 && status < 300) return JSON.parse(text || "null") as Data<Path>;
        throw new ApiError(status, problemOf(text));
      } catch (error) {
        if (error instanceof ApiError && !TRANSIENT_STATUSES.has(error.status)) throw error;
        this.failures += 1;
        if (this.#current === node) this.#current = (node + 1) % addresses.length;
        if (tries === addresses.length || (error instanceof ApiError && error.status === 429)) throw error;
      }
    }
  }

  #send(url: string, call: Call): Promise<Reply> {
    const headers = { authorization: `Bearer ${this.connection.token}`, "content-type": "application/json", ...call.headers };
    return new Promise((resolve, reject) => {
      const request = (url.startsWith("https:") ? https : http).request(url, { method: "POST", headers });
      const { timeoutMs } = call;
      const timer = setTimeout(() => request.destroy(new Error(`no response within ${timeoutMs} ms`)), timeoutMs);
      const fail = (cause: Error) => {
        clearTimeout(timer);
        reject(new ConnectionError(`POST ${url} failed: ${String(cause)}`, { cause }));
      };
      request.on("error", (cause: NodeJS.ErrnoException) => {
        if (!request.reusedSocket || cause.code !== "ECONNRESET") return fail(cause);
        // The node may have closed the idle connection just as it was reused.
        clearTimeout(timer);
        this.failures += 1;
        resolve(this.#send(url, call));
      });
      request.on("response", (response) => {
        let text = "";
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("error", fail).on("end", () => {
          clearTimeout(timer);
          resolve({ status: response.statusCode ?? 0, text });
        });
      });
      request.end(call.body);
    });
  }
}
