//! Writes and reads the YAML of the task form, and finds the line of a field.
//!
//! Invariant: written text is read back as the same value, also after a browser has submitted it.

use escapement_formats::{json, yaml};
use serde_json::Value;

/// The keys that come first in a mapping. The others follow in alphabetical order.
const LEADING_KEYS: [&str; 7] = ["type", "name", "description", "trigger", "needs", "action", "steps"];
const RESERVED_WORDS: [&str; 10] =
    ["true", "false", "null", "yes", "no", "on", "off", "nan", "inf", "infinity"];

/// Reads one document. An error has its line, from 1.
pub(super) fn read(text: &str) -> Result<Value, (usize, String)> {
    let mut parsed = yaml::parse(text).map_err(|error| {
        let line = error.location().and_then(|location| usize::try_from(location.line()).ok());
        let mut detail = error
            .without_snippet()
            .to_string()
            .replace(", set DuplicateKeyPolicy in Options if acceptable", "");
        if detail.contains("unknown anchor") {
            detail.push_str("; put a value that begins with `*` in quotes");
        }
        (line.unwrap_or(1).clamp(1, text.lines().count().max(1)), detail)
    })?;
    if parsed.documents.len() > 1 {
        let separator = text.lines().skip(1).position(|line| line.starts_with("---"));
        return Err((separator.map_or(1, |index| index + 2), "only one document is allowed".into()));
    }
    Ok(parsed.documents.pop().unwrap_or_default())
}

pub(super) fn write(value: &Value) -> String {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(name, _)| {
                LEADING_KEYS.iter().position(|key| key == name).unwrap_or(usize::MAX)
            });
            let entry = |(name, value): (&String, &Value)| match is_block(value) {
                true => format!("{}:\n{}", scalar(name), indented(&write(value))),
                false => format!("{}: {}", scalar(name), write(value)),
            };
            fields.into_iter().map(entry).collect()
        }
        Value::Array(items) if !items.is_empty() => {
            items.iter().map(|item| format!("- {}", indented(&write(item)).trim_start())).collect()
        }
        Value::String(text) if fits_literal(text) => {
            format!("|{}\n{}", if text.ends_with('\n') { "" } else { "-" }, indented(text))
        }
        Value::String(text) => scalar(text) + "\n",
        other => format!("{other}\n"),
    }
}

fn is_block(value: &Value) -> bool {
    value.as_object().is_some_and(|fields| !fields.is_empty()) || value.get(0).is_some()
}

fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn needs_escape(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn fits_literal(text: &str) -> bool {
    let body = text.strip_suffix('\n').unwrap_or(text);
    body.contains('\n')
        && body.trim() == body
        && !body.contains(|letter| letter != '\n' && needs_escape(letter))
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

/// The line, from 1, of the value at a JSON Pointer, or of its closest ancestor that begins a line.
pub(super) fn line_of(text: &str, pointer: &str) -> usize {
    // Each key and list marker with its line and depth. A list may be in the same column as its key.
    let mut entries = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let mut rest = line.trim_start();
        while rest == "-" || rest.starts_with("- ") {
            entries.push((index + 1, 2 * (line.len() - rest.len()) + 1, None));
            rest = rest[1..].trim_start();
        }
        let key = rest.split_once(": ").map(|(key, _)| key).or_else(|| rest.strip_suffix(':'));
        if let Some(key) = key.filter(|key| !key.starts_with('#')) {
            entries.push((
                index + 1,
                2 * (line.len() - rest.len()),
                Some(key.trim_matches(['"', '\'', ' '])),
            ));
        }
    }
    let mut within = &entries[..];
    let mut line = 1;
    for step in pointer.split('/').skip(1) {
        let Some(&(_, depth, _)) = within.first() else { break };
        let mut children = within.iter().enumerate().filter(|(_, (_, own, _))| *own == depth).enumerate();
        let found = children.find(|(position, (_, (.., key)))| {
            key.map_or_else(|| position.to_string(), json::escaped) == step
        });
        let Some((_, (index, &(number, ..)))) = found else { break };
        line = number;
        within = &within[index + 1..];
        within = &within[..within.iter().take_while(|(_, own, _)| *own > depth).count()];
    }
    line
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn written_values_are_read_back() {
        for text in [
            "",
            "null",
            "True",
            "1.10",
            "0x1d",
            "5m",
            "a: b",
            "a #b",
            "* *",
            "<<",
            "a\n\n b\n",
            "a\nb",
            " a\r\n",
            "\u{85}\0",
        ] {
            let value = json!({ text: [text, { "a": text, "b": [[text], {}, [], null, 1.5] }] });
            assert_eq!(read(&write(&value)), Ok(value));
        }
    }

    #[test]
    fn a_pointer_leads_to_its_line() {
        let text = "# a: 1\nb:\n  a: |\n    c: 1\n  c:\n  - x\n  - d: 1\n    /e: 2\na: {f: 1}\n";
        for (pointer, line) in [("/a/f", 9), ("/b/c", 5), ("/b/c/1/~1e", 8), ("/b/missing", 2)] {
            assert_eq!(line_of(text, pointer), line, "{pointer}");
        }
    }
}
