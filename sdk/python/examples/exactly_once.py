"""A job whose database write happens exactly once, however often the job runs.

A worker can die between its commit and its report, and the execution then runs again. Every attempt has the same
execution id, so a unique constraint on it, written in the same transaction, turns the repetition into a no-op.
"""

import sqlite3
from contextlib import closing

import escapement

SCHEMA = """
CREATE TABLE IF NOT EXISTS processed (execution_id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS credits (account TEXT NOT NULL, cents INTEGER NOT NULL);
"""

app = escapement.App("bank")


@app.task(retry=5)
def credit(ctx: escapement.Context, account: str, cents: int) -> str:
    with closing(sqlite3.connect("bank.db")) as db, db:
        marked = db.execute("INSERT INTO processed VALUES (?) ON CONFLICT DO NOTHING", [ctx.execution_id])
        if marked.rowcount == 0:
            return "already credited"
        db.execute("INSERT INTO credits VALUES (?, ?)", [account, cents])
    return "credited"


if __name__ == "__main__":
    with closing(sqlite3.connect("bank.db")) as db:
        db.executescript(SCHEMA)
    app.sync()
    app.work()
