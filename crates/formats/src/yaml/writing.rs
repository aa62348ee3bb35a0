//! Writes YAML for people, and the difference between two documents.
//!
//! Invariant: written text is read back as the same value, also after a browser has submitted it.

use escapement_base::collecting::SharedSort as _;
use serde_json::{Map, Value};

use crate::lines;

/// The keys that come first in a mapping. The others follow in alphabetical order.
const LEADING_KEYS: [&str; 11] = [
    "type",
    "name",
    "description",
    "title",
    "trigger",
    "parameters",
    "needs",
    "script",
    "action",
    "steps",
    "finally",
];
const RESERVED_WORDS: [&str; 10] =
    ["true", "false", "null", "yes", "no", "on", "off", "nan", "inf", "infinity"];

/// Writes a value in block style.
#[must_use]
pub fn write(value: &Value) -> String {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.shared_sort_by_key(|(name, _)| rank(name));
            fields.into_iter().map(|(name, value)| entry(name, value)).collect()
        }
        Value::Array(items) if !items.is_empty() => {
            items.iter().map(|item| format!("- {}", indented(&write(item)).trim_start())).collect()
        }
        // The indentation indicator of a literal counts from a key, which this value does not have.
        Value::String(text) if fits_literal(text) && !text.starts_with(char::is_whitespace) => literal(text),
        Value::String(text) => scalar(text) + "\n",
        other => format!("{other}\n"),
    }
}

/// The lines in which two mappings differ, marked with `-` and `+`, below the keys that lead to them.
/// Texts of several lines are compared line by line.
#[must_use]
pub fn difference(before: &Value, after: &Value) -> Vec<String> {
    let mut names: Vec<&String> = after.as_object().into_iter().flat_map(Map::keys).collect();
    names.extend(before.as_object().into_iter().flat_map(Map::keys).filter(|name| after.get(name).is_none()));
    names.shared_sort_by_key(|name| rank(name));
    let mut lines = Vec::new();
    for name in names {
        match (before.get(name), after.get(name)) {
            (old, new) if old == new => {}
            (Some(old @ Value::Object(_)), Some(new @ Value::Object(_))) => {
                lines.push(format!("  {}:", scalar(name)));
                lines.extend(difference(old, new).iter().map(|line| nested(line)));
            }
            (Some(Value::String(old)), Some(Value::String(new)))
                if old.contains('\n') || new.contains('\n') =>
            {
                lines.push(format!("  {}: |", scalar(name)));
                lines.extend(lines::difference(old, new).iter().map(|line| nested(line)));
            }
            (old, new) => {
                for (sign, value) in [('-', old), ('+', new)] {
                    let text = value.map(|value| entry(name, value)).unwrap_or_default();
                    lines.extend(text.lines().map(|line| format!("{sign} {line}")));
                }
            }
        }
    }
    lines
}

/// Indents a line of a difference after its mark.
fn nested(line: &str) -> String {
    format!("{}  {}", &line[..2], &line[2..])
}

fn rank(name: &str) -> usize {
    LEADING_KEYS.iter().position(|key| *key == name).unwrap_or(usize::MAX)
}

fn entry(name: &str, value: &Value) -> String {
    match value {
        Value::String(text) if fits_literal(text) => format!("{}: {}", scalar(name), literal(text)),
        _ if is_block(value) => format!("{}:\n{}", scalar(name), indented(&write(value))),
        _ => format!("{}: {}", scalar(name), write(value)),
    }
}

fn is_block(value: &Value) -> bool {
    value.as_object().is_some_and(|fields| !fields.is_empty()) || value.get(0).is_some()
}

fn indented(text: &str) -> String {
    text.lines().flat_map(|line| [if line.is_empty() { "" } else { "  " }, line, "\n"]).collect()
}

fn needs_escape(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && !text.trim().is_empty()
        && !text.contains(|letter| !matches!(letter, '\n' | '\t') && needs_escape(letter))
}

/// A literal block scalar, whose header keeps the white space at both ends of the text.
fn literal(text: &str) -> String {
    let indentation = if text.starts_with(char::is_whitespace) { "2" } else { "" };
    let chomping = match text.len() - text.trim_end_matches('\n').len() {
        0 => "-",
        1 => "",
        _ => "+",
    };
    format!("|{indentation}{chomping}\n{}", indented(text))
}

fn scalar(text: &str) -> String {
    let is_duration =
        text.starts_with(|first| matches!(first, '1'..='9')) && text.ends_with(['s', 'm', 'h', 'd']);
    let is_plain = (is_duration || text.starts_with(|first: char| first.is_alphabetic() || first == '/'))
        && text.trim() == text
        && !text.ends_with(':')
        && !text.contains(": ")
        && !text.contains(|letter| letter == '#' || needs_escape(letter))
        && !RESERVED_WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain {
        return text.to_owned();
    }
    let mut quoted = String::new();
    for letter in Value::from(text).to_string().chars() {
        match needs_escape(letter) {
            true => quoted.push_str(&format!("\\u{:04x}", u32::from(letter))),
            false => quoted.push(letter),
        }
    }
    quoted
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_arrangement_of_white_space_is_read_back() {
        let letters = ["", "a", " ", "\t", "\n", "#"];
        for number in 0..letters.len().pow(4) {
            let text: String =
                (0..4).map(|place| letters[number / letters.len().pow(place) % letters.len()]).collect();
            let value = json!({ "script": text, "steps": [{ "a": text }, text], "z": text });
            let written = write(&value);
            assert_eq!(crate::yaml::read(&written).expect(&written), [value], "{written}");
        }
        assert_eq!(write(&json!({ "script": "if a\n\tb\n\nfi\n" })), "script: |\n  if a\n  \tb\n\n  fi\n");
    }

    #[test]
    fn a_difference_has_only_the_changed_fields_and_their_keys() {
        let before = json!({ "name": "n", "steps": { "a": { "program": "/a", "user": "u" }, "b": { "needs": ["a"] } } });
        let after = json!({ "name": "n", "steps": { "a": { "program": "/b", "user": "u" } } });
        let expected = [
            "  steps:",
            "    a:",
            "-     program: /a",
            "+     program: /b",
            "-   b:",
            "-     needs:",
            "-       - a",
        ];
        assert_eq!(difference(&before, &after), expected);
    }
}
