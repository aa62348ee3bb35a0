//! The `vars` of a definition file: their values from the file and the command line, and the references to them.
//!
//! Variables belong to the file that declares them, and the node never sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use escapement_base::braces;
use escapement_formats::json::{shown, suggestion};
use escapement_formats::text::visible;
use escapement_formats::yaml;
use serde_json::Value;

use super::origin::{Origin, SourceFile};
use super::syntax::{FileError, Syntax, parse};
use crate::tasks::Warning;

/// The memory that the references in one file may expand to. Variables that repeat each other grow exponentially.
const EXPANSION_BYTES_BASE: usize = 64 << 20;
/// What each byte of the file adds to that, because a file with many tasks has many references.
const EXPANSION_BYTES_PER_BYTE: usize = 200;
const EXPANSION_BYTES_MAX: usize = 1 << 30;
/// The entries for which a `BTreeMap` allocates at once. Its nodes are at least half full.
const MAP_NODE_ENTRIES: usize = 12;

#[derive(Clone, Debug)]
pub(super) struct Variable {
    pub(super) value: Value,
    /// How a scalar is spelled, which keeps `1.10`. A list or a mapping has one only if it came from `--var`.
    pub(super) text: Option<String>,
    /// Where it got its value; `None` for `--var`.
    origin: Option<Origin>,
}

impl Variable {
    fn written(value: Value, origin: Origin, syntax: &mut Syntax) -> Self {
        let text = match &value {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(syntax.keep_spelling(&value, &origin, "")),
            _ => None,
        };
        Self { value, text, origin: Some(origin) }
    }

    /// The value of `--var`, whose type follows the default.
    fn assigned(text: &str, default: &Value) -> Result<Self, &'static str> {
        let parsed = || yaml::read(text).ok().and_then(|mut documents| documents.pop());
        let value = match default {
            Value::String(_) => text.into(),
            Value::Array(_) => parsed().filter(Value::is_array).ok_or("a list, such as [a, b]")?,
            Value::Object(_) => parsed().filter(Value::is_object).ok_or("a mapping, such as {a: 1}")?,
            _ => match serde_json::from_str(text) {
                Ok(Value::Null | Value::String(_)) | Err(_) => text.into(),
                Ok(value) => value,
            },
        };
        Ok(Self { value, text: Some(text.to_owned()), origin: None })
    }
}

/// The values from the command line, which apply to every file that declares their names.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    values: BTreeMap<String, Variable>,
    declared: BTreeSet<String>,
}

impl Overrides {
    pub(super) fn read(
        files: &[Arc<SourceFile>],
        assignments: &[(String, String)],
        errors: &mut Vec<String>,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, FileError> {
        let mut overrides = Self::default();
        for file in files {
            let (documents, mut syntax) = parse(file)?;
            // Otherwise a file that a generator failed to write would select the defaults.
            if documents.is_empty() {
                return Err(FileError::new(format!("{} is empty, and sets no variable", file.name))
                    .advise("check the file, or leave out --var-file to use the defaults"));
            }
            for (number, document) in documents.into_iter().enumerate() {
                let origin = Origin::of(file).child(&number.to_string());
                let Value::Object(values) = document else {
                    let message = "--var-file takes names and their values, such as `database: shop`";
                    return Err(FileError::new(origin.message("", message)));
                };
                for (name, value) in values {
                    let variable = Variable::written(value, origin.child(&name), &mut syntax);
                    overrides.values.insert(name, variable);
                }
            }
            syntax.report(file, errors, warnings);
        }

        for (name, text) in assignments {
            let variable = Variable { value: Value::Null, text: Some(text.clone()), origin: None };
            overrides.values.insert(name.clone(), variable);
        }
        Ok(overrides)
    }

    /// An error for each value whose name no file declares.
    pub(super) fn unknown(&self) -> Vec<String> {
        let declared: Vec<&str> = self.declared.iter().map(String::as_str).collect();
        let mut errors = Vec::new();
        for (name, variable) in self.values.iter().filter(|(name, _)| !self.declared.contains(*name)) {
            let advice =
                if declared.is_empty() { "add it to `vars`".into() } else { suggestion(name, &declared) };
            let text = format!("no file declares the variable `{}`; {advice}", shown(name));
            errors.push(match &variable.origin {
                Some(origin) => origin.message("", &text),
                None => visible(&format!("--var: {text}")),
            });
        }
        errors
    }
}

/// The variables of one file.
#[derive(Default)]
pub(super) struct Variables {
    values: BTreeMap<String, Variable>,
    /// The variables that have no usable value, which has been reported.
    broken: BTreeSet<String>,
    expanded_bytes: usize,
    expanded_bytes_max: usize,
}

/// The memory of a copy of a value. For small lists and mappings, that is up to a hundred times their text.
fn memory_of(value: &Value) -> usize {
    let heap = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(memory_of).sum(),
        Value::Object(fields) => {
            let nodes = fields.len().div_ceil(MAP_NODE_ENTRIES / 2);
            let contents: usize = fields.iter().map(|(key, value)| key.len() + memory_of(value)).sum();
            nodes * MAP_NODE_ENTRIES * size_of::<(String, Value)>() + contents
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    size_of::<Value>() + heap
}

/// The references `{{vars.NAME}}` in a text, with their names.
pub(super) fn references(text: &str) -> Vec<(Range<usize>, &str)> {
    braces::find(text)
        .filter_map(|found| Some((found.range, found.inside.trim().strip_prefix("vars.")?)))
        .collect()
}

impl Variables {
    /// Adds the `vars` of one of the file's documents.
    pub(super) fn declare(
        &mut self,
        vars: Value,
        origin: &Origin,
        syntax: &mut Syntax,
        errors: &mut Vec<String>,
    ) {
        let defaults = match vars {
            Value::Object(defaults) => defaults,
            Value::Null => return,
            _ => {
                return errors.push(
                    origin.message("", "`vars` takes names and their defaults, such as {database: shop}"),
                );
            }
        };
        for (name, default) in defaults {
            let place = origin.child(&name);
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
            if name.is_empty() || !name.bytes().all(is_allowed) {
                errors.push(
                    place.message("", "the name of a variable has only ASCII letters, digits, `-` and `_`"),
                );
            }

            let variable = Variable::written(default, place.clone(), syntax);
            if let Some(Variable { value, text, origin: Some(first) }) = self.values.get(&name)
                && (*value != variable.value || *text != variable.text)
            {
                let text = format!(
                    "`{name}` has another default at {}; variables apply to the whole file, so rename one of them",
                    first.place()
                );
                errors.push(place.message("", &text));
            }
            self.values.insert(name, variable);
        }
    }

    /// Gives each variable of a file its final value.
    pub(super) fn resolve(&mut self, file_bytes: usize, overrides: &mut Overrides, errors: &mut Vec<String>) {
        let allowed =
            EXPANSION_BYTES_BASE.saturating_add(file_bytes.saturating_mul(EXPANSION_BYTES_PER_BYTE));
        self.expanded_bytes_max = allowed.min(EXPANSION_BYTES_MAX);

        let mut pending = Vec::new();
        for (name, declared) in std::mem::take(&mut self.values) {
            overrides.declared.insert(name.clone());
            self.broken.insert(name.clone());
            let Some(origin) = declared.origin.clone() else { continue };
            let chosen = match overrides.values.get(&name) {
                Some(Variable { text: Some(text), origin: None, .. }) => {
                    Variable::assigned(text, &declared.value)
                }
                given => Ok(given.cloned().unwrap_or(declared)),
            };
            match chosen {
                Ok(variable) if variable.value.is_null() => {
                    let text = format!(
                        "the variable `{name}` has no value; set it with --var {name}=VALUE or in a --var-file"
                    );
                    errors.push(variable.origin.unwrap_or(origin).message("", &text));
                }
                Ok(variable) => pending.push((name, variable.origin.clone().unwrap_or(origin), variable)),
                Err(expected) => errors.push(origin.message("", &format!("--var {name} must be {expected}"))),
            }
        }

        // A value may refer to other variables, so each is filled in after those. The rest form cycles.
        let mut waiting = BTreeMap::new();
        let mut users: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        let mut ready = Vec::new();
        let names: BTreeSet<&str> = pending.iter().map(|(name, ..)| name.as_str()).collect();
        for (index, (_, _, variable)) in pending.iter().enumerate() {
            let text = variable.value.to_string();
            let mut count = 0;
            for (_, used) in references(&text).into_iter().filter(|(_, used)| names.contains(used)) {
                users.entry(used.to_owned()).or_default().push(index);
                count += 1;
            }
            waiting.insert(index, count);
            ready.extend((count == 0).then_some(index));
        }
        while let Some(index) = ready.pop() {
            waiting.remove(&index);
            let (name, origin, variable) = &pending[index];
            match self.filled(variable.clone()) {
                Ok(variable) => {
                    self.broken.remove(name);
                    self.values.insert(name.clone(), variable);
                }
                Err(text) => errors.extend(text.map(|text| origin.message("", &text))),
            }
            for user in users.remove(name).unwrap_or_default() {
                let count = waiting.entry(user).or_default();
                *count -= 1;
                ready.extend((*count == 0).then_some(user));
            }
        }
        for (name, origin, _) in waiting.keys().map(|index| &pending[*index]) {
            errors
                .push(origin.message("", &format!("the value of `{name}` depends on a cycle of variables")));
        }
    }

    /// Fills in the references in a variable's own value.
    fn filled(&mut self, mut variable: Variable) -> Result<Variable, Option<String>> {
        match &mut variable.value {
            Value::String(text) => {
                if let Some(whole) = self.whole(text)? {
                    return Ok(whole);
                }
                *text = self.substitute(text)?;
                variable.text = Some(text.clone());
            }
            Value::Array(items) => {
                for item in items {
                    *item = self.filled(Variable { value: item.take(), text: None, origin: None })?.value;
                }
            }
            Value::Object(fields) => {
                for (key, value) in std::mem::take(fields) {
                    let value = self.filled(Variable { value, text: None, origin: None })?.value;
                    fields.insert(self.substitute(&key)?, value);
                }
            }
            _ => {}
        }
        Ok(variable)
    }

    /// Looks up a reference. The error has no text if its cause has been reported.
    fn get(&mut self, name: &str, reference: &str) -> Result<&Variable, Option<String>> {
        if self.broken.contains(name) || self.expanded_bytes > self.expanded_bytes_max {
            return Err(None);
        }
        let Some(variable) = self.values.get(name) else {
            let known: Vec<&str> = self.values.keys().chain(&self.broken).map(String::as_str).collect();
            let advice = if known.is_empty() { "add it to `vars`".into() } else { suggestion(name, &known) };
            return Err(Some(format!("`{}` is not a variable of this file; {advice}", shown(reference))));
        };

        // This precedes the copy, so the limit is never exceeded.
        self.expanded_bytes += memory_of(&variable.value).max(variable.text.as_ref().map_or(0, String::len));
        if self.expanded_bytes > self.expanded_bytes_max {
            return Err(Some(format!(
                "the variables of this file expand to more than {} MiB of memory",
                self.expanded_bytes_max >> 20
            )));
        }
        Ok(variable)
    }

    /// The variable, if a text is exactly one reference.
    pub(super) fn whole(&mut self, text: &str) -> Result<Option<Variable>, Option<String>> {
        match &references(text)[..] {
            [(bytes, name)] if bytes.len() == text.len() => Ok(Some(self.get(name, text)?.clone())),
            _ => Ok(None),
        }
    }

    /// Replaces each reference in a text with the text of its variable.
    pub(super) fn substitute(&mut self, text: &str) -> Result<String, Option<String>> {
        let mut filled = String::new();
        let mut from = 0;
        for (bytes, name) in references(text) {
            let reference = &text[bytes.clone()];
            let Some(value) = &self.get(name, reference)?.text else {
                return Err(Some(format!(
                    "`{reference}` is a list or a mapping, so it must be the whole value"
                )));
            };
            filled += &text[from..bytes.start];
            filled += value;
            from = bytes.end;
        }
        Ok(filled + &text[from..])
    }
}
