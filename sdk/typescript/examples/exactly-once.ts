// A job whose database write happens exactly once, however many attempts it takes.
//
// A worker can crash after its commit and before its report, so the job runs again. All attempts have the same
// execution id. Storing it under a unique constraint, in the transaction of the write, makes a repetition a no-op.
import type { Context } from "@escapement/sdk";
import type { Database } from "node-sqlite3-wasm";

export const TABLES = `
  CREATE TABLE accounts (name TEXT PRIMARY KEY, cents INTEGER NOT NULL);
  CREATE TABLE applied_executions (id TEXT PRIMARY KEY);`;

export function credit(db: Database, ctx: Context, account: string, cents: number): "credited" | "already credited" {
  db.run("BEGIN IMMEDIATE");
  try {
    const isFirst = db.run("INSERT INTO applied_executions VALUES (?) ON CONFLICT DO NOTHING", ctx.executionId).changes;
    if (isFirst) {
      const { changes } = db.run("UPDATE accounts SET cents = cents + ? WHERE name = ?", [cents, account]);
      if (changes === 0) throw new Error(`no such account: ${account}`);
    }
    db.run("COMMIT");
    return isFirst ? "credited" : "already credited";
  } catch (error) {
    db.run("ROLLBACK");
    throw error;
  }
}
