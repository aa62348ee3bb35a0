//! Tests of `load`, without a database.

use serde_json::{Value, json};

use super::*;
use crate::sql::session::ColumnKind;

fn table() -> Vec<TableColumn> {
    let column = |name: &str, kind| TableColumn { name: name.to_owned(), kind };
    vec![
        column("item", ColumnKind::Text),
        column("note", ColumnKind::Text),
        column("amount", ColumnKind::Integer),
        column("price", ColumnKind::Decimal(Some(2))),
        column("rate", ColumnKind::Decimal(None)),
        column("weight", ColumnKind::Float),
        column("day", ColumnKind::Date),
        column("at", ColumnKind::Time),
        column("sold", ColumnKind::Bool),
        column("photo", ColumnKind::Bytes),
    ]
}

/// Calls `use_rows` with the rows of a file, and removes the file's directory from its text.
fn with_rows(
    file: &[u8],
    mut with: Value,
    use_rows: &dyn Fn(&mut dyn RowSource) -> Result<String, Failure>,
) -> String {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("f.csv");
    std::fs::write(&path, file).unwrap();
    with["load"] = json!(path.to_str().unwrap());
    with["table"] = json!("stock");

    let read = || {
        let mut load = Load::of(&Inputs::of(&with))?.unwrap();
        let table = table();
        let columns = load.match_columns(&table)?;
        use_rows(&mut Rows {
            load: &mut load,
            columns,
            scratch: Scratch::default(),
            stop: &CancellationToken::new(),
        })
    };
    read().unwrap_or_else(|failure| failure.0).replace(path.to_str().unwrap(), "f.csv")
}

/// The rows as `[VALUE][VALUE] [VALUE][VALUE]`, or the error.
fn load(file: &[u8], with: Value) -> String {
    with_rows(file, with, &|rows| {
        let mut out = String::new();
        while rows.next_row(&mut |cell| {
            out += &match cell {
                Cell::Null => "NULL".to_owned(),
                Cell::Bool(value) => format!("[{value}]"),
                Cell::Bytes(bytes) => format!("{bytes:?}"),
                Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text) | Cell::Text(text) => {
                    format!("[{text}]")
                }
            };
        })? {
            out.push(' ');
        }
        Ok(out.trim_end().to_owned())
    })
}

#[track_caller]
fn assert_refused(file: &[u8], with: Value, parts: &[&str]) {
    let found = load(file, with);
    assert!(parts.iter().all(|part| found.contains(part)), "{found}");
}

/// Checks the texts of one column. An expectation is a value in brackets, or a part of the error.
#[track_caller]
fn assert_values(column: &str, separator: char, with: &Value, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let found = load(format!("{column}{separator}\n\"{text}\"{separator}\n").as_bytes(), with.clone());
        let is_refused = found.starts_with(&format!("line 2 of f.csv, column 1: {column} `{text}` "));
        assert!(found == *expected || is_refused && found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn the_header_shows_the_separator_and_the_line_ends_do_not_matter() {
    for separator in [",", ";", "\t", "|"] {
        for line_end in ["\n", "\r\n", "\r"] {
            for last in ["", "\n", "\n\n\n"] {
                let file = format!("Amount; ITEM \n1;tea\n\n2;\"a;\"\"b\"\"\"{last}")
                    .replace(';', separator)
                    .replace('\n', line_end);
                assert_eq!(
                    load(file.as_bytes(), json!({})),
                    format!("[1][tea] [2][a{separator}\"b\"]"),
                    "{file:?}"
                );
            }
        }
    }
    assert_eq!(load(b"sep=^\r\nitem^note\r\na,b^c;d\r\n", json!({})), "[a,b][c;d]");
    assert_eq!(load(b"item\nDoe, Jo\n", json!({"separator": ";"})), "[Doe, Jo]");
    assert_refused(b"item\nDoe, Jo\n", json!({}), &["line 2 of f.csv", "`separator`"]);
    assert_refused(b"item;note,amount\n", json!({}), &["line 1 of f.csv", "`separator`"]);
}

#[test]
fn only_a_byte_order_mark_or_the_input_changes_the_encoding() {
    let text = "item\tnote\r\nKäse\t5 €\r\n";
    let marked = format!("\u{feff}{text}");
    let little_endian = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
    let big_endian = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
    let windows = encoding_rs::WINDOWS_1252.encode(text).0;

    for file in [marked.as_bytes(), &little_endian, &big_endian, &windows] {
        assert_eq!(load(file, json!({"encoding": "windows-1252"})), "[Käse][5 €]");
    }
    assert_eq!(load(&little_endian[2..], json!({"encoding": "utf-16le"})), "[Käse][5 €]");
    assert_refused(&windows, json!({}), &["line 2 of f.csv, column 1", "`encoding`"]);
    assert_refused(&little_endian[2..], json!({}), &["`encoding: utf-16le`"]);
    assert_refused(
        &little_endian[..little_endian.len() - 5],
        json!({}),
        &["line 2 of f.csv, column 2", "not UTF-16LE"],
    );
    assert_refused(b"PK\x03\x04\x14\0", json!({}), &["workbook"]);
}

#[test]
fn quotes_distinguish_empty_text_from_null() {
    assert_eq!(
        load(b"item,note,amount\n,\"\",\"\"\n\"\",,1\nNULL, ,", json!({})),
        "NULL[]NULL []NULL[1] [NULL][ ]NULL"
    );
}

#[test]
fn a_row_without_values_needs_a_decision() {
    for (file, loaded) in [(&b"item\na\n\n"[..], "[a] NULL"), (b"item;;\r\na;;\r\n;;\r\n", "[a] NULL")] {
        assert_refused(file, json!({}), &["line 3 of f.csv", "`empty_rows`"]);
        assert_eq!(load(file, json!({"empty_rows": "skip"})), "[a]");
        assert_eq!(load(file, json!({"empty_rows": "load"})), loaded);
    }
}

#[test]
fn a_damaged_file_is_refused() {
    for row in
        ["a,\"b\nc,d\n", "a,\"b\nc,\"d\"\n", "a,\"b\"c\n", "a,\"b\"c\"\n", "a,\"", "a,\"b\"\"", "a,\"b\" \n"]
    {
        assert_refused(
            format!("item,note\n{row}").as_bytes(),
            json!({}),
            &["line 2 of f.csv, column 2", "quote"],
        );
    }
    assert_refused(b"item,note\na,b\nc", json!({}), &["line 3 of f.csv", "1 values"]);
    assert_refused(b"item,\na,b\n", json!({}), &["line 2 of f.csv, column 2", "no name"]);
    assert_refused(b"item,cost\n", json!({}), &["line 1 of f.csv, column 2", "`cost`", "`price`"]);
    assert_refused(b"item,Item\n", json!({}), &["twice"]);
    assert_refused(b"", json!({}), &["header"]);
    assert_refused(format!("item\n{}", ",".repeat(20_000)).as_bytes(), json!({}), &["too many values"]);
    assert_refused(
        format!("item\n\"{}", "x".repeat(17 << 20)).as_bytes(),
        json!({}),
        &["line 2 of f.csv", "16 MiB"],
    );
}

#[test]
fn a_field_may_cross_the_end_of_a_buffer_at_any_byte() {
    for length in (64 << 10) - 24..(64 << 10) + 2 {
        let long = "x".repeat(length);
        let found = load(format!("item,note\r\n\"{long}\"\"\",\"\"\r\nü,\r\n").as_bytes(), json!({}));
        assert!(found == format!("[{long}\"][] [ü]NULL"), "{length}");
    }
}

#[test]
fn the_place_of_a_row_counts_the_lines_of_the_file() {
    let file = b"sep=;\r\nitem;note\r\n\"a\r\nb\";c\r\n\r\n;\r\nd;e\r\n";
    let places = with_rows(file, json!({"empty_rows": "skip"}), &|rows| {
        Ok([1, 2, 3].map(|row| rows.place_of(row)).join(", "))
    });
    assert_eq!(places, "line 3 of f.csv, line 7 of f.csv, row 3 of f.csv");
}

#[test]
fn a_number_with_two_readings_needs_the_decimal_mark() {
    let unset = json!({});
    assert_values(
        "rate",
        ';',
        &unset,
        &[
            ("1,5", "[1.5]"),
            ("1.5", "[1.5]"),
            ("0,125", "[0.125]"),
            ("1234,567", "[1234.567]"),
            (" -,5 ", "[-0.5]"),
            ("1.234,50", "[1234.50]"),
            ("1,234.50", "[1234.50]"),
            ("1.234.567", "[1234567]"),
            ("1\u{202f}234", "[1234]"),
            ("1'234.5", "[1234.5]"),
            ("+007", "[7]"),
            ("1,234", "`decimal`"),
            ("-1.000", "`decimal`"),
        ],
    );
    assert_values(
        "rate",
        ',',
        &unset,
        &[("1.234", "[1.234]"), ("1,234.5", "[1234.5]"), ("1,234", "`decimal`"), ("1,5", "`decimal")],
    );
    assert_values("amount", ',', &unset, &[("1.000", "`decimal`"), ("1.0", "[1]")]);
    assert_values("price", ',', &unset, &[("1.200", "`decimal`")]);
    assert_values(
        "rate",
        ',',
        &json!({"decimal": ","}),
        &[("1,234", "[1.234]"), ("1.234", "[1234]"), ("1.5", "not a number")],
    );
    assert_values(
        "rate",
        ';',
        &json!({"decimal": "."}),
        &[("1,234", "[1234]"), ("1.234", "[1.234]"), ("1,5", "not a number")],
    );
    assert_values("item", ';', &unset, &[("1,234", "[1,234]"), ("007", "[007]")]);
}

#[test]
fn an_exact_number_is_never_rounded() {
    let unset = json!({});
    assert_values(
        "amount",
        ';',
        &unset,
        &[("9223372036854775807", "[9223372036854775807]"), ("1,5", "rounded"), ("1,23457E+11", "exponent")],
    );
    assert_values(
        "price",
        ';',
        &unset,
        &[("0,5000", "[0.50]"), ("0,505", "rounded"), ("12e-1", "[1.2]"), ("1e-3", "rounded")],
    );
    assert_values("rate", ';', &unset, &[("-1,5E-07", "[-0.00000015]")]);
    assert_values(
        "weight",
        ';',
        &unset,
        &[("1,5E+20", "[1.5e20]"), ("-Infinity", "[-Infinity]"), ("1e999", "too large")],
    );
    for text in [
        "-", "5 €", "5%", "(5)", "5-", "1,2,3", "12.34.5", "1 23", "1.", "1e", "0x10", "#N/A", "1,234,5", "١",
    ] {
        assert_values("weight", ';', &unset, &[(text, "is not a number")]);
    }
}

#[test]
fn a_local_date_needs_its_format() {
    assert_values(
        "day",
        ',',
        &json!({}),
        &[
            ("2027-04-03", "[2027-04-03]"),
            ("2027-04-03T09:05:00Z", "[2027-04-03T09:05:00Z]"),
            ("03/04/2027", "`date_format`"),
            ("31.12.2027", "`date_format`"),
            ("2027-02-30", "not a date"),
            ("46480", "not a date"),
            ("today", "not a date"),
        ],
    );
    assert_values(
        "day",
        ',',
        &json!({"date_format": "%m/%d/%Y"}),
        &[
            ("3/4/2027", "[2027-03-04]"),
            ("3/4/2027 9:05 PM", "[2027-03-04 21:05:00]"),
            ("3/4/2027 12:00:01 AM", "[2027-03-04 00:00:01]"),
            ("3/4/2027 9:05:07.25", "[2027-03-04 09:05:07.250]"),
            ("3/4/27", "not a date"),
            ("13/4/2027", "not a date"),
            ("3/4/2027 9:05 EST", "not a date"),
        ],
    );
    assert_values(
        "day",
        ',',
        &json!({"date_format": "%d.%m.%y"}),
        &[("03.04.27", "[2027-04-03]"), ("03.04.2027", "not a date")],
    );
    for format in ["%d.%m.%Y %H:%M", "DD.MM.YYYY"] {
        assert_refused(b"day\n", json!({"date_format": format}), &["date_format: expected"]);
    }
}

#[test]
fn a_time_is_read_alike_after_any_date_and_alone() {
    for with in [json!({}), json!({"date_format": "%d.%m.%Y"})] {
        let cases = [
            ("2027-01-31 9:05 PM", "[2027-01-31 21:05:00]"),
            ("2027-01-31 12:05 am", "[2027-01-31 00:05:00]"),
            ("2027-01-31 9:05", "[2027-01-31 09:05:00]"),
            ("2027-01-31 09:05:00.5+02", "[2027-01-31 09:05:00.5+02]"),
            ("2027-01-31 09:05 PM EST", "not a date"),
        ];
        assert_values("day", ',', &with, &cases);
    }
    let cases = [
        ("9:05 PM", "[21:05:00]"),
        ("12:05 AM", "[00:05:00]"),
        ("-120:30:00", "[-120:30:00]"),
        ("9 PM", "not a time"),
    ];
    assert_values("at", ',', &json!({}), &cases);
}

#[test]
fn booleans_and_bytes_are_read_as_the_step_writes_them() {
    assert_values("sold", ',', &json!({}), &[("TRUE", "[true]"), ("f", "[false]"), ("WAHR", "is not true")]);
    assert_values(
        "photo",
        ',',
        &json!({}),
        &[("\\x00fF", "[0, 255]"), ("\\x", "[]"), ("\\x0", "hexadecimal"), ("ab", "hexadecimal")],
    );
}

#[test]
fn an_input_that_would_be_ignored_is_refused() {
    for with in [json!({"table": "stock"}), json!({"decimal": ","}), json!({"load": "f.csv"})] {
        assert!(Load::of(&Inputs::of(&with)).is_err_and(|failure| failure.0.contains("needs")), "{with}");
    }
}
