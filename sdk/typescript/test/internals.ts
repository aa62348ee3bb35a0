// The parts that exist for speed.
import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import { it } from "node:test";
import { App } from "@escapement/sdk";
import { canDispatch } from "../src/dispatch.js";
import { Nodes } from "../src/worker/nodes.js";
import { Successes } from "../src/worker/shared.js";
import { JobTable } from "../src/worker/table.js";
import { noop, serve } from "./harness.js";

export function internalTests() {
  it("an exchange survives responses that are long, chunked, cut off or absent", async (t) => {
    const json = JSON.stringify("🌙".repeat(100_000));
    const plain = (response: ServerResponse) => response.end(json);
    const chunked = (response: ServerResponse) => response.writeHead(200).end(json);
    const closing = (response: ServerResponse) => plain(response.setHeader("connection", "close"));
    const cut = (response: ServerResponse) => response.setHeader("content-length", 9).write("1", () => response.destroy());
    const script = [plain, plain, closing, plain, chunked, chunked, chunked, plain, cut, plain];
    const address = await serve(t, ({ url }, response, body) => url?.startsWith("/prefix/api/") && body === '"ü"' && script.shift()?.(response));

    const nodes = new Nodes({ addresses: [`${address}/prefix`], token: "token", timeoutMs: 0, retryMs: 0 });
    const exchange = (timeoutMs: number) => nodes.post("/api/workers/{queue}/exchange", { target: "q", body: '"ü"', timeoutMs });
    while (script.length > 0) assert.equal(JSON.stringify(await exchange(30_000)), json);
    await assert.rejects(exchange(50), /ConnectionError: .*no response within 50 ms/);
  });

  it("a start that bypasses fetch is repeated with its key", async (t) => {
    const keys: unknown[] = [];
    const address = await serve(t, ({ method, headers }, response) => {
      const tries = method === "POST" ? keys.push(headers["idempotency-key"]) : 0;
      if (tries === 1) response.destroy();
      else if (tries !== 2) response.writeHead(tries === 3 ? 503 : 200).end('{"id": "7"}');
    });
    const { id } = await new App("direct", { address, timeoutMs: 1_000 }).task("a", {}, noop).run({});
    assert.deepEqual([canDispatch(), id, new Set(keys).size], [true, "7", 1]);
  });

  it("a full ring and a full table lose no job", () => {
    const writer = new Successes();
    const reader = new Successes(writer.memory);
    const table = new JobTable();
    for (let next = 1; next < 10_000; ) {
      while (writer.add(next)) table.add({ job: next++ });
      assert.equal(table.values().length, 4_096);
      for (let job = reader.take(); job; job = reader.take()) table.delete(table.get(job)?.job ?? 0);
      assert.equal(table.size, 0);
    }
  });
}
