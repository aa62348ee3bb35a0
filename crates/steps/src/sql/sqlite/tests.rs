//! Runs the whole step on SQLite.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::attempt::Attempt;
use crate::inputs::Inputs;

struct Database(TempDir);

impl Database {
    fn with(script: &str) -> Self {
        let database = Self(tempfile::tempdir().unwrap());
        database.run(script, json!({})).unwrap();
        database
    }

    fn step(&self, mut with: Value) -> Result<Value, String> {
        with["url"] = format!("sqlite:{}/shop.db?mode=rwc", self.0.path().display()).into();
        with.as_object_mut().unwrap().entry("transaction").or_insert(true.into());
        crate::sql::run(&Inputs::of(&with), &Attempt::within(self.0.path())).map_err(|failure| failure.0)?;
        Ok(serde_json::from_slice(&std::fs::read(self.0.path().join("result")).unwrap()).unwrap())
    }

    fn run(&self, query: &str, parameters: Value) -> Result<Value, String> {
        self.step(json!({"query": query, "parameters": parameters}))
    }

    fn count(&self, table: &str) -> Value {
        self.run(&format!("select * from {table}"), json!({})).unwrap()["count"].take()
    }
}

#[test]
fn text_that_may_be_a_number_is_refused_where_no_column_converts_it() {
    let shop = Database::with(
        "create table t (price real, amount int, untyped); insert into t values (2, 3, 6), (20, 30, 600);
         create view v as select amount, price * amount as total from t; create table other (total real)",
    );
    for rest in [
        "t where price * amount < :least",
        "t where :least >= (price * amount)",
        "t where :least >= price * amount",
        "t where price * amount < (:least)",
        "t where price * amount < +:least",
        "t where price * amount < coalesce(:least, 0)",
        "t where round(price * amount) between 1 and :least",
        "t where price * amount not between :least and 1000",
        "t where amount * 200 / 6 in (1, :least)",
        "t where (select sum(price) * t.amount from t u) <= :least",
        "t where untyped < :least",
        "v where total < :least",
        "(select amount, price * amount total from t) where total < :least",
        "(select amount, price * amount as price from t) where price < :least",
        "(select amount, price * amount as total from t group by amount having total < :least)",
        "t, (values (:least)) where price * amount < column1",
    ] {
        let query = format!("select 1;\nselect amount from {rest}");
        let rows = shop.run(&query, json!({"least": 100})).unwrap()["rows"].take();
        assert_eq!(rows, json!([{"amount": 3}]), "{rest}");
        for least in ["100", " 1e2", "99,5", ""] {
            let error = shop.run(&query, json!({"least": least})).unwrap_err();
            assert!(
                error.starts_with("line 2: ") && error.contains("CAST(:least AS TEXT)"),
                "{rest}: {error}"
            );
        }
    }
}

#[test]
fn text_that_may_be_a_number_is_accepted_where_its_meaning_is_certain() {
    let shop = Database::with("create table t (id integer primary key, zip text, note)");
    let zip = json!({"zip": "01234"});
    let fill =
        "insert into t values (1, '1234', null), (1234, :zip, :zip) on conflict do update set note = :zip;
        update t set note = :zip, zip = :zip where id = :zip";
    assert_eq!(shop.run(fill, zip.clone()).unwrap()["changed"], 3);

    for condition in [
        "zip = :zip",
        "1 + 1 = 2 and :zip = t.zip",
        "main.t.\"id\" >= :zip",
        "rowid between :zip and :zip",
        "zip in ('a', :zip) and id not in (:zip + 1)",
        "(:zip is null or zip is :zip)",
        "id in (select id from t u where u.zip = :zip) limit :zip",
        "(:zip = '' or zip = :zip)",
        "note like :zip || '%'",
        "id * 2 = 2 * :zip",
        "substr(zip, 1, 5) = cast(:zip as text)",
    ] {
        let result = shop.run(&format!("select id from t where {condition}"), zip.clone());
        assert_eq!(result.map(|mut it| it["rows"].take()), Ok(json!([{"id": 1234}])), "{condition}");
    }
    for id in ["", "1,5"] {
        assert!(
            shop.run("delete from t where id < :id", json!({"id": id})).unwrap_err().contains("CAST(:id")
        );
    }
    shop.run("select date('now') < :day", json!({"day": "2027-01-31"})).unwrap();
}

#[test]
fn a_file_without_statements_or_with_a_down_migration_is_refused() {
    let shop = Database::with("create table t (a)");
    let file = shop.0.path().join("script.sql");
    let run = |text: &str| {
        std::fs::write(&file, text).unwrap();
        shop.step(json!({"file": file}))
    };
    for text in ["", "-- nothing;\n;"] {
        assert!(run(text).unwrap_err().contains("no statements"));
    }
    for mark in ["-- migrate:down transaction:false", "-- +goose Down", "--  +migrate Down\r"] {
        let error = run(&format!("insert into t values (1);\n{mark}\ndrop table t")).unwrap_err();
        assert!(error.contains("line 2: ") && error.contains("undo"), "{error}");
    }
    assert_eq!(run("-- migrate:up\ninsert into t values (1)").unwrap()["changed"], 1);
}

#[test]
fn a_load_reports_its_rows_and_never_ignores_the_decimal_mark() {
    let shop = Database::with("create table t (id int, untyped); insert into t values (1, 1)");
    let file = shop.0.path().join("t.csv");
    let load = |text: &str| {
        std::fs::write(&file, text).unwrap();
        shop.step(json!({"before_load": "delete from t", "load": file, "table": "t", "decimal": ","}))
    };
    assert!(load("id;untyped\n1;1,5\n").unwrap_err().contains("has no type"));
    assert_eq!(load("id;untyped\n"), Ok(json!({"rows": [], "count": 0, "changed": 1, "loaded": 0})));
}

#[test]
fn values_keep_their_types_and_digits() {
    let query = "select 19.99 as a, :id as b, '120.50' as c, x'410042' as d, 'a' || char(0) as e, :no as f, :yes as g";
    let result =
        Database::with("select 1").run(query, json!({"id": i64::MAX, "no": null, "yes": true})).unwrap();
    let row =
        json!({"a": 19.99, "b": i64::MAX, "c": "120.50", "d": "\\x410042", "e": "a\0", "f": null, "g": 1});
    assert_eq!(result["rows"][0], row);
}

#[test]
fn changed_counts_only_the_rows_of_the_statements_themselves() {
    let script = "create table t (a); create table log (a);
        create trigger logs after insert on t begin insert into log values (case 1 when 1 then ';' end); end;
        insert into t values (1), (2); create index i on t (a); with u as (select 1) select * from u;
        with u as (select 1) update t set a = a; delete from t where a = 1 returning a";
    assert_eq!(Database::with("select 1").run(script, json!({})).unwrap()["changed"], 5);
}

#[test]
fn foreign_keys_are_off_until_a_pragma_turns_them_on() {
    let shop = Database::with(
        "create table orders (id integer primary key); create table lines (o references orders on delete cascade);
         insert into orders values (1), (2); insert into lines values (1), (2); delete from orders where id = 1",
    );
    assert_eq!(shop.count("lines"), 2);

    let error = shop.run("select 1;\npragma foreign_keys = on;\ndelete from orders", json!({})).unwrap_err();
    assert!(error.starts_with("line 2: SQLite ignores pragma foreign_keys"), "{error}");
    let rebuild =
        "pragma foreign_keys = off; create table t (a); pragma foreign_keys = on; create index i on t (a)";
    shop.run(rebuild, json!({})).unwrap();

    shop.run("pragma busy_timeout = 5; pragma foreign_keys = on; delete from orders", json!({})).unwrap();
    assert_eq!(shop.count("lines"), 1);
}

#[test]
fn a_refusal_names_its_cause_and_leaves_no_change() {
    let shop = Database::with("create table t (a)");
    for (statement, cause) in [
        (".read more.sql", "`.read`"),
        ("select :nmae", "nmae"),
        ("select @name", "@name"),
        ("select ?", "?"),
        ("select :large", "more digits"),
        ("select 'open", "a quote"),
        ("pragma foreign_key = on", "no pragma foreign_key"),
        ("pragma journal_mode = off", "journal_mode"),
        ("vacuum", "VACUUM"),
    ] {
        let parameters = json!({"name": "a", "large": u64::MAX});
        let error = shop.run(&format!("insert into t values (1);\n{statement}"), parameters).unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains(cause), "{statement}: {error}");
    }
    assert_eq!(shop.count("t"), 0);
}

#[test]
fn a_load_refuses_a_number_that_sqlite_would_round() {
    let shop = Database::with("create table `a b` (id int, price decimal, twice as (price * 2))");
    let file = shop.0.path().join("prices.csv");
    let load = |text: &str| {
        std::fs::write(&file, text).unwrap();
        shop.step(json!({"load": file, "table": "main.\"a b\""}))
    };
    for row in ["9223372036854775808,1", "1,12345678901234567.89"] {
        let error = load(&format!("id,price\n1,1\n{row}\n")).unwrap_err();
        assert!(error.contains("line 3") && error.contains("exactly"), "{error}");
    }
    assert_eq!(load("id,price\n9223372036854775807,120.50\n").unwrap()["changed"], 1);
}
