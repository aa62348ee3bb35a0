//! Checks a join, and the waits of a task, against the tasks that they depend on.

use std::collections::BTreeSet;

use escapement_domain::identifier::TaskId;
use escapement_domain::monitor::grace_of;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::plan::Timetable;
use escapement_domain::task::rules::Rules;
use escapement_domain::task::trigger::{AfterCondition, Trigger};
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::ValidationError;

/// The coming occurrences in which two of one date are looked for. A daily schedule passes both clock changes.
const EXAMINED_MAX: usize = 400;

/// Returns the definition of a task, if it is known.
type Find<'a> = &'a dyn Fn(TaskId) -> Option<Definition>;

fn predecessors(definition: &Definition) -> &[TaskId] {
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

/// Whether a task pairs the outcomes of several chains in the order in which they arrive.
fn joins_by_order(definition: &Definition, find: Find<'_>) -> bool {
    let is_chained =
        |definition: &Definition| !predecessors(definition).is_empty() && !definition.joins_by_date();
    if predecessors(definition).len() < 2 || definition.joins_by_date() {
        return false;
    }
    let chains = reached(predecessors(definition).to_vec(), find, |it| {
        if it.joins_by_date() { Vec::new() } else { predecessors(it).to_vec() }
    });
    chains.iter().filter(|(_, it)| !is_chained(it)).count() > 1
}

/// Why no run of a task has a business date that counts.
fn undated(definition: &Definition, find: Find<'_>) -> Option<String> {
    let name = &definition.name;
    if joins_by_order(definition, find) {
        return Some(format!(
            "`{name}` joins its tasks by order, so its runs count for no date; give it `by: date`"
        ));
    }
    grace_of(&Rules::of(definition))
        .map(|_| format!("`{name}` is a monitor, and a ping has no business date"))
}

fn is_due_twice_a_day(id: TaskId, definition: &Definition, now: Timestamp) -> bool {
    let Ok(timetable) = Timetable::with_calendars(definition, id, now, &|_| None) else { return false };
    let clock = definition.business_clock();
    let instants = std::iter::successors(timetable.next_after(now), |at| timetable.next_after(*at));
    let mut before = None;
    instants.take(EXAMINED_MAX).map(|at| clock.date(at)).any(|date| before.replace(date) == Some(date))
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
            frequent.name
        ));
    }
    let zone = |definition: &Definition| definition.clock().name();
    let (_, other) = roots.iter().find(|(_, it)| zone(it) != zone(first))?;
    Some(format!(
        "`{}` has its dates in {}, and `{}` in {}; give them one `timezone`",
        first.name,
        zone(first),
        other.name,
        zone(other)
    ))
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
        let Some(awaited) = step.wait().and_then(|wait| wait.task()) else { continue };
        let before = reached(vec![awaited], find, |it| {
            predecessors(it).iter().copied().chain(it.awaited_tasks()).collect()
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

/// Warns of a join by order that could be one by date, and of dates for which a task is never due.
#[must_use]
pub fn date_warnings(definition: &Definition, find: Find<'_>, now: Timestamp) -> Vec<String> {
    let unscheduled = |tasks: &[TaskId]| {
        let roots = ancestors(tasks, find).into_iter().filter(|(_, it)| predecessors(it).is_empty());
        Vec::from_iter(roots.filter(|(_, it)| !it.trigger.has_schedule()).map(|(_, it)| it.name))
    };

    let mut warnings = Vec::new();
    if let Trigger::After { tasks, condition: AfterCondition::AllSucceeded } = &definition.trigger
        && joins_by_order(definition, find)
        && unscheduled(tasks).is_empty()
        && obstacle(tasks, find, now).is_none()
    {
        warnings.push(
            "/trigger: this join pairs the outcomes of its tasks by order, so after one extra run it mixes different days; \
             add `by: date`"
                .to_owned(),
        );
    }
    for name in unscheduled(&Vec::from_iter(definition.tasks_by_date())) {
        warnings.push(format!(
            "`{name}` has no schedule, so only its runs with `task run --date` count for a date"
        ));
    }
    warnings
}
