//! A task's action: schema and validation.

use std::collections::BTreeMap;
use std::mem::take;

use escapement_domain::tasks::action as domain;
use escapement_domain::tasks::action::ProgramSetup;
use escapement_formats::json::{Encode, Field, Fields, Node, ValidationErrors, raw};
use escapement_security::credentials::base_reference;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::container::{self, ContainerMount, ImagePull};
use super::kubernetes::KubernetesJob;
use super::program::{self, ResultSource};
use super::program_limits::Limits;
use super::steps::{self, OrderedSteps, WorkflowStep};
use super::task_env::Inherited;
use super::{TaskNames, ValidationContext, http_call, names, operation, reusable, task_env};

const AVAILABLE: [&str; 6] = ["http", "process", "queue", "builtin", "workflow", "container"];

/// What a task does.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Action {
    /// Calls a URL.
    Http {
        /// The HTTP method. Default: `POST`.
        #[serde(default)]
        method: String,
        /// An absolute http or https URL, or the path that follows `base_url`.
        #[schema(example = "https://runner.example/suites/7")]
        url: String,
        /// The start of the URL, such as `{{secrets.server}}`. A value without an `enum` can stand here only if the call sends
        /// no credentials.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        base_url: Option<String>,
        /// Headers to send in addition to the scheduler's own.
        #[serde(default)]
        headers: BTreeMap<String, String>,
        /// Any JSON; no body is sent if it is null. A string is sent as it is written, and must be JSON text
        /// unless the `Content-Type` header names another type.
        #[serde(default)]
        #[schema(value_type = Option<serde_json::Value>)]
        body: Option<Box<RawValue>>,
        /// What ends an attempt. Default: `response`.
        #[serde(default)]
        completion: Completion,
        /// With the completion `callback`: the attempt times out if the target sends no heartbeat or progress
        /// for this long. Default: the attempt's timeout.
        #[serde(default)]
        #[schema(example = "1m")]
        heartbeat_timeout: Option<String>,
        /// Whether the target delivers a `JUnit` XML report: as its response, or with its callback. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        junit: bool,
        /// The secrets that the files that the target uploads may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        secrets_in_artifacts: Vec<String>,
    },
    /// Runs a program on a node that allows it.
    Process {
        /// Its absolute path; empty with `script` or `uses`.
        #[schema(example = "/usr/bin/true")]
        program: String,
        /// Its arguments.
        #[serde(default)]
        args: Vec<String>,
        /// A script to run. It is not a template. Its first line or `interpreter` chooses what runs it. Default: `bash`,
        /// which stops at the first failure, and at a variable that nothing sets.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        script: Option<String>,
        /// The name or path of the program that runs `script`, and its arguments. The script's file is the last argument.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        interpreter: Vec<String>,
        /// The reusable step that its script comes from: a standard one, such as `ssh`, or the path of a file. A request
        /// may then leave `script` out. The built-in steps `sql`, `mail` and `copy` have no script.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        uses: Option<String>,
        /// The inputs of that step. Responses have them in `env`, as `INPUT_NAME`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        with: Option<()>,
        /// The inputs of that step that are masked as credentials, besides those that a standard step declares.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        credentials: Vec<String>,
        /// Directories that come first in its `PATH`. A relative one is in the workspace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        path: Vec<String>,
        /// Environment variables to set in addition to the scheduler's own.
        #[serde(default)]
        env: BTreeMap<String, String>,
        /// Written to its standard input.
        #[serde(default)]
        stdin: Option<String>,
        /// Its resource limits.
        #[serde(default)]
        limits: Limits,
        /// The user that it runs as, among those that the node's `execution.process_users` lists for the
        /// tenant. Default: the first one.
        #[serde(default)]
        user: Option<String>,
        /// Its working directory, which must exist and is never deleted: an absolute path, `~` for its `HOME`,
        /// `~/PATH`, or a path below its workspace. It can refer to values. Default: the workspace, or a temporary directory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        directory: Option<String>,
        /// Glob patterns of the files to keep when the program ends, relative to its working directory. A
        /// directory that matches is kept with everything in it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[schema(example = json!(["dist/*"]))]
        artifacts: Vec<String>,
        /// The secrets that its artifacts may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        secrets_in_artifacts: Vec<String>,
        /// The path or glob pattern of the program's `JUnit` XML reports, relative to its working directory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        junit: Option<String>,
        /// With `stdout`, its standard output is its result: a JSON object or array, or else a string without the final line breaks. Default: `file`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        result: Option<ResultSource>,
        /// The time between SIGTERM and SIGKILL, at most `1h`. Default: `2s` after a timeout, `10s` after a cancellation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kill_grace: Option<String>,
    },
    /// Waits in a queue until an external worker leases it.
    Queue {
        /// The queue's name.
        queue: String,
        /// Any JSON.
        #[serde(default)]
        #[schema(value_type = Option<serde_json::Value>)]
        payload: Option<Box<RawValue>>,
    },
    /// Runs one of the scheduler's builtin operations.
    Builtin {
        /// The operation.
        operation: Operation,
        /// A JSON object.
        #[serde(default)]
        #[schema(value_type = Option<serde_json::Value>)]
        parameters: Option<Box<RawValue>>,
    },
    /// Runs steps, each when those that it needs have ended.
    Workflow {
        /// The steps by name, at most 256.
        #[schema(value_type = BTreeMap<String, WorkflowStep>)]
        steps: OrderedSteps,
    },
    /// Runs a container on a host that allows its image.
    Container {
        /// The image, written as in the host's allow list.
        #[schema(example = "docker.io/library/alpine:3.20")]
        image: String,
        /// The command and its arguments. Default: the image's.
        #[serde(default)]
        command: Vec<String>,
        /// Replaces the image's entry point, and with it the image's command.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        entrypoint: Vec<String>,
        /// A script to run. It is not a template. Its first line or `interpreter` chooses what runs it. Default: `bash`,
        /// which stops at the first failure, and at a variable that nothing sets.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        script: Option<String>,
        /// The name or path of the program that runs `script`, and its arguments. The script's file is the last argument.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        interpreter: Vec<String>,
        /// The reusable step that its script comes from: a standard one, such as `ssh`, or the path of a file. A request
        /// may then leave `script` out. A built-in step cannot run in a container.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        uses: Option<String>,
        /// The inputs of that step. Responses have them in `env`, as `INPUT_NAME`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<Object>)]
        with: Option<()>,
        /// The inputs of that step that are masked as credentials, besides those that a standard step declares.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        credentials: Vec<String>,
        /// Directories that come first in its `PATH`. A relative one is in the workspace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        path: Vec<String>,
        /// Environment variables to set in addition to the scheduler's own. A value is a single line.
        #[serde(default)]
        env: BTreeMap<String, String>,
        /// Paths of the host that it sees, at most 64, each with `source`, `target` and optionally `read_only`.
        #[serde(default)]
        mounts: Vec<ContainerMount>,
        /// Its resource limits.
        #[serde(default)]
        limits: Limits,
        /// When the image is downloaded. Default: `missing`.
        #[serde(default)]
        pull: ImagePull,
        /// Glob patterns of the files to keep when the container ends, relative to the directory `ESCAPEMENT_OUTPUT_DIR`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        artifacts: Vec<String>,
        /// The secrets that its artifacts may contain: their names, `parameters.NAME`, `literal.NAME` or `id_token`. A file with another one is refused.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        secrets_in_artifacts: Vec<String>,
        /// The path or glob pattern of the container's `JUnit` XML reports, relative to the same directory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        junit: Option<String>,
        /// With `stdout`, its standard output is its result: a JSON object or array, or else a string without the final line breaks. Default: `file`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        result: Option<ResultSource>,
        /// The time between SIGTERM and SIGKILL, at most `1h`. Default: `2s` after a timeout, `10s` after a cancellation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kill_grace: Option<String>,
        /// How it runs as a Kubernetes Job, on an agent that `hosts` chooses.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kubernetes: Option<KubernetesJob>,
    },
}

/// What ends an attempt of an HTTP action.
#[derive(Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Completion {
    /// The response.
    #[default]
    Response,
    /// A later callback from the target, if it responds with 202.
    Callback,
}

/// A builtin operation of the scheduler.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Operation {
    /// Does nothing and succeeds immediately.
    Noop,
    /// Removes data that is older than the retention period.
    Housekeeping,
    /// Writes a backup of the cluster into `parameters.directory`, and keeps the last `parameters.keep`
    /// backups. Requires cluster-admin.
    Backup,
    /// Writes a report on the last `parameters.period` to its output, and sends it through
    /// `parameters.notification`.
    Report,
}

impl From<domain::Action> for Action {
    fn from(mut action: domain::Action) -> Self {
        let inherited = action.setup().inherited.clone();
        action.env_mut().into_iter().for_each(|env| env.retain(|name, _| !inherited.contains(name)));
        let (script, interpreter) = take_script(&mut action);
        let ProgramSetup { uses, credentials, path, millicpus, secrets_in_artifacts, .. } =
            action.setup().clone();
        let result = action.setup().has_stdout_result.then_some(ResultSource::Stdout);

        let json = |text: Option<String>| text.as_deref().and_then(raw);
        match action {
            domain::Action::Http(mut http) => Self::Http {
                body: json(super::http_body::document(&http)),
                method: http.method,
                base_url: base_reference(&http.url).map(|end| http.url.drain(..end).collect()),
                url: http.url,
                headers: http.headers,
                junit: http.junit,
                secrets_in_artifacts: http.secrets_in_artifacts,
                completion: match http.completion {
                    domain::Completion::Response => Completion::Response,
                    domain::Completion::Callback { .. } => Completion::Callback,
                },
                heartbeat_timeout: match http.completion {
                    domain::Completion::Response => None,
                    domain::Completion::Callback { heartbeat_timeout } => {
                        heartbeat_timeout.map(|timeout| timeout.to_string())
                    }
                },
            },
            domain::Action::Process(process) => Self::Process {
                program: process.program,
                args: process.args,
                script,
                interpreter,
                uses,
                with: None,
                credentials: Vec::from_iter(credentials),
                path,
                env: process.env,
                stdin: process.stdin,
                limits: Limits::of(process.limits, None),
                user: process.user,
                directory: process.directory,
                artifacts: process.artifacts,
                secrets_in_artifacts,
                junit: process.junit,
                result,
                kill_grace: process.kill_grace.map(|grace| grace.to_string()),
            },
            domain::Action::Queue { queue, payload } => Self::Queue { queue, payload: json(payload) },
            domain::Action::Builtin { operation, parameters } => Self::Builtin {
                operation: match operation {
                    domain::Operation::Noop => Operation::Noop,
                    domain::Operation::Housekeeping => Operation::Housekeeping,
                    domain::Operation::Backup { .. } => Operation::Backup,
                    domain::Operation::Report { .. } => Operation::Report,
                },
                parameters: json(parameters),
            },
            domain::Action::Workflow { steps, .. } => Self::Workflow { steps: steps.into() },
            domain::Action::Container(container, _) => Self::Container {
                image: container.image,
                command: container.command,
                entrypoint: container.entrypoint,
                script,
                interpreter,
                uses,
                with: None,
                credentials: Vec::from_iter(credentials),
                path,
                env: container.env,
                mounts: container.mounts.into_iter().map(Into::into).collect(),
                limits: Limits::of(container.limits, millicpus),
                pull: container.pull.into(),
                artifacts: container.artifacts,
                secrets_in_artifacts,
                junit: container.junit,
                result,
                kill_grace: container.kill_grace.map(|grace| grace.to_string()),
                kubernetes: container.kubernetes.map(Into::into),
            },
        }
    }
}

/// Removes the interpreter from an action with a script. Returns the fields `script` and `interpreter`.
fn take_script(action: &mut domain::Action) -> (Option<String>, Vec<String>) {
    let Some(script) = action.script().cloned() else { return (None, Vec::new()) };
    let words = match action {
        domain::Action::Process(process) => {
            [take(&mut process.program)].into_iter().chain(take(&mut process.args)).collect()
        }
        domain::Action::Container(container, _) => take(&mut container.entrypoint),
        _ => Vec::new(),
    };
    if script.is_built_in() {
        return (None, Vec::new());
    }
    let interpreter = super::script::written_interpreter(&script, words);
    (Some(script.text), interpreter)
}

impl Encode<domain::Action> for Action {
    fn encode(action: &domain::Action) -> impl Serialize {
        Self::from(action.clone())
    }
}

/// Reads a task's `action`, or its short forms `steps` and `script`.
pub(super) fn read_of_task(
    task: &mut Fields<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<domain::Action> {
    task.refuse("split", "`split` is a field of a step; move it with the script below `steps`", errors);
    let advice = "outputs are not declared: a script writes `name=value` to $ESCAPEMENT_RESULT_FILE, and later steps read \
                  `{{steps.STEP.result.name}}`";
    task.refuse("outputs", advice, errors);
    let finally = task.take("finally");
    let script = task.take("script");
    let has_step = task.has("uses");
    let Some(steps) = task.take("steps") else {
        if let Some(finally) = finally {
            errors.add(&finally.pointer, "`finally` requires `steps`; make the action a step");
        }
        if script.is_none() && !has_step {
            let Some(action) = task.take("action") else {
                return missing_work(
                    task,
                    "`action` is required: write `script`, `steps` or `action`",
                    errors,
                );
            };
            return read(&action, None, context, names, errors);
        }
        if task.take("action").is_some() {
            let field = if script.is_some() { "script" } else { "uses" };
            errors.add(task.pointer_to(field), format!("`{field}` replaces `action`: leave one of them out"));
        }
        return read_script(script.as_ref(), task, Inherited::default(), context, errors);
    };
    if task.take("action").is_some() {
        errors.add(&steps.pointer, "`steps` replaces `action`: leave one of them out");
        return None;
    }
    if let Some(script) = script {
        errors.add(&script.pointer, "a task has either `script` or `steps`; make the script a step");
    }
    let [directory, path, image, interpreter] =
        ["directory", "path", "image", "interpreter"].map(|name| task.take(name));
    let inherited = Inherited { image: image.as_ref(), interpreter: interpreter.as_ref() };
    let of_steps = task_env::context_of_steps(path.as_ref(), context);
    let mut workflow = steps::read(&steps, finally.as_ref(), inherited, &of_steps, names, errors)?;
    if let Some(directory) = directory {
        task_env::inherit_directory(&mut workflow, &directory, errors);
    }
    if let Some(path) = path {
        task_env::inherit_path(&mut workflow, &path, context, errors);
    }
    if let Some(image) = image {
        task_env::check_image(&workflow, &image, errors);
    }
    if let Some(interpreter) = interpreter {
        task_env::check_interpreter(&workflow, &interpreter, errors);
    }
    Some(workflow)
}

/// Stands for work that could not be read, so that the rest of its task can be checked.
pub(super) fn placeholder() -> domain::Action {
    domain::Action::Queue { queue: String::new(), payload: None }
}

pub(super) fn is_placeholder(action: &domain::Action) -> bool {
    matches!(action, domain::Action::Queue { queue, .. } if queue.is_empty())
}

/// Reports a task or a step without work. It probably has another word for `script`, so a script's fields are no further errors.
pub(super) fn missing_work<T>(
    owner: &mut Fields<'_>,
    detail: &str,
    errors: &mut ValidationErrors,
) -> Option<T> {
    errors.add(owner.pointer_to("action"), detail);
    for name in [
        "script",
        "uses",
        "interpreter",
        "env",
        "image",
        "directory",
        "user",
        "limits",
        "artifacts",
        "secrets_in_artifacts",
        "junit",
        "result",
        "path",
        "with",
        "credentials",
    ] {
        owner.take(name);
    }
    None
}

/// Reads a `script` or a `uses` that stands in place of `action`, with the fields beside it.
pub(super) fn read_script(
    script: Option<&Field<'_>>,
    owner: &mut Fields<'_>,
    inherited: Inherited<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<domain::Action> {
    let interpreter = inherited.interpreter.filter(|_| !owner.has("uses"));
    let own = owner.take("image");
    let image = own.as_ref().or(inherited.image);
    reusable::read(
        script,
        image.is_some(),
        owner,
        context,
        errors,
        &mut |script, owner, errors| match image {
            Some(image) => container::read(owner, Some(image), script, interpreter, context, errors),
            None => program::read(owner, script?, script, interpreter, context, errors)
                .map(domain::Action::Process),
        },
    )
}

/// Reads the action of a step.
pub(super) fn read_of_step(
    field: &Field<'_>,
    interpreter: Option<&Field<'_>>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<domain::Action> {
    if field.node.field("type").and_then(Node::string).is_some_and(|kind| kind == "workflow") {
        let detail = "a step cannot be a workflow; move its steps into this workflow";
        errors.add(field.pointer_to("type"), detail);
        return None;
    }
    read(field, interpreter.filter(|_| !field.has("uses")), context, &TaskNames::new(), errors)
}

fn read(
    field: &Field<'_>,
    interpreter: Option<&Field<'_>>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<domain::Action> {
    let mut fields = field.object(errors)?;
    let kind = fields.required("type", errors)?;
    let name = kind.string(errors)?;
    let action = match name.as_str() {
        "http" => http_call::read(&mut fields, errors).map(domain::Action::Http),
        "process" => {
            let script = fields.take("script");
            reusable::read(
                script.as_ref(),
                false,
                &mut fields,
                context,
                errors,
                &mut |script, fields, errors| {
                    program::read(fields, &kind, script, interpreter, context, errors)
                        .map(domain::Action::Process)
                },
            )
        }
        "container" => {
            let image = fields.required("image", errors);
            let script = fields.take("script");
            reusable::read(
                script.as_ref(),
                true,
                &mut fields,
                context,
                errors,
                &mut |script, fields, errors| {
                    container::read(fields, image.as_ref(), script, interpreter, context, errors)
                },
            )
        }
        "builtin" => operation::read(&mut fields, context, errors),
        "queue" => queue(&mut fields, errors),
        "workflow" => fields
            .required("steps", errors)
            .and_then(|field| steps::read(&field, None, Inherited::default(), context, names, errors)),
        other => {
            kind.unknown(other, "an action", &AVAILABLE, errors);
            return None;
        }
    };
    fields.finish(&format!("an action of type {name}"), errors);
    action
}

fn queue(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<domain::Action> {
    let queue = fields.required("queue", errors).and_then(|field| names::worker_name(&field, errors));
    let payload = fields.take("payload").map(|field| field.node.compact());
    Some(domain::Action::Queue { queue: queue?, payload })
}
