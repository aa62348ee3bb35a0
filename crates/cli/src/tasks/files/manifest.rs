//! Tasks as code: reads tasks and settings in the API's format from YAML, TOML or JSON files and directories,
//! and writes them.
//!
//! Does not contain: validation, which the node does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_formats::json::{shown, suggestion};
use escapement_formats::text;
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use serde_json::{Map, Value, json};

use super::manifest_syntax::documents;
use super::setting::{Setting, SettingKind};

/// Extensions of definition files. Other files in a directory are ignored.
const EXTENSIONS: [&str; 4] = ["yaml", "yml", "toml", "json"];
/// Maximum file size.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Fields that are written first.
const LEADING_FIELDS: [&str; 9] =
    ["name", "description", "kind", "trigger", "parameters", "title", "action", "steps", "finally"];

/// A task definition from a file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Manifest {
    /// The file, and the task's position in it if there are several.
    pub(crate) source: String,
    /// The task's name.
    pub(crate) name: String,
    /// Its definition.
    pub(crate) task: Value,
}

/// The contents of one or more files.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    pub(crate) tasks: Vec<Manifest>,
    pub(crate) settings: Vec<Setting>,
    /// Whether there is a list of settings, even an empty one.
    pub(crate) lists_settings: bool,
    /// Whether a file has the list `grants`, even an empty one.
    pub(crate) lists_grants: bool,
}

impl Definitions {
    /// Adds the contents of a text. Each task must have a name.
    fn add_text(&mut self, source: &str, kind: Option<&str>, text: &str) -> Result<(), Failure> {
        let tasks = self.collect(source, documents(source, kind, text)?)?;
        let count = tasks.len();
        for (number, task) in (1..).zip(tasks) {
            let source = if count == 1 { source.to_owned() } else { format!("{source}, task {number}") };
            let name = match &task["name"] {
                Value::String(name) => name.clone(),
                Value::Null => return Err(unnamed(&source, &task)),
                other => {
                    let message =
                        format!("{source}: the name must be a string, got {}", shown(&other.to_string()));
                    return Err(Failure::stopped(message).advise("put the name into quotes"));
                }
            };
            self.tasks.push(Manifest { source, name, task });
        }
        Ok(())
    }

    /// Adds the settings in documents, and returns the tasks. A document is a task, a list of documents, or an
    /// object with lists.
    fn collect(&mut self, source: &str, documents: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let mut tasks = Vec::new();
        for document in documents {
            match document {
                Value::Array(items) => tasks.extend(self.collect(source, items)?),
                Value::Object(mut fields) => {
                    let count = fields.len();
                    fields.retain(|key, _| key != "$schema" && !key.starts_with("x-"));
                    if has_lists(&fields) || fields.is_empty() && count > 0 {
                        tasks.extend(self.collect_lists(source, fields)?);
                    } else {
                        tasks.push(fields.into());
                    }
                }
                Value::Null => {}
                task => tasks.push(task),
            }
        }
        Ok(tasks)
    }

    fn collect_lists(&mut self, source: &str, mut lists: Map<String, Value>) -> Result<Vec<Value>, Failure> {
        let tasks = lists.remove("tasks");
        for (key, list) in lists {
            let Some(kind) = SettingKind::ALL.into_iter().find(|kind| kind.list() == key) else {
                let known = [&["tasks"][..], &SettingKind::ALL.map(SettingKind::list)].concat();
                let message = format!(
                    "{source}: unknown top-level key `{}`; {}",
                    shown(&key),
                    suggestion(&key, &known)
                );
                return Err(
                    Failure::stopped(message).advise("start the key with `x-` if it only holds YAML anchors")
                );
            };
            self.lists_grants |= kind == SettingKind::Grant;
            let items = match list {
                Value::Array(items) => items,
                Value::Null => Vec::new(),
                _ => return Err(Failure::stopped(format!("{source}: `{key}` must be a list"))),
            };
            self.lists_settings = true;
            for (number, item) in (1..).zip(items) {
                let setting = Setting::new(kind, format!("{source}, {} {number}", kind.noun()), item)?;
                self.settings.push(Setting { source: source.to_owned(), ..setting });
            }
        }
        self.collect(source, tasks.into_iter().collect())
    }
}

/// Whether an object holds lists of definitions instead of being a task, which can have `calendars` too.
fn has_lists(fields: &Map<String, Value>) -> bool {
    let is_task = ["name", "trigger", "action"].iter().any(|field| fields.contains_key(*field));
    let is_list = |key: &&str| fields.get(*key).is_some_and(|list| !list[0].is_string());
    fields.contains_key("tasks") || !is_task && SettingKind::ALL.map(SettingKind::list).iter().any(is_list)
}

fn unnamed(source: &str, task: &Value) -> Failure {
    let failure = Failure::stopped(format!("{source} has no name: tasks are identified by name"));
    match task.as_object().into_iter().flatten().find(|(_, value)| value[0].is_object()) {
        Some((key, _)) => failure.advise(format!(
            "if `{}` is meant as a top-level list, call it tasks, calendars, pools, limits, notifications, alerts, hooks or grants",
            shown(key)
        )),
        None => failure,
    }
}

/// Reads every definition in the given files and directories; `-` is standard input.
///
/// # Errors
/// [`Failure`] with the file and the position in it.
pub(crate) fn read_all(paths: &[PathBuf]) -> Result<Definitions, Failure> {
    let mut found = Definitions::default();
    let mut blank_file_error = None;
    for path in paths {
        if path == Path::new("-") {
            found.add_text("standard input", None, &read(io::stdin().lock(), path)?)?;
            continue;
        }
        for file in files(path)? {
            let opened = fs::File::open(&file).map_err(|error| Failure::file("read", &file, &error))?;
            let kind = file.extension().and_then(|kind| kind.to_str());
            let text = read(opened, &file)?;
            match found.add_text(&file.display().to_string(), kind, &text) {
                Err(error) if is_blank(&text) => blank_file_error = blank_file_error.or(Some(error)),
                added => added?,
            }
        }
    }
    // A blank JSON or TOML file alone is empty input. Among other definitions it is an error, because it may
    // have been truncated.
    if let Some(error) = blank_file_error.filter(|_| !found.tasks.is_empty() || found.lists_settings) {
        return Err(error);
    }
    check_names(&found)?;
    Ok(found)
}

/// Whether a text has only white space and comments.
fn is_blank(text: &str) -> bool {
    text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
}

fn read(from: impl io::Read, path: &Path) -> Result<String, Failure> {
    let text =
        text::read(from.take(FILE_BYTES_MAX + 1)).map_err(|error| Failure::file("read", path, &error))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(Failure::stopped(format!("{} is larger than 256 MiB", path.display())));
    }
    Ok(text)
}

/// The file itself, or all definition files under a directory, sorted.
fn files(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_path_buf()]);
    }
    let unreadable = |error: io::Error| Failure::file("read", path, &error);
    let entries =
        fs::read_dir(path).map_err(unreadable)?.collect::<io::Result<Vec<_>>>().map_err(unreadable)?;
    let mut within: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
    within.sort();
    let mut found = Vec::new();
    for path in within {
        let is_hidden = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        let is_kind = path
            .extension()
            .is_some_and(|kind| EXTENSIONS.iter().any(|known| kind.eq_ignore_ascii_case(known)));
        if !is_hidden && (is_kind || path.is_dir()) {
            found.extend(files(&path)?);
        }
    }
    Ok(found)
}

/// Parses the tasks in a text, named or not, for commands that take no settings.
pub(crate) fn tasks_in(source: &str, kind: Option<&str>, text: &str) -> Result<Vec<Value>, Failure> {
    let mut found = Definitions::default();
    let documents = documents(source, kind, text)?;
    // Alone, an empty `calendars` is a change to a task.
    if documents == [json!({ "calendars": [] })] {
        return Ok(documents);
    }
    let tasks = found.collect(source, documents)?;
    reject_settings(&found).map(|()| tasks)
}

/// Parses a text into tasks, each of which must have a name.
pub(crate) fn parse(source: &str, kind: Option<&str>, text: &str) -> Result<Vec<Manifest>, Failure> {
    let mut found = Definitions::default();
    found.add_text(source, kind, text)?;
    reject_settings(&found).map(|()| found.tasks)
}

fn reject_settings(found: &Definitions) -> Result<(), Failure> {
    let Some(Setting { source, id, .. }) = found.settings.first() else { return Ok(()) };
    Err(Failure::stopped(format!("{source} holds {id}, and only a task is expected"))
        .advise("`escapement apply -f` takes tasks and settings"))
}

fn check_names(found: &Definitions) -> Result<(), Failure> {
    let mut sources = BTreeMap::new();
    for Setting { source, id, .. } in &found.settings {
        if let Some(other) = sources.insert(id, source) {
            return Err(Failure::stopped(format!("{id} is defined twice: in {other} and in {source}")));
        }
    }
    let mut sources = BTreeMap::new();
    for manifest in &found.tasks {
        if let Some(other) = sources.insert(&manifest.name, &manifest.source) {
            let Manifest { name, source, .. } = manifest;
            return Err(Failure::stopped(format!(
                "there are two tasks `{name}`: in {other} and in {source}"
            ))
            .advise("give each of them a unique name"));
        }
    }
    Ok(())
}

/// An object whose fields have an order.
struct Ordered<'a, T>(Vec<(&'a str, T)>);

impl<T: Serialize> Serialize for Ordered<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        self.0.iter().try_for_each(|(name, value)| map.serialize_entry(name, value))?;
        map.end()
    }
}

/// A field of a definition.
#[derive(serde::Serialize)]
#[serde(untagged)]
enum OrderedField<'a> {
    Plain(&'a Value),
    Steps(Ordered<'a, &'a Value>),
}

/// A definition with the most important fields first, and its steps in dependency order.
fn ordered(definition: &Value) -> Ordered<'_, OrderedField<'_>> {
    let mut fields = Vec::new();
    for (name, value) in definition.as_object().into_iter().flatten() {
        let field = match value.as_object().filter(|_| name == "steps") {
            Some(steps) => {
                let names = escapement_documents::tasks::minimal_steps(definition).into_iter();
                let steps = names.filter_map(|(name, _)| steps.get_key_value(&name));
                OrderedField::Steps(Ordered(steps.map(|(name, step)| (name.as_str(), step)).collect()))
            }
            None => OrderedField::Plain(value),
        };
        fields.push((name.as_str(), field));
    }
    fields
        .sort_by_key(|(name, _)| LEADING_FIELDS.iter().position(|first| first == name).unwrap_or(usize::MAX));
    Ordered(fields)
}

/// Writes a task as a YAML document.
///
/// # Errors
/// [`Failure`] if serialization fails.
pub(crate) fn to_yaml(task: &Value) -> Result<String, Failure> {
    let text = serde_saphyr::to_string(&ordered(task)).map_err(Failure::stopped)?;
    Ok(format!("---\n{text}"))
}

/// Prints one document with these top-level lists.
pub(crate) fn print_lists(lists: &[(&str, &[Value])], screen: &mut Screen<'_>) -> Result<(), Failure> {
    let lists = lists.iter().map(|(key, items)| (*key, items.iter().map(ordered).collect::<Vec<_>>()));
    let document = Ordered(lists.collect());
    match screen.output {
        Output::Json => screen.line(&serde_json::to_string(&document).map_err(Failure::stopped)?),
        Output::Table => {
            screen.text("---\n")?;
            screen.text(&serde_saphyr::to_string(&document).map_err(Failure::stopped)?)
        }
    }
}

/// Prints tasks and their notifications in the format that `apply` reads.
pub(crate) fn print_document(
    tasks: &[Value],
    notifications: &[Value],
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    if notifications.is_empty() {
        return print_tasks(tasks, screen);
    }
    print_lists(&[(SettingKind::Notification.list(), notifications), ("tasks", tasks)], screen)
}

/// Prints tasks in the format that `apply` reads: YAML documents, or a JSON list.
pub(crate) fn print_tasks(tasks: &[Value], screen: &mut Screen<'_>) -> Result<(), Failure> {
    match screen.output {
        Output::Json => screen.line(&json!({ "tasks": tasks }).to_string()),
        Output::Table => tasks.iter().try_for_each(|task| screen.text(&to_yaml(task)?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn names(kind: Option<&str>, text: &str) -> Vec<String> {
        parse("f", kind, text).expect("valid").into_iter().map(|found| found.name).collect()
    }

    #[test]
    fn tasks_are_read_in_each_form() {
        assert_eq!(names(None, "name: a\n---\n- name: b\n- name: c\n---\n"), ["a", "b", "c"]);
        assert_eq!(names(Some("json"), r#"{"tasks": [{"name": "a"}, {"name": "b"}]}"#), ["a", "b"]);
        let dated = parse("f", Some("toml"), "[[tasks]]\nname = \"a\"\nstart_at = 2026-03-01T02:00:00Z\n")
            .expect("valid");
        assert_eq!(dated[0].task, json!({ "name": "a", "start_at": "2026-03-01T02:00:00Z" }));
        assert_eq!(dated[0].source, "f");
    }

    #[test]
    fn schema_and_extension_keys_are_skipped_and_other_keys_are_named() {
        assert_eq!(names(None, "$schema: s.json\nx-base: &base {name: a}\ntasks: [*base]"), ["a"]);
        let task = parse("f", None, "x-note: 1\nname: a\ncalendars: []\n---\nx-only: 1").expect("valid");
        assert_eq!(
            task.iter().map(|found| &found.task).collect::<Vec<_>>(),
            [&json!({ "name": "a", "calendars": [] })]
        );
        for (text, expected) in [
            ("defaults: {}\ntasks: []", "unknown top-level key `defaults`"),
            ("task: [{name: a}]", "if `task` is meant as a top-level list"),
            ("pools: {name: a}", "`pools` must be a list"),
            ("limits: [{name: a}]", "f, limit 1: each limit needs a `kind`"),
            ("calendars: [{name: a}]", "holds calendar `a`, and only a task is expected"),
            ("name: 2024", "put the name into quotes"),
        ] {
            let error = parse("f", None, text).expect_err(text).error_text().expect("a text");
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn text_that_looks_like_another_type_survives_an_export() {
        let texts = [
            "01234", "1.10", "12e3", "0x1F", "0o7", "1_000", "+49", ".5", "no", "~", "", "* * *", "@daily",
            "***",
        ];
        let lines = ["a\n b\n\n", " a\nb", "a\r\nb", "---\n", "a: b # c", &"word ".repeat(40)];
        let task = json!({ "name": "a", "texts": texts, "lines": lines, "keys": { "<<": { "a": 1 }, "01": 1, "1": 2, "null": 3 } });
        assert_eq!(parse("f", None, &to_yaml(&task).expect("a text")).expect("valid")[0].task, task);
    }

    #[test]
    fn errors_name_their_location() {
        let error =
            |kind, text: &str| parse("f", kind, text).expect_err("wrong").error_text().expect("a text");
        assert!(error(None, "trigger: {expression: */5 * * * *}").contains("put the expression into quotes"));
        assert!(error(None, "name: a\n---\nkind: report\n").contains("f, task 2 has no name"));
        assert!(error(Some("json"), "{").contains("f is not JSON: "));
        assert!(error(Some("toml"), "a = ").contains("f is not TOML: "));
    }

    #[test]
    fn a_directory_is_read_in_order_and_names_must_be_unique() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, text).expect("written");
        };
        write("b.yaml", "name: second\n");
        write("a/one.json", r#"{"name": "first"}"#);
        write("tasks.TOML", "[[tasks]]\nname = \"third\"");
        write("README.md", "no task");
        write(".hidden/x.yaml", "name: never\n");
        let read = || read_all(&[directory.path().to_path_buf()]);
        let found: Vec<String> = read().expect("valid").tasks.into_iter().map(|found| found.name).collect();
        assert_eq!(found, ["first", "second", "third"]);
        write("c.yml", "name: first\n");
        let message = read().expect_err("twice").to_string();
        assert!(message.contains("two tasks `first`") && message.contains("c.yml"), "{message}");
    }
}
