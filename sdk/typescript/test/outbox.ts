import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { it, type TestContext } from "node:test";
import { promisify } from "node:util";
import { App, ConnectionError, createClient, unwrap } from "@escapement/sdk";
import pg from "pg";
import { z } from "zod";
import { enqueue, relay, TABLE } from "../examples/outbox.js";
import { client, lossyProxy, noop, serve, until } from "./harness.js";

const DEBIAN_VERSIONS = "/usr/lib/postgresql";

async function startPostgres(t: TestContext): Promise<pg.Pool> {
  // PostgreSQL refuses to run as root, and another user may not reach TMPDIR.
  const directory = mkdtempSync("/tmp/escapement-outbox-");
  const uid = process.getuid?.() === 0 ? Number(execFileSync("id", ["-u", "nobody"])) : undefined;
  if (uid) chownSync(directory, uid, -1);
  const versions = existsSync(DEBIAN_VERSIONS) ? readdirSync(DEBIAN_VERSIONS) : [];
  const PATH = [process.env.PATH, ...versions.map((version) => `${DEBIAN_VERSIONS}/${version}/bin`)].join(":");
  const options = { uid, cwd: directory, env: { PATH } };
  let stop: () => unknown = noop;
  t.after(async () => {
    await stop();
    rmSync(directory, { recursive: true });
  });

  await promisify(execFile)("initdb", ["--auth=trust", "--username=postgres", "--no-sync", "data"], options);
  const server = spawn("postgres", ["-D", "data", "-F", "-h", "", "-k", directory, "-p", "5432"], { ...options, stdio: "ignore" });
  const exited = once(server, "exit");
  const db = new pg.Pool({ host: directory, port: 5432, user: "postgres", database: "postgres" });
  stop = () => db.end().then(() => server.kill()).then(() => exited);
  await until(() => db.query("SELECT 1").catch(() => false));
  return db;
}

export function outboxTests() {
  it("a commit starts one job and a rollback none, whatever happens to the relay", async (t) => {
    const db = await startPostgres(t);
    await db.query(TABLE);
    const app = new App("outbox");
    const ship = app.task("ship", { parameters: z.object({ order: z.int().min(0) }) }, noop);
    await app.sync();
    const place = async (order: number, end = "COMMIT") => {
      const connection = await db.connect();
      await connection.query("BEGIN");
      await enqueue(connection, ship, { order });
      await connection.query(end);
      connection.release();
    };
    const age = (by: string) => db.query("UPDATE outbox SET next_try_at = now(), first_sent_at = first_sent_at - $1::interval", [by]);
    const through = async (address: Promise<string>) => createClient({ address: await address, retryMs: 0 });
    const down = await through(serve(t, (_, response) => response.destroy()));
    const lossy = await through(lossyProxy(t, (path) => path.endsWith("/run")));
    const pruned = await through(serve(t, (_, response) => response.end('{"certain": false}')));

    await Promise.all([place(0, "ROLLBACK"), place(1), place(2), place(-1)]);
    const problems = await Promise.all([relay(db, client), relay(db, client)]);
    assert.match(problems.flat().map(({ error }) => error).join(), /^422 [^]*parameters\/order/);

    // Order 5 must be found by the look-up, because sending it again through `lossy` would throw.
    const failures = [[3, lossy, "1 minute", client], [4, down, "2 hours", client], [5, lossy, "2 hours", lossy], [6, down, "2 hours", pruned]] as const;
    for (const [order, first, delay, second] of failures) {
      await place(order);
      await assert.rejects(relay(db, first), ConnectionError);
      await age(delay);
      await relay(db, second);
    }

    const { id } = await unwrap(client.GET("/api/scheduled-tasks/by-name/{name}", { params: { path: { name: ship.name } } }));
    const { items } = await unwrap(client.GET("/api/executions", { params: { query: { task_id: id } } }));
    assert.deepEqual(items.map((job) => job.parameters?.order).toSorted(), [1, 2, 3, 4, 5]);
    const { rows } = await db.query("SELECT state, parameters->'order' AS n FROM outbox ORDER BY state");
    assert.deepEqual(rows, [{ state: "refused", n: -1 }, { state: "unknown", n: 6 }]);
  });
}
