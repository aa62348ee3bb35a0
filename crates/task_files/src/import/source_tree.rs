//! A YAML or JSON document that records which of its values an importer has converted.
//!
//! Invariant: [`Node::report`] lists every non-empty value that was neither read nor explicitly accepted, so an
//! importer cannot drop a setting by not knowing it. Notes name keys and never quote values, which may be secret.

use std::cell::{Cell, RefCell};

use escapement_formats::json::shown;
use serde_json::Value;

use super::{Conversion, Location, Note, NoteKind};

/// A value, with its line and the importer's remarks about it.
#[derive(Clone, Debug)]
pub(super) struct Node {
    /// For a value in a mapping, the line of its key.
    pub(super) line: Option<usize>,
    pub(super) content: Content,
    /// Whether it is a scalar without quotes, which may be a number or a boolean.
    is_plain: bool,
    usage: Cell<Usage>,
    remarks: RefCell<Vec<(NoteKind, String)>>,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Null,
    /// The text as written. Its type is decided by the field that reads it.
    Scalar(String),
    List(Vec<Node>),
    Mapping(Vec<(String, Node)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    Unread,
    /// Each child is accounted for separately.
    Opened,
    Consumed,
}

/// Why a whole job or document is not imported.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) line: Option<usize>,
    pub(super) reason: String,
}

impl Refusal {
    pub(super) fn report(self, file: &str, subject: &str, conversion: &mut Conversion) {
        let at = Location { file: file.to_owned(), line: self.line };
        conversion.not_converted(&at, format!("{subject} is not imported: {}", self.reason));
    }
}

impl Node {
    pub(super) fn new(line: Option<usize>, content: Content) -> Self {
        Self { line, content, is_plain: false, usage: Cell::new(Usage::Unread), remarks: RefCell::default() }
    }

    pub(super) fn typed_by_spelling(self, is_plain: bool) -> Self {
        Self { is_plain, ..self }
    }

    /// As kubectl reads it. A fraction stays text, which a quantity may be, and nulls are left out.
    fn json(&self) -> Value {
        match &self.content {
            Content::Null => Value::Null,
            Content::Scalar(text) => {
                let number =
                    || integer(text).map(Value::from).or_else(|| text.parse::<i64>().ok().map(Value::from));
                boolean(text)
                    .map(Value::from)
                    .or_else(number)
                    .filter(|_| self.is_plain)
                    .unwrap_or_else(|| text.clone().into())
            }
            Content::List(items) => items.iter().map(Self::json).collect(),
            Content::Mapping(fields) => {
                let mut object = serde_json::Map::new();
                object.extend(
                    fields
                        .iter()
                        .map(|(key, node)| (key.clone(), node.json()))
                        .filter(|(_, value)| !value.is_null()),
                );
                object.into()
            }
        }
    }

    pub(super) fn entry(&self) -> Entry<'_> {
        Entry { node: Some(self), line: self.line }
    }

    pub(super) fn location(&self, file: &str) -> Location {
        Location { file: file.to_owned(), line: self.line }
    }

    /// Adds the remarks about the job `job`, and a note for each value that was not converted.
    pub(super) fn report(&self, file: &str, job: &str, conversion: &mut Conversion) {
        self.visit("", "", &mut |node, kind, text| {
            let text = format!("{}: {text}", shown(job));
            conversion.notes.push(Note { at: node.location(file), kind, text });
        });
    }

    fn visit(&self, parent: &str, key: &str, note: &mut dyn FnMut(&Self, NoteKind, String)) {
        let path = if parent.is_empty() { key.to_owned() } else { format!("{parent}.{key}") };
        for (kind, remark) in self.remarks.borrow().iter() {
            note(self, *kind, format!("`{path}` {remark}"));
        }
        match (self.usage.get(), &self.content) {
            (Usage::Consumed, _) => {}
            (Usage::Opened, Content::Mapping(fields)) => {
                for (name, child) in fields {
                    child.visit(key, &shown(name), note);
                }
            }
            (Usage::Opened, Content::List(items)) => {
                for (index, child) in items.iter().enumerate() {
                    child.visit("", &format!("{key}[{index}]"), note);
                }
            }
            _ if self.is_empty() => {}
            _ => note(self, NoteKind::NotConverted, format!("`{path}` is not imported")),
        }
    }

    fn is_empty(&self) -> bool {
        match &self.content {
            Content::Null => true,
            Content::Scalar(text) => text.is_empty(),
            Content::List(items) => items.is_empty(),
            Content::Mapping(fields) => {
                fields.iter().all(|(_, child)| matches!(child.content, Content::Null))
            }
        }
    }

    fn open(&self) {
        if self.usage.get() == Usage::Unread {
            self.usage.set(Usage::Opened);
        }
    }
}

/// A position in a document, which may hold no value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    node: Option<&'a Node>,
    /// The line of the value, or of the nearest ancestor that exists.
    line: Option<usize>,
}

impl<'a> Entry<'a> {
    /// The value of a key. Of repeated keys the last counts, and the others remain unread.
    pub(super) fn get(self, key: &str) -> Self {
        let found = self.mapping().iter().rev().find(|(name, _)| name == key);
        found.map_or(Self { node: None, line: self.line }, |(_, node)| node.entry())
    }

    pub(super) fn fields(self) -> impl Iterator<Item = (&'a str, Self)> {
        self.mapping().iter().map(|(name, node)| (name.as_str(), node.entry()))
    }

    fn mapping(self) -> &'a [(String, Node)] {
        let Some(node @ Node { content: Content::Mapping(fields), .. }) = self.node else { return &[] };
        node.open();
        fields
    }

    pub(super) fn nodes(self) -> &'a [Node] {
        let Some(node @ Node { content: Content::List(items), .. }) = self.node else { return &[] };
        node.open();
        items
    }

    pub(super) fn items(self) -> impl Iterator<Item = Self> {
        self.nodes().iter().map(Node::entry)
    }

    /// Whether there is a value that is not empty.
    pub(super) fn is_set(self) -> bool {
        self.node.is_some_and(|node| !node.is_empty())
    }

    pub(super) fn is_collection(self) -> bool {
        self.node.is_some_and(|node| matches!(node.content, Content::List(_) | Content::Mapping(_)))
    }

    /// The text of a scalar, without consuming it.
    pub(super) fn peek(self) -> Option<&'a str> {
        match &self.node?.content {
            Content::Scalar(text) => Some(text),
            _ => None,
        }
    }

    /// Consumes a scalar that is not empty.
    pub(super) fn text(self) -> Option<&'a str> {
        let text = self.peek().filter(|text| !text.is_empty())?;
        if crate::import::has_secret_reference(text) {
            self.advise("has a reference in `{{…}}`, which Escapement replaces with a secret or token");
        }
        self.accept();
        Some(text)
    }

    /// Consumes a scalar with `parse`. If that fails, the note says what was `expected`.
    pub(super) fn parsed<T>(self, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let value = parse(self.text()?);
        if value.is_none() {
            self.omit(&format!("expected {expected}"));
        }
        value
    }

    /// Consumes a boolean of YAML 1.1.
    pub(super) fn boolean(self) -> Option<bool> {
        self.parsed("true or false", boolean)
    }

    /// Consumes an integer of YAML 1.1, in which a leading zero means octal.
    pub(super) fn integer(self) -> Option<u64> {
        self.parsed("a whole number that is not negative", integer)
    }

    /// Consumes a value with everything in it.
    pub(super) fn json(self) -> Value {
        self.accept();
        self.node.map_or(Value::Null, Node::json)
    }

    /// Consumes a value, with everything in it, that needs no conversion.
    pub(super) fn accept(self) {
        if let Some(node) = self.node {
            node.usage.set(Usage::Consumed);
        }
    }

    /// Consumes a scalar only if it is one of `values`, which ask for what a task does anyway.
    pub(super) fn accept_if(self, values: &[&str]) {
        if self.peek().is_some_and(|text| values.contains(&text)) {
            self.accept();
        }
    }

    /// Leaves a value out, with the reason.
    pub(super) fn omit(self, reason: &str) {
        self.differs(&format!("is not imported: {reason}"));
    }

    /// Leaves out a value that has no effect on how the job runs.
    pub(super) fn omit_harmless(self, reason: &str) {
        self.advise(&format!("is not imported: {reason}"));
    }

    /// Consumes a value that the task does not fully reproduce. `remark` follows the key in the note.
    pub(super) fn differs(self, remark: &str) {
        self.remark(NoteKind::NotConverted, remark);
    }

    /// Consumes a value, with something to know about it. `remark` follows the key in the note.
    pub(super) fn advise(self, remark: &str) {
        self.remark(NoteKind::Advice, remark);
    }

    fn remark(self, kind: NoteKind, remark: &str) {
        if let Some(node) = self.node.filter(|node| !node.is_empty()) {
            let mut remarks = node.remarks.borrow_mut();
            if !remarks.iter().any(|(_, known)| known == remark) {
                remarks.push((kind, remark.to_owned()));
            }
            self.accept();
        }
    }

    pub(super) fn refusal(self, reason: impl Into<String>) -> Refusal {
        Refusal { line: self.line, reason: reason.into() }
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => Some(true),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

fn integer(text: &str) -> Option<u64> {
    let digits = text.strip_prefix('+').unwrap_or(text).replace('_', "");
    let prefixed = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)]
        .into_iter()
        .find_map(|(prefix, radix)| u64::from_str_radix(digits.strip_prefix(prefix)?, radix).ok());
    prefixed.or_else(|| digits.parse().ok())
}
