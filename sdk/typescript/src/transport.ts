// Sends a request to the node that last responded, and fails over to the others.
//
// Invariant: a request that may have taken effect is repeated only if it is a read or has an idempotency key.
import { setTimeout as sleep } from "node:timers/promises";
import { canDispatch, dispatch } from "./dispatch.js";
import { ApiError, ConnectionError } from "./errors.js";
import { MEMBERS_HEADER, ReleaseCheck } from "./release.js";

/** Stands for the chosen node in the URL of a request. It is never contacted. */
export const ANY_NODE = "http://escapement.invalid";

const RETRY_DELAY_MS_MIN = 100;
const RETRY_DELAY_MS_MAX = 2_000;
export const TRANSIENT_STATUSES = new Set([408, 429, 502, 503, 504]);
const NOT_EXECUTED = new Set(["no_leader", "busy", "not_ready", "not_member", "too_often"]);
const NOT_CONNECTED = new Set(["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"]);

/** Keeps a request alive with its stream: its signal stops following the caller's once it is garbage-collected. */
const streamedRequests = new WeakMap<object, Request>();

export interface Timeouts {
  /** How long to wait for one node's response. Default: 15,000. */
  timeoutMs: number;
  /** How long to keep retrying. Every node is tried once regardless. Default: 30,000. */
  retryMs: number;
}

export interface Outgoing {
  method: string;
  path: string;
  headers: Headers | Record<string, string>;
  body: ArrayBuffer | string | null;
  signal?: AbortSignal;
  isRepeatable: boolean;
}

/** `content` is the body, unless that is a stream or absent. */
export interface Reply<Head = ResponseHead> {
  response: Head;
  content?: ArrayBuffer;
}

type ResponseHead = Pick<Response, "ok" | "status" | "statusText" | "text"> & { headers: Pick<Headers, "get"> };
type Send<Head> = (url: string, request: Outgoing, timeoutMs: number) => Promise<Reply<Head> | ConnectionError>;

export class Transport {
  readonly #addresses: readonly string[];
  readonly #releases = new ReleaseCheck();
  #current = 0;

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses;
  }

  async fetch(request: Request, timeouts: Timeouts): Promise<Response> {
    const { method, headers, signal } = request;
    const [path, body] = [request.url.slice(ANY_NODE.length), request.body && (await request.arrayBuffer())];
    if (method === "GET") headers.set(MEMBERS_HEADER, "?");
    const isRepeatable = ["GET", "HEAD"].includes(method) || headers.has("idempotency-key");
    const { response, content } = await this.#deliver({ method, path, headers, body, signal, isRepeatable }, timeouts, send);
    if (content) return new Response(content, response);
    if (response.body) streamedRequests.set(response.body, request);
    return response;
  }

  /** Posts JSON with an idempotency key. It avoids the streams of `fetch`, which take most of a call's time. */
  async post(path: string, headers: Record<string, string>, body: string | null, timeouts: Timeouts): Promise<unknown> {
    const request = { method: "POST", path, headers, body, isRepeatable: true };
    const reply = await this.#deliver<ResponseHead>(request, timeouts, canDispatch() ? dispatch : send);
    const text = await textOf(reply);
    if (reply.response.ok) return JSON.parse(text);
    throw new ApiError(reply.response.status, problemOf(text || reply.response.statusText));
  }

  async #deliver<Head extends ResponseHead>(
    request: Outgoing,
    { timeoutMs, retryMs }: Timeouts,
    sendOnce: Send<Head>,
  ): Promise<Reply<Head>> {
    const deadline = performance.now() + retryMs;
    const count = this.#addresses.length;
    const first = this.#current;
    for (let tries = 1; ; tries++) {
      const node = (first + tries - 1) % count;
      const address = this.#addresses[node] ?? "";
      const outcome = await sendOnce(address + request.path, request, timeoutMs);
      const response = outcome instanceof ConnectionError ? undefined : outcome.response;
      if (response) {
        const hasHeader = (name: string) => response.headers.get(name) !== null;
        await this.#releases.check(address, { method: request.method, path: request.path, status: response.status, hasHeader });
      }
      if (!(outcome instanceof ConnectionError || TRANSIENT_STATUSES.has(outcome.response.status))) return outcome;
      if (this.#current === node) this.#current = (node + 1) % count;

      const delay = response?.status === 429 || tries % count === 0 ? retryDelay(response, tries / count) : 0;
      const isTooLate = delay > 0 && performance.now() + delay > deadline;
      if (isTooLate || !(request.isRepeatable || (await hadNoEffect(outcome)))) {
        if (outcome instanceof ConnectionError) throw outcome;
        return outcome;
      }
      await sleep(delay, undefined, { signal: request.signal });
    }
  }
}

async function send(url: string, request: Outgoing, timeoutMs: number): Promise<Reply<Response> | ConnectionError> {
  const { method, headers, body, signal } = request;
  signal?.throwIfAborted();
  const controller = new AbortController();
  const abort = () => controller.abort(signal?.reason);
  signal?.addEventListener("abort", abort);
  const timer = setTimeout(() => controller.abort(new Error(`no response within ${timeoutMs} ms`)), timeoutMs);
  try {
    const response = await fetch(url, { method, headers, body, signal: controller.signal, redirect: "manual" });
    const isStream = response.ok && !response.headers.get("content-type")?.startsWith("application/json");
    if (!response.body || isStream) return { response };
    // Reading the body here lets a response that breaks off be retried.
    const content = await response.arrayBuffer();
    signal?.removeEventListener("abort", abort);
    return { response, content };
  } catch (error) {
    signal?.removeEventListener("abort", abort);
    signal?.throwIfAborted();
    const cause = (error instanceof Error && error.cause) || error;
    return new ConnectionError(`${method} ${url} failed: ${String(cause)}`, { cause });
  } finally {
    clearTimeout(timer);
  }
}

async function textOf({ response, content }: Reply): Promise<string> {
  return content ? Buffer.from(content).toString() : response.text();
}

/** A proxy's error page is not JSON. */
export function problemOf(text: string): ApiError["problem"] {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return { detail: text || undefined };
  }
}

async function hadNoEffect(outcome: Reply | ConnectionError): Promise<boolean> {
  if (outcome instanceof ConnectionError) return NOT_CONNECTED.has(codeOf(outcome.cause));
  return NOT_EXECUTED.has(codeOf(problemOf(await textOf(outcome))));
}

function codeOf(value: unknown): string {
  return typeof value === "object" && value !== null && "code" in value ? String(value.code) : "";
}

function retryDelay(response: ResponseHead | undefined, round: number): number {
  const seconds = Number(response?.headers.get("retry-after")) || 0;
  const backoff = Math.min(RETRY_DELAY_MS_MIN * 2 ** round, RETRY_DELAY_MS_MAX);
  return Math.max(seconds * 1_000, backoff * (0.5 + Math.random() / 2));
}
