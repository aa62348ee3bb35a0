//! Finds the tasks and the lists of settings in definition files.

use std::path::Path;
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::{nearest, shown, suggestion};
use serde_json::{Map, Value, json};

use super::expansion::{Expansion, is_reusable_step};
use super::origin::{Origin, SourceFile};
use super::syntax::{FileError, Syntax, parse};
use super::variables::{Overrides, Variables};
use crate::tasks::{Warning, written};

/// What the caller of a [`Reader`] provides.
#[derive(Debug)]
pub struct Environment {
    /// The top-level keys that hold lists of settings.
    pub setting_lists: Vec<&'static str>,
    /// Whether a task may lack its name.
    pub allows_unnamed: bool,
    /// The day from which the events of a calendar are expanded.
    pub today: Day,
    /// Reads a file that a definition names, of up to so many MiB.
    pub read: fn(&Path, u64) -> Result<Vec<u8>, String>,
}

impl Environment {
    /// For a text that a node has received, which must not make it read a file.
    pub(super) fn without_files() -> Self {
        let read = |_: &Path, _| Err("only the command line reads files".into());
        Self { setting_lists: Vec::new(), allows_unnamed: true, today: Day::in_utc(Timestamp(0)), read }
    }
}

/// Collects definitions, and the messages about them. A definition with an error is left out.
#[derive(Debug)]
pub struct Reader {
    /// The tasks, in the order of the files.
    pub tasks: Vec<(Value, Origin)>,
    /// The tasks with a variable or a file that could not be resolved, each with the pointers of those values.
    pub incomplete: Vec<(Value, Origin, Vec<String>)>,
    /// Each list of settings with its key, even an empty one.
    pub settings: Vec<(String, Vec<(Value, Origin)>)>,
    /// The errors, each with its place.
    pub errors: Vec<String>,
    /// The errors about values that parsing has changed. They do not apply to a text that is sent verbatim.
    pub misreadings: Vec<String>,
    /// The warnings that no comment silences.
    pub warnings: Vec<Warning>,
    environment: Environment,
    overrides: Overrides,
}

/// What the definitions of one file share.
pub(super) struct FileScope {
    pub(super) syntax: Syntax,
    pub(super) variables: Option<Variables>,
}

impl Reader {
    /// A reader whose variables have their defaults.
    #[must_use]
    pub fn new(environment: Environment) -> Self {
        let overrides = Overrides::default();
        Self {
            tasks: Vec::new(),
            incomplete: Vec::new(),
            settings: Vec::new(),
            errors: Vec::new(),
            misreadings: Vec::new(),
            warnings: Vec::new(),
            environment,
            overrides,
        }
    }

    /// Sets the variables of all files from files of values, and then from names with their texts.
    ///
    /// # Errors
    /// [`FileError`] if such a file is invalid.
    pub fn set_variables(
        &mut self,
        files: &[Arc<SourceFile>],
        assignments: &[(String, String)],
    ) -> Result<(), FileError> {
        self.overrides = Overrides::read(files, assignments, &mut self.errors, &mut self.warnings)?;
        Ok(())
    }

    /// Reports the variables that were set, and that no file has declared.
    pub fn finish(&mut self) {
        // A misspelt name explains the missing values that follow.
        self.errors.splice(..0, self.overrides.unknown());
    }

    /// Adds the definitions of a file.
    ///
    /// # Errors
    /// [`FileError`] if it cannot be parsed.
    pub fn add_file(&mut self, file: &Arc<SourceFile>) -> Result<(), FileError> {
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
        if self.environment.allows_unnamed && documents == [json!({ "calendars": [] })] {
            self.add_task(documents.remove(0), root.child("0"), &mut scope);
        }
        self.add_document(documents.into(), root, &mut scope);
        scope.syntax.report(file, &mut self.misreadings, &mut self.warnings);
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
            Value::Object(fields) if !self.environment.allows_unnamed && is_reusable_step(&fields) => {}
            Value::Object(mut fields) => {
                let count = fields.len();
                fields.retain(|key, _| key != "$schema" && !key.starts_with("x-"));
                if has_lists(&fields, &self.environment) || fields.is_empty() && count > 0 {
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
            if !self.environment.setting_lists.contains(&key.as_str()) {
                self.errors.push(place.message("", &unknown_key(&key, &self.environment)));
                continue;
            }
            let items = match list {
                Value::Array(items) => items,
                Value::Null => Vec::new(),
                _ => {
                    self.errors.push(place.message("", &format!("`{key}` must be a list")));
                    Vec::new()
                }
            };

            let mut settings = Vec::new();
            for (index, mut item) in items.into_iter().enumerate() {
                let origin = place.child(&index.to_string());
                if self.expand(&mut item, &origin, scope).is_empty() {
                    settings.push((item, origin));
                }
            }
            self.settings.push((key, settings));
        }
        self.add_document(tasks.unwrap_or_default(), origin.child("tasks"), scope);
    }

    fn add_task(&mut self, mut task: Value, origin: Origin, scope: &mut FileScope) {
        let unresolved = self.expand(&mut task, &origin, scope);
        if !unresolved.is_empty() {
            // Where a task may lack its name, it may be only a change to another.
            if !self.environment.allows_unnamed {
                written::expand_calls(&mut task);
                self.incomplete.push((task, origin, unresolved));
            }
            return;
        }
        match &task["name"] {
            Value::String(_) => {}
            _ if self.environment.allows_unnamed => {}
            Value::Null => return self.errors.push(unnamed(&origin, &task, &self.environment)),
            other => {
                let text = format!(
                    "the name must be a string, got {}; put the name into quotes",
                    shown(&other.to_string())
                );
                return self.errors.push(origin.message("/name", &text));
            }
        }

        written::expand_calls(&mut task);
        self.tasks.push((task, origin));
    }

    /// Returns the pointers of the values that could not be filled in.
    pub(super) fn expand(
        &mut self,
        definition: &mut Value,
        origin: &Origin,
        scope: &mut FileScope,
    ) -> Vec<String> {
        let mut expansion = Expansion {
            environment: &self.environment,
            origin,
            variables: scope.variables.as_mut(),
            syntax: &mut scope.syntax,
            errors: &mut self.errors,
            unresolved: Vec::new(),
        };
        expansion.expand(definition, "");
        expansion.unresolved
    }
}

/// Whether an object holds lists of definitions instead of being a task, which can have `calendars` too.
fn has_lists(fields: &Map<String, Value>, environment: &Environment) -> bool {
    let is_task = ["name", "trigger", "action", "script", "uses", "steps"]
        .iter()
        .any(|field| fields.contains_key(*field));
    let is_list = |key: &&str| fields.get(*key).is_some_and(|list| !list[0].is_string());
    fields.contains_key("tasks") || !is_task && environment.setting_lists.iter().any(is_list)
}

fn top_level_keys(environment: &Environment) -> Vec<&'static str> {
    [&["tasks", "vars"][..], &environment.setting_lists].concat()
}

fn unknown_key(key: &str, environment: &Environment) -> String {
    let advice = match key {
        "name" | "id" => "`tasks` lists whole tasks, and the parts of one task are its `steps`",
        _ => "start the key with `x-` if it only holds YAML anchors",
    };
    format!(
        "unknown top-level key `{}`; {}; {advice}",
        shown(key),
        suggestion(key, &top_level_keys(environment))
    )
}

fn unnamed(origin: &Origin, task: &Value, environment: &Environment) -> String {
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
                suggestion(key, &top_level_keys(environment))
            )
        } else {
            continue;
        };
        return origin.child(key).message("", &format!("{problem}; {advice}"));
    }
    origin.message("", if task.is_object() { problem } else { "expected a task, with fields such as `name`" })
}
