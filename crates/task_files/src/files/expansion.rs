//! Turns a definition as a file has it into the document for the node: fills in variables, reads script and calendar files, and
//! keeps the spelling of numbers in `env`.
//!
//! Invariant: the text of a script is never changed by a variable.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_formats::json::{escaped, shown, suggestion};
use escapement_formats::text::decode;
use serde_json::{Map, Value};

use super::origin::{Origin, SourceFile};
use super::reading::Environment;
use super::syntax::{Syntax, parse};
use super::variables::{Variable, Variables, references};
use crate::icalendar;
use crate::tasks::{is_step_file, standard_step, step_file_errors, written_value};

/// Maximum size of a script file: that of a request. The node has the exact limit.
const SCRIPT_FILE_MIB_MAX: u64 = 1;
const CALENDAR_FILE_MIB_MAX: u64 = 16;
/// Fields that take only text, or collections of text. A number in a variable is text there.
const TEXT_FIELDS: [&str; 27] = [
    "with",
    "path",
    "name",
    "description",
    "title",
    "shell",
    "args",
    "command",
    "entrypoint",
    "interpreter",
    "env",
    "stdin",
    "user",
    "queue",
    "image",
    "headers",
    "labels",
    "match",
    "names",
    "needs",
    "calendars",
    "notify",
    "artifacts",
    "secrets_in_artifacts",
    "secret",
    "subject",
    "file",
];
/// Fields that hold the user's own JSON, whose keys mean nothing here.
const JSON_FIELDS: [&str; 7] = ["body", "payload", "parameters", "filter", "if", "matrix", "exclude"];

/// Expands one task or setting.
pub(super) struct Expansion<'a> {
    pub(super) environment: &'a Environment,
    pub(super) origin: &'a Origin,
    /// `None` if the file has no `vars`: the compiler then refuses references.
    pub(super) variables: Option<&'a mut Variables>,
    pub(super) syntax: &'a mut Syntax,
    pub(super) errors: &'a mut Vec<String>,
    /// The pointers of the values whose reference or file could not be resolved.
    pub(super) unresolved: Vec<String>,
}

/// The steps of a pointer below its task or its step, and below the `action` of that.
pub(super) fn within_program(pointer: &str) -> Vec<&str> {
    let path: Vec<&str> = pointer.split('/').skip(1).collect();
    let path = match &path[..] {
        ["steps" | "finally", _, rest @ ..] | ["action", "steps", _, rest @ ..] => rest,
        all => all,
    };
    path.strip_prefix(&["action"]).unwrap_or(path).to_vec()
}

/// Whether a document is the file of a reusable step. The `inputs` of a task are pointers.
pub(super) fn is_reusable_step(fields: &Map<String, Value>) -> bool {
    let inputs = fields.get("inputs").and_then(Value::as_object);
    inputs.is_some_and(|inputs| inputs.values().all(Value::is_object))
        && fields.contains_key("script")
        && !fields.contains_key("name")
}

fn takes_text(path: &[&str]) -> bool {
    let mut fields = path.iter().take_while(|field| !JSON_FIELDS.contains(field));
    !matches!(path, ["resources", ..]) && fields.any(|field| TEXT_FIELDS.contains(field))
}

impl Expansion<'_> {
    /// Expands the value at a pointer into the definition.
    pub(super) fn expand(&mut self, value: &mut Value, pointer: &str) {
        let path = within_program(pointer);
        match value {
            _ if path == ["script"] => self.script(value, pointer),
            Value::String(_) if path == ["uses"] => self.uses(value, pointer),
            Value::Number(_) | Value::Bool(_) if matches!(path[..], ["env", _] | ["with", ..]) => {
                let written = self.syntax.keep_spelling(value, self.origin, pointer);
                let read = value.to_string();
                if written != read {
                    *value = written.into();
                }
            }
            Value::String(text) => match self.fill(text, pointer, takes_text(&path)) {
                Ok(filled) => *value = filled.unwrap_or_else(|| value.take()),
                Err(text) => self.fail(pointer, text),
            },
            Value::Array(items) if pointer == "/days" => self.days(items),
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.expand(item, &format!("{pointer}/{index}"));
                }
            }
            Value::Object(fields) => self.object(fields, pointer),
            _ => {}
        }
    }

    fn fail(&mut self, pointer: &str, text: Option<String>) {
        self.unresolved.push(pointer.to_owned());
        self.errors.extend(text.map(|text| self.origin.message(pointer, &text)));
    }

    fn object(&mut self, fields: &mut Map<String, Value>, pointer: &str) {
        let has_script = fields.get("script").is_some_and(|script| !script.is_null());
        let step = fields.get("uses").and_then(Value::as_str).and_then(standard_step);
        let is_built_in = !has_script && step.is_some_and(|step| step.script().is_none());
        for (key, mut value) in std::mem::take(fields) {
            let place = format!("{pointer}/{}", escaped(&key));
            // Beside a copy of its script, the file of a step need not exist.
            if is_built_in && within_program(&place) == ["with"] {
                self.typed_inputs(&mut value, &place);
            } else if !(has_script && within_program(&place) == ["uses"]) {
                self.expand(&mut value, &place);
            }

            let text = match self
                .variables
                .as_mut()
                .map_or_else(|| Ok(key.clone()), |variables| variables.substitute(&key))
            {
                Ok(key) if fields.contains_key(&key) => {
                    Some(format!("with its variables, the key `{}` appears twice", shown(&key)))
                }
                Ok(key) => {
                    fields.insert(key, value);
                    continue;
                }
                Err(text) => text,
            };
            self.fail(&place, text);
            // Any other field may refer to the missing name.
            self.unresolved.push(String::new());
        }
    }

    /// Expands the `with` of a built-in step, in whose maps a number stays a number, with its digits.
    fn typed_inputs(&mut self, with: &mut Value, pointer: &str) {
        let Value::Object(inputs) = with else { return self.expand(with, pointer) };
        let mut typed = Vec::new();
        for (name, input) in &*inputs {
            for (key, value) in input.as_object().into_iter().flatten() {
                let path = format!("/{}/{}", escaped(name), escaped(key));
                let json = match self.whole_variable(value) {
                    Some(Variable { value: Value::Bool(flag), .. }) => Some(flag.to_string()),
                    Some(variable) => variable.text.filter(|_| variable.value.is_number()),
                    None if value.is_number() => {
                        Some(self.syntax.keep_spelling(value, self.origin, &format!("{pointer}{path}")))
                    }
                    None => None,
                };
                typed.extend(json.map(|json| (path, written_value(&json))));
            }
        }

        self.expand(with, pointer);
        for (path, value) in typed {
            if let Some(expanded) = with.pointer_mut(&path) {
                *expanded = value;
            }
        }
    }

    /// The variable that a value consists of. Expanding the value reports any error.
    fn whole_variable(&mut self, value: &Value) -> Option<Variable> {
        self.variables.as_mut()?.whole(value.as_str()?).ok()?
    }

    /// The value of a string, if it has references.
    fn fill(&mut self, text: &str, pointer: &str, takes_text: bool) -> Result<Option<Value>, Option<String>> {
        let found = references(text);
        let Some(variables) = self.variables.as_mut().filter(|_| !found.is_empty()) else { return Ok(None) };
        // `${{vars.price}}` is an amount, and `${{ vars.price }}` is the syntax of GitHub Actions.
        let mut after_dollars = found.iter().filter(|(bytes, _)| text[..bytes.start].ends_with('$'));
        if let Some((bytes, _)) = after_dollars.find(|(bytes, _)| text[bytes.clone()].contains(' ')) {
            return Err(Some(format!(
                "`{}` would keep the `$` before it; remove the `$`, or to keep it, the spaces in the braces",
                shown(&text[bytes.clone()])
            )));
        }
        let Some(variable) = variables.whole(text)? else {
            return Ok(Some(variables.substitute(text)?.into()));
        };

        // A collection is text only as the value of one environment variable, header or argument.
        let is_scalar = !variable.value.is_array() && !variable.value.is_object();
        let is_element = matches!(within_program(pointer)[..], ["env" | "headers" | "args", _]);
        match variable.text {
            Some(written) if takes_text && is_scalar || is_element => return Ok(Some(written.into())),
            Some(written)
                if variable.value.as_number().is_some_and(|number| number.to_string() != written) =>
            {
                return Err(Some(format!(
                    "`{text}` is {written}, which is read as the number {}; write that, or put it into quotes in `vars` if it is text",
                    variable.value
                )));
            }
            _ => {}
        }
        Ok(Some(variable.value))
    }

    fn script(&mut self, script: &mut Value, pointer: &str) {
        let spelling = script.as_str().zip(self.origin.spelling(pointer));
        if let Some((text, (line, written))) = spelling
            && has_joined_commands(text, written)
        {
            self.syntax.joined_lines.push(line);
        }

        let mut source = "the script".to_owned();
        if let Value::Object(fields) = script {
            match self.file(
                fields,
                pointer,
                "`script` takes the text of a script, or {file: PATH}",
                SCRIPT_FILE_MIB_MAX,
            ) {
                Ok((path, text)) => {
                    source = path;
                    *script = text.into();
                }
                Err((place, text)) => return self.fail(&place, text),
            }
        }

        let Some(text) = script.as_str().filter(|_| self.variables.is_some()) else { return };
        if let Some((bytes, name)) = references(text).into_iter().next() {
            let line = text[..bytes.start].matches('\n').count() + 1;
            let reference = shown(&text[bytes]);
            let variable = shown(&name.to_ascii_uppercase().replace('-', "_"));
            let text = format!(
                "line {line} of {source} has `{reference}`, but a script is not a template; pass the value with \
                 `env: {{{variable}: \"{reference}\"}}`, and use \"${variable}\""
            );
            self.fail(pointer, Some(text));
        }
    }

    /// Replaces the path of a reusable step with its file.
    fn uses(&mut self, uses: &mut Value, pointer: &str) {
        match self.fill(uses.as_str().unwrap_or_default(), pointer, true) {
            Ok(filled) => *uses = filled.unwrap_or_else(|| uses.take()),
            Err(text) => return self.fail(pointer, text),
        }
        if !uses.as_str().is_some_and(is_step_file) {
            return;
        }

        let mut named = Map::from_iter([("file".to_owned(), uses.clone())]);
        let step = self.file(&mut named, pointer, "", SCRIPT_FILE_MIB_MAX).map_err(|(_, text)| text);
        match step.and_then(|(path, text)| self.step(&SourceFile::new(&path, text))) {
            Ok(step) => *uses = Value::Object(step.into_iter().chain(named).collect_tree()),
            Err(text) => self.fail(pointer, text),
        }
    }

    /// Reads the file of a reusable step. Mistakes in its fields are reported at their places in that file.
    fn step(&mut self, file: &Arc<SourceFile>) -> Result<Map<String, Value>, Option<String>> {
        let (documents, _) = parse(file).map_err(|error| error.message)?;
        let step = match <[Value; 1]>::try_from(documents) {
            Ok([Value::Object(step)]) if is_reusable_step(&step) => step,
            _ => {
                let expected = "which has `inputs`, a `script` and no `name`";
                return Err(Some(format!("{} is not a reusable step, {expected}", file.name)));
            }
        };

        let errors = step_file_errors(&step.clone().into());
        for error in &errors {
            let message = Origin::of(file).child("0").about("the step", &error.pointer, &error.detail);
            // Several tasks may use the file.
            self.errors.extend(Some(message).filter(|message| !self.errors.contains(message)));
        }
        if errors.is_empty() { Ok(step) } else { Err(None) }
    }

    /// Replaces each `{file: PATH}` among the days of a calendar with the days of that iCalendar file.
    fn days(&mut self, items: &mut Vec<Value>) {
        // They come last, so that an error about a written entry keeps its position as far as possible.
        let mut read = Vec::new();
        for (index, mut item) in std::mem::take(items).into_iter().enumerate() {
            let pointer = format!("/days/{index}");
            let Value::Object(fields) = &mut item else {
                self.expand(&mut item, &pointer);
                items.push(item);
                continue;
            };
            match self.calendar_file(fields, &pointer) {
                Ok(entries) => read.extend(entries),
                Err((place, text)) => self.fail(&place, text),
            }
        }
        items.extend(icalendar::texts(&read).into_iter().map(Value::from));
    }

    fn calendar_file(
        &mut self,
        fields: &Map<String, Value>,
        pointer: &str,
    ) -> Result<BTreeSet<icalendar::Entry>, (String, Option<String>)> {
        let mut options = icalendar::Options::default();
        for (key, mut value) in fields.clone().into_iter().filter(|(key, _)| key != "file") {
            let place = format!("{pointer}/{}", escaped(&key));
            let unresolved = self.unresolved.len();
            self.expand(&mut value, &place);
            if self.unresolved.len() > unresolved {
                return Err((place, None));
            }
            set_calendar_option(&mut options, &key, &value).map_err(|text| (place, Some(text)))?;
        }

        let usage = "`days` takes days, or {file: PATH} of an iCalendar file";
        let (path, bytes) = self.file_bytes(fields, pointer, usage, CALENDAR_FILE_MIB_MAX)?;
        icalendar::read(&bytes, &options, self.environment.today)
            .map_err(|detail| (pointer.to_owned(), Some(format!("{path}: {detail}"))))
    }

    /// Reads `{file: PATH}`, and returns the path and the text. An error has its pointer. `usage` says what the field takes.
    fn file(
        &mut self,
        fields: &mut Map<String, Value>,
        pointer: &str,
        usage: &str,
        mib_max: u64,
    ) -> Result<(String, String), (String, Option<String>)> {
        if let Some(key) = fields.keys().find(|key| *key != "file") {
            let text = format!("`{}` is not a field of `script`; {}", shown(key), suggestion(key, &["file"]));
            return Err((format!("{pointer}/{}", escaped(key)), Some(text)));
        }
        let (name, bytes) = self.file_bytes(fields, pointer, usage, mib_max)?;
        match decode(&bytes) {
            // A checkout on Windows must give the same task, and a shell would take each CR as part of a word.
            Ok(text) => Ok((name, text.replace("\r\n", "\n"))),
            Err(reason) => Err((format!("{pointer}/file"), Some(format!("cannot read {name}: {reason}")))),
        }
    }

    /// Reads the file that the field `file` names, and returns its path and its bytes.
    fn file_bytes(
        &mut self,
        fields: &Map<String, Value>,
        pointer: &str,
        usage: &str,
        mib_max: u64,
    ) -> Result<(String, Vec<u8>), (String, Option<String>)> {
        let place = format!("{pointer}/file");
        let Some(Value::String(written)) = fields.get("file") else {
            return Err((place, Some(usage.into())));
        };
        let filled = self.fill(written, &place, true).map_err(|text| (place.clone(), text))?;
        let path =
            self.origin.file.directory.join(filled.as_ref().and_then(Value::as_str).unwrap_or(written));

        let name = path.display().to_string();
        match (self.environment.read)(&path, mib_max) {
            Ok(bytes) => Ok((name, bytes)),
            Err(reason) => Err((place, Some(format!("cannot read {name}: {reason}")))),
        }
    }
}

/// Reads a field beside the `file` of an iCalendar file.
fn set_calendar_option(options: &mut icalendar::Options, key: &str, value: &Value) -> Result<(), String> {
    let labels = || {
        let label = |item: &Value| item.as_str().map(str::to_owned);
        let labels = value.as_array().and_then(|items| items.iter().map(label).collect::<Option<Vec<_>>>());
        labels.ok_or_else(|| format!("`{key}` takes a list of names or categories of events, as strings"))
    };
    match key {
        "only" => options.only = Some(labels()?),
        "except" => options.except = labels()?,
        "timezone" => {
            let zone = value.as_str().and_then(|name| name.parse().ok());
            options.timezone = Some(zone.ok_or("`timezone` takes an IANA name such as Europe/Berlin")?);
        }
        _ => {
            let allowed = suggestion(key, &["file", "only", "except", "timezone"]);
            return Err(format!("`{}` is not a field of this entry; {allowed}", shown(key)));
        }
    }
    Ok(())
}

/// Whether YAML has folded two lines of a script that do not look like one long command.
fn has_joined_commands(text: &str, written: &str) -> bool {
    let lines = |text: &str| text.lines().filter(|line| !line.trim().is_empty()).count();
    let written = match written.strip_prefix(['>', '|']) {
        Some(block) => block.split_once('\n').map_or("", |(_, rest)| rest),
        None => written,
    };

    let parts: Vec<&str> = written.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let are_apart = |pair: &[&str]| {
        !pair[0].ends_with(['|', '&', ';', '\\'])
            && pair[1].starts_with(|first: char| first.is_alphabetic() || "./#[".contains(first))
    };
    lines(text) < parts.len() && parts.windows(2).any(are_apart)
}
