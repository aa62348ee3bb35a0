//! Finds the callers, pending timers and queued jobs that a change of a task breaks.
//!
//! The work is bounded: only the first of each are checked, and a warning says if others may break too.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::TaskChangeRequest;
use escapement_base::braces;
use escapement_base::identifier::TaskId;
use escapement_base::json::Json;
use escapement_boxed::boxed;
use escapement_domain::executions::state::{Execution, Status};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_domain::timers::Timer;
use escapement_executor::ParameterSchema;
use escapement_formats::json::{ValidationError, shown};
use escapement_task_files::tasks::{BREAKING_CHANGE, is_required_parameter, new_step_versions};

use super::TaskService;
use super::waiting_jobs::older_version_warning;
use crate::context::caller::Caller;

/// The callers, the timers and the open executions of one task that are checked.
const CHECKED_MAX: usize = 1_000;
/// Bytes of values and of callers' definitions that one request checks.
const CHECKED_BYTES_MAX: usize = 4 << 20;
/// The names in one warning.
const NAMED_MAX: usize = 10;

/// The new definitions of a request; `None` for a deletion.
type Replacements = BTreeMap<TaskId, Option<Definition>>;

/// A warning about the change of one task.
struct Finding {
    task: TaskId,
    name: String,
    warning: String,
    /// Whether the change drops timers or jobs, or a value that they have.
    is_loss: bool,
}

/// The first of those that depend on a task's definition.
struct Dependents {
    task: Task,
    /// One more than are checked.
    callers: Vec<CallingTask>,
    timers: Vec<Timer>,
    timer_count: usize,
    open: Vec<Arc<Execution>>,
    open_count: usize,
    /// How many jobs would keep their definition although no attempt of theirs is running.
    waiting_count: usize,
}

/// A task with a step that calls the changed one.
struct CallingTask {
    task: Task,
    /// The definitions of its first unfinished runs, by version.
    of_runs: BTreeMap<u32, Sealed>,
}

impl CallingTask {
    fn of(state: &ClusterState, task: &Task) -> Self {
        let mut of_runs = BTreeMap::new();
        for run in state.open_executions_of(task).take(CHECKED_MAX).filter_map(|id| state.execution(*id)) {
            of_runs.entry(run.task_version).or_insert_with(|| run.definition.clone());
        }
        Self { task: task.clone(), of_runs }
    }
}

impl Dependents {
    fn of(state: &ClusterState, tenant: &str, id: TaskId) -> Option<Self> {
        let task = state.task(state.tenant_number(tenant)?, id)?;
        let timers = state.pending_timers(task.tenant, id);
        let open = state.open_executions_of(task).take(CHECKED_MAX);
        let all = state.open_executions_of(task).filter_map(|id| state.execution(*id));
        Some(Self {
            task: task.clone(),
            callers: state
                .calling_tasks(task.tenant, id)
                .take(CHECKED_MAX + 1)
                .map(|it| CallingTask::of(state, it))
                .collect(),
            timers: timers.iter().flat_map(|all| all.after(None)).take(CHECKED_MAX).cloned().collect(),
            timer_count: timers.map_or(0, |all| all.count()),
            open: open.filter_map(|id| state.executions().get(id)).cloned().collect(),
            open_count: state.open_count(task),
            waiting_count: all.filter(|open| state.is_waiting_job(open)).count(),
        })
    }

    /// A job that workers hand back counts even in the moment in which one holds it.
    fn waiting(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.open
            .iter()
            .filter(|open| open.status() != Status::Running || open.options().hand_backs.is_some())
    }

    fn deletion_losses(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let count @ 1.. = self.timer_count {
            let names = list(self.timers.iter().map(timer_name), count);
            warnings.push(format!("deleting it drops its pending timers ({count}): {names}"));
        }
        if self.open_count > 0 {
            let names = list(self.open.iter().map(|open| open.id.to_string()), self.open_count);
            warnings.push(format!(
                "deleting it cancels its queued and running jobs ({}): {names}",
                self.open_count
            ));
        }
        warnings
    }

    fn queue_warning(&self, old: &Definition, new: &Definition) -> Option<String> {
        let queue = queues(old).find(|queue| queues(new).all(|other| other != *queue))?;
        let count = self.waiting().count() + self.open_count.saturating_sub(self.open.len());
        let names = list(self.waiting().map(|open| open.id.to_string()), count);
        (count > 0)
            .then(|| format!("its queued jobs ({count}) still need a worker of the queue `{queue}`: {names}"))
    }
}

/// Watermarks are stored by their pointers, so a renamed step or field starts over.
fn watermark_warning(old: &Definition, new: &Definition) -> Option<String> {
    let pointers = |definition: &Definition| -> Vec<String> {
        definition.parameters.values().filter_map(|it| Some(it.previous_pointer()?.to_owned())).collect()
    };
    let before = pointers(old);
    let after = pointers(new);
    let dropped = before.iter().find(|pointer| !after.contains(pointer))?;
    let added = after.iter().find(|pointer| !before.contains(pointer))?;
    Some(format!(
        "`/previous/result{}` does not continue from `/previous/result{}`, so the next run gets the default; set that to the last value",
        shown(added),
        shown(dropped)
    ))
}

fn queues(definition: &Definition) -> impl Iterator<Item = &str> {
    definition
        .action
        .leaves()
        .filter_map(|leaf| if let Action::Queue { queue, .. } = leaf { Some(&**queue) } else { None })
}

fn timer_name(timer: &Timer) -> String {
    format!("`{}`", shown(timer.key()))
}

/// The first of `count` names.
fn list(names: impl Iterator<Item = String>, count: usize) -> String {
    let mut names = Vec::from_iter(names.take(NAMED_MAX));
    names.extend((count > names.len()).then(|| format!("and {} more", count - names.len())));
    names.join(", ")
}

/// A parameter that may reject what was valid before.
struct ChangedParameter<'d> {
    name: &'d str,
    is_removed: bool,
    becomes_required: bool,
    /// Its schema, if that is new.
    schema: Option<Arc<ParameterSchema>>,
}

/// The removed ones come first.
fn changed_parameters<'d>(old: &'d Definition, new: &'d Definition) -> Vec<ChangedParameter<'d>> {
    let constraints = |parameter: &Parameter| {
        let Some(Json::Object(mut keywords)) = Json::parse(&parameter.schema) else { return None };
        keywords.retain(|keyword, _| !matches!(keyword.as_str(), "title" | "description" | "examples"));
        Some(Json::Object(keywords).to_string())
    };
    let removed = old.parameters.keys().filter(|name| !new.parameters.contains_key(*name));
    let mut changed = Vec::from_iter(removed.map(|name| ChangedParameter {
        name,
        is_removed: true,
        becomes_required: false,
        schema: None,
    }));

    for (name, parameter) in &new.parameters {
        let before = old.parameters.get(name);
        let becomes_required = is_required_parameter(parameter) && !before.is_some_and(is_required_parameter);
        let differs = before.is_some_and(|before| constraints(before) != constraints(parameter));
        if becomes_required || differs {
            let schema = differs.then(|| ParameterSchema::cached(&parameter.schema).ok()).flatten();
            changed.push(ChangedParameter { name, is_removed: false, becomes_required, schema });
        }
    }
    changed
}

impl ChangedParameter<'_> {
    /// Whether the change makes a value, or its absence, invalid.
    fn rejects(&self, value: Option<&str>) -> bool {
        let Some(value) = value else { return self.becomes_required };
        self.is_removed || self.schema.as_ref().is_some_and(|schema| schema.check(value).is_err())
    }
}

/// Checks the dependents of the tasks that one request changes.
struct Check<'r> {
    caller: &'r Caller,
    replacements: &'r Replacements,
    bytes_left: usize,
}

impl Check<'_> {
    fn can_afford(&mut self, bytes: usize) -> bool {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.bytes_left > 0
    }

    /// Returns the warnings, except those about dropped values, which are added to `losses`.
    fn warnings(
        &mut self,
        dependents: &Dependents,
        old: &Definition,
        new: &Definition,
        losses: &mut Vec<String>,
    ) -> Vec<String> {
        let mut warnings = Vec::from_iter(dependents.queue_warning(old, new));
        warnings.extend(watermark_warning(old, new));
        let changed = changed_parameters(old, new);
        if changed.is_empty() {
            return warnings;
        }

        warnings.extend(self.caller_warnings(dependents, &changed, losses));
        let timers =
            Vec::from_iter(dependents.timers.iter().map(|timer| (timer_name(timer), timer.parameters())));
        let count = dependents.timer_count;
        for (parameter, found) in self.misfits(&changed, timers, count) {
            let fate = if parameter.is_removed { "lose their value" } else { "fail without a valid value" };
            let list = if parameter.is_removed { &mut *losses } else { &mut warnings };
            list.push(format!(
                "the parameter `{}` changes while timers are pending ({count}), which {fate}: {found}",
                parameter.name
            ));
        }

        // A leased job may still be handed back, lost or retried, and then meets another worker.
        let is_leased = queues(old).next().is_some();
        let exposed = dependents.open.iter().filter(|open| is_leased || open.status() != Status::Running);
        let jobs = Vec::from_iter(exposed.map(|open| (open.id.to_string(), open.parameters())));
        let count = jobs.len() + dependents.open_count.saturating_sub(dependents.open.len());
        let state = if is_leased { "queued or running" } else { "queued" };
        for (parameter, found) in self.misfits(&changed, jobs, count) {
            let name = parameter.name;
            let list = if parameter.is_removed { &mut *losses } else { &mut warnings };
            list.push(if is_leased && parameter.is_removed {
                format!(
                    "the parameter `{name}` is removed while jobs are {state} ({count}): a worker that lacks it will run them \
                     without it. Cancel those that need it, or keep it until they have ended; affected among them: {found}"
                )
            } else {
                format!(
                    "the parameter `{name}` changes while jobs are {state} ({count}), which keep their earlier definition and \
                     values; affected among them: {found}"
                )
            });
        }
        warnings
    }

    /// Each parameter that may reject values, and the names of those that have them. `named` are the first of `count`.
    fn misfits<'c>(
        &mut self,
        changed: &'c [ChangedParameter<'c>],
        named: Vec<(String, Option<&str>)>,
        count: usize,
    ) -> Vec<(&'c ChangedParameter<'c>, String)> {
        let mut rejected = vec![Vec::<String>::new(); changed.len()];
        let mut unchecked = count;
        for (name, values) in named {
            let values = values.unwrap_or("{}");
            if !self.can_afford(name.len() + values.len()) {
                break;
            }
            unchecked -= 1;
            let values = Json::parse(values).unwrap_or_else(Json::null);
            for (parameter, names) in changed.iter().zip(&mut rejected) {
                if parameter.rejects(values.field(parameter.name).map(Json::to_string).as_deref()) {
                    names.push(name.clone());
                }
            }
        }

        let mut misfits = Vec::new();
        for (parameter, names) in changed.iter().zip(rejected) {
            let mut found =
                Vec::from_iter((!names.is_empty()).then(|| list(names.iter().cloned(), names.len())));
            found.extend((unchecked > 0).then(|| format!("not checked: {unchecked}")));
            misfits.extend((!found.is_empty()).then(|| (parameter, found.join("; "))));
        }
        misfits
    }

    /// Returns the warnings about calls. An unfinished run that passes a removed parameter is added to `losses`.
    fn caller_warnings(
        &mut self,
        dependents: &Dependents,
        changed: &[ChangedParameter<'_>],
        losses: &mut Vec<String>,
    ) -> Vec<String> {
        let removed = &changed[..changed.partition_point(|parameter| parameter.is_removed)];
        let mut warnings = Vec::new();
        let mut unnamed = 0;
        let mut unnamed_losses = 0;
        for (position, CallingTask { task, of_runs }) in dependents.callers.iter().enumerate() {
            let bytes = task.definition.size() + of_runs.values().map(Sealed::size).sum::<usize>();
            if position == CHECKED_MAX || !self.can_afford(bytes) {
                warnings
                    .push(format!("its parameters change, and only {position} of its callers were checked"));
                break;
            }
            let Ok(stored) = task.definition.open_definition() else { continue };
            let Some(next) = self.replacements.get(&task.id).map_or(Some(&stored), Option::as_ref) else {
                continue;
            };

            // Open runs keep their definition, even if the request corrects it.
            let running = Vec::from_iter(of_runs.values().filter_map(|it| it.open_definition().ok()));
            let called = dependents.task.id;
            let in_runs = |parameters: &[ChangedParameter<'_>]| {
                let problem =
                    running.iter().find_map(|it| broken_call(self.caller, it, called, parameters))?;
                Some(format!("in open runs that have yet to make it, {problem}"))
            };

            let loss = in_runs(removed);
            let (named, others) = if loss.is_some() {
                (&mut *losses, &mut unnamed_losses)
            } else {
                (&mut warnings, &mut unnamed)
            };
            let found = loss.or_else(|| broken_call(self.caller, next, called, changed));
            match found.or_else(|| in_runs(changed)) {
                Some(problem) if self.caller.reaches(task) && named.len() < NAMED_MAX => named.push(problem),
                Some(_) => *others += 1,
                None => {}
            }
        }

        if unnamed > 0 {
            warnings.push(format!("its new parameters do not fit the calls of other tasks ({unnamed})"));
        }
        if unnamed_losses > 0 {
            losses.push(format!(
                "open runs of other tasks ({unnamed_losses}) pass a parameter that is removed"
            ));
        }
        warnings
    }
}

/// What goes wrong in the first step of a definition that calls a task with unfit values.
fn broken_call(
    caller: &Caller,
    definition: &Definition,
    called: TaskId,
    changed: &[ChangedParameter<'_>],
) -> Option<String> {
    for step in definition.action.steps() {
        let Some(call) = step.call().filter(|call| call.task == called) else { continue };
        for parameter in changed {
            let name = parameter.name;
            let problem = match call.parameters.get(name) {
                None if parameter.becomes_required => {
                    format!("will fail: it does not pass `{name}`, which becomes required")
                }
                Some(_) if parameter.is_removed => format!("will fail: it passes `{name}`, which is removed"),
                Some(value) if braces::occur_in(value) && parameter.schema.is_some() => {
                    format!("may fail: it computes `{name}`, whose schema changes")
                }
                Some(value) if parameter.rejects(Some(value)) => {
                    format!("will fail: its value of `{name}` becomes invalid")
                }
                _ => continue,
            };
            return Some(format!(
                "the call in step `{}` of `{}` {problem}",
                step.name,
                caller.name_in(definition)
            ));
        }
    }
    None
}

impl<'a> TaskService<'a> {
    /// Warnings about what a new definition of a task would break. They name only tasks that the caller may read.
    #[boxed('a)]
    pub async fn breakage(self, caller: &Caller, id: TaskId, new: &Definition) -> Vec<String> {
        let found = self.find_breakage(caller, [(id, Some(new.clone()))].into()).await;
        found.into_iter().map(|finding| finding.warning).collect()
    }

    /// As [`TaskService::breakage`], for changes that are made together. Each warning begins with its task's name.
    /// Also returns what the changes drop, at the pointer of each change.
    pub(crate) async fn breakage_and_losses(
        self,
        caller: &Caller,
        items: &[(Arc<str>, TaskChangeRequest)],
    ) -> (Vec<String>, Vec<ValidationError>) {
        let mut replacements = Replacements::new();
        let mut pointers = BTreeMap::new();
        for (pointer, change) in items {
            if let TaskChangeRequest::Update { task, .. } | TaskChangeRequest::Delete { task, .. } = change {
                replacements.insert(*task, change.definition().cloned());
                pointers.insert(*task, pointer);
            }
        }

        let found = self.find_breakage(caller, replacements).await;
        let losses = found.iter().filter(|finding| finding.is_loss).map(|loss| ValidationError {
            pointer: pointers[&loss.task].to_string(),
            detail: loss.warning.trim_start_matches(BREAKING_CHANGE).to_owned(),
        });
        (found.iter().map(|it| format!("`{}`: {}", it.name, it.warning)).collect(), losses.collect())
    }

    #[boxed('a)]
    async fn find_breakage(self, caller: &Caller, replacements: Replacements) -> Vec<Finding> {
        // Most changes concern tasks without dependents, and need no other thread.
        let is_needed = |state: &ClusterState, task: &Task| {
            state.open_count(task) > 0
                || replacements[&task.id]
                    .as_ref()
                    .is_some_and(|new| new.offsets.is_some() || new.has_business_days())
                || task.may_have_business_days()
                || task.activity.carryover.watermarks.is_some()
                || state.pending_timers(task.tenant, task.id).is_some()
                || state.calling_tasks(task.tenant, task.id).next().is_some()
        };
        let needed: Vec<TaskId> = self.deps.replica.read(|state| {
            let tasks =
                replacements.keys().filter_map(|id| state.task(state.tenant_number(caller.tenant())?, *id));
            tasks.filter(|task| is_needed(state, task) && caller.reaches(task)).map(|task| task.id).collect()
        });
        if needed.is_empty() {
            return Vec::new();
        }

        let own = caller.clone();
        let find = move |service: &crate::Service| {
            let mut check =
                Check { caller: &own, replacements: &replacements, bytes_left: CHECKED_BYTES_MAX };
            let mut found = Vec::new();
            for id in needed {
                let Some(dependents) =
                    service.deps.replica.read(|state| Dependents::of(state, own.tenant(), id))
                else {
                    continue;
                };
                let Ok(old) = dependents.task.definition.open_definition() else { continue };
                let mut losses = Vec::new();
                let warnings = match &replacements[&id] {
                    Some(new) => {
                        let mut warnings = check.warnings(&dependents, &old, new, &mut losses);
                        warnings.extend(service.task_service().crossed_dates(
                            &own,
                            &dependents.task,
                            &old,
                            new,
                        ));
                        warnings
                    }
                    None => {
                        losses = dependents.deletion_losses();
                        Vec::new()
                    }
                };
                let finding = |warning, is_loss| Finding {
                    task: id,
                    name: own.name_in(&old).to_owned(),
                    warning,
                    is_loss,
                };
                found.extend(warnings.iter().map(|it| finding(format!("{BREAKING_CHANGE}{it}"), false)));
                found.extend(losses.iter().map(|it| finding(format!("{BREAKING_CHANGE}{it}"), true)));

                // The code of a queue's jobs is in their worker, and changes without their task.
                let is_redefined = replacements[&id].as_ref().is_some_and(|new| {
                    let is_same_queue =
                        matches!(new.action, Action::Queue { .. }) && new.action == old.action;
                    *new != old && !is_same_queue
                });
                let older = older_version_warning(dependents.waiting_count).filter(|_| is_redefined);
                let steps = replacements[&id].iter().flat_map(|new| new_step_versions(&old, new));
                found.extend(older.into_iter().chain(steps).map(|warning| finding(warning, false)));
            }
            found
        };
        self.offload(caller.tenant(), find).await
    }
}
