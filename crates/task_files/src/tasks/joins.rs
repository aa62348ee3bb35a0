//! Checks a join, and the waits of a task, against the tasks that they depend on.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::TaskId;
use escapement_base::json::steps;
use escapement_base::limits::CHAIN_TASKS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::monitor::grace_of;
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::workflows::Wait;
use escapement_formats::json::{ValidationError, escaped, nearest, shown};
use escapement_schedule::trigger::{AfterCondition, Trigger};

/// The coming occurrences in which two of one date are looked for. A daily schedule passes both clock changes.
const EXAMINED_MAX: usize = 400;

/// Returns the definition of a task, if it is known.
pub(super) type Find<'a> = &'a dyn Fn(TaskId) -> Option<Definition>;

/// The tasks that give a task its occurrences. Those of an `after` in a list do not.
pub(super) fn predecessors(definition: &Definition) -> &[TaskId] {
    if let Trigger::After { tasks, .. } = &definition.trigger { tasks } else { &[] }
}

/// The known tasks that `edges` lead to from `first`, including those.
fn reached(
    first: Vec<TaskId>,
    find: Find<'_>,
    edges: fn(&Definition) -> Vec<TaskId>,
) -> Vec<(TaskId, Definition)> {
    let mut seen = BTreeSet::from_iter(first.iter().copied());
    let mut pending = first;
    let mut found = Vec::new();
    pending.reverse();
    while let Some(id) = pending.pop() {
        let Some(definition) = find(id) else { continue };
        pending.extend(edges(&definition).into_iter().filter(|next| seen.insert(*next)));
        found.push((id, definition));
    }
    found
}

fn ancestors(first: &[TaskId], find: Find<'_>) -> Vec<(TaskId, Definition)> {
    reached(first.to_vec(), find, |definition| predecessors(definition).to_vec())
}

/// The first task of the chain of each task that has been looked up; `None` if it is not known.
type Roots = BTreeMap<TaskId, Option<TaskId>>;

/// The first tasks of the chains that `tasks` belong to. A join of several chains, or by date, begins a chain of its own.
fn roots_of(tasks: &[TaskId], find: Find<'_>, known: &mut Roots, depth: usize) -> Option<Vec<TaskId>> {
    if depth > CHAIN_TASKS_MAX {
        return None;
    }
    let mut roots = Vec::new();
    for id in tasks {
        let root = if let Some(root) = known.get(id).copied() {
            root?
        } else {
            // A cycle meets this entry.
            known.insert(*id, None);
            let earlier = find(*id)
                .map(|it| if it.joins_by_date() { Vec::new() } else { predecessors(&it).to_vec() })?;
            let of_earlier = roots_of(&earlier, find, known, depth + 1)?;
            let root = if let [only] = of_earlier[..] { only } else { *id };
            known.insert(*id, Some(root));
            root
        };
        if !roots.contains(&root) {
            roots.push(root);
        }
    }
    Some(roots)
}

/// Whether a task pairs the outcomes of several chains in the order in which they arrive; `None` if that depends on an
/// unknown task.
pub(super) fn joins_by_order(definition: &Definition, find: Find<'_>) -> Option<bool> {
    if predecessors(definition).len() < 2 || definition.joins_by_date() {
        return Some(false);
    }
    let is_join = roots_of(predecessors(definition), find, &mut Roots::new(), 0)?.len() > 1;
    Some(is_join)
}

/// Why no run of a task has a business date that counts.
fn undated(definition: &Definition, find: Find<'_>) -> Option<String> {
    let name = definition.name.unscoped();
    if joins_by_order(definition, find) == Some(true) {
        return Some(format!(
            "`{name}` joins its tasks by order, so its runs count for no date; give it `by: date`"
        ));
    }
    grace_of(&SchedulingRules::of(definition))
        .map(|_| format!("`{name}` is a monitor, and a ping has no business date"))
}

fn is_due_twice_a_day(id: TaskId, definition: &Definition, now: Timestamp) -> bool {
    let Ok(timetable) = Timetable::with_calendars(definition, id, now, &|_| None) else { return false };
    let instants = std::iter::successors(timetable.next_after(now), |at| timetable.next_after(*at));
    let mut before = None;
    instants.take(EXAMINED_MAX).map(|at| timetable.date_of(at)).any(|date| before.replace(date) == Some(date))
}

/// Why these tasks cannot be joined by date.
fn obstacle(tasks: &[TaskId], find: Find<'_>, now: Timestamp) -> Option<String> {
    let ancestors = ancestors(tasks, find);
    if let Some(reason) = ancestors.iter().find_map(|(_, it)| undated(it, find)) {
        return Some(reason);
    }

    let roots = Vec::from_iter(ancestors.iter().filter(|(_, it)| predecessors(it).is_empty()));
    let (_, first) = roots.first()?;
    if let Some((_, frequent)) = roots.iter().find(|(id, it)| is_due_twice_a_day(*id, it, now)) {
        return Some(format!(
            "`{}` is due more than once a day, so a date has no single outcome",
            frequent.name.unscoped()
        ));
    }
    let zone = |definition: &Definition| definition.clock().name();
    let (_, other) = roots.iter().find(|(_, it)| zone(it) != zone(first))?;
    Some(format!(
        "`{}` has its dates in {}, and `{}` in {}; give them one `timezone`",
        first.name.unscoped(),
        zone(first),
        other.name.unscoped(),
        zone(other)
    ))
}

/// Why a task cannot wait for the previous date of an `other` one, or else for its own.
fn obstacle_to_previous(own: &Definition, other: Option<TaskId>, find: Find<'_>) -> Option<String> {
    let awaited = match other {
        Some(task) => find(task)?,
        None if own.overlap == Overlap::Allow => own.clone(),
        None => {
            let reason = "a run that waits would keep its previous date from running again; set `overlap: allow`, since the \
                          wait keeps the dates in order";
            return Some(reason.into());
        }
    };

    let mut all = Vec::from_iter(ancestors(predecessors(&awaited), find).into_iter().map(|(_, it)| it));
    all.push(awaited);
    all.iter().find_map(|it| undated(it, find)).or_else(|| {
        let unscheduled = all.iter().find(|it| predecessors(it).is_empty() && !it.trigger.has_schedule())?;
        Some(format!("`{}` has no schedule, so it has no previous date", unscheduled.name.unscoped()))
    })
}

/// The errors of the parameters and inputs that read the result of a step that a predecessor does not have.
pub(super) fn result_errors(definition: &Definition, find: Find<'_>) -> Vec<ValidationError> {
    let missing_step = |source: &str| {
        let path = steps(source)?;
        let ["tasks", task, "result", name, ..] = Vec::from_iter(path.iter().map(String::as_str))[..] else {
            return None;
        };
        let workflow = find(task.parse().ok()?)?;
        let known = Vec::from_iter(workflow.action.steps().iter().map(|step| step.name.as_str()));
        if known.is_empty() || known.contains(&name) {
            return None;
        }
        let advice =
            nearest(name, &known).map(|name| format!("; did you mean `{name}`?")).unwrap_or_default();
        Some(format!(
            "the result of `{}` has one field for each step, and there is no step `{}`{advice}",
            workflow.name.unscoped(),
            shown(name)
        ))
    };

    let parameters = definition.parameters.iter();
    let parameters =
        parameters.filter_map(|(name, it)| Some((format!("/parameters/{name}/from"), it.from.as_ref()?)));
    let inputs =
        definition.inputs.iter().map(|(target, source)| (format!("/inputs/{}", escaped(target)), source));
    parameters
        .chain(inputs)
        .filter_map(|(pointer, source)| Some(ValidationError { pointer, detail: missing_step(source)? }))
        .collect()
}

/// The errors of a task's join by date and of its waits. `id` is its own, if other tasks can know it.
#[must_use]
pub fn date_errors(
    id: Option<TaskId>,
    definition: &Definition,
    find: Find<'_>,
    now: Timestamp,
) -> Vec<ValidationError> {
    let mut errors = Vec::new();
    if definition.joins_by_date() {
        let detail = obstacle(predecessors(definition), find, now);
        errors.extend(detail.map(|detail| ValidationError { pointer: "/trigger/by".into(), detail }));
    }

    for step in definition.action.steps() {
        if let Some(Wait::Previous { task, .. }) = step.wait() {
            let detail = obstacle_to_previous(definition, task.filter(|task| Some(*task) != id), find);
            let pointer = format!("/action/steps/{}/wait/date", step.name);
            errors.extend(detail.map(|detail| ValidationError { pointer, detail }));
            continue;
        }

        // A wait for an earlier date closes no cycle.
        let Some(awaited) = step.wait().and_then(|wait| wait.task()) else { continue };
        let before = reached(vec![awaited], find, |it| {
            let waits = it.action.steps().iter().filter_map(|step| step.wait());
            let same_date = waits.filter(|wait| !wait.is_for_previous_date()).filter_map(Wait::task);
            predecessors(it).iter().copied().chain(same_date).collect()
        });
        let detail = match before.iter().any(|(other, _)| Some(*other) == id) {
            true => {
                Some("that task can only succeed after this one has, so the wait would never end".to_owned())
            }
            false => ancestors(&[awaited], find).iter().find_map(|(_, it)| undated(it, find)),
        };
        let pointer = format!("/action/steps/{}/wait/task", step.name);
        errors.extend(detail.map(|detail| ValidationError { pointer, detail }));
    }
    errors
}

/// Why a join of several chains is not by date unless it says so.
pub(super) fn obstacle_to_default(join: &Definition, find: Find<'_>, now: Timestamp) -> Option<String> {
    let Trigger::After { tasks, condition: AfterCondition::AllSucceeded } = &join.trigger else {
        return Some("only the `condition` `all_succeeded` works by date".into());
    };
    let mut roots = ancestors(tasks, find).into_iter().filter(|(_, it)| predecessors(it).is_empty());
    match roots.find(|(_, it)| !it.trigger.has_schedule()) {
        Some((_, unscheduled)) => Some(format!("`{}` has no schedule", unscheduled.name.unscoped())),
        None => obstacle(tasks, find, now),
    }
}
