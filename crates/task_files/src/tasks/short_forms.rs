//! Finds the place of a field in a task's document as it was written, which may use short forms.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;

use escapement_formats::json::{Field, Node, Shape};

use super::reusable::input_pointer;
use super::steps::{step_pointers, steps_pointer};

/// The fields of an action that a task or a step with `script` has in place of `action`.
pub const SCRIPT_FIELDS: &[&str] = &[
    "script",
    "uses",
    "with",
    "credentials",
    "path",
    "interpreter",
    "image",
    "env",
    "stdin",
    "limits",
    "user",
    "directory",
    "artifacts",
    "secrets_in_artifacts",
    "junit",
    "result",
    "kill_grace",
    "mounts",
    "pull",
    "kubernetes",
];

/// Maps a JSON Pointer into a task as responses have it to one into `task`.
#[must_use]
pub fn written_pointer(task: Node<'_>, pointer: &str) -> String {
    WrittenTask::new(task).pointer(pointer)
}

/// A task's document, in which many pointers can be mapped without scanning its objects again for each.
pub(super) struct WrittenTask<'a> {
    task: Node<'a>,
    /// The objects that were scanned, by the address of their text.
    objects: RefCell<BTreeMap<usize, Field<'a>>>,
    step_pointers: OnceCell<BTreeMap<String, String>>,
}

impl<'a> WrittenTask<'a> {
    pub(super) fn new(task: Node<'a>) -> Self {
        Self { task, objects: RefCell::default(), step_pointers: OnceCell::new() }
    }

    fn field(&self, owner: Node<'a>, name: &str) -> Option<Node<'a>> {
        let mut objects = self.objects.borrow_mut();
        let object = objects.entry(owner.text().as_ptr().addr()).or_insert_with(|| Field::indexed(owner, ""));
        let element = || owner.elements()?.get(name.parse::<usize>().ok()?).copied();
        object.field(name).or_else(element).filter(|node| node.shape() != Shape::Null)
    }

    fn step_pointer(&self, name: &str) -> String {
        let found = self.step_pointers.get_or_init(|| step_pointers(self.task)).get(name);
        found.cloned().unwrap_or_else(|| format!("{}/{name}", steps_pointer(self.task)))
    }

    /// See [`written_pointer`].
    pub(super) fn pointer(&self, pointer: &str) -> String {
        let task = self.task;
        let field = |owner: Node<'a>, name: &str| self.field(owner, name);
        if pointer == "/action/steps" {
            return steps_pointer(task).to_owned();
        }

        let in_step =
            ["/action/steps/", "/steps/", "/finally/"].iter().find_map(|steps| pointer.strip_prefix(steps));
        let (owner_pointer, rest) = match in_step {
            Some(rest) => {
                let (name, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                let place = if pointer.starts_with("/action") {
                    &self.step_pointer(name)
                } else {
                    &pointer[..pointer.len() - rest.len()]
                };
                (place.to_owned(), rest)
            }
            None => (String::new(), pointer),
        };
        let owner = owner_pointer.split('/').skip(1).try_fold(task, field);
        let in_action = rest.strip_prefix("/action").filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let Some((owner, rest)) = owner.zip(in_action) else { return owner_pointer + rest };

        let (action, action_pointer) = match field(owner, "action") {
            Some(action) => (action, owner_pointer + "/action"),
            None if field(owner, "script").or(field(owner, "uses")).is_some() => (owner, owner_pointer),
            None => return owner_pointer + "/action" + rest,
        };
        let has_variable = |node: Node<'a>| {
            let name = rest.strip_prefix("/env/")?.replace("~1", "/").replace("~0", "~");
            field(node, "env")?.field(&name).map(drop)
        };
        let input =
            rest.strip_prefix("/env/").and_then(input_pointer).filter(|_| field(action, "with").is_some());
        match rest.split('/').nth(1) {
            Some("env") if let Some(input) = input.filter(|_| has_variable(action).is_none()) => {
                action_pointer + &input
            }
            Some("path") if field(action, "path").is_none() && field(task, "path").is_some() => {
                "/path".to_owned()
            }
            None | Some("script" | "program" | "args")
                if field(action, "script").is_none() && field(action, "uses").is_some() =>
            {
                action_pointer + "/uses"
            }
            Some("env") if has_variable(action).is_none() && has_variable(task).is_some() => rest.to_owned(),
            Some("directory")
                if field(action, "directory").is_none() && field(task, "directory").is_some() =>
            {
                rest.to_owned()
            }
            None | Some("program" | "args" | "entrypoint") if field(action, "script").is_some() => {
                let is_interpreter = !rest.is_empty() && field(action, "interpreter").is_some();
                action_pointer + if is_interpreter { "/interpreter" } else { "/script" }
            }
            _ => action_pointer + rest,
        }
    }
}
