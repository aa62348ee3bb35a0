//! Validates process actions: the program, its arguments and environment, and its user.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use escapement_base::limits::{ARTIFACT_PATH_BYTES_MAX, ARTIFACT_PATTERNS_MAX, NAME_BYTES_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Programs;
use escapement_domain::placement::{Condition, Workers};
use escapement_domain::tasks::action::{ProcessAction, ProgramSetup};
use escapement_domain::tasks::script::{Script, may_be_program};
use escapement_domain::tasks::texts::JSON_INPUTS;
use escapement_executor::{EnvDeny, ProgramUser};
use escapement_formats::json::{Field, Fields, Shape, ValidationErrors, read, shown, string_enum};
use escapement_formats::pattern::ArtifactPattern;
use serde::Serialize;
use utoipa::ToSchema;

use super::program_limits::Limits;
use super::{Purpose, ValidationContext};

/// Maximum length of a program's path, in bytes.
pub(super) const PATH_BYTES_MAX: usize = 4_096;
/// Maximum number of directories in `path`.
const PATH_ENTRIES_MAX: usize = 32;
/// Maximum number of names in `secrets_in_artifacts`.
const SECRETS_IN_ARTIFACTS_MAX: usize = 64;
const KILL_GRACE_MAX: Span = Span::hours(1);
/// Describes valid program paths, for error messages.
pub const PROGRAMS_ALLOWED: &str = "expected an absolute path without `..`, such as /usr/bin/true";
/// The shell that runs `shell` command lines.
const SHELL: &str = "/bin/sh";
/// Maximum length of a user name, in bytes.
const USER_BYTES_MAX: usize = 256;
/// Maximum number of arguments, and of variables.
pub(super) const ARGUMENTS_MAX: usize = 1_024;
/// Maximum length of `stdin`, in bytes.
const STDIN_BYTES_MAX: usize = 128 * 1024;
/// Maximum length of one argument: Linux's limit (execve(2), `MAX_ARG_STRLEN`) minus the terminating NUL.
const ARGUMENT_BYTES_MAX: usize = 128 * 1024 - 1;
/// Maximum length of a variable's name and value: the same, minus the `=` and a one-byte prefix that nodes and
/// agents of earlier releases add.
pub(super) const VARIABLE_BYTES_MAX: usize = ARGUMENT_BYTES_MAX - 2;

/// The programs that the current workers can run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgramsOffered {
    /// There are no workers.
    Unknown,
    /// Any.
    Any,
    /// Those that at least one worker runs; no programs if it is empty.
    Listed(BTreeSet<Arc<str>>),
    /// The action has `hosts`, whose own configuration decides on programs and users.
    ByHosts,
}

impl ProgramsOffered {
    /// The union of the workers' offers.
    #[must_use]
    pub fn by(workers: &Workers) -> Self {
        let mut listed = BTreeSet::new();
        let mut present = false;
        for worker in workers.values().filter(|worker| worker.condition != Condition::Lost) {
            present = true;
            match &worker.offers.programs {
                Programs::Any => return Self::Any,
                Programs::Listed(programs) => listed.extend(programs.iter().cloned()),
            }
        }
        if present { Self::Listed(listed) } else { Self::Unknown }
    }
}

string_enum! {
    /// Where a program writes its result.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum ResultSource {
        File = "file",
        Stdout = "stdout",
    }
}

/// Reads the field `result` of a program or container.
pub(super) fn has_stdout_result(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> bool {
    matches!(fields.read("result", errors, Field::word), Some(ResultSource::Stdout))
}

/// Reads a process action.
pub(super) fn read(
    fields: &mut Fields<'_>,
    kind: &Field<'_>,
    script: Option<&Field<'_>>,
    interpreter: Option<&Field<'_>>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<ProcessAction> {
    let (script, command) = match script {
        Some(field) => interpreted(field, fields, interpreter, context, errors).unzip(),
        None => (None, command(fields, context, errors)),
    };
    read_settings(fields, kind, script, command, context, errors)
}

/// Reads the fields that do not choose the program.
pub(super) fn read_settings(
    fields: &mut Fields<'_>,
    kind: &Field<'_>,
    script: Option<Script>,
    command: Option<(String, Vec<String>)>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<ProcessAction> {
    if matches!(&context.programs, ProgramsOffered::Listed(listed) if listed.is_empty()) {
        let program = command.as_ref().map(|(program, _)| program.as_str());
        errors.add(&kind.pointer, refusal("no node allows programs", program, context));
    }

    let env = fields.read("env", errors, |field, errors| environment(field, &context.rules.env_deny, errors));
    let stdin =
        fields.read("stdin", errors, |field, errors| field.text(0..=STDIN_BYTES_MAX, |_| true, "", errors));
    let limits = fields
        .read("limits", errors, |field, errors| Limits::read(field, context.rules.output_bytes_max, errors));
    if limits.as_ref().is_some_and(|limits| limits.cpus.is_some()) {
        errors.add(
            fields.pointer_to("limits/cpus"),
            "only a container takes `cpus`; a program can have `cpu_time`",
        );
    }
    let path =
        fields.read("path", errors, |field, errors| search_path(field, &context.rules.env_deny, errors));
    let user = fields.read("user", errors, |field, errors| user(field, context, errors));
    let directory = fields.read("directory", errors, directory);
    let artifacts = fields.read("artifacts", errors, patterns);
    let secrets = secrets_in_artifacts(fields, errors);
    let junit = fields.read("junit", errors, pattern);
    let kill_grace = fields.read("kill_grace", errors, kill_grace);
    let has_stdout_result = has_stdout_result(fields, errors);
    let (program, args) = command?;
    let setup = ProgramSetup {
        script,
        path: path.unwrap_or_default(),
        secrets_in_artifacts: secrets,
        has_stdout_result,
        ..ProgramSetup::default()
    };
    Some(ProcessAction {
        program,
        args,
        env: env.unwrap_or_default(),
        stdin,
        limits: limits.map(Limits::into_stored).unwrap_or_default(),
        user,
        directory,
        artifacts: artifacts.unwrap_or_default(),
        junit,
        kill_grace,
        setup: setup.into(),
    })
}

/// Reads a script, and returns it with its interpreter and that program's arguments.
fn interpreted(
    field: &Field<'_>,
    fields: &mut Fields<'_>,
    inherited: Option<&Field<'_>>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<(Script, (String, Vec<String>))> {
    let (script, words) =
        super::script::read(field, fields, &["program", "args", "shell"], inherited, errors)?;
    let (program, args) = words.split_first()?;
    // With `path`, a shell looks the interpreter up.
    let is_looked_up = fields.has("path") && !program.starts_with('/');
    offered(if is_looked_up { "bash" } else { program }, field, context, errors);
    Some((script, (program.clone(), args.to_vec())))
}

/// The command line of an action that was written with `shell`.
pub(super) fn shell_line(action: &ProcessAction) -> Option<&str> {
    match &action.args[..] {
        [option, line] if action.program == SHELL && option == "-c" && action.setup.script.is_none() => {
            Some(line)
        }
        _ => None,
    }
}

pub(super) fn kill_grace(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Span> {
    read::span(Span::ZERO..=KILL_GRACE_MAX)(field, errors)
}

pub(super) fn patterns(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    let patterns = field.elements_up_to(ARTIFACT_PATTERNS_MAX, "patterns", errors)?;
    Some(patterns.iter().filter_map(|element| pattern(element, errors)).collect())
}

/// Reads the secrets that an action's artifacts may contain. A misspelt name allows nothing, so it needs no check.
pub(super) fn secrets_in_artifacts(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Vec<String> {
    let Some(field) = fields.take("secrets_in_artifacts") else { return Vec::new() };
    let mut names = Vec::new();
    for element in field.elements_up_to(SECRETS_IN_ARTIFACTS_MAX, "secrets", errors).unwrap_or_default() {
        let Some(name) = element.line(NAME_BYTES_MAX, errors) else { continue };
        if name.contains(['{', '*']) {
            let detail = "expected the name of one secret without braces, `parameters.NAME`, `literal.NAME` or `id_token`";
            errors.add(&element.pointer, detail);
        } else {
            names.push(name);
        }
    }
    names
}

/// Reads a glob pattern of files below the working directory.
pub(super) fn pattern(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let pattern = field.text(1..=ARTIFACT_PATH_BYTES_MAX, no_nul, " without NUL", errors)?;
    match ArtifactPattern::new(&pattern) {
        Ok(_) => Some(pattern),
        Err(detail) => {
            errors.add(&field.pointer, format!("`{}` is not a valid pattern: {detail}", shown(&pattern)));
            None
        }
    }
}

pub(super) fn directory(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let path = field.text(1..=PATH_BYTES_MAX, no_nul, " without NUL", errors)?;
    // Whether the action has a workspace is checked with its task.
    let is_below = !path.starts_with('~') && path.split('/').all(|part| part != "..");
    if is_below || path.starts_with('/') || path == "~" || path.starts_with("~/") {
        return Some(path);
    }
    errors.add(&field.pointer, directory_error(&path));
    None
}

/// Reads `path`: one directory, or a list of them.
pub(super) fn search_path(
    field: &Field<'_>,
    denied: &EnvDeny,
    errors: &mut ValidationErrors,
) -> Option<Vec<String>> {
    let entries = match field.node.shape() {
        Shape::Text => vec![field.clone()],
        _ => field.elements_up_to(PATH_ENTRIES_MAX, "directories", errors)?,
    };
    if let Err(detail) = denied.check("PATH") {
        errors.add(&field.pointer, detail);
    }

    let mut directories = Vec::new();
    for entry in entries {
        let Some(directory) = directory(&entry, errors) else { continue };
        if directory.contains([':', '$']) {
            let detail = "expected one directory without `:` and `$`; the usual `PATH` follows these, and `~` is the home directory";
            errors.add(&entry.pointer, detail);
        }
        directories.push(directory);
    }
    Some(directories)
}

pub(super) fn directory_error(path: &str) -> String {
    format!(
        "expected an absolute path, `~` or `~/PATH`, or a path below the task's `workspace`, got `{}`",
        shown(path)
    )
}

/// Reads the user that the program runs as. Placement ignores users, so this node's list decides,
/// unless the action has `hosts`.
fn user(field: &Field<'_>, context: &ValidationContext<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let names = |text: &str| ProgramUser::any(text).is_some();
    let user = field.text(1..=USER_BYTES_MAX, names, " that name a user, or `UID:GID`", errors)?;
    check_user(&user, field, context, errors).then_some(user)
}

/// Whether the tenant's programs may run as this user.
pub(super) fn check_user(
    user: &str,
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> bool {
    *context.programs == ProgramsOffered::ByHosts
        || context
            .rules
            .users
            .choose(context.tenant, Some(user))
            .map_err(|detail| errors.add(&field.pointer, detail))
            .is_ok()
}

/// Reads `program` and `args`, or a `shell` command line.
fn command(
    fields: &mut Fields<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<(String, Vec<String>)> {
    let Some(line) = fields.take("shell") else {
        let program = fields.required("program", errors).and_then(|field| program(&field, context, errors));
        let args = fields.read("args", errors, arguments);
        return Some((program?, args.unwrap_or_default()));
    };
    for field in ["program", "args"].into_iter().filter_map(|name| fields.take(name)) {
        errors.add(&field.pointer, "`shell` replaces `program` and `args`: leave this out");
    }
    offered(SHELL, &line, context, errors);
    let text = line.text(1..=ARGUMENT_BYTES_MAX, no_nul, " without NUL", errors)?;
    Some((SHELL.into(), vec!["-c".into(), text]))
}

fn program(
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<String> {
    let program = field.text(1..=PATH_BYTES_MAX, no_nul, " without NUL", errors)?;
    if is_program(&program) {
        offered(&program, field, context, errors);
        return Some(program);
    }
    errors.add(&field.pointer, format!("{PROGRAMS_ALLOWED}{}", hint(&program)));
    None
}

/// Advice for a command line that was given as `program`.
fn hint(program: &str) -> &'static str {
    let is_line =
        program.contains(|character: char| character.is_whitespace() || "|&;<>()$`*".contains(character));
    if is_line { "; a command line goes into `shell`, instead of `program` and `args`" } else { "" }
}

/// Rejects a program that no worker runs.
pub(super) fn offered(
    program: &str,
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) {
    let is_new = !matches!(context.purpose, Purpose::Replace { .. });
    let detail = match &context.programs {
        ProgramsOffered::Listed(listed)
            if !listed.is_empty() && !listed.iter().any(|entry| may_be_program(entry, program)) =>
        {
            if program == Script::BUILT_IN_PROGRAM {
                refusal(
                    &format!("a built-in step needs a node that allows {program}"),
                    Some(program),
                    context,
                )
            } else {
                let problem = format!("`{}` is not allowed on any running node", shown(program));
                refusal(&problem, Some(program), context) + hint(program)
            }
        }
        // Only a single development node runs any program, and that is this machine.
        ProgramsOffered::Any if is_new && is_program(program) && !Path::new(program).exists() => {
            format!("there is no `{}` on this machine{}", shown(program), hint(program))
        }
        _ => return,
    };
    errors.add(&field.pointer, detail);
}

/// Says what to change so that this node runs a program that no node offers.
fn refusal(problem: &str, program: Option<&str>, context: &ValidationContext<'_>) -> String {
    let files = &context.rules.files;
    // Such a node offers nothing, whatever it lists.
    if let Err(reason) = files.check_enforceable() {
        return format!("the node reports: {reason}");
    }

    let program = program.map(|name| if name == Script::BUILT_IN_PROGRAM { "bash" } else { name });
    let path =
        program.and_then(|name| if is_program(name) { Some(name.into()) } else { files.find_program(name) });
    let entry =
        path.map_or_else(|| "the program's absolute path".into(), |path| format!("`{}`", shown(&path)));
    format!(
        "{problem}: add {entry} to execution.process_allow in the node's configuration file \
         (/etc/escapement/cluster.toml in the Debian package), and run `escapement config reload` or \
         `systemctl reload escapement` for each node; to run it on an agent instead, set `hosts`"
    )
}

/// Whether a path is a valid program path. Does not check that it exists.
pub fn is_program(path: &str) -> bool {
    let is_valid = path.len() <= PATH_BYTES_MAX && no_nul(path);
    is_valid && path.starts_with('/') && !path.ends_with('/') && !path.split('/').any(|folder| folder == "..")
}

fn no_nul(text: &str) -> bool {
    !text.contains('\0')
}

pub(super) fn arguments(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    let elements = field.elements_up_to(ARGUMENTS_MAX, "arguments", errors)?;
    let text = |field: &Field<'_>, errors: &mut ValidationErrors| {
        field.text(0..=ARGUMENT_BYTES_MAX, no_nul, " without NUL", errors)
    };
    Some(elements.iter().filter_map(|element| text(element, errors)).collect())
}

pub(super) fn environment(
    field: &Field<'_>,
    denied: &EnvDeny,
    errors: &mut ValidationErrors,
) -> Option<BTreeMap<String, String>> {
    let entries = field.entries_up_to(ARGUMENTS_MAX, "variables", errors)?;
    let mut environment = BTreeMap::new();
    for (name, value) in entries {
        if name.is_empty() || name.contains(['=', '\0']) {
            errors
                .add(&value.pointer, "a variable name must not be empty and may contain neither `=` nor NUL");
        } else if name.starts_with("ESCAPEMENT_") && name != JSON_INPUTS {
            errors.add(&value.pointer, format!("the scheduler sets `{}` itself; leave it out", shown(&name)));
        } else if let Err(detail) = denied.check(&name) {
            errors.add(&value.pointer, detail);
        }
        let text = match value.node.shape() {
            Shape::Number | Shape::Bool => Some(value.node.text().to_owned()),
            _ => value.text(0..=ARGUMENT_BYTES_MAX, no_nul, " without NUL", errors),
        };
        if let Some(text) = text {
            let length = name.len() + text.len();
            if length > VARIABLE_BYTES_MAX {
                let detail = format!(
                    "name and value may have at most {VARIABLE_BYTES_MAX} bytes together, got {length}"
                );
                errors.add(&value.pointer, detail);
            }
            environment.insert(name, text);
        }
    }
    Some(environment)
}
