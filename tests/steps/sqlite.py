"""The step `sql` against SQLite's files. The crate's unit tests cover its values, pragmas and refusals."""

import contextlib
import json
import sqlite3

from steps.harness import HOSTILE, Outcome, Terminal, apply, try_task, wait_until


def sql(terminal: Terminal, url: str, query: str = "", **inputs: object) -> Outcome:
    return try_task(terminal, {"uses": "sql", "with": {"url": url, "query": query} | inputs})


def files(terminal: Terminal) -> None:
    path = terminal.directory / "shop.db"
    sql(terminal, f"sqlite:{path}", "pragma integrity_check").assert_failed("… there is no database …")
    sql(terminal, f"sqlite:{path}?cache=shared", "select 1").assert_failed("… option cache is not supported …")
    assert not path.exists()

    create = "pragma journal_mode = wal; create table sales (item, root); insert into sales values (:item, sqrt(4))"
    created = sql(terminal, "sqlite:other.db?mode=rwc", create, database=path, parameters={"item": HOSTILE})
    assert created.result["changed"] == 1
    sql(terminal, f"sqlite:{path}?mode=ro", "delete from sales").assert_failed("… readonly …")
    sql(terminal, f"sqlite://{path}", "delete from sales; select * from missing").assert_failed("… missing …")
    with contextlib.closing(sqlite3.connect(path)) as connection:
        assert connection.execute("select * from sales, pragma_journal_mode").fetchall() == [(HOSTILE, 2.0, "wal")]


def dumps(terminal: Terminal) -> None:
    (terminal.directory / "schema.sql").write_text("""
        create table notes (id integer primary key autoincrement, "te;xt", data);
        create virtual table search using fts5(words);
        create trigger indexes after insert on notes begin insert into search values (new."te;xt"); end;
        insert into notes values (null, 'it''s; :a' || char(10) || '.read', x'00ff');""")
    terminal.check("sqlite3 first.db < schema.sql && sqlite3 first.db .dump > first.sql")
    restored = sql(terminal, f"sqlite:{terminal.directory}/second.db?mode=rwc", file=terminal.directory / "first.sql")
    assert restored.succeeded, restored.log
    terminal.check("sqlite3 second.db .dump | cmp - first.sql")


def changed_rows_decide_a_condition(terminal: Terminal) -> None:
    prepare = "create table carts (open); insert into carts select 1 from generate_series(1, 2)"
    steps = [{"name": "prepare", "uses": "sql", "with": {"url": "sqlite:shop.db?mode=rwc", "query": prepare}},
             {"name": "close", "uses": "sql", "with": {"url": "sqlite:shop.db", "query": "update carts set open = 0"}},
             {"name": "announce", "if": "steps.close.result.changed == 2", "script": "echo carts were closed"}]
    assert "carts were closed" in try_task(terminal, {"workspace": True, "steps": steps}).log


def a_missing_artifact_does_not_repeat_the_work(terminal: Terminal) -> None:
    path = terminal.directory / "once.db"
    inputs = {"url": f"sqlite:{path}?mode=rwc", "query": "create table if not exists t (a); insert into t values (1)"}
    retry = {"max_attempts": 2, "initial_delay": "100ms"}
    outcome = try_task(terminal, {"uses": "sql", "with": inputs, "artifacts": ["missing.csv"], "retry": retry})
    outcome.assert_failed("… the step's work was done …")
    with contextlib.closing(sqlite3.connect(path)) as connection:
        assert connection.execute("select * from t").fetchall() == [(1,)]


def stops(terminal: Terminal) -> None:
    path = terminal.directory / "endless.db"
    journal = terminal.directory / "endless.db-journal"
    query = ("insert into ledger values (1);"
             "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("create table ledger (a)")
        apply(terminal, **{"uses": "sql", "with": {"url": f"sqlite:{path}", "query": query}, "kill_grace": "60s"})
        started = json.loads(terminal.run("escapement task run job -o json")[1])
        wait_until("the transaction", journal.exists)
        terminal.check(f"escapement execution cancel {started['id']}")
        # A process that was killed would leave its journal behind.
        wait_until("the rollback", lambda: not journal.exists())
        assert connection.execute("select * from ledger").fetchall() == []


CHECKS = [files, dumps, changed_rows_decide_a_condition, a_missing_artifact_does_not_repeat_the_work, stops]
