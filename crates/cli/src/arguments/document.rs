//! Reads the JSON documents that commands send, from a file or standard input.
//!
//! Does not contain: validation of their contents, which the node does.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use escapement_client::failure::Failure;
use escapement_formats::text;
use serde_json::Value;

use crate::tasks::files::manifest::tasks_in;

/// The API's size limit for one request body.
const BODY_BYTES_MAX: u64 = 1024 * 1024;

/// Reads a document that must be one JSON object. `list_advice` is the advice shown if it is a list.
pub(crate) fn read_json(file: &Path, list_advice: &str) -> Result<String, Failure> {
    one_object(file, read(file)?, list_advice)
}

/// Reads one task as JSON text. TOML and YAML are recognized by file extension; anything else is read like
/// [`read_json`].
pub(crate) fn read_task(file: &Path, list_advice: &str) -> Result<String, Failure> {
    let text = read(file)?;
    let kind = file.extension().and_then(|kind| kind.to_str()).map(str::to_ascii_lowercase);
    let kind = kind.as_deref();
    // JSON is sent verbatim, whatever the file's name.
    if !matches!(kind, Some("toml" | "yaml" | "yml")) || serde_json::from_str::<Value>(&text).is_ok() {
        return one_object(file, text, list_advice);
    }
    match &tasks_in(&file.display().to_string(), kind, &text)?[..] {
        [task] => one_object(file, task.to_string(), list_advice),
        tasks => {
            let message = format!("{} holds {} tasks, and one is expected", file.display(), tasks.len());
            Err(Failure::stopped(message).advise("`escapement apply -f` takes any number"))
        }
    }
}

fn read(file: &Path) -> Result<String, Failure> {
    let read = if file == Path::new("-") {
        text::read(io::stdin().lock().take(BODY_BYTES_MAX + 1))
    } else {
        fs::File::open(file).and_then(|opened| text::read(opened.take(BODY_BYTES_MAX + 1)))
    };
    let text = read.map_err(|error| Failure::file("read", file, &error))?;
    if text.len() as u64 > BODY_BYTES_MAX {
        return Err(Failure::stopped(format!(
            "{} is larger than the 1 MiB that the API accepts",
            file.display()
        )));
    }
    Ok(text)
}

fn one_object(file: &Path, text: String, list_advice: &str) -> Result<String, Failure> {
    match serde_json::from_str(&text) {
        Ok(Value::Object(_)) => Ok(text),
        Ok(Value::Array(_)) => {
            Err(Failure::stopped(format!("{} holds a list, and a definition is one object", file.display()))
                .advise(list_advice))
        }
        Ok(_) => Err(Failure::stopped(format!("{} does not hold an object", file.display()))),
        Err(error) => Err(Failure::stopped(format!("{} is not JSON: {error}", file.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_file(contents: &str, expected: Result<(), &str>) {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("task.json");
        fs::write(&path, contents).expect("written");
        match (read_json(&path, "one by one"), expected) {
            (Ok(text), Ok(())) => assert_eq!(text, contents),
            (Err(failure), Err(expected)) => assert!(failure.to_string().contains(expected), "{failure}"),
            (found, _) => panic!("{found:?}"),
        }
    }

    #[test]
    fn a_file_is_sent_as_it_is_if_it_is_one_object() {
        check_file("{\"name\": \"a\", \"later\": 1}\n", Ok(()));
        check_file("[{}]", Err("holds a list"));
        check_file("\u{feff}[{}]", Err("holds a list"));
        check_file("7", Err("does not hold an object"));
        check_file("{\n  name: 1}", Err("line 2 column 3"));
        check_file(&format!("{{\"a\":\"{}\"}}", "x".repeat(1024 * 1024)), Err("larger than the 1 MiB"));
    }

    #[test]
    fn the_file_extension_selects_the_format() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let read = |name: &str, contents: &str| {
            let path = directory.path().join(name);
            fs::write(&path, contents).expect("written");
            read_task(&path, "").unwrap_or_else(|failure| failure.to_string())
        };
        assert_eq!(read("a.toml", "priority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.toml", "[[tasks]]\npriority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.TOML", "priority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.yml", "priority: 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.yaml", r#"{"z": 1.0, "a": 2}"#), r#"{"z": 1.0, "a": 2}"#);
        assert!(read("a.yaml", "name: a\n---\nname: b").contains("holds 2 tasks"));
        assert!(read("a.toml", "a = ").contains("is not TOML"));
        assert!(read("a.json", "priority: 7").contains("is not JSON"));
    }

    #[test]
    fn a_missing_file_is_named() {
        let failure = read_json(Path::new("/nowhere/task.json"), "").expect_err("missing");
        assert!(failure.to_string().starts_with("cannot read /nowhere/task.json: "), "{failure}");
    }
}
