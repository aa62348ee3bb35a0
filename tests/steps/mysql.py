"""The step `sql` against MariaDB and Oracle's MySQL. PyMySQL checks the effects."""

import json
from collections.abc import Callable
from decimal import Decimal

from steps.databases import Database, databases
from steps.harness import HOSTILE, Outcome, Terminal, apply, wait_until

LONG_ID = 1850000000000000001
PASSWORD = "Zq8rT2vLw9/kXm41"
DUMP = r"""/*M!999999\- enable the sandbox mode */
-- A dump, and then a migration.
/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET NAMES utf8 */;
/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;
USE `shop`
DROP TABLE IF EXISTS `notes`;
CREATE TABLE `notes` (`id` int NOT NULL, `text` text, `end` int) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;
LOCK TABLES `notes` WRITE;
INSERT INTO `notes` VALUES (1,'it\'s; -- @day',NULL),(2,'C:\\',NULL);
UNLOCK TABLES;
DELIMITER ;;
/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`localhost`*/ /*!50003 TRIGGER first BEFORE INSERT ON notes FOR EACH ROW BEGIN
  IF @skip_triggers IS NULL THEN SET NEW.end = 1; END IF;
END */;;
DELIMITER $$
DROP PROCEDURE IF EXISTS count_notes; CREATE PROCEDURE count_notes(OUT n int) BEGIN
  SELECT count(*) INTO n FROM notes;
END$$
DELIMITER ;
CREATE TRIGGER second BEFORE UPDATE ON notes FOR EACH ROW BEGIN
  SET NEW.end = CASE WHEN OLD.end IS NULL THEN 7 ELSE OLD.end + 1 END;
END;
INSERT INTO notes (id, text) VALUES (3, @text);
SET @statement = 'UPDATE notes SET id = 4 WHERE id = ?';
PREPARE renumber FROM @statement; EXECUTE renumber USING @id; DEALLOCATE PREPARE renumber;
/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
CALL count_notes(@notes);
SELECT @notes AS notes\G
"""

Sql = Callable[..., Outcome]


def on_both(check: Callable[[Terminal, Database, Sql], None]) -> Callable[[Terminal], None]:
    def run_on(terminal: Terminal, database: Database) -> None:
        check(terminal, database, lambda query="", **inputs: database.step(terminal, {"query": query} | inputs))

    def run(terminal: Terminal) -> None:
        for database in databases():
            if database.url.startswith("mysql:"):
                run_on(terminal, database)

    run.__name__ = check.__name__
    return run


@on_both
def transactions(terminal: Terminal, database: Database, sql: Sql) -> None:
    database.query("create table sales (item text, cents int unique)")
    insert = "insert into sales values (@item, 20), (null, 7);\n"
    item = {"item": HOSTILE}

    sql(insert + "insert into missing values (1); delete from sales", parameters=item).assert_failed(
        "… line 2: … missing …")
    sql(insert + "select repeat('x', 9000) from sales", parameters=item).assert_failed("… set csv …")
    sql(insert + "delete from sales where item = @itme", parameters=item).assert_failed("… line 2: @itme …")
    sql(insert + "source part.sql", parameters=item, transaction=False).assert_failed("… line 2: `source` …")
    assert database.query("select * from sales") == []

    assert sql(insert + "select count(*), count(*) from sales", parameters=item).result["changed"] == 2
    assert database.query("select * from sales order by cents") == [(None, 7), (HOSTILE, 20)]
    changes = """update sales set cents = cents; alter table sales add note text; select 1 into @one;
        replace into sales (cents) values (7); delete from sales where cents = 20;
        insert into sales (cents) values (7), (8) on duplicate key update note = 'seen';
        insert ignore into sales (cents) values (8), (9); select row_count() as added"""
    assert sql(changes).result == {"rows": [{"added": 1}], "count": 1, "changed": 2 + 1 + 1 + 2 + 1}

    for begin in ("do 0", "begin"):
        sql(f"{begin}; delete from sales;\ntruncate sales;\ninsert into sales (cents) values (1); select missing"
            ).assert_failed("… MySQL committed at line 2 … line 3: … missing …")
        assert database.query("select * from sales") == []
    database.query("create table visits (a int) engine = MyISAM")
    sql("insert into visits values (1); select missing").assert_failed("… non-transactional … missing …")
    sql("insert into sales (cents) values (1); select missing", transaction=False).assert_failed("… missing …")
    assert database.query("select cents from sales") == [(1,)]

    # Without the step's transaction, the script's own ones and its settings hold.
    own = """insert into sales (cents) values (2); begin; insert into sales (cents) values (3); rollback;
        set autocommit = 0; insert into sales (cents) values (4); rollback; set autocommit = 1;
        lock tables sales write; insert into sales (cents) values (5); unlock tables;
        xa start 'a'; insert into sales (cents) values (6); xa end 'a'; xa rollback 'a'"""
    assert sql(own, transaction=False).succeeded
    counted = sql("insert into sales (cents) values (7); select row_count() as added", transaction=False)
    assert counted.result["rows"] == [{"added": 1}]
    sql("insert into sales (cents) values (8); insert into sales (cents) values (row_count())", transaction=False
        ).assert_failed("… Duplicate …")
    assert database.query("select cents from sales order by cents") == [(1,), (2,), (5,), (7,), (8,)]


@on_both
def parameters(terminal: Terminal, database: Database, sql: Sql) -> None:
    database.query("create table posts (author bigint, a text collate utf8mb4_bin, b text charset latin1, c text)")
    database.query("insert into posts values (?, 'Ä', 'Ä', 'Ä'), (?, 'ä', 'x', 'x')", LONG_ID, LONG_ID + 1)
    counts = """set @own = @small; select sum(author = @number) as number, sum(author in (@text, @text)) as list,
        (select count(*) from posts where author = @text) as text, sum(a = @small) as a, sum(b = @small) as b,
        sum(c = @small) as c, sum(c = @own) as own, @nothing as nothing, @price as price from posts limit @one"""
    values = {"number": LONG_ID, "text": str(LONG_ID), "small": "ä", "nothing": None, "price": 19.99, "one": 1}
    (row,) = sql(counts, parameters=values).result["rows"]
    assert row == {"number": 1, "list": 1, "text": 1, "a": 1, "b": 1, "c": 1, "own": 1, "nothing": None, "price": 19.99}

    text = HOSTILE + " 😀 €\\"
    for setting in ("sql_mode = 'NO_BACKSLASH_ESCAPES'", "names latin1, character_set_results = utf8mb4"):
        assert sql(f"set {setting}; select @a 'a'", parameters={"a": text}).result["rows"] == [{"a": text}]
    assigned = sql("set @day = coalesce(@day, 'today'); select @day as day", parameters={"day": None})
    assert assigned.result["rows"] == [{"day": "today"}]


@on_both
def values(terminal: Terminal, database: Database, sql: Sql) -> None:
    database.query("create table kinds (a decimal(30, 2), b float, c bigint unsigned, d char(5), e blob, f text,"
                   " g int(4) zerofill, h date)")
    database.query("insert into kinds values (120.50, 19.99, ?, '12345', x'4100ff', ?, 7, '2027-01-31')",
                   2**64 - 1, "A\0B")
    file = terminal.directory / "kinds.json"
    assert sql("select * from kinds", json=file).result["count"] == 1
    (row,) = json.loads(file.read_text(), parse_float=Decimal)["rows"]
    assert row == {"a": Decimal("120.50"), "b": Decimal("19.99"), "c": 2**64 - 1, "d": "12345", "e": "\\x4100ff",
                   "f": "A\0B", "g": 7, "h": "2027-01-31"}


@on_both
def migrations(terminal: Terminal, database: Database, sql: Sql) -> None:
    file = terminal.directory / "dump.sql"
    file.write_text(DUMP.replace("\n", "\r\n"))
    assert sql(file=file, parameters={"text": "😀", "id": 3}).result["rows"] == [{"notes": 3}]
    assert database.query("select * from notes order by id") == [
        (1, "it's; -- @day", None), (2, "C:\\", None), (4, "😀", 2)]

    database.query("set global local_infile = 1")
    load = f"load data local infile '{file}' into table notes"
    sql(load).assert_failed("… LOAD DATA LOCAL …")
    if database.name == "mariadb":
        sql("execute immediate @load", parameters={"load": load}).assert_failed("… LOAD DATA LOCAL …")
    assert database.query("select count(*) from notes") == [(3,)]


@on_both
def loads(terminal: Terminal, database: Database, sql: Sql) -> None:
    database.query("create table codes (id int auto_increment key, code varchar(3), at datetime, day date,"
                   " length int as (length(code)))")
    file = terminal.directory / "codes.csv"

    def load(last_row: str) -> Outcome:
        file.write_text("id,code,at,day\n" + "".join(f"{n},a,,\n" for n in range(1500)) + last_row)
        return sql("select @@sql_mode as mode", before_load="set sql_mode = ''", load=file, table="shop.`codes`")

    load("1500,abcd,,").assert_failed("… line 1502 … too long …")
    load("1500,a,2027-01-31 12:00:00.5,").assert_failed("… line 1502 … fraction of a second …")
    load("1500,a,,2027-01-31 12:00:00").assert_failed("… line 1502 … day …")
    load("0,a,,").assert_failed("… between line 1002 … and line 1502 … Duplicate …")
    assert load("1500,a\\,,").result == {"rows": [{"mode": ""}], "count": 1, "changed": 1501, "loaded": 1501}
    for before in ("do 0;\ntruncate codes", "do 0;\ndrop table codes", "delete from codes;\ncreate table b (a int)"):
        sql(before_load=before, load=file, table="codes").assert_failed("… before_load, line 2: … DELETE …")
    assert database.query("select min(id), max(code), count(*) from codes") == [(0, "a\\", 1501)]

    file.write_text("at,clock\n2027-01-31 9:05 PM,12:05 AM\n")
    times = sql("select * from times", before_load="create table times (at datetime, clock time)", load=file,
                table="times")
    assert times.result["rows"] == [{"at": "2027-01-31 21:05:00", "clock": "00:05:00"}]


@on_both
def stops(terminal: Terminal, database: Database, sql: Sql) -> None:
    def is_running() -> bool:
        return bool(database.query("select 1 from information_schema.processlist where state = 'User sleep'"))

    database.query("create table ledger (a int)")
    # Oracle's server ends a killed SLEEP without an error, and notices the kill only at the next row or statement.
    database.query("create procedure book() begin do sleep(300); insert into ledger values (1); end")
    for query in ("call book()", "insert into ledger select sleep(300)"):
        inputs = {"url": database.url, "query": query, "transaction": False}
        apply(terminal, **{"uses": "sql", "with": inputs, "kill_grace": "60s"})
        started = json.loads(terminal.run("escapement task run job -o json")[1])
        wait_until("the statement", is_running)
        terminal.check(f"escapement execution cancel {started['id']}")
        wait_until("its end", lambda: not is_running())
        terminal.check("escapement execution list --task job --limit 1", "… cancelled …")
    assert database.query("select * from ledger") == []


@on_both
def logins(terminal: Terminal, database: Database, sql: Sql) -> None:
    ((port, socket, data),) = database.query("select @@port, @@socket, @@datadir")
    database.query("create user ann identified by ?", PASSWORD)
    database.query("grant select on shop.* to ann")

    def log_in(options: str, server: str = f"127.0.0.1:{port}", password: str = PASSWORD) -> Outcome:
        return sql("show session status like 'Ssl_version'", url=f"mysql://ann@{server}/?{options}", database="shop",
                   password=password)

    def has_tls(outcome: Outcome) -> bool:
        return bool(outcome.result["rows"][0]["Value"])

    # At the first login, caching_sha2_password needs the password itself, which RSA protects.
    assert not has_tls(log_in("ssl-mode=DISABLED&charset=utf8mb4"))
    assert not has_tls(log_in(f"socket={socket}", "localhost"))
    log_in("", password="wrong").assert_failed("… Access denied …")
    log_in("force").assert_failed("… option force is not supported …")
    if database.name == "mysql":
        assert has_tls(log_in("")) and has_tls(log_in(f"ssl-ca={data}/ca.pem"))
        log_in(f"ssl-ca={data}/ca.pem&ssl-mode=VERIFY_IDENTITY").assert_failed("… certificate …")
        terminal.check("openssl req -x509 -newkey ed25519 -nodes -subj /CN=other -keyout other.key -out other.pem")
        log_in(f"ssl-ca={terminal.directory}/other.pem").assert_failed("… certificate …")
    elif not has_tls(log_in("")):
        log_in("ssl-mode=REQUIRED").assert_failed("… cannot connect …")


CHECKS = [transactions, parameters, values, migrations, loads, stops, logins]
