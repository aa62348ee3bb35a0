"""The input `load` of the `sql` step, on every engine."""

from decimal import Decimal

from .databases import Database, databases
from .harness import HOSTILE, Outcome, Terminal


def create_stock(database: Database) -> None:
    database.query("drop table if exists stock")
    database.query("create table stock (id int primary key, item text, price decimal(10, 2), day date, sold boolean, "
                   "shop varchar(9) not null default 'main')")


def load(terminal: Terminal, database: Database, content: str | bytes, **inputs: object) -> Outcome:
    (terminal.directory / "stock.csv").write_bytes(content.encode() if isinstance(content, str) else content)
    return database.step(terminal, {"load": "stock.csv", "table": "stock", **inputs})


def spreadsheets(terminal: Terminal) -> None:
    german = "sep=;\r\nPrice;Item;ID;Day;Sold;\r\n1.234,5;Käse;1;03.04.2027;TRUE;\r\n;;;;;\r\n\r\n"
    american = "price\titem\tid\tday\tsold\r\n1,234.50\tKäse\t1\t4/3/2027\tyes\r\n"
    files = [(german.encode("cp1252"), {"encoding": "windows-1252", "date_format": "%d.%m.%Y", "empty_rows": "skip"}),
             (american.encode("utf-16"), {"date_format": "%m/%d/%Y"})]
    for database in databases():
        for content, inputs in files:
            create_stock(database)
            assert load(terminal, database, content, **inputs).result["changed"] == 1
            ((item, price, day, sold, shop),) = database.query("select item, price, day, sold, shop from stock")
            assert (item, price, str(day), sold, shop) == ("Käse", Decimal("1234.5"), "2027-04-03", True, "main")


def empty_load_and_merge(terminal: Terminal) -> None:
    (terminal.directory / "stock-2027-01-29.csv").write_text("id,item\n1,tea\n2,milk\n")
    for database in databases():
        create_stock(database)
        database.query("insert into stock (id, item) values (9, 'old')")
        shop = database.placeholder.format("shop")
        inputs = {"before_load": "delete from stock; create temporary table arrived (id int, item text)",
                  "load": "stock-{{run.business_date}}.csv", "table": "arrived", "parameters": {"shop": "north"},
                  "query": f"insert into stock (id, item, shop) select id, item, {shop} from arrived"}
        assert database.step(terminal, inputs, ["--date=2027-01-29"]).result["changed"] == 5
        assert database.query("select id, item, shop from stock order by id") == [(1, "tea", "north"),
                                                                                  (2, "milk", "north")]


def a_failure_changes_nothing(terminal: Terminal) -> None:
    # More rows than an engine sends at once come first, and the first one has two lines.
    good = 'id;item;price;day\n0;"a\nb";;\n' + "".join(f"{number};tea;1,5;2027-01-29\n" for number in range(1, 3000))
    cases = [("3000;tea;1,234;\n", "", "… line 3003 of stock.csv, column 3: price `1,234` … `decimal` …"),
             ("3000;tea;;03/04/2027\n", "", "… line 3003 of stock.csv, column 4: … `date_format` …"),
             ("7;again;;\n3000;tea;;\n", "", "… line 3003 of stock.csv …"),
             ("", "select * from missing", "… missing …")]
    for database in databases():
        create_stock(database)
        database.query("insert into stock (id, item) values (9, 'old')")
        for rows, query, expected in cases:
            load(terminal, database, good + rows, before_load="delete from stock", query=query).assert_failed(expected)
            assert database.query("select item from stock") == [("old",)], database.name

        load(terminal, database, "id,cost\n1,2\n").assert_failed("… `cost`, but the columns of stock are `id`, …")
        load(terminal, database, "id\n1\n", table="missing").assert_failed("… missing …")
        database.step(terminal, {"load": "absent.csv", "table": "stock"}).assert_failed("… cannot read absent.csv …")


def null_and_empty_text_survive(terminal: Terminal) -> None:
    texts = [None, "", "NULL", "\\N", "\\.", " ", '""', "\r\n", HOSTILE, None]
    for database in databases():
        database.query("drop table if exists notes")
        database.query("create table notes (note text)")
        for text in texts:
            database.query("insert into notes values (?)", text)

        assert database.step(terminal, {"query": "select note from notes", "csv": "notes.csv"}).result["count"] == 10
        inputs = {"before_load": "delete from notes", "load": "notes.csv", "table": "notes", "empty_rows": "load"}
        assert database.step(terminal, inputs).result["changed"] == 20
        assert [note for (note,) in database.query("select note from notes")] == texts, database.name


CHECKS = [spreadsheets, empty_load_and_merge, a_failure_changes_nothing, null_and_empty_text_survive]
