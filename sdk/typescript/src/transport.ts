// Sends a request to the node that last responded, and fails over to the others.
//
// Invariant: a request that may have taken effect is repeated only if it is a read or has an idempotency key.
import { setTimeout as sleep } from "node:timers/promises";
import { ConnectionError } from "./errors.js";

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

export class Transport {
  readonly #addresses: readonly string[];
  #current = 0;

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses;
  }

  async fetch(request: Request, { timeoutMs, retryMs }: Timeouts): Promise<Response> {
    const body = request.body && (await request.arrayBuffer());
    const isRepeatable = ["GET", "HEAD"].includes(request.method) || request.headers.has("idempotency-key");
    const deadline = performance.now() + retryMs;
    const count = this.#addresses.length;
    const first = this.#current;
    for (let tries = 1; ; tries++) {
      const node = (first + tries - 1) % count;
      const url = this.#addresses[node] + request.url.slice(ANY_NODE.length);
      const outcome = await send(url, request, body, timeoutMs);
      if (outcome instanceof Response && !TRANSIENT_STATUSES.has(outcome.status)) return outcome;
      if (this.#current === node) this.#current = (node + 1) % count;

      const isRateLimited = outcome instanceof Response && outcome.status === 429;
      const delay = isRateLimited || tries % count === 0 ? retryDelay(outcome, tries / count) : 0;
      const isTooLate = delay > 0 && performance.now() + delay > deadline;
      if (isTooLate || !(isRepeatable || (await hadNoEffect(outcome)))) {
        if (outcome instanceof Response) return outcome;
        throw outcome;
      }
      await sleep(delay, undefined, { signal: request.signal });
    }
  }
}

async function send(url: string, request: Request, body: ArrayBuffer | null, timeoutMs: number) {
  const { method, headers } = request;
  request.signal.throwIfAborted();
  const controller = new AbortController();
  const abort = () => controller.abort(request.signal.reason);
  request.signal.addEventListener("abort", abort);
  const timer = setTimeout(() => controller.abort(new Error(`no response within ${timeoutMs} ms`)), timeoutMs);
  try {
    const response = await fetch(url, { method, headers, body, signal: controller.signal, redirect: "manual" });
    if (!response.body) return response;
    if (response.ok && !response.headers.get("content-type")?.startsWith("application/json")) {
      streamedRequests.set(response.body, request);
      return response;
    }
    // Reading the body here lets a response that breaks off be retried.
    const content = await response.arrayBuffer();
    request.signal.removeEventListener("abort", abort);
    return new Response(content, response);
  } catch (error) {
    request.signal.removeEventListener("abort", abort);
    request.signal.throwIfAborted();
    const cause = (error instanceof Error && error.cause) || error;
    return new ConnectionError(`${method} ${url} failed: ${String(cause)}`, { cause });
  } finally {
    clearTimeout(timer);
  }
}

async function hadNoEffect(outcome: Response | ConnectionError): Promise<boolean> {
  if (outcome instanceof ConnectionError) return NOT_CONNECTED.has(codeOf(outcome.cause));
  return NOT_EXECUTED.has(await outcome.clone().json().then(codeOf, () => ""));
}

function codeOf(value: unknown): string {
  return typeof value === "object" && value !== null && "code" in value ? String(value.code) : "";
}

function retryDelay(outcome: Response | ConnectionError, round: number): number {
  const seconds = outcome instanceof Response ? Number(outcome.headers.get("retry-after")) || 0 : 0;
  const backoff = Math.min(RETRY_DELAY_MS_MIN * 2 ** round, RETRY_DELAY_MS_MAX);
  return Math.max(seconds * 1_000, backoff * (0.5 + Math.random() / 2));
}
