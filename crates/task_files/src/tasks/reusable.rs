//! Reusable steps: `uses` and `with` become a script or a built-in step and its variables, and are printed back from those.
//!
//! An input arrives in `INPUT_NAME`. For a list or a map, that variable has the indexes or keys, and each value is in
//! `INPUT_NAME__KEY`. No value is ever part of a text that the script parses, so none can become code.

mod short_form;

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::braces;
use escapement_base::json::quoted;
use escapement_base::template::value_references;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::script::InterpreterSource;
use escapement_domain::tasks::texts::{
    INPUT_KEY_SEPARATOR as KEY_SEPARATOR, INPUT_PREFIX as PREFIX, JSON_INPUTS, standard_credentials,
};
use escapement_formats::json::{
    self, Field, Fields, Shape, ValidationError, ValidationErrors, escaped, shown, suggestion,
};
use escapement_formats::schema::ParameterSchema;
use serde_json::{Map, Value};

pub(super) use self::short_form::shorten;
use self::short_form::take_standard_inputs;
use super::built_in_step::{self, is_built_in};
use super::program::{ARGUMENTS_MAX, PATH_BYTES_MAX, VARIABLE_BYTES_MAX};
use super::standard_steps::{StandardStep, standard_step, standard_steps, step_of_format_25};
use super::{ValidationContext, older_format, placed_actions, typed_value};

const INPUTS_MAX: usize = 64;

type Variables = BTreeMap<String, String>;
/// Reads an action, with this script if it has one.
type ActionReader<'r> =
    &'r mut dyn FnMut(Option<&Field<'_>>, &mut Fields<'_>, &mut ValidationErrors) -> Option<Action>;

/// One input of a step.
struct Input {
    schema: Value,
    /// As JSON text.
    default: Option<String>,
    /// Whether the step runs it as code, or it chooses the server that gets a credential.
    is_literal: bool,
    /// Whether a value that is written in the task is masked.
    is_credential: bool,
    /// What a valid value looks like, for the error that replaces the schema's.
    expected: Option<String>,
}

/// The file of a step.
struct StepFile {
    inputs: BTreeMap<String, Input>,
    /// The inputs of which a task must give exactly one.
    one_of: Vec<String>,
    /// The input of a standard step with which a task may give none of `one_of`.
    one_of_unless: Option<String>,
    /// `None` for a built-in step.
    script: Option<String>,
}

fn is_input_name(name: &str) -> bool {
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9'));
    name.split('_').all(is_word)
}

fn is_key(key: &str) -> bool {
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

const INPUT_NAMES: &str =
    "the name of an input has lower-case letters and digits, with single `_` between words";

impl Input {
    fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        field.object(errors)?;
        let mut keywords: Map<String, Value> = serde_json::from_str(field.node.text()).ok()?;
        let default = keywords.remove("default").map(|value| value.to_string());
        let is_literal = keywords.remove("literal") == Some(Value::Bool(true));
        let Value::Bool(is_credential) = keywords.remove("credential").unwrap_or(Value::Bool(false)) else {
            errors.add(field.pointer_to("credential"), "expected `true` or `false`");
            return None;
        };
        let expected = keywords.remove("expected").and_then(|it| it.as_str().map(str::to_owned));
        // As for a parameter, it only repeats whether there is a default.
        keywords.retain(|keyword, value| keyword != "required" || *value != default.is_none());

        let schema = Value::Object(keywords);
        let checked = if schema["type"] == "file" || !schema["secret"].is_null() {
            let detail =
                "an input gets a file's path or a secret as a `string`; to mask it, write `credential: true`";
            Err((String::new(), detail.to_owned()))
        } else {
            ParameterSchema::cached(&schema.to_string()).map_err(|error| (error.pointer, error.detail))
        };
        checked.map_err(|(within, detail)| errors.add(format!("{}{within}", field.pointer), detail)).ok()?;
        Some(Self { schema, default, is_literal, is_credential, expected })
    }

    /// Checks a value, and returns it in the shape that the schema asks for, as JSON text.
    fn accept(&self, value: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
        let text = scalar(value);
        let shaped = match (self.schema["type"].as_str(), text.as_deref()) {
            (Some("array"), Some("")) => "[]".to_owned(),
            (Some("object"), Some("")) => "{}".to_owned(),
            (Some("array"), Some(text)) => format!("[{}]", quoted(text)),
            (Some("object"), Some(_)) => {
                errors.add(
                    &value.pointer,
                    "expected a map; its values can be references, but it cannot be one",
                );
                return None;
            }
            (_, Some(text)) => typed_value(&self.schema, text),
            (_, None) => value.node.compact(),
        };

        if let Some((range, _)) = value_references(&shaped).first().filter(|_| self.is_literal) {
            let detail = format!(
                "`{}`: this input decides what runs or who gets a credential, so pass the value in another one",
                shown(&shaped[range.clone()])
            );
            errors.add(&value.pointer, detail);
        }
        // The value of a reference is not known yet, but its shape must fit.
        let is_known = !braces::occur_in(&shaped) || self.schema["type"] == "string" && text.is_none();
        if is_known && let Err(error) = ParameterSchema::cached(&self.schema.to_string()).ok()?.check(&shaped)
        {
            let detail = self.expected.as_ref().map_or(error.detail, |it| format!("expected {it}"));
            errors.add(format!("{}{}", value.pointer, error.pointer), detail);
        }
        Some(shaped)
    }
}

impl StepFile {
    /// Reads a user's own step.
    fn read(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        fields.read("description", errors, super::description);
        let script = fields.read_required("script", None, errors, Field::string);
        Self::with_inputs(script, fields, errors).filter(|file| file.script.is_some())
    }

    fn with_inputs(
        script: Option<String>,
        fields: &mut Fields<'_>,
        errors: &mut ValidationErrors,
    ) -> Option<Self> {
        let choices =
            fields.read("one_of", errors, |it, errors| it.elements_up_to(INPUTS_MAX, "inputs", errors));
        let declared = fields.required("inputs", errors)?.entries_up_to(INPUTS_MAX, "inputs", errors)?;

        let before = errors.len();
        let optional = declared.iter().filter(|(_, input)| input.node.field("default").is_some());
        let optional = Vec::from_iter(optional.map(|(name, _)| name.as_str()));
        let mut one_of = Vec::new();
        for choice in choices.unwrap_or_default() {
            let Some(name) = choice.string(errors) else { continue };
            if !optional.contains(&name.as_str()) {
                choice.unknown(&name, "an input with a `default`", &optional, errors);
            }
            one_of.push(name);
        }

        let mut inputs = BTreeMap::new();
        for (name, field) in declared {
            if !is_input_name(&name) {
                errors.add(&field.pointer, INPUT_NAMES);
            }
            inputs.extend(Input::read(&field, errors).map(|input| (name, input)));
        }
        (errors.len() == before).then_some(Self { inputs, one_of, one_of_unless: None, script })
    }

    fn standard(step: &StandardStep) -> Option<Self> {
        let text = step.document.to_string();
        let errors = &mut ValidationErrors::default();
        let mut fields = Field::new(json::parse(text.as_bytes()).ok()?, "").object(errors)?;
        let mut file = Self::with_inputs(step.script().map(str::to_owned), &mut fields, errors)?;
        file.one_of_unless = step.document["one_of_unless"].as_str().map(str::to_owned);
        Some(file)
    }

    /// The variables with the given values and the defaults. `place` is the pointer of `with`.
    fn variables(
        &self,
        given: &[(String, Field<'_>)],
        place: &str,
        errors: &mut ValidationErrors,
    ) -> Variables {
        let names = Vec::from_iter(self.inputs.keys().map(String::as_str));
        let mut is_misspelt = false;
        for (name, field) in given.iter().filter(|(name, _)| !self.inputs.contains_key(name)) {
            errors.add(
                &field.pointer,
                format!("the step has no input `{}`; {}", shown(name), suggestion(name, &names)),
            );
            is_misspelt = true;
        }

        let mut chosen = 0;
        let mut needs_one = !self.one_of.is_empty() && !is_misspelt;
        for (name, value) in given {
            if value.node.text() != "\"\"" {
                chosen += usize::from(self.one_of.contains(name));
                needs_one &= self.one_of_unless.as_ref() != Some(name);
            }
        }
        if chosen > 1 || chosen == 0 && needs_one {
            errors.add(
                place,
                format!("the step needs exactly one of the inputs `{}`", self.one_of.join("`, `")),
            );
        }

        let mut variables = Variables::new();
        for (name, input) in &self.inputs {
            let pointer = format!("{place}/{name}");
            let value = match given.iter().find(|(other, _)| other == name) {
                Some((_, field)) => input.accept(field, errors),
                None if input.default.is_none() && !is_misspelt => {
                    errors.add(&pointer, format!("the input `{name}` is required"));
                    None
                }
                None => input.default.clone(),
            };
            if let Some(Ok(node)) = value.as_ref().map(|value| json::parse(value.as_bytes())) {
                flatten(name, &Field::new(node, pointer), self.script.is_none(), &mut variables, errors);
            }
        }
        variables
    }

    /// Checks the inputs that an action has among its variables, as in a response, and adds the missing defaults.
    fn complete(
        &self,
        action: &mut Action,
        name: &str,
        place: &str,
        errors: &mut ValidationErrors,
    ) -> Option<()> {
        let env = action.env_mut()?;
        let mut all = Map::new();
        for (variable, value) in &*env {
            all.insert(variable.clone(), value.as_str().into());
        }
        let with = Value::from(take_standard_inputs(standard_step(name)?, &mut all)).to_string();
        let given = Field::new(json::parse(with.as_bytes()).ok()?, place).entries(errors)?;
        for (variable, value) in self.variables(&given, place, errors) {
            env.entry(variable).or_insert(value);
        }
        Some(())
    }
}

/// A string, a number or a boolean as text.
fn scalar(field: &Field<'_>) -> Option<String> {
    match field.node.shape() {
        Shape::Number | Shape::Bool => Some(field.node.text().to_owned()),
        Shape::Null => Some(String::new()),
        _ => field.node.string(),
    }
}

/// Adds the variables of one input. With `keeps_types`, the values of a map that are not text are listed as JSON.
fn flatten(
    name: &str,
    value: &Field<'_>,
    keeps_types: bool,
    variables: &mut Variables,
    errors: &mut ValidationErrors,
) {
    let variable = format!("{PREFIX}{}", name.to_ascii_uppercase());
    let parts = match value.node.shape() {
        Shape::List => value
            .elements_up_to(ARGUMENTS_MAX, "values", errors)
            .map(|all| all.into_iter().enumerate().map(|(index, it)| (index.to_string(), it)).collect()),
        Shape::Object => value.entries_up_to(ARGUMENTS_MAX, "values", errors),
        _ => None,
    };

    let mut typed = Vec::new();
    let mut add = |variable: String,
                   text: Option<String>,
                   field: &Field<'_>,
                   errors: &mut ValidationErrors| match text {
        Some(text) if !text.contains('\0') && variable.len() + text.len() <= VARIABLE_BYTES_MAX => {
            variables.insert(variable, text);
        }
        _ => errors
            .add(&field.pointer, "expected a number, a boolean, or text of less than 128 KiB without NUL"),
    };
    let Some(parts) = parts else { return add(variable, scalar(value), value, errors) };
    for (key, part) in &parts {
        if !is_key(key) {
            errors.add(&part.pointer, "a key in an input has only ASCII letters, digits and `_`");
        }
        let variable = format!("{variable}{KEY_SEPARATOR}{key}");
        let is_typed = keeps_types && value.node.shape() == Shape::Object;
        let json = if is_typed { built_in_step::json_of(part, errors) } else { None };
        if json.is_some() {
            typed.push(variable.clone());
        }
        add(variable, json.or_else(|| scalar(part)), part, errors);
    }

    // A client may send the keys of a map in any order.
    let mut keys = Vec::from_iter(parts.iter().map(|(key, _)| key.as_str()));
    keys.sort_by_key(|key| key.parse::<usize>().map_err(|_| *key));
    variables.insert(variable, keys.join(" "));
    if !typed.is_empty() {
        typed.extend(variables.remove(JSON_INPUTS));
        typed.sort();
        variables.insert(JSON_INPUTS.to_owned(), typed.join(" "));
    }
}

/// The errors in the file of a step, with pointers into that file.
pub(crate) fn step_file_errors(document: &Value) -> Vec<ValidationError> {
    let text = document.to_string();
    let mut errors = ValidationErrors::default();
    let root = json::parse(text.as_bytes()).map(|node| Field::new(node, ""));
    if let Some(mut fields) = root.ok().and_then(|root| root.object(&mut errors)) {
        StepFile::read(&mut fields, &mut errors);
        fields.finish("a reusable step", &mut errors);
    }
    errors.into_vec()
}

/// The name in `uses`, and the step unless the task has its own copy of the script.
fn resolve(
    uses: &Field<'_>,
    copy: Option<&str>,
    errors: &mut ValidationErrors,
) -> Option<(String, Option<StepFile>)> {
    if uses.node.shape() == Shape::Object {
        let mut fields = uses.object(errors)?;
        let name = fields.read_required("file", None, errors, |it, errors| it.line(PATH_BYTES_MAX, errors));
        let file = StepFile::read(&mut fields, errors);
        fields.finish("a reusable step", errors);
        return Some((name?, Some(file?)));
    }

    let name = uses.line(PATH_BYTES_MAX, errors)?;
    let standard = standard_step(&name).filter(|step| copy.is_none_or(|copy| step.script() == Some(copy)));
    if standard.is_none() && copy.is_none() {
        let names = Vec::from_iter(standard_steps().iter().map(|step| step.name));
        let detail = match is_file(&name) {
            true => "only the command line reads the file of a step; apply the task with it".to_owned(),
            false => format!(
                "there is no standard step `{}`; {}. The path of your own step begins with `./`",
                shown(&name),
                suggestion(&name, &names)
            ),
        };
        errors.add(&uses.pointer, detail);
        return None;
    }
    Some((name, standard.and_then(StepFile::standard)))
}

/// The version of a built-in step that format 25 can store, if that has all of the given inputs.
fn earlier_version(name: &str, given: &[(String, Field<'_>)]) -> Option<StepFile> {
    let file = StepFile::standard(step_of_format_25(name)?)?;
    given.iter().all(|(input, _)| file.inputs.contains_key(input)).then_some(file)
}

/// Whether `uses` names a file.
#[must_use]
pub fn is_file(uses: &str) -> bool {
    ["./", "../", "/"].iter().any(|start| uses.starts_with(start))
}

/// Reads an action that may have `uses`. With `script` beside it, that is the task's own copy of the step.
pub(super) fn read(
    script: Option<&Field<'_>>,
    has_image: bool,
    fields: &mut Fields<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
    read_action: ActionReader<'_>,
) -> Option<Action> {
    let with = fields.take("with");
    let declared = fields.take("credentials");
    let Some(uses) = fields.take("uses") else {
        if let Some(with) = with {
            errors.add(&with.pointer, "`with` requires `uses`; a script of your own gets values in `env`");
        }
        if let Some(declared) = declared {
            errors.add(
                &declared.pointer,
                "`credentials` requires `uses`; give a script of your own `{{secrets.NAME}}` in `env`",
            );
        }
        let action = read_action(script, fields, errors)?;
        built_in_step::check_unused_types(&action, fields, errors);
        return Some(action);
    };

    let copy = script.and_then(|script| script.node.string());
    let (name, file) = resolve(&uses, copy.as_deref(), errors).unzip();
    let mut given =
        with.as_ref().and_then(|it| it.entries_up_to(INPUTS_MAX, "inputs", errors)).unwrap_or_default();
    given.retain(|(_, value)| value.node.shape() != Shape::Null);

    let mut earlier = None;
    if !Capability::BuiltInSteps.is_in(context.format) && script.is_none() && with.is_some() {
        earlier = uses.node.string().and_then(|name| earlier_version(&name, &given));
    }
    let is_earlier = earlier.is_some();
    let file = earlier.or(file.flatten());

    let built_in = name.as_deref().filter(|_| file.as_ref().is_some_and(|file| file.script.is_none()));
    let mut variables = Variables::new();
    match &file {
        // Responses have the inputs among the variables.
        Some(_) if (script.is_some() || built_in.is_some()) && with.is_none() => {}
        Some(file) => variables = file.variables(&given, &fields.pointer_to("with"), errors),
        None if name.is_none() => {}
        None => {
            for (name, value) in &given {
                if !is_input_name(name) {
                    errors.add(&value.pointer, INPUT_NAMES);
                }
                flatten(name, value, false, &mut variables, errors);
            }
        }
    }

    // After an error, the other fields are still checked.
    let text = quoted(file.as_ref().and_then(|file| file.script.as_deref()).unwrap_or("true"));
    let own = Field::new(json::parse(text.as_bytes()).ok()?, uses.pointer.clone());
    let mut action = match built_in {
        Some(name) if !has_image => {
            Action::Process(built_in_step::read(name, &uses, fields, context, errors)?)
        }
        _ => read_action(Some(script.unwrap_or(&own)), fields, errors)?,
    };
    if is_earlier {
        older_format::use_earlier_bash(&mut action);
    }
    match built_in.zip(file.as_ref()) {
        Some((name, _)) if has_image => errors.add(&uses.pointer, built_in_step::image_error(name)),
        Some((name, file)) if with.is_none() => {
            file.complete(&mut action, name, &fields.pointer_to("with"), errors)?
        }
        _ => built_in_step::check_unused_types(&action, fields, errors),
    }
    for (variable, value) in variables {
        if action.env_mut()?.insert(variable.clone(), value).is_some() {
            let place = format!("{}/{}", fields.pointer_to("env"), escaped(&variable));
            errors.add(place, "this variable has an input of the step; set it in `with`");
        }
    }

    let mut credentials = declared.map(|it| read_credentials(&it, &action, errors)).unwrap_or_default();
    let inputs = file.iter().flat_map(|file| &file.inputs);
    credentials.extend(inputs.filter(|(_, input)| input.is_credential).map(|(name, _)| name.clone()));
    let standard = standard_credentials(name.as_deref().unwrap_or_default());
    credentials.retain(|input| !standard.contains(&input.as_str()));

    action.change_setup(|setup| {
        setup.uses = name;
        setup.credentials = credentials;
    });
    check_standard(&action, fields, errors);
    Some(action)
}

/// Refuses another interpreter for a standard step, and inputs that break the `needs` or `excludes` of its file.
fn check_standard(action: &Action, fields: &Fields<'_>, errors: &mut ValidationErrors) {
    let Some(step) = action.setup().uses.as_deref().and_then(standard_step) else { return };
    if is_current(action) != Some(true) {
        return;
    }
    if action.script().is_some_and(|script| script.interpreter == InterpreterSource::Field) {
        let mut detail = format!("the step `{}` is written in Bash, and takes no `interpreter`", step.name);
        if step.name == "ssh" {
            detail.push_str("; begin the remote script with a line such as `#!/usr/bin/env python3`");
        }
        errors.add(fields.pointer_to("interpreter"), detail);
    }

    let is_given = |input: &str| {
        let value = action.env().and_then(|env| env.get(&format!("{PREFIX}{}", input.to_ascii_uppercase())));
        // The value of a reference may be empty.
        value.filter(|it| !braces::occur_in(it)).map(|it| !it.is_empty())
    };
    for (rule, is_wrong_if_given) in [("needs", false), ("excludes", true)] {
        for (input, other) in step.document[rule].as_object().into_iter().flatten() {
            let other = other.as_str().unwrap_or_default();
            if is_given(input) == Some(true) && is_given(other) == Some(is_wrong_if_given) {
                errors.add(
                    format!("{}/{input}", fields.pointer_to("with")),
                    format!("`{input}` {rule} `{other}`"),
                );
            }
        }
    }
}

/// Reads `credentials`, in which a task keeps the declarations of its copy of a step.
fn read_credentials(field: &Field<'_>, action: &Action, errors: &mut ValidationErrors) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for element in field.elements_up_to(INPUTS_MAX, "inputs", errors).unwrap_or_default() {
        let Some(name) = element.string(errors) else { continue };
        let variable = format!("{PREFIX}{}", name.to_ascii_uppercase());
        if is_input_name(&name) && action.env().is_some_and(|env| env.contains_key(&variable)) {
            names.insert(name);
        } else {
            errors.add(&element.pointer, format!("the step has no input `{}`", shown(&name)));
        }
    }
    names
}

/// The pointer below `with` of the input that a variable has.
pub(super) fn input_pointer(variable: &str) -> Option<String> {
    let input = variable.strip_prefix(PREFIX)?;
    Some(match input.split_once(KEY_SEPARATOR) {
        Some((name, key)) => format!("/with/{}/{key}", name.to_ascii_lowercase()),
        None => format!("/with/{}", input.to_ascii_lowercase()),
    })
}

/// Whether an action has this release's version of a standard step. `None` unless it uses one.
pub(super) fn is_current(action: &Action) -> Option<bool> {
    let step = standard_step(action.setup().uses.as_deref()?)?;
    Some(is_built_in(action) || step.script() == Some(action.script()?.text.as_str()))
}

/// Warns of each copy of a standard step that differs from this release's.
pub(super) fn outdated_warnings(definition: &Definition) -> impl Iterator<Item = String> {
    placed_actions(&definition.action).filter(|(_, action)| is_current(action) == Some(false)).map(|(place, action)| {
        let name = action.setup().uses.as_deref().unwrap_or_default();
        format!("{place}/uses: this release has another version of the step `{name}`; to get it, save the task without this step's `script` once the cluster writes the newest format")
    })
}

/// Says which steps a replacement gives another version of what they use, which no line of the task's own file shows.
#[must_use]
pub fn new_step_versions(stored: &Definition, new: &Definition) -> Vec<String> {
    let before = BTreeMap::from_iter(placed_actions(&stored.action));
    let changed = placed_actions(&new.action).filter_map(|(place, action)| {
        let name = action.setup().uses.as_ref()?;
        let old = before.get(&place).filter(|old| old.setup().uses.as_ref() == Some(name))?;
        (old.script() != action.script())
            .then(|| format!("{place}/uses: the task gets a newer version of the step `{name}`"))
    });
    changed.collect()
}
