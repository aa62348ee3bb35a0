//! Reads the JSON documents that commands send, from a file or standard input.
//!
//! Does not contain: validation of their contents, which the node does.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_formats::text;
use escapement_responses::received::Task;
use escapement_task_files::files::SourceFile;
use escapement_task_files::tasks::changed_fields;
use serde_json::Value;

use crate::tasks::files::loading::load_tasks;
use crate::tasks::files::refusals::located_failure;
use crate::tasks::files::{Manifest, VariableOptions};
use crate::tasks::task::{LIST_ADVICE, print_warnings};

/// The API's size limit for one request body.
const BODY_BYTES_MAX: u64 = 1024 * 1024;

/// Reads a document that must be one JSON object. `list_advice` is the advice shown if it is a list.
pub(crate) fn read_json(file: &Path, list_advice: &str) -> Result<String, Failure> {
    one_object(file, read(file)?, list_advice)
}

/// One task from a file.
pub(crate) struct TaskFile {
    /// The task as JSON.
    pub(crate) text: String,
    manifest: Manifest,
    /// The fields that options have replaced, so that the file is not to blame for them.
    overridden: Vec<String>,
}

impl TaskFile {
    /// Reads the file of a command, if it has one.
    pub(crate) fn read_any(
        path: Option<&Path>,
        variables: &VariableOptions,
    ) -> Result<Option<Self>, Failure> {
        match path {
            Some(path) => Self::read(path, variables).map(Some),
            None => variables.require_none().map(|()| None),
        }
    }

    /// TOML and YAML are recognized by the file's extension; anything else must be JSON.
    fn read(path: &Path, variables: &VariableOptions) -> Result<Self, Failure> {
        let text = read(path)?;
        let name = if path == Path::new("-") { "standard input".into() } else { path.display().to_string() };
        let file = SourceFile::new(&name, text.clone());
        let json = serde_json::from_str::<Value>(&text).ok();
        if json.is_some() || !matches!(file.extension.as_deref(), Some("toml" | "yaml" | "yml" | "json")) {
            one_object(path, text.clone(), LIST_ADVICE)?;
        }

        // JSON is read as such, whatever the file's name.
        let file = if json.is_some() { file.as_json() } else { file };
        let loader = load_tasks(&file, variables, json.as_ref())?;
        // JSON that needs no change is sent verbatim, which keeps every digit.
        let is_verbatim = matches!(&loader.found.tasks[..], [only] if Some(&only.task) == json.as_ref());
        let mut tasks = loader.finish()?.tasks;
        if tasks.len() != 1 {
            let message = format!("{name} holds {} tasks, and one is expected", tasks.len());
            return Err(Failure::stopped(message).advise("`escapement apply -f` takes any number"));
        }

        let manifest = tasks.remove(0);
        let text = if is_verbatim { text } else { one_object(path, manifest.task.to_string(), LIST_ADVICE)? };
        Ok(Self { text, manifest, overridden: Vec::new() })
    }

    /// Records the task that is sent, after the options have been applied.
    pub(crate) fn set_sent(&mut self, sent: &str) {
        self.overridden =
            changed_fields(&self.manifest.task, &serde_json::from_str(sent).unwrap_or_default());
    }

    fn is_overridden(&self, pointer: &str) -> bool {
        pointer.split(['/', ':']).nth(1).is_some_and(|field| self.overridden.iter().any(|it| it == field))
    }

    /// Adds the positions in the file, if there is one, to a refusal of the task.
    pub(crate) fn locate(file: Option<&Self>, failure: Failure) -> Failure {
        let Some(file) = file else { return failure };
        located_failure(failure, &|pointer, text| {
            if file.is_overridden(pointer) {
                visible(&format!("{pointer}: {text}"))
            } else {
                file.manifest.error(pointer, text)
            }
        })
    }

    /// Prints the node's warnings, with their positions if there is a file. JSON output already contains them.
    pub(crate) fn print_warnings(
        file: Option<&Self>,
        response: &ApiResponse,
        output: Output,
    ) -> Result<(), Failure> {
        let Some(file) = file.filter(|_| output == Output::Table) else {
            return print_warnings(response, output);
        };
        let mut warnings = response.parse::<Task>()?.warnings;
        for warning in warnings.extract_if(.., |warning| file.is_overridden(warning)) {
            note(&format!("warning: {}", visible(&warning)));
        }
        for warning in file.manifest.located_warnings(&warnings) {
            note(&format!("warning: {warning}"));
        }
        Ok(())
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
            TaskFile::read(&path, &VariableOptions::default())
                .map_or_else(|failure| failure.to_string(), |it| it.text)
        };
        assert_eq!(read("a.toml", "priority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.toml", "[[tasks]]\npriority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.TOML", "priority = 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.yml", "priority: 7"), r#"{"priority":7}"#);
        assert_eq!(read("a.yaml", r#"{"z": 1.0, "a": 2}"#), r#"{"z": 1.0, "a": 2}"#);
        assert!(read("a.yaml", "name: a\n---\nname: b").contains("holds 2 tasks"));
        assert_eq!(read("a.json", r#"{"vars": {"a": 7}, "priority": "{{vars.a}}"}"#), r#"{"priority":7}"#);
        assert!(read("a.yaml", "calendars: [{name: a}]").contains("holds calendar `a`, and only a task"));
        assert!(read("a.toml", "a = ").contains("is not TOML"));
        assert!(read("a.json", "priority: 7").contains("is not JSON"));
    }

    #[test]
    fn a_missing_file_is_named() {
        let failure = read_json(Path::new("/nowhere/task.json"), "").expect_err("missing");
        assert!(failure.to_string().starts_with("cannot read /nowhere/task.json: "), "{failure}");
    }
}
