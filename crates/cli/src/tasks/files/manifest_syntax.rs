//! Parses the text of a definition file as YAML, TOML or JSON.
//!
//! Does not contain: the meaning of a document.

use std::fmt::Display;

use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_formats::text::odd_character;
use escapement_formats::yaml::{self, Rejection, RespelledNumber};
use serde_json::{Number, Value};

/// The key under which the TOML crate stores an unquoted date.
const TOML_DATE: &str = "$__toml_private_datetime";
/// Maximum warnings about numbers for one file.
const NUMBER_WARNINGS_MAX: usize = 20;
/// A float holds any decimal number with this many digits.
const EXACT_DIGITS: usize = 15;

/// Parses the documents in a text. Without a known extension it is YAML, a superset of JSON.
pub(crate) fn documents(source: &str, extension: Option<&str>, text: &str) -> Result<Vec<Value>, Failure> {
    // A no-break space is valid YAML, but becomes part of a key.
    if let Some(found) = odd_character(text, None) {
        note(&visible(&format!("warning: {source}, {found}")));
    }
    let wrong =
        |what: &str, error: &dyn Display| Failure::stopped(format!("{source} is not {what}: {error}"));
    let (documents, respelled) = match extension.map(str::to_ascii_lowercase).as_deref() {
        Some("toml") => {
            (vec![dated(toml::from_str(text).map_err(|error| wrong("TOML", &error))?)], Vec::new())
        }
        Some("json") => {
            (vec![serde_json::from_str(text).map_err(|error| wrong("JSON", &error))?], rounded_numbers(text))
        }
        _ => {
            let parsed = yaml::parse(text).map_err(|error| {
                let number = error.location().and_then(|location| usize::try_from(location.line()).ok());
                let line = number.and_then(|number| text.lines().nth(number.checked_sub(1)?));
                match Rejection::of(&error) {
                    Rejection::Number => {
                        Failure::stopped(format!("{source} has a number that is out of range: {error}"))
                            .advise("put the number into quotes to keep it as text")
                    }
                    Rejection::Limit => Failure::stopped(format!("{source} exceeds a size limit: {error}"))
                        .advise("use fewer aliases or less nesting"),
                    Rejection::Syntax if line.is_some_and(has_unquoted_schedule) => wrong("YAML", &error)
                        .advise("put the expression into quotes, such as \"*/5 * * * *\" or \"@daily\""),
                    Rejection::Syntax => wrong("YAML", &error),
                }
            })?;
            (parsed.documents, parsed.respelled)
        }
    };
    for RespelledNumber { line, written, read } in respelled.iter().take(NUMBER_WARNINGS_MAX) {
        note(&visible(&format!(
            "warning: {source}, line {line}: {written} is read as the number {read}; put it into quotes if it is text"
        )));
    }
    if respelled.len() > NUMBER_WARNINGS_MAX {
        note(&format!("warning: {source}: {} more such numbers", respelled.len() - NUMBER_WARNINGS_MAX));
    }
    Ok(documents)
}

/// Whether a line has a schedule that YAML misreads: `*` starts an alias, `@` is reserved, and a comma ends a
/// value between braces.
fn has_unquoted_schedule(line: &str) -> bool {
    line.match_indices(": ").any(|(at, separator)| {
        let value = line[at + separator.len()..].trim_start();
        let is_list = value.split(' ').next().is_some_and(|word| word.trim_end_matches(',').contains(','));
        let is_expression = line[..at].ends_with("expression") && !value.starts_with(['"', '\'']);
        ["@", "* ", "*/", "*,"].iter().any(|start| value.starts_with(start))
            || is_expression && (is_list || value.contains(" *"))
    })
}

/// The numbers in valid JSON that have too many digits to be kept.
fn rounded_numbers(text: &str) -> Vec<RespelledNumber> {
    let mut found = Vec::new();
    // A JSON string has no line break, so each line starts outside of one.
    for (line, content) in (1..).zip(text.lines()) {
        let mut is_quoted = false;
        let mut is_escaped = false;
        let is_separator = |character: char| {
            is_quoted ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_quoted || !matches!(character, '0'..='9' | '.' | '-' | '+' | 'e' | 'E')
        };
        for written in content.split(is_separator).filter(|token| token.len() > EXACT_DIGITS) {
            let read = written.parse::<Number>().ok().filter(|read| read.to_string() != written);
            found.extend(read.map(|read| RespelledNumber { line, written: written.to_owned(), read }));
        }
    }
    found
}

/// Converts TOML dates to strings, as the API expects.
fn dated(value: Value) -> Value {
    match value {
        Value::Object(fields) => match fields.get(TOML_DATE) {
            Some(date) => date.clone(),
            None => fields.into_iter().map(|(name, value)| (name, dated(value))).collect(),
        },
        Value::Array(items) => items.into_iter().map(dated).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unquoted_schedule_gets_advice() {
        let is_advised = |text: &str| {
            let error = documents("f", None, text).expect_err(text).error_text().expect("a text");
            error.contains("put the expression into quotes")
        };
        for expression in ["* * * * *", "*/5 * * * *", "@daily", "@every 5m"] {
            assert!(is_advised(&format!("trigger:\n  expression: {expression}\nname: a\n")), "{expression}");
            assert!(is_advised(&format!("trigger: {{expression: {expression}}}")), "{expression}");
        }
        assert!(!is_advised("retry: *misspelled"));
    }

    #[test]
    fn valid_yaml_is_not_reported_as_a_syntax_error() {
        let bomb = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(2_000));
        for (text, expected) in [
            ("payload: {big: 123456789012345678901234567890}", "put the number into quotes"),
            ("a: .inf", "put the number into quotes"),
            (&bomb, "f exceeds a size limit"),
        ] {
            let error = documents("f", None, text).expect_err(expected).error_text().expect("a text");
            assert!(error.contains(expected) && !error.contains("not YAML"), "{error}");
        }
        let error = documents("f", None, "a: [number out of range").expect_err("unclosed").to_string();
        assert!(error.starts_with("f is not YAML"), "{error}");
    }

    #[test]
    fn json_numbers_that_lose_digits_are_found() {
        let text = r#"{"a": "\" 123456789012345678901234 \\", "b": 18446744073709551615, "c": 1.10,
                       "d": 123456789012345678901234}"#;
        let found: Vec<_> =
            rounded_numbers(text).into_iter().map(|number| (number.line, number.written)).collect();
        assert_eq!(found, [(2, "123456789012345678901234".to_owned())]);
    }
}
