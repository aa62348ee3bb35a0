// The lease thread's requests. They use `node:http`, and `Sockets` for the exchanges with a node that has shown
// that it responds plainly.
//
// Every request of a worker is safe to repeat, so each is tried once on every node. The caller retries after that.
import type { Connection } from "../client.js";
import { ApiError, ConnectionError } from "../errors.js";
import type { paths } from "../generated/api.js";
import { ReleaseCheck } from "../release.js";
import { problemOf, TRANSIENT_STATUSES } from "../transport.js";
import { Sockets, type Reply } from "./sockets.js";

// An `import` would evaluate their lazy exports, and so load all of `fetch`.
const http = process.getBuiltinModule("node:http");
const https = process.getBuiltinModule("node:https");

/** Only the agents of `node:http` can be set up to use a proxy. */
const MAY_USE_PROXY = Object.keys(process.env).some((name) => /https?_proxy$/i.test(name));

export interface Call {
  /** The value of the path's parameter. */
  target: string;
  /** JSON, unless `headers` has another content type. */
  body: string | Buffer;
  timeoutMs: number;
  headers?: Record<string, string>;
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
  readonly #releases = new ReleaseCheck();
  readonly #sockets = new Map<string, Sockets>();
  readonly #plainAddresses = new Set<string>();

  constructor(private readonly connection: Connection) {}

  /** Throws `ApiError` or `ConnectionError`. */
  async post<Path extends keyof paths>(path: Path, call: Call): Promise<Data<Path>> {
    const { addresses } = this.connection;
    const first = this.#current;
    for (let tries = 1; ; tries++) {
      const node = (first + tries - 1) % addresses.length;
      try {
        const address = addresses[node] ?? "";
        const route = path.replace(/\{\w+\}/, encodeURIComponent(call.target));
        const isPlain = path === "/api/workers/{queue}/exchange" && this.#plainAddresses.has(address);
        const { status, text } = await (isPlain ? this.#sendPlainly(address, route, call) : this.#send(address, route, call));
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

  async #sendPlainly(address: string, route: string, call: Call): Promise<Reply> {
    const sockets = this.#sockets.get(address) ?? new Sockets(address);
    this.#sockets.set(address, sockets);
    // `node:http` has validated the token in an earlier request, and an exchange's only other header is a UUID.
    let headers = `authorization: Bearer ${this.connection.token}\r\ncontent-type: application/json\r\n`;
    for (const name in call.headers) headers += `${name}: ${call.headers[name]}\r\n`;
    try {
      const reply = await sockets.post(route, headers, String(call.body), call.timeoutMs);
      if (typeof reply !== "string") return reply;
    } catch (cause) {
      this.#plainAddresses.delete(address);
      throw new ConnectionError(`POST ${address}${route} failed: ${String(cause)}`, { cause });
    }

    this.failures += 1;
    this.#plainAddresses.delete(address);
    return this.#send(address, route, call);
  }

  #send(address: string, route: string, call: Call): Promise<Reply> {
    const url = address + route;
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
        resolve(this.#send(address, route, call));
      });
      request.on("response", (response) => {
        const isPlain = response.statusCode === 200 && response.httpVersion === "1.1" && "content-length" in response.headers;
        if (isPlain && !MAY_USE_PROXY) this.#plainAddresses.add(address);
        let text = "";
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("error", fail).on("end", () => {
          clearTimeout(timer);
          const status = response.statusCode ?? 0;
          const observed = { method: "POST", path: route, status, hasHeader: (name: string) => name in response.headers };
          this.#releases.check(address, observed).then(() => resolve({ status, text }), reject);
        });
      });
      request.end(call.body);
    });
  }
}
