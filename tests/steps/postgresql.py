"""The step `sql` against PostgreSQL. psql checks the effects."""

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import postgres

from steps.harness import HOSTILE, Outcome, Terminal, apply, free_address, put_secret, try_task, wait_until

PASSWORD = "Zq8rT2vLw9/kXm41"


@dataclass
class Database:
    terminal: Terminal
    directory: Path
    port: int

    @property
    def url(self) -> str:
        return f"postgres://postgres@/postgres?host={self.directory}&port={self.port}"

    def psql(self, query: str) -> str:
        return subprocess.check_output(["psql", "-XAtq", self.url, "-c", query], text=True).strip()

    def sql(self, query: str = "", task: Mapping[str, object] | None = None, **inputs: object) -> Outcome:
        inputs = {"url": self.url, "query": query} | inputs
        return try_task(self.terminal, {"uses": "sql", "with": inputs, **(task or {})})


@contextlib.contextmanager
def server(terminal: Terminal) -> Iterator[Database]:
    port = int(free_address().split(":")[1])
    with postgres.start(port) as directory:
        yield Database(terminal, Path(directory), port)


def transactions(terminal: Terminal) -> None:
    with server(terminal) as database:
        sql = database.sql
        database.psql("create table sales (item text, cents int unique deferrable initially deferred)")
        insert = "insert into sales values (:'item', 20), (null, 7);\n"
        item = {"item": HOSTILE}
        file = terminal.directory / "kept.csv"
        file.write_text("earlier")

        sql(insert + "select 1,\n  missing", parameters=item).assert_failed("… line 3: … missing …")
        sql(insert + "select repeat('x', 9000) from sales", parameters=item).assert_failed("… set csv …")
        sql(f"begin; {insert} select repeat('x', 9000) from sales; commit", parameters=item).assert_failed("… csv …")
        sql(insert + "update sales set item = 'open", parameters=item).assert_failed("… line 2: … not closed …")
        sql(insert, parameters={"itme": "misspelt"}).assert_failed("… has no `item` …")
        sql(insert + "select 1", parameters=item, csv="missing/a.csv").assert_failed("… cannot write …")
        sql(insert + "select 1", parameters=item, csv=".").assert_failed("… Is a directory …")
        sql(insert + "select 1 / 0", parameters=item, csv=file).assert_failed("… division by zero …")
        sql(insert * 2 + "select 1", parameters=item, csv=file).assert_failed("… COMMIT: … duplicate key …")
        sql(insert + "\\connect postgres\nselect 1", parameters=item, transaction=False).assert_failed(
            "… line 2: \\connect is a command of psql … `database` …")
        sql("\\copy sales from 'a.csv'").assert_failed("… `load` and `table` …")
        sql("begin; " + insert, parameters=item, transaction=False).assert_failed("… has no COMMIT …")
        assert sql(f"begin; {insert} rollback", parameters=item).result["changed"] == 0
        assert database.psql("select count(*) from sales") == "0"
        assert file.read_text() == "earlier"
        assert not list(terminal.directory.glob(".kept*"))

        counted = sql(insert + "select count(*), count(*) filter (where cents > 9) from sales",
                      {"retry": 3}, parameters=item)
        assert counted.result == {"rows": [{"count": 2, "count_2": 1}], "count": 1, "changed": 2}
        assert sql("update sales set cents = cents").result == {"rows": [], "count": 0, "changed": 2}

        select = "select item, cents from sales order by cents -- a comment"
        rows = [{"item": None, "cents": 7}, {"item": HOSTILE, "cents": 20}]
        assert sql(f"select generate_series(1, 9000); {select}").result["rows"] == rows
        assert sql(f"select generate_series(1, 99000); {select}", csv=file).result == {"count": 2, "changed": 0}
        assert file.read_text() == 'item,cents\n,7\n"{}",20\n'.format(HOSTILE.replace('"', '""'))
        assert sql(select, json=file).result["count"] == 2
        assert json.loads(file.read_text()) == {"rows": rows, "count": 2}
        copy = "copy (select :n as a) to stdout with csv header"
        assert sql(copy, parameters={"n": -1}, csv=file).result["count"] == 1
        assert file.read_text() == "a\n-1\n"
        sql("copy sales to stdout").assert_failed("… needs the input `csv` …")

        sql("vacuum").assert_failed("… `transaction: false` …")
        sql("delete from sales; vacuum; select * from missing", transaction=False).assert_failed("… missing …")
        assert database.psql("select count(*) from sales") == "0"


def values(terminal: Terminal) -> None:
    with server(terminal) as database:
        database.psql("create type mood as enum ('7'); create domain cents as bigint")
        expected = {
            "120.50": "120.50", "19.99::float8": "19.99", "1e300::float8": "1e+300", "'NaN'::numeric": '"NaN"',
            "'-inf'::float4": '"-Infinity"', "'12345'::text": '"12345"', "''": '""', "null": "null", "true": "true",
            "9223372036854775807::cents": "9223372036854775807", "'7'::mood": '"7"', "array[1, null]": '"{1,NULL}"',
            "'\\x4100ff'::bytea": '"\\\\x4100ff"', "date '2027-01-31'": '"2027-01-31"', "'[1]'::jsonb": '"[1]"',
        }
        columns = ", ".join(f"{value} as c{index}" for index, value in enumerate(expected))
        assert database.sql(f"select {columns}", json="row.json").succeeded
        row = ",".join(f'"c{index}":{text}' for index, text in enumerate(expected.values()))
        assert (terminal.directory / "row.json").read_text() == '{"rows":[{' + row + '}],"count":1}\n'

        parameters = {"n": -18, "yes": True, "text": HOSTILE, "day": "2027-01-31", "age": "2 days", "name": 'a"b'}
        found = database.sql("""
            set local application_name = :day; create view v as select :'text' as :"name", 1-:n as difference;
            select v.*, :n as n, :yes as yes, :text as text, :'n' as quoted, current_setting('application_name') as a,
              (date :'day' + interval :'age')::date as later, current_query() like '%$1 as n%' as bound from v""",
                             parameters=parameters)
        assert found.result["rows"] == [{'a"b': HOSTILE, "difference": 19, "n": -18, "yes": True, "text": HOSTILE,
                                         "quoted": "-18", "a": "2027-01-31", "later": "2027-02-02", "bound": True}]
        database.sql("select :'text',\n missing", parameters=parameters).assert_failed("… line 2: …")
        database.sql("select 1,\n :txet", parameters=parameters).assert_failed("… line 2: `parameters` has no `txet` …")
        untyped = "select concat(:text, :none) as a, :n as n where (:none is null or 1 = :none) and :day is not null"
        for transaction in (True, False):
            found = database.sql(untyped, parameters=parameters | {"none": None}, transaction=transaction)
            assert found.result["rows"] == [{"a": HOSTILE, "n": -18}]

        # The digits pass through a node, a condition and a parameter.
        put_secret(terminal, "database", database.url)
        amount = "12345678901234567890.1234567890"
        first = {"url": "{{secrets.database}}", "query": f"select {amount} as amount, 1850000000000000001 as id"}
        passed = {name: f"{{{{steps.first.result.rows.0.{name}}}}}" for name in ("amount", "id")}
        second = first | {"query": "create table passed as select :amount as a, :id as b", "parameters": passed}
        apply(terminal, steps=[
            {"name": "first", "uses": "sql", "with": first},
            {"name": "second", "uses": "sql", "with": second,
             "if": f"steps.first.result.rows[0].amount > {amount[:-2]} && steps.first.result.changed == 0"}])
        terminal.check("escapement task run job --wait")
        assert database.psql("select *, pg_typeof(b) from passed") == f"{amount}|1850000000000000001|bigint"
        assert amount in database.sql(first["query"]).execution_json


MIGRATION = """\ufeff-- It's a migration; really.
BEGIN;
CREATE TYPE mood AS ENUM ('sad');
CREATE TABLE notes (id serial PRIMARY KEY, body text, data bytea, m mood); /* a /* nested; */ comment */
CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS $body$
BEGIN RAISE NOTICE 'got %', left(NEW.body, 2000); RETURN NEW; END; $body$;
CREATE FUNCTION sign_of(n int) RETURNS int BEGIN ATOMIC SELECT 1; SELECT CASE WHEN n < 0 THEN -1 ELSE 1 END; END;
INSERT INTO notes (body, data) VALUES (E'it\\'s;\\n\\\\.\\n:''a''', '\\x00ff'), (NULL, NULL);
ALTER TYPE mood ADD VALUE 'glad';
COMMIT;
CREATE INDEX CONCURRENTLY ON notes (body);
START TRANSACTION ISOLATION LEVEL SERIALIZABLE;
CREATE TRIGGER shout BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION shout();
INSERT INTO notes (body, m) VALUES (current_setting('transaction_isolation'), 'glad');
COMMIT;
"""


def migrations(terminal: Terminal) -> None:
    with server(terminal) as database:
        file = terminal.directory / "migration.sql"
        file.write_text(MIGRATION, newline="\r\n")
        migrated = database.sql(file=file)
        assert migrated.result["changed"] == 3
        assert "NOTICE: got serializable" in migrated.log

        database.psql("create database restored")
        subprocess.run(["pg_dump", "--file", file, database.url], check=True)
        assert database.sql(file=file, database="restored").result["changed"] == 3
        select = "select *, sign_of(-id) from notes order by id"
        assert database.sql(select, database="restored").result == database.sql(select).result

        file.write_text("select 1;\ncopy notes (id) from stdin;\n7\nseven\n\\.\n")
        database.sql(file=file).assert_failed("… migration.sql, line 4: … seven …")

        # Both the rows and their notices exceed the buffers of the Unix socket.
        file.write_text("copy notes (body) from stdin;\n" + f"{'x' * 2000}\n" * 500 + "\\.\n")
        assert database.sql(file=file).result["changed"] == 500


def stops(terminal: Terminal) -> None:
    with server(terminal) as database:
        database.psql("create table ledger (a int)")
        sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
        # Without this setting, only a request to cancel ends the statement.
        query = ("set client_connection_check_interval = 0;"
                 "do $$ begin insert into ledger values (1); perform pg_sleep(600); end $$")
        retry = {"max_attempts": 2, "initial_delay": "100ms"}
        timed_out = database.sql(query, {"timeout": "2s", "kill_grace": "60s", "retry": retry}, transaction=False)
        assert [it["outcome"] for it in timed_out.execution["attempts"]] == ["timed_out"] * 2, timed_out
        assert database.psql(sleeping) == "0"

        apply(terminal, **{"uses": "sql", "kill_grace": "60s", "with": {"url": database.url, "query": query}})
        started = json.loads(terminal.run("escapement task run job -o json")[1])
        wait_until("the statement", lambda: database.psql(sleeping) == "1")
        terminal.check(f"escapement execution cancel {started['id']}")
        wait_until("its end", lambda: database.psql(sleeping) == "0")
        assert database.psql("select count(*) from ledger") == "0"


def configure_logins(database: Database) -> None:
    """Makes the certificates `ca`, `server`, `cert` and `other`, and a user for each way to log in."""
    directory = database.terminal.directory
    request = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    sign = "openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 1"
    database.terminal.check(f"""(set -e; echo subjectAltName=IP:127.0.0.1 > names
        for name in ca other; do {request} -x509 -subj /CN=$name -keyout $name.key -out $name.crt; done
        {request} -subj /CN=server -keyout server.key | {sign} -extfile names -out server.crt
        {request} -subj /CN=cert -keyout cert.key | {sign} -out cert.crt)""")
    data = database.directory / "data"
    for name in ("server.crt", "server.key", "ca.crt"):
        shutil.copy(directory / name, data)
        shutil.chown(data / name, data.owner())
    (data / "pg_hba.conf").write_text("""local all all trust
        hostssl all scram 127.0.0.1/32 scram-sha-256
        hostnossl all md5 127.0.0.1/32 md5
        hostssl all cert 127.0.0.1/32 cert\n""")

    database.psql(f"create user scram password '{PASSWORD}'; create user cert; set password_encryption = md5;"
                  f"create user md5 password '{PASSWORD}'")
    for setting in ("ssl = on", "ssl_ca_file = 'ca.crt'"):
        database.psql(f"alter system set {setting}")
    database.psql("select pg_reload_conf()")
    wait_until("TLS", lambda: database.psql("show ssl") == "on")


def logins(terminal: Terminal) -> None:
    with server(terminal) as database:
        configure_logins(database)
        address = f"127.0.0.1:{database.port}"

        def log_in(user: str, options: str = "", env: Mapping[str, object] | None = None, **inputs: object) -> Outcome:
            inputs = {"url": f"postgres://{user}@{address}/postgres?{options}"} | inputs
            query = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
            return try_task(terminal, {"uses": "sql", "env": env or {}, "with": inputs | {"query": query}})

        def has_tls(outcome: Outcome) -> bool:
            return bool(outcome.result["rows"][0]["ssl"])

        encoded = "scram:" + PASSWORD.replace("/", "%2F")
        assert has_tls(log_in("scram:wrong", "channel_binding=require", password=PASSWORD))
        assert has_tls(log_in(encoded, "sslmode=allow"))
        assert has_tls(log_in(encoded, "sslmode=verify-full&sslrootcert=ca.crt"))
        assert has_tls(log_in("cert", "sslcert=cert.crt&sslkey=cert.key"))
        assert not has_tls(log_in("md5", env={"PGPASSWORD": PASSWORD}))
        passfile = terminal.directory / "pgpass"
        passfile.write_text(f"*:*:*:other:wrong\n{address}:*:scram:{PASSWORD}\n")
        passfile.chmod(0o600)
        variables = {"PGHOST": "127.0.0.1", "PGPORT": str(database.port), "PGUSER": "scram", "PGPASSFILE": passfile}
        assert has_tls(log_in("", env=variables, url="postgres:///postgres"))
        missing = str(terminal.directory).replace("/", "%2F")
        second_host = f"postgres://{encoded}@{missing},{address}/postgres?target_session_attrs=read-write"
        assert has_tls(log_in("", url=second_host))

        log_in("scram").assert_failed("… set the input `password` …")
        log_in("scram:wrong").assert_failed("… password authentication failed …")
        log_in("md5", "sslmode=require", password=PASSWORD).assert_failed("… pg_hba.conf …")
        log_in("md5", "channel_binding=require", password=PASSWORD).assert_failed("… channel binding …")
        log_in(encoded, "sslmode=require&sslrootcert=other.crt").assert_failed("… TLS: … certificate …")
        misnamed = "host=db.example&hostaddr=127.0.0.1&sslrootcert=ca.crt&sslmode=verify-"
        log_in(encoded, misnamed + "full").assert_failed("… not valid for name …")
        assert has_tls(log_in(encoded, misnamed + "ca"))
        log_in(encoded, "target_session_attrs=standby").assert_failed("… is not standby …")
        log_in(encoded, "sslcrl=revoked").assert_failed("… `sslcrl` is not supported …")

        inputs = {"url": "postgres://localhost:{{secrets.pw}}@" + address + "/postgres", "query": "select 1"}
        refused = try_task(terminal, {"uses": "sql", "with": inputs}, secrets={"pw": PASSWORD})
        refused.assert_failed("… the input `password` …")
        assert not any(part in refused.log for part in PASSWORD.split("/"))

        quoting = {"url": database.url, "query": "alter user a encrypted :'p'", "parameters": {"p": "{{secrets.pw}}"}}
        refused = try_task(terminal, {"uses": "sql", "with": quoting}, secrets={"pw": "it's\\" + PASSWORD})
        refused.assert_failed("… near …***…")
        assert PASSWORD not in refused.log


CHECKS = [transactions, values, migrations, stops, logins]
