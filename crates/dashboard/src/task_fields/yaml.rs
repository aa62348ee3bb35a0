//! Reads the YAML of the task form, and finds the line of a field.

use std::collections::HashSet;

use escapement_documents::positions::Positions;
use escapement_documents::tasks::written::steps_of;
use escapement_domain::json::steps;
use escapement_formats::yaml;
pub(super) use escapement_formats::yaml::write;
use serde_json::{Map, Number, Value};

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

    // A variable is text, so `1.10` must not become `1.1`.
    let document = parsed.documents.pop().unwrap_or_default();
    let variables = numeric_variables(&document);
    if let Some(number) = parsed.respelled.iter().find(|number| variables.contains(&number.read)) {
        return Err((
            number.line,
            format!("`{}` would become `{}`; write that, or use quotes", number.written, number.read),
        ));
    }
    Ok(document)
}

/// The numbers in the `env` of a task, its steps and their actions.
fn numeric_variables(task: &Value) -> HashSet<&Number> {
    let owners = steps_of(task).map(|(_, step)| step).chain([task]);
    let variables =
        owners.flat_map(|owner| [&owner["env"], &owner["action"]["env"]]).filter_map(Value::as_object);
    variables.flat_map(Map::values).filter_map(Value::as_number).collect()
}

/// The line, from 1, of the value at a JSON Pointer, or of its closest ancestor.
pub(super) fn line_of(text: &str, pointer: &str) -> usize {
    let position = steps(&format!("/0{pointer}")).and_then(|path| Positions::of_yaml(text).find(&path));
    let before = position.and_then(|position| text.get(..position.key.unwrap_or(position.value).start));
    before.unwrap_or_default().matches('\n').count() + 1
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
    fn a_variable_does_not_lose_its_spelling() {
        assert_eq!(read("steps:\n  a:\n    env: {V: 1.10}").map_err(|(line, _)| line), Err(3));
        assert!(read("env: {PORT: 5432}\nretry: {jitter: .5}").is_ok());
    }

    #[test]
    fn a_pointer_leads_to_its_line() {
        let text = "# a: 1\nb:\n  a: |\n    c: 1\n  c:\n  - x\n  - d: 1\n    /e: 2\na: {f: 1}\n";
        for (pointer, line) in [("/a/f", 9), ("/b/c", 5), ("/b/c/1/~1e", 8), ("/b/missing", 2)] {
            assert_eq!(line_of(text, pointer), line, "{pointer}");
        }
    }
}
