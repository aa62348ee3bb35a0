//! Reads tasks and settings from YAML, TOML or JSON files and directories.
//!
//! Does not contain: validation, which the node or `check` does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_documents::tasks::{Warning, warnings_of_document, written};
use escapement_formats::json::{nearest, shown, suggestion};
use escapement_formats::text;
use serde_json::{Map, Value, json};

use super::expansion::{Expansion, is_reusable_step};
use super::manifest::{Definitions, Manifest};
use super::manifest_syntax::{Syntax, parse};
use super::origin::{Origin, SourceFile};
use super::setting::{Setting, SettingKind};
use super::variables::{Overrides, VariableOptions, Variables};

/// Extensions of definition files. Other files in a directory are ignored.
const EXTENSIONS: [&str; 4] = ["yaml", "yml", "toml", "json"];
/// Maximum file size.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Reads every definition in the given files and directories, with their variables and script files, and prints the
/// warnings about their syntax. `-` is standard input.
///
/// # Errors
/// [`Failure`] with the file and the position in it.
pub fn load_files(paths: &[PathBuf], variables: &VariableOptions) -> Result<Definitions, Failure> {
    Loader::of_paths(paths, variables)?.finish()
}

/// Reads the tasks in a text, named or not, for commands that take no settings.
pub(crate) fn load_tasks(file: &Arc<SourceFile>, variables: &VariableOptions) -> Result<Loader, Failure> {
    let mut loader = Loader::new(variables)?;
    loader.allows_unnamed = true;
    loader.add_file(file)?;
    loader.errors.splice(..0, loader.overrides.unknown());

    let Some(Setting { origin, id, .. }) = loader.found.settings.first() else { return Ok(loader) };
    Err(Failure::stopped(origin.message("", &format!("the file holds {id}, and only a task is expected")))
        .advise("`escapement apply -f` takes tasks and settings"))
}

/// Collects definitions, and the messages about them. A definition with an error is left out.
#[derive(Default)]
pub(crate) struct Loader {
    pub(crate) found: Definitions,
    pub(crate) errors: Vec<String>,
    pub(crate) warnings: Vec<Warning>,
    overrides: Overrides,
    allows_unnamed: bool,
}

/// What the definitions of one file share.
struct FileScope {
    syntax: Syntax,
    variables: Option<Variables>,
}

impl Loader {
    fn new(variables: &VariableOptions) -> Result<Self, Failure> {
        let mut loader = Self::default();
        loader.overrides = Overrides::read(variables, &mut loader.warnings)?;
        Ok(loader)
    }

    /// Reads files and directories. Only a file that cannot be read or parsed is a failure.
    pub(super) fn of_paths(paths: &[PathBuf], variables: &VariableOptions) -> Result<Self, Failure> {
        let mut loader = Self::new(variables)?;
        let mut blank_file_error = None;
        for path in paths {
            if path == Path::new("-") {
                loader.add_file(&SourceFile::new("standard input", read(&mut io::stdin().lock(), path)?))?;
                continue;
            }
            for path in files(path)? {
                let file = read_file(&path)?;
                match loader.add_file(&file) {
                    Err(error) if is_blank(&file.text) => blank_file_error = blank_file_error.or(Some(error)),
                    added => added?,
                }
            }
        }

        // A blank JSON or TOML file alone is empty input. Among other definitions it is an error, because it may
        // have been truncated.
        let found = &loader.found;
        if let Some(error) = blank_file_error.filter(|_| !found.tasks.is_empty() || found.lists_settings) {
            return Err(error);
        }
        // A misspelt name explains the missing values that follow.
        loader.errors.splice(..0, loader.overrides.unknown());
        loader.check_names();
        Ok(loader)
    }

    /// Prints the warnings, and fails if there are errors.
    pub(crate) fn finish(self) -> Result<Definitions, Failure> {
        self.warnings.iter().for_each(|warning| note(&format!("warning: {}", warning.text)));
        if self.errors.is_empty() {
            Ok(self.found)
        } else {
            Err(Failure::stopped(self.errors.join("\nerror: ")))
        }
    }

    fn add_file(&mut self, file: &Arc<SourceFile>) -> Result<(), Failure> {
        let (mut documents, syntax) = parse(file)?;
        let mut scope = FileScope { syntax, variables: None };
        let root = Origin::of(file);

        for (number, document) in documents.iter_mut().enumerate() {
            let Some(vars) = document.as_object_mut().and_then(|fields| fields.remove("vars")) else {
                continue;
            };
            let origin = root.child(&number.to_string()).child("vars");
            scope.variables.get_or_insert_default().declare(
                vars,
                &origin,
                &mut scope.syntax,
                &mut self.errors,
            );
            if *document == json!({}) {
                *document = Value::Null;
            }
        }
        if let Some(variables) = &mut scope.variables {
            variables.resolve(file.text.len(), &mut self.overrides, &mut self.errors);
        }

        // Alone, an empty `calendars` is a change to a task.
        if self.allows_unnamed && documents == [json!({ "calendars": [] })] {
            self.add_task(documents.remove(0), root.child("0"), &mut scope);
        }
        self.add_document(documents.into(), root, &mut scope);
        scope.syntax.warn(file, &mut self.warnings);
        self.warnings.extend(file.unknown_silences());
        Ok(())
    }

    /// Adds a task, a list of documents, or an object with lists.
    fn add_document(&mut self, document: Value, origin: Origin, scope: &mut FileScope) {
        match document {
            Value::Array(items) => {
                for (index, item) in items.into_iter().enumerate() {
                    self.add_document(item, origin.child(&index.to_string()), scope);
                }
            }
            // The directory of some tasks can have their steps too.
            Value::Object(fields) if !self.allows_unnamed && is_reusable_step(&fields) => {}
            Value::Object(mut fields) => {
                let count = fields.len();
                fields.retain(|key, _| key != "$schema" && !key.starts_with("x-"));
                if has_lists(&fields) || fields.is_empty() && count > 0 {
                    self.add_lists(fields, &origin, scope);
                } else {
                    self.add_task(fields.into(), origin, scope);
                }
            }
            Value::Null => {}
            task => self.add_task(task, origin, scope),
        }
    }

    fn add_lists(&mut self, mut lists: Map<String, Value>, origin: &Origin, scope: &mut FileScope) {
        let tasks = lists.remove("tasks");
        for (key, list) in lists {
            let place = origin.child(&key);
            let Some(kind) = SettingKind::ALL.into_iter().find(|kind| kind.list() == key) else {
                self.errors.push(place.message("", &unknown_key(&key)));
                continue;
            };
            self.found.lists_grants |= kind == SettingKind::Grant;
            self.found.lists_settings = true;
            let items = match list {
                Value::Array(items) => items,
                Value::Null => continue,
                _ => {
                    self.errors.push(place.message("", &format!("`{key}` must be a list")));
                    continue;
                }
            };

            for (index, mut item) in items.into_iter().enumerate() {
                let origin = place.child(&index.to_string());
                if self.expand(&mut item, &origin, scope) {
                    match Setting::new(kind, origin, item) {
                        Ok(setting) => self.found.settings.push(setting),
                        Err(failure) => self.errors.push(failure.to_string()),
                    }
                }
            }
        }
        self.add_document(tasks.unwrap_or_default(), origin.child("tasks"), scope);
    }

    fn add_task(&mut self, mut task: Value, origin: Origin, scope: &mut FileScope) {
        if !self.expand(&mut task, &origin, scope) {
            return;
        }
        match &task["name"] {
            Value::String(_) => {}
            _ if self.allows_unnamed => {}
            Value::Null => return self.errors.push(unnamed(&origin, &task)),
            other => {
                let text = format!(
                    "the name must be a string, got {}; put the name into quotes",
                    shown(&other.to_string())
                );
                return self.errors.push(origin.message("/name", &text));
            }
        }

        written::expand_calls(&mut task);
        let manifest = Manifest::new(task, origin);
        self.warnings.extend(manifest.shown_warnings(warnings_of_document(&manifest.task)));
        self.found.tasks.push(manifest);
    }

    /// Returns whether everything in the definition could be filled in.
    fn expand(&mut self, definition: &mut Value, origin: &Origin, scope: &mut FileScope) -> bool {
        let mut expansion = Expansion {
            origin,
            variables: scope.variables.as_mut(),
            syntax: &mut scope.syntax,
            errors: &mut self.errors,
            warnings: &mut self.warnings,
            is_complete: true,
        };
        expansion.expand(definition, "");
        expansion.is_complete
    }

    fn check_names(&mut self) {
        let settings = self.found.settings.iter().map(|setting| (setting.id.to_string(), &setting.origin));
        let tasks = self.found.tasks.iter().map(|task| (format!("task `{}`", task.name), &task.origin));
        let mut origins = BTreeMap::new();
        for (subject, origin) in settings.chain(tasks) {
            if let Some(other) = origins.insert(subject.clone(), origin) {
                let text = format!(
                    "{subject} is defined twice, here and at {}; give each a unique name",
                    other.place()
                );
                self.errors.push(origin.message("/name", &text));
            }
        }
    }
}

/// Whether an object holds lists of definitions instead of being a task, which can have `calendars` too.
fn has_lists(fields: &Map<String, Value>) -> bool {
    let is_task = ["name", "trigger", "action", "script", "uses", "steps"]
        .iter()
        .any(|field| fields.contains_key(*field));
    let is_list = |key: &&str| fields.get(*key).is_some_and(|list| !list[0].is_string());
    fields.contains_key("tasks") || !is_task && SettingKind::ALL.map(SettingKind::list).iter().any(is_list)
}

fn top_level_keys() -> Vec<&'static str> {
    [&["tasks", "vars"][..], &SettingKind::ALL.map(SettingKind::list)].concat()
}

fn unknown_key(key: &str) -> String {
    let advice = match key {
        "name" | "id" => "`tasks` lists whole tasks, and the parts of one task are its `steps`",
        _ => "start the key with `x-` if it only holds YAML anchors",
    };
    format!("unknown top-level key `{}`; {}; {advice}", shown(key), suggestion(key, &top_level_keys()))
}

fn unnamed(origin: &Origin, task: &Value) -> String {
    let problem = "the task has no `name`, by which tasks are identified";
    for (key, value) in task.as_object().into_iter().flatten() {
        let advice = if matches!(key.as_str(), "id" | "dag_id")
            || nearest(key, &["name"]).is_some() && value.is_string()
        {
            "did you mean `name`?".to_owned()
        } else if value[0].is_object() && !matches!(key.as_str(), "trigger" | "steps" | "finally") {
            format!(
                "if `{}` is meant as a top-level list, {}",
                shown(key),
                suggestion(key, &top_level_keys())
            )
        } else {
            continue;
        };
        return origin.child(key).message("", &format!("{problem}; {advice}"));
    }
    origin.message("", if task.is_object() { problem } else { "expected a task, with fields such as `name`" })
}

/// Whether a text has only white space and comments.
pub(super) fn is_blank(text: &str) -> bool {
    text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
}

pub(super) fn read_file(path: &Path) -> Result<Arc<SourceFile>, Failure> {
    let mut opened = fs::File::open(path).map_err(|error| Failure::file("read", path, &error))?;
    Ok(SourceFile::new(&path.display().to_string(), read(&mut opened, path)?))
}

fn read(from: &mut dyn io::Read, path: &Path) -> Result<String, Failure> {
    let text = text::read(io::Read::take(from, FILE_BYTES_MAX + 1))
        .map_err(|error| Failure::file("read", path, &error))?;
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

#[cfg(test)]
#[path = "loading_tests.rs"]
mod tests;
