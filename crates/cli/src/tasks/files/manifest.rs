//! The tasks and settings of definition files, messages about them, and how they are written.
//!
//! Does not contain: reading, which is in `loading`.

use escapement_base::collecting::SharedSort as _;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::problem::Problem;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_formats::json;
use escapement_task_files::files::{Origin, hint, split_pointer, text_about};
use escapement_task_files::tasks::{Warning, written_pointer};
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use serde_json::{Value, json};

use super::refusals::refusal;
use super::setting::{Setting, SettingKind};

/// Fields that are written first.
const LEADING_FIELDS: [&str; 14] = [
    "name",
    "description",
    "kind",
    "trigger",
    "parameters",
    "title",
    "uses",
    "with",
    "env",
    "interpreter",
    "script",
    "action",
    "steps",
    "finally",
];

/// A task definition from a file.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The task's name.
    pub name: String,
    /// Its definition, with variables and script files filled in.
    pub task: Value,
    pub(crate) origin: Origin,
}

/// The contents of one or more files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Definitions {
    /// The tasks, in the order of the files.
    pub tasks: Vec<Manifest>,
    pub(crate) settings: Vec<Setting>,
    /// Whether there is a list of settings, even an empty one.
    pub(crate) lists_settings: bool,
    /// Whether a file has the list `grants`, even an empty one.
    pub(crate) lists_grants: bool,
    /// Whether it comes from an import, which may end its tasks, and continues without its notifications if the node forbids them.
    pub(crate) is_imported: bool,
}

impl Manifest {
    pub(crate) fn new(task: Value, origin: Origin) -> Self {
        Self { name: task["name"].as_str().unwrap_or_default().to_owned(), task, origin }
    }

    /// Formats an error at a JSON Pointer into the task, with its file, line and excerpt.
    #[must_use]
    pub fn error(&self, pointer: &str, text: &str) -> String {
        // A check of the compiled task, such as that of its calls, does not know that the file has `steps` at the top.
        let is_compiled = pointer.starts_with("/action/steps/") && self.task.get("action").is_none();
        let pointer = if is_compiled { self.written_pointer(pointer) } else { pointer.to_owned() };

        let message = self.located(&pointer, text);
        match hint(&self.task, &pointer) {
            Some(hint) => format!("{message}\n  help: {}", visible(&hint)),
            None => message,
        }
    }

    /// Formats a warning of the node in the same way, after `warning: `.
    #[must_use]
    pub fn warning(&self, warning: &str) -> String {
        format!("warning: {}", self.located_warning(warning))
    }

    /// Formats the errors of a refused request whose body was this task.
    #[must_use]
    pub fn refusal(&self, problem: &Problem) -> String {
        refusal(problem, &|pointer, text| self.error(pointer, text))
    }

    /// Locates the warnings of a node. No comment silences a warning whose name this release does not know.
    pub(crate) fn located_warnings(&self, warnings: &[String]) -> Vec<String> {
        let mut named = Vec::new();
        let mut located = Vec::new();
        for message in warnings {
            match Warning::parse(message) {
                Some(warning) => named.push(warning),
                None => located.push(self.located_warning(message)),
            }
        }
        located.dedup();
        located.extend(self.shown_warnings(named).into_iter().map(|warning| warning.text));
        located
    }

    /// Locates warnings, without the silenced ones, and without the repetitions that each step causes for the task's `env`.
    pub(crate) fn shown_warnings(&self, warnings: Vec<Warning>) -> Vec<Warning> {
        let mut shown = Vec::new();
        for warning in warnings {
            let (pointer, text) = self.split_warning(&warning.text);
            let text = text_about(&self.subject(), &pointer, text);
            let located = self.origin.warning(&pointer, Warning { text, ..warning });
            shown.extend(located.filter(|located| !shown.contains(located)));
        }
        shown
    }

    fn located_warning(&self, warning: &str) -> String {
        let (pointer, text) = self.split_warning(warning);
        self.located(&pointer, text)
    }

    /// A warning's pointer into the task as it is written, and its text. Its own pointer is into the task as responses have it.
    fn split_warning<'a>(&self, warning: &'a str) -> (String, &'a str) {
        let (pointer, text) = split_pointer(warning);
        (self.written_pointer(pointer), text)
    }

    fn written_pointer(&self, pointer: &str) -> String {
        let task = self.task.to_string();
        json::parse(task.as_bytes()).map_or_else(|_| pointer.into(), |task| written_pointer(task, pointer))
    }

    fn subject(&self) -> String {
        if self.name.is_empty() { "the task".into() } else { format!("`{}`", self.name) }
    }

    fn located(&self, pointer: &str, text: &str) -> String {
        self.origin.about(&self.subject(), pointer, text)
    }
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
    Listed(Vec<Ordered<'a, OrderedField<'a>>>),
}

/// A definition with the most important fields first, and its steps in dependency order.
fn ordered(definition: &Value) -> Ordered<'_, OrderedField<'_>> {
    let mut fields = Vec::new();
    for (name, value) in definition.as_object().into_iter().flatten() {
        let field = match value.as_object().filter(|_| name == "steps") {
            Some(steps) => {
                let names = escapement_task_files::tasks::minimal_steps(definition).into_iter();
                let steps = names.filter_map(|(name, _)| steps.get_key_value(&name));
                OrderedField::Steps(Ordered(steps.map(|(name, step)| (name.as_str(), step)).collect()))
            }
            None if let Some(steps) = value.as_array().filter(|_| name == "steps") => {
                OrderedField::Listed(steps.iter().map(ordered).collect())
            }
            None => OrderedField::Plain(value),
        };
        fields.push((name.as_str(), field));
    }
    fields.shared_sort_by_key(|(name, _)| {
        LEADING_FIELDS.iter().position(|first| first == name).unwrap_or(usize::MAX)
    });
    Ordered(fields)
}

/// Writes a task as a YAML document.
///
/// # Errors
/// [`Failure`] if serialization fails.
pub(crate) fn to_yaml(task: &Value) -> Result<String, Failure> {
    yaml_document(&ordered(task))
}

/// Long lines are not folded, because a folded script reads like several commands.
fn yaml_document(value: &impl Serialize) -> Result<String, Failure> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: u32::MAX as usize };
    let text = serde_saphyr::to_string_with_options(value, options).map_err(Failure::stopped)?;
    Ok(format!("---\n{text}"))
}

/// Prints one document with these top-level lists.
pub(crate) fn print_lists(lists: &[(&str, &[Value])], screen: &mut Screen<'_>) -> Result<(), Failure> {
    let lists = lists.iter().map(|(key, items)| (*key, items.iter().map(ordered).collect::<Vec<_>>()));
    let document = Ordered(lists.collect());
    match screen.output {
        Output::Json => screen.line(&serde_json::to_string(&document).map_err(Failure::stopped)?),
        Output::Table => screen.text(&yaml_document(&document)?),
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
