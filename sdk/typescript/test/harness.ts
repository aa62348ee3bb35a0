// The shared three-node cluster, and ways to wait for it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, paginate, unwrap, type App, type Context, type WorkOptions } from "@escapement/sdk";
import { startCluster } from "../scripts/cluster.js";

export const cluster = await startCluster(3);
export const addresses = cluster.nodes.map((node) => node.address);
process.env.ESCAPEMENT_ADDRESS = addresses.join(",");
process.env.ESCAPEMENT_TOKEN = cluster.token;
export const client = createClient();
export const MANUAL = { trigger: { type: "manual" }, overlap: "allow" } as const;
export const noop = () => {};

export async function until<T>(condition: () => T | false | Promise<T | false>): Promise<NonNullable<T>> {
  const deadline = performance.now() + 60_000;
  for (;;) {
    const value = await condition();
    if (value) return value;
    assert.ok(performance.now() < deadline, `timed out waiting for ${String(condition)}`);
    await sleep(200);
  }
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

type Id = { id: string };

export const read = ({ id }: Id) => unwrap(client.GET("/api/executions/{id}", { params: { path: { id } } }));
export const cancel = ({ id }: Id) => unwrap(client.POST("/api/executions/{id}/cancel", { params: { path: { id } } }));
export const ended = (run: Id) => until(() => read(run).then((execution) => !!execution.finished_at && execution));

/** The job's own lines, without the scheduler's notes. */
export async function logs({ id }: Id): Promise<string[]> {
  const pages = paginate(async (cursor) => {
    const params = { path: { id }, query: { cursor, limit: 1_000 } };
    const reply = await client.GET("/api/executions/{id}/logs", { params });
    return { ...reply, data: reply.data && "items" in reply.data ? reply.data : undefined };
  });
  const lines = (await collect(pages)).filter((line) => line.stream.startsWith("std"));
  return lines.map((line) => `${line.stream} ${line.text}`);
}

export async function untilStopped(ctx: Context): Promise<unknown> {
  if (!ctx.signal.aborted) await once(ctx.signal, "abort");
  return ctx.signal.reason.reason;
}

/** Starts a worker that stops with the test, and returns a function that stops it earlier. */
export function startWorker(t: TestContext, app: App, options: WorkOptions = {}): () => Promise<void> {
  const controller = new AbortController();
  const onWarning = (warning: string) => t.diagnostic(warning);
  const working = app.work({ signal: controller.signal, pollMs: 500, graceMs: 2_000, onWarning, ...options });
  const stop = () => {
    controller.abort();
    return working;
  };
  t.after(stop);
  return stop;
}

export async function serve(
  t: TestContext,
  handle: (request: IncomingMessage, response: ServerResponse, body: string) => unknown,
): Promise<string> {
  const server = createServer((request, response) => {
    text(request).then((body) => handle(request, response, body)).catch(() => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function forward({ url = "", method, headers }: IncomingMessage, body: string) {
  const reply = await fetch(addresses[0] + url, { method, headers: headers as Record<string, string>, body: body || null });
  const content = await reply.text();
  return (response: ServerResponse) => response.writeHead(reply.status, { "content-type": "application/json" }).end(content);
}

/** Forwards requests to the cluster, and loses the responses that `isLost` selects. */
export function lossyProxy(t: TestContext, isLost: (path: string, body: string) => boolean): Promise<string> {
  return serve(t, async (request, response, body) => {
    const reply = await forward(request, body);
    if (isLost(request.url ?? "", body)) response.destroy();
    else reply(response);
  });
}

/** Forwards requests to the cluster, but forbids batches and files, as for an API key that is limited to other calls. */
export function limitingProxy(t: TestContext): Promise<string> {
  return serve(t, async (request, response, body) => {
    if (/\/(exchange|runs|complete-with-files)$/.test(request.url ?? "")) return response.writeHead(403).end("{}");
    return (await forward(request, body))(response);
  });
}
