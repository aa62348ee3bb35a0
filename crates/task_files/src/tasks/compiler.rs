//! The passes that turn a task's document into its definition.
//!
//! 1. Read each field, in its long or its short form. An invalid field is left out, or replaced with a placeholder.
//! 2. Fill in the defaults that depend on other fields, and give the task's `env` and `workspace` to its actions.
//! 3. Expand the short forms of references, and the escapes of braces that are text.
//! 4. Resolve names, and check the fields against each other.
//!
//! Invariant: an error hides only the checks that need its field, so a report has every mistake and no consequence of one.

use std::collections::BTreeSet;

use escapement_base::codec;
use escapement_base::limits::DEFINITION_BYTES_MAX;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Phase;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors};

use super::action::is_placeholder;
use super::short_forms::WrittenTask;
use super::{
    Purpose, RequestedState, TaskDefinition, TaskNames, ValidatedTask, ValidationContext, attempt_defaults,
    dates, hosts, http_call, inputs, literal_braces, mistakes, monitors, no_occurrence_error, offline,
    parameter_kinds, parameters, predecessors, rates, references, script_checks, step_references, task_env,
    trigger_settings, trigger_values, waiting, watermarks, workspace,
};

/// The result of all passes.
#[derive(Debug)]
pub struct Compiled {
    /// The task, or what is known of it if there are errors. Such a task must not be stored.
    pub task: Option<ValidatedTask>,
    /// The errors, with pointers into the document as it was written.
    pub errors: Vec<ValidationError>,
}

impl Compiled {
    /// The task, if it is valid.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn into_valid(self) -> Result<ValidatedTask, Vec<ValidationError>> {
        self.task.filter(|_| self.errors.is_empty()).ok_or(self.errors)
    }
}

/// The fields that the first pass could not read.
#[derive(Default)]
pub(super) struct Unread {
    /// The names in the pointers of all errors.
    touched: BTreeSet<String>,
    /// The pointers of all errors, and of the fields that were misspelt.
    pointers: BTreeSet<String>,
    /// The pointer of the task.
    task: String,
    /// Whether there are too many errors to tell.
    is_all: bool,
}

impl Unread {
    fn of(errors: &ValidationErrors, task: &str) -> Self {
        let mut unread =
            Self { is_all: errors.len() > errors.reported().len(), task: task.into(), ..Self::default() };
        for error in errors.reported() {
            let meant =
                error.detail.split_once("did you mean `").and_then(|(_, rest)| rest.split('`').next());
            let owner = error.pointer.rsplit_once('/').map(|(owner, _)| owner);
            unread.pointers.insert(error.pointer.clone());
            unread.pointers.extend(owner.zip(meant).map(|(owner, meant)| format!("{owner}/{meant}")));
            unread.touched.extend(error.pointer.split('/').chain(meant).map(str::to_owned));
        }
        unread
    }

    /// Whether a field with one of these names has an error, in the task or in any step.
    pub(super) fn has(&self, fields: &[&str]) -> bool {
        self.is_all || fields.iter().any(|field| self.touched.contains(*field))
    }

    /// Whether one of these fields of the object at a pointer has an error.
    pub(super) fn has_at(&self, owner: &str, fields: &[&str]) -> bool {
        let mut within =
            self.pointers.iter().filter_map(|pointer| pointer.strip_prefix(owner)?.strip_prefix('/'));
        self.is_all || within.any(|rest| rest.split('/').next().is_some_and(|field| fields.contains(&field)))
    }

    /// Whether a field of the task is invalid as a whole, so that not even the names in it are known.
    pub(super) fn lacks(&self, field: &str) -> bool {
        self.is_all || !self.pointers.is_empty() && self.pointers.contains(&format!("{}/{field}", self.task))
    }
}

/// Compiles a task. `pointer` is its position in the document, or empty if it is the whole document.
pub(super) fn compile(
    node: Node<'_>,
    pointer: &str,
    context: &ValidationContext<'_>,
    names: &TaskNames,
) -> Compiled {
    let mut errors = ValidationErrors::default();
    let field = Field::indexed(node, pointer);
    let own_name = field.field("name").and_then(Node::string);
    let own = ValidationContext { own_name: own_name.as_deref(), ..hosts::context_of(&field, context) };
    let body = TaskDefinition::read(&field, &own, names, &mut errors);

    let task = body.map(|body| {
        let state = match body.state {
            Some(Phase::Active) => Some(RequestedState::Active),
            Some(Phase::Paused) => Some(RequestedState::Paused),
            Some(Phase::Finished) | None => None,
        };
        let mut definition = distribute(body, &field, context, &mut errors);
        let unread = Unread::of(&errors, pointer);
        references::expand(&mut definition);
        literal_braces::read(&mut definition, &field, &unread, &mut errors);
        resolve(&mut definition, &field, context, names, &unread, &mut errors);
        check_whole(&definition, &field, context, &unread, &mut errors);
        ValidatedTask { definition, state }
    });
    Compiled { task, errors: in_document(node, pointer, errors.into_vec()) }
}

fn distribute(
    mut body: TaskDefinition,
    task: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Definition {
    let env = body.env.take();
    let shared = body.workspace.take();
    let mut definition = body.into_definition();
    attempt_defaults::fill(&mut definition, task, context.format);
    hosts::fill_order(&mut definition);
    dates::read(&mut definition, task, context.now, errors);

    if let Some(env) = env {
        task_env::inherit(&mut definition, &env, &context.rules.env_deny, task, errors);
    }
    if let Some(shared) = shared {
        workspace::inherit(&mut definition, shared, task, context);
        if errors.is_empty() && definition.workspace().is_none() {
            errors.add(
                task.pointer_to("workspace"),
                "no script, program or container of this task would use it",
            );
        }
    }
    super::ssh_step::fill(&mut definition);
    definition
}

fn resolve(
    definition: &mut Definition,
    task: &Field<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let has_work = !definition.action.leaves().any(is_placeholder);
    let knows = |fields: &[&str]| !unread.has(fields);

    if knows(&["trigger"]) {
        predecessors::resolve_inputs(definition, task, names, errors);
    }
    step_references::check(definition, task, names, unread, errors);
    if has_work && knows(&["hosts", "matrix", "split", "needs", "workspace", "max_parallel"]) {
        hosts::check(definition, task, errors);
    }
    if has_work && knows(&["hosts", "trigger"]) {
        offline::check(definition, task, errors);
    }
    if has_work && knows(&["workspace", "hosts", "user"]) && !unread.lacks("parameters") {
        workspace::check(definition, task, context, errors);
    }
    if knows(&["trigger", "parameters", "overlap", "per_key"]) {
        rates::check(definition, task, errors);
    }
    if knows(&["trigger"]) {
        trigger_settings::check(definition, task, errors);
    }
    if knows(&["trigger", "misfire", "overlap"]) {
        super::overlap::check_catch_up(definition, task, errors);
    }
    if knows(&["trigger", "parameters"]) {
        trigger_values::read(definition, task, context.now, errors);
    }
    if knows(&["parameters", "hosts"]) {
        watermarks::check(definition, task, errors);
    }
    if knows(&["trigger"]) {
        parameters::resolve_sources(definition, task, names, errors);
        dates::check(definition, task, errors);
    }
    // An older format cannot tell a monitor's `timeout: 5m` from none.
    let can_store =
        definition.timeout != Definition::TIMEOUT || Capability::BuiltInSteps.is_in(context.format);
    monitors::store_timeout(definition, task.has("timeout") && can_store);
    waiting::check(definition, task, errors);
    references::check(definition, task, unread, errors);
    parameter_kinds::check(definition, task, errors);
    if knows(&["labels"]) {
        task_env::check_dollars(definition, task, errors);
        script_checks::check(definition, task, unread, errors);
    }
    task_env::check_pools(definition, task, errors);
    if knows(&["workspace", "directory", "artifacts"]) {
        super::built_in_step::check_written_files(definition, task, errors);
    }
    if knows(&["workspace", "directory", "hosts", "matrix", "exclude", "split", "max_parallel"]) {
        super::item_files::check(definition, task, errors);
    }
    super::ssh_step::check(definition, task, errors);
}

fn check_whole(
    definition: &Definition,
    task: &Field<'_>,
    context: &ValidationContext<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let bytes = codec::encode(definition).len();
    if bytes > DEFINITION_BYTES_MAX {
        errors.add(
            &task.pointer,
            format!("a definition may have at most {DEFINITION_BYTES_MAX} bytes, got {bytes}"),
        );
    }
    // A task whose `trigger` is misspelt counts as manual, and clients expect the errors of such a task.
    let has_invalid_trigger = unread.has(&["trigger"]) && task.has("trigger");
    if !has_invalid_trigger && !is_placeholder(&definition.action) {
        inputs::check_compatibility(definition, task, errors);
    }
    http_call::check_heartbeat_timeout(
        &definition.action,
        definition.timeout,
        &task.pointer_to("action"),
        errors,
    );
    mistakes::check(definition, task, unread, errors);
    super::older_format::check(definition, task, context.format, errors);

    if errors.is_empty()
        && context.purpose == Purpose::Create
        && let Some(error) = no_occurrence_error(definition, &task.pointer, context.now)
    {
        errors.add(error.pointer, error.detail);
    }
}

/// The checks of a whole definition do not know which short forms its document has.
fn in_document(task: Node<'_>, place: &str, errors: Vec<ValidationError>) -> Vec<ValidationError> {
    let task = WrittenTask::new(task);
    let mut placed = Vec::with_capacity(errors.len());
    for mut error in errors {
        if let Some(within) = error.pointer.strip_prefix(place).filter(|within| within.contains("/action")) {
            error.pointer = format!("{place}{}", task.pointer(within));
        }
        // A variable of the task's `env` is checked in each step.
        if !placed.contains(&error) {
            placed.push(error);
        }
    }
    placed
}
