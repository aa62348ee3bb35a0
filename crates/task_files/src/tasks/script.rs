//! Reads scripts and their interpreters, and checks them against the rest of their task.

use std::collections::BTreeMap;
use std::ops::Range;

use escapement_base::braces;
use escapement_base::collecting::SharedSort as _;
use escapement_base::template::{run_references, value_references};
use escapement_domain::starts::run_values;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use escapement_formats::json::{Field, Fields, Shape, ValidationErrors, escaped, shown};
use escapement_formats::text::trim_bom;
use escapement_security::references;

use super::parameter_references::ReferenceScope;
use super::program::{arguments, is_program};

/// Maximum length of a script, in bytes.
const SCRIPT_BYTES_MAX: usize = 128 * 1024;
/// The references that are reported for one script.
const REFERENCE_ERRORS_MAX: usize = 20;
/// As an `interpreter`, this is the default Bash.
const BASH: &str = "bash";
/// The `interpreter` of a script that an earlier release has saved with its default Bash, which had no `-u`.
const EARLIER_DEFAULT: [&str; 3] = [BASH, "-eEo", "pipefail"];

/// Reads a script, and returns it with the words of its interpreter. `replaced` names the fields that it replaces.
/// `inherited` is the `interpreter` of its task, which applies unless the script chooses its own.
pub(super) fn read(
    field: &Field<'_>,
    fields: &mut Fields<'_>,
    replaced: &[&'static str],
    inherited: Option<&Field<'_>>,
    errors: &mut ValidationErrors,
) -> Option<(Script, Vec<String>)> {
    for name in replaced {
        // Responses have these fields empty, because released clients require them.
        if let Some(other) = fields.take(name).filter(|it| !matches!(&*it.node.compact(), "\"\"" | "[]")) {
            errors.add(
                &other.pointer,
                format!("`script` replaces `{name}`; to choose what runs it, use `interpreter`"),
            );
        }
    }
    let own = fields.take("interpreter");
    let text = text(field, errors)?;
    let interpreter = own.as_ref().or(inherited.filter(|_| !text.starts_with("#!")));

    let chosen = match interpreter {
        Some(interpreter) => Some(words(interpreter, errors)?),
        None => None,
    };
    let default = Vec::from(Script::DEFAULT_INTERPRETER.map(String::from));
    let (source, words) = match (chosen, shebang(&text)) {
        (Some(words), _) if words == [BASH] => (InterpreterSource::Default, Ok(default)),
        (Some(words), _) if words == EARLIER_DEFAULT => {
            (InterpreterSource::Default, Ok(vec![BASH.to_owned()]))
        }
        (Some(words), _) => (InterpreterSource::Field, without_env(words)),
        (None, Some(words)) => (InterpreterSource::Shebang, words),
        (None, None) => (InterpreterSource::Default, Ok(default)),
    };
    match words {
        Ok(words) => Some((Script::new(text, source), words)),
        Err(detail) => {
            errors.add(&interpreter.unwrap_or(field).pointer, detail);
            None
        }
    }
}

/// The `interpreter` from which [`read`] gets these stored words again. Empty if it needs none.
pub(super) fn written_interpreter(script: &Script, stored: Vec<String>) -> Vec<String> {
    let words: &[&str] = match script.interpreter {
        InterpreterSource::Default if stored == [BASH] => &EARLIER_DEFAULT,
        InterpreterSource::Default if script.text.starts_with("#!") => &[BASH],
        // Bash without any option.
        InterpreterSource::Field if stored == [BASH] => &["env", BASH],
        InterpreterSource::Field => return stored,
        _ => &[],
    };
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn text(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    if field.has("file") {
        errors.add(&field.pointer, "only the command line reads `file`; send the text of the script");
        return None;
    }

    let passes = |text: &str| !text.trim().is_empty() && !text.contains('\0');
    let text = field.text(1..=SCRIPT_BYTES_MAX, passes, " of non-blank text without NUL", errors)?;
    // Editors on Windows and forms in browsers add these, and a shell takes them as parts of its words.
    Some(trim_bom(&text).replace("\r\n", "\n"))
}

fn words(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    if field.node.shape() == Shape::List {
        return arguments(field, errors);
    }

    let line = field.string(errors)?;
    if line.contains(['"', '\'', '\\', '\0']) || braces::occur_in(&line) {
        errors.add(
            &field.pointer,
            "write a list of words instead of quotes or references, such as `[psql, --file]`",
        );
        return None;
    }
    Some(line.split_whitespace().map(str::to_owned).collect())
}

/// The interpreter in a script's first line, if that begins with `#!`.
pub(super) fn shebang(text: &str) -> Option<Result<Vec<String>, String>> {
    let line = text.strip_prefix("#!")?.lines().next().unwrap_or_default().trim();
    // Linux passes the rest of the line as one argument. Only `env -S` splits it.
    Some(without_env(match line.split_once([' ', '\t']) {
        Some((program, _)) if is_env(program) => line.split_whitespace().map(str::to_owned).collect(),
        Some((program, argument)) => vec![program.to_owned(), argument.trim_start().to_owned()],
        None => vec![line.to_owned()],
    }))
}

fn is_env(program: &str) -> bool {
    program.rsplit('/').next() == Some("env")
}

/// Removes `env`, so that the host checks the program that really runs.
fn without_env(mut words: Vec<String>) -> Result<Vec<String>, String> {
    while words.first().is_some_and(|first| is_env(first)) {
        let splits = words.get(1).is_some_and(|option| option == "-S" || option == "--split-string");
        words.drain(..1 + usize::from(splits));
        let has_syntax = splits && words.iter().any(|word| word.contains(['"', '\'', '\\', '$']));
        if has_syntax || words.first().is_some_and(|first| first.starts_with('-') || first.contains('=')) {
            return Err(
                "`env` can only name the interpreter and plain arguments here; put variables in the field \
                        `env`, and other arguments in `interpreter`"
                    .into(),
            );
        }
    }

    let first = words.first().map_or("", String::as_str);
    let is_name = !first.is_empty() && !first.contains(|it: char| it == '/' || it.is_whitespace());
    if braces::occur_in(first) || !is_name && !is_program(first) {
        return Err(format!(
            "expected the name or the absolute path of an interpreter, such as `python3`, got `{}`",
            shown(first)
        ));
    }
    Ok(words)
}

/// Checks how values reach a script or a program. `pointer` leads to the action.
pub(super) fn check(
    action: &Action,
    scope: &ReferenceScope<'_>,
    pointer: &str,
    errors: &mut ValidationErrors,
) {
    if value_chooses_directory(action) {
        let detail = "a value in `HOME` chooses the working directory, because `directory` or `path` begins with `~`; write one of them out";
        errors.add(format!("{pointer}/env/HOME"), detail);
    }

    let Some(script) = action.script() else { return };
    let place = format!("{pointer}/script");
    for detail in reference_errors(&script.text) {
        errors.add(&place, detail);
    }

    let parameters =
        scope.parameters.keys().map(|name| (Script::PARAMETER_PREFIX, "parameter", name.as_str()));
    let axes = scope.axes.iter().map(|name| (Script::AXIS_PREFIX, "axis", *name));
    let mut taken = BTreeMap::new();
    for (prefix, noun, name) in parameters.chain(axes) {
        let variable = Script::variable(prefix, name);
        if action.env().is_some_and(|env| env.contains_key(&variable)) {
            let detail = format!("a script gets the {noun} `{name}` in `{variable}`; choose another name");
            errors.add(format!("{pointer}/env/{}", escaped(&variable)), detail);
        }
        if let Some(other) = taken.insert(variable.clone(), name) {
            errors.add(
                &place,
                format!("`{other}` and `{name}` would both arrive in `{variable}`; rename one of them"),
            );
        }
    }
}

fn value_chooses_directory(action: &Action) -> bool {
    let Action::Process(process) = action else { return false };
    process.directory.iter().chain(&process.setup.path).any(|directory| directory.starts_with('~'))
        && process.env.get("HOME").is_some_and(|home| !value_references(home).is_empty())
}

/// Describes our references in a script. Other text in braces belongs to the script's own tools.
fn reference_errors(text: &str) -> Vec<String> {
    let values = value_references(text).into_iter().chain(run_references(text));
    let values = values.filter_map(|(range, reference)| {
        let variable = match reference.path()?[..] {
            ["parameters", name] => Some(Script::variable(Script::PARAMETER_PREFIX, name)),
            ["matrix", name] => Some(Script::variable(Script::AXIS_PREFIX, name)),
            ["run", name] if run_values::NAMES.contains(&name) => Some(run_values::variable(name)),
            ["run", run_values::MEMBER, pool] => Some(run_values::member_variable(pool)),
            ["run", ..] | [_] => return None,
            _ => None,
        };
        Some((range, variable))
    });
    let secrets = references(text).into_iter().map(|(range, _)| (range, None));
    let others = braces::find(text).filter(|it| it.inside == "task.name" || it.inside.starts_with("vars."));
    let mut found = Vec::from_iter(values.chain(secrets).chain(others.map(|it| (it.range, None))));
    found.shared_sort_by_key(|(range, _)| range.start);

    let describe = |(range, variable): (Range<usize>, Option<String>)| {
        let line = text[..range.start].matches('\n').count() + 1;
        let reference = shown(&text[range]);
        let remedy = match variable {
            Some(variable) => format!("read the variable `{variable}`, as in \"${variable}\""),
            None => format!("add `env: {{NAME: \"{reference}\"}}`, and read the variable, as in \"$NAME\""),
        };
        format!("line {line} of the script has `{reference}`, but a script is not a template; {remedy}")
    };
    found.into_iter().take(REFERENCE_ERRORS_MAX).map(describe).collect()
}
