import assert from "node:assert/strict";
import { it } from "node:test";
import { ConnectionError, createClient, unwrap, uploadFile } from "@escapement/sdk";
import { Nodes } from "../src/worker/nodes.js";
import { addresses, client, noop, serve } from "./harness.js";

export function clientTests() {
  it("a write is repeated after a lost response only with an idempotency key", async (t) => {
    const keys: unknown[] = [];
    const address = await serve(t, (request, response) =>
      keys.push(request.headers["idempotency-key"]) === 2 ? response.end("{}") : response.destroy(),
    );
    const client = createClient({ address });
    await unwrap(client.POST("/api/scheduled-tasks/apply", { body: {} }));
    await assert.rejects(client.POST("/api/ping-key/rotate"), ConnectionError);
    assert.ok(keys[0]);
    assert.deepEqual(keys, [keys[0], keys[0], undefined]);
  });

  it("any write is repeated while the cluster says that nothing was done", async (t) => {
    const codes = ["no_leader", "unknown_outcome", "busy"];
    const address = await serve(t, (_, response) => response.writeHead(503).end(`{"code": "${codes.shift()}"}`));
    await assert.rejects(unwrap(createClient({ address }).POST("/api/ping-key/rotate")), { code: "unknown_outcome" });
  });

  it("an older node is named with its version and the remedy, unless it has accepted a write", async (t) => {
    const address = await serve(t, ({ url = "" }, response) =>
      response.writeHead(/(apply|exchange)$/.test(url) ? 404 : 200, { "x-correlation-id": "c" }).end('{"info": {"version": "0.4.0"}}'),
    );
    const older = { code: "node_too_old", message: /runs release 0\.4\.0.*upgrade the cluster/ };
    const client = createClient({ address });
    await assert.rejects(client.GET("/api/pools"), older);
    await assert.rejects(client.POST("/api/scheduled-tasks/apply", { body: {} }), older);
    await unwrap(client.POST("/api/ping-key/rotate"));

    const nodes = new Nodes({ addresses: [address], token: "token", timeoutMs: 0, retryMs: 0 });
    await assert.rejects(nodes.post("/api/workers/{queue}/exchange", { target: "q", body: "{}", timeoutMs: 30_000 }), older);
  });

  it("a node's version is requested only in doubt, and only once", async (t) => {
    for (const isEchoed of [true, false]) {
      const paths: unknown[] = [];
      const address = await serve(t, ({ url, headers }, response) => {
        paths.push(url);
        if (isEchoed && headers["x-escapement-members"]) response.setHeader("x-escapement-members", "a:1");
        response.setHeader("x-correlation-id", "c").end('{"info": {"version": "0.10.0"}}');
      });
      const client = createClient({ address });
      await unwrap(client.GET("/api/pools"));
      await unwrap(client.GET("/api/pools"));
      assert.deepEqual(paths, ["/api/pools", ...(isEchoed ? [] : ["/openapi.json"]), "/api/pools"]);
    }
  });

  it("an uploaded file is the value of a parameter", async () => {
    const action = { type: "builtin", operation: "noop" } as const;
    const body = { name: "upload", trigger: { type: "manual" }, parameters: { orders: { type: "file" } }, action } as const;
    const { id } = await unwrap(client.POST("/api/scheduled-tasks", { body }));
    const orders = await uploadFile(client, id, Uint8Array.of(0, 255, 10), "orders.bin");
    assert.deepEqual([orders.name, orders.bytes], ["orders.bin", 3]);
    await unwrap(client.POST("/api/scheduled-tasks/{id}/run", { params: { path: { id } }, body: { parameters: { orders } } }));
  });

  it("a node that hangs is skipped, and retries end", async (t) => {
    const hanging = await serve(t, noop);
    await unwrap(createClient({ address: [hanging, ...addresses], timeoutMs: 1_000 }).GET("/api/pools"));
    const alone = createClient({ address: hanging, timeoutMs: 50, retryMs: 300 });
    await assert.rejects(alone.GET("/api/pools"), /no response within 50 ms/);
    const signal = AbortSignal.timeout(50);
    await assert.rejects(createClient({ address: hanging }).GET("/api/pools", { signal }), { name: "TimeoutError" });
  });
}
