//! Plans the first instant of each task that a request creates or changes, where that depends on the state.
//!
//! A draft is planned without the state, and so without its calendars and without the instants that ran early.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::{NewTask, Origin, Request, TaskChange};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::clock_skew::InstantRange;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_schedule::calendar::Calendar;

/// What the state knows about a task that is created or changed.
pub(crate) struct Known {
    /// `None` for a new task.
    created_at: Option<Timestamp>,
    /// The calendars that its new rules name.
    calendars: Vec<Arc<Calendar>>,
    /// The instants that were settled while a clock ran ahead.
    early: Vec<InstantRange>,
}

/// `None` if a calendar is missing. The state rejects that.
pub(crate) fn known(
    state: &ClusterState,
    origin: &Origin,
    task: TaskId,
    rules: &SchedulingRules,
    at: Timestamp,
) -> Option<Known> {
    let Origin::Client(client) = origin else { return None };
    let tenant = state.tenant_number(&client.tenant)?;
    let calendars =
        rules.calendars.iter().map(|name| Some(state.calendars().get(tenant, name)?.calendar.clone()));
    let task = state.task(tenant, task);

    // A new time for a one-time task is a request to run it then.
    let is_moved =
        |task: &&Task| matches!(rules.timing, Timing::Once { .. }) && rules.timing != task.rules.timing;
    Some(Known {
        created_at: task.map(|task| task.created_at),
        calendars: calendars.collect::<Option<_>>()?,
        // Unlike `ran_early`, this also covers a task that is rewound before the request is applied.
        early: task.filter(|task| !is_moved(task)).map(|task| task.early_at(at)).unwrap_or_default(),
    })
}

/// `find` calls [`known`], so that the state is not locked while schedules are evaluated.
pub(crate) fn plan(
    request: &mut Request,
    at: Timestamp,
    find: &dyn Fn(TaskId, &SchedulingRules) -> Option<Known>,
) {
    let replace = |task: TaskId,
                   rules: &SchedulingRules,
                   definition: &Sealed,
                   next: &mut Option<Timestamp>| {
        let Some(Known { created_at, calendars, early }) = find(task, rules) else { return };
        let early_range =
            |next: Option<Timestamp>| early.iter().find(|range| next.is_some_and(|next| range.holds(next)));
        if (rules.may_have_business_days(definition) || early_range(*next).is_some())
            && let Ok(definition) = definition.open_definition()
            && let Ok(timetable) = Timetable::compile(&definition, task, created_at.unwrap_or(at), calendars)
        {
            if definition.has_business_days() {
                *next = timetable.next_after(at);
            }
            while let Some(range) = early_range(*next) {
                *next = timetable.next_after(range.last);
            }
        }
    };
    let create = |new: &mut NewTask| {
        if new.rules.may_have_business_days(&new.definition) {
            replace(new.task, &new.rules, &new.definition, &mut new.next);
        }
    };

    match request {
        Request::CreateTasks(tasks) | Request::StageTasks { tasks, .. } => tasks.iter_mut().for_each(create),
        Request::UpdateTask { task, rules, definition, next, .. } => replace(*task, rules, definition, next),
        Request::ChangeTasks(changes) => {
            for (_, change) in &mut changes.items {
                match change {
                    TaskChange::Create(new) | TaskChange::Restore { new, .. } => create(new),
                    TaskChange::Update { task, rules, definition, next, .. } => {
                        replace(*task, rules, definition, next)
                    }
                    TaskChange::Delete { .. } => {}
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::timestamp::Span;
    use escapement_domain::tasks::action::{Action, Operation};
    use escapement_domain::tasks::definition::Definition;
    use escapement_schedule::trigger::{IfPast, Trigger};

    use super::*;

    /// The first instant of an update at time 0 whose draft has the instant `drafted`.
    fn planned(trigger: Trigger, drafted: i64, early: &[(i64, i64)]) -> Option<i64> {
        let action = Action::Builtin { operation: Operation::Noop, parameters: None };
        let definition = Definition::new("nightly", trigger, action);
        let mut request = Request::UpdateTask {
            task: TaskId(1),
            expected_version: None,
            rules: Box::new(SchedulingRules::of(&definition)),
            definition: Sealed::definition(&definition),
            next: Some(Timestamp(drafted)),
            covers: Vec::new(),
        };
        let early = early
            .iter()
            .map(|(first, last)| InstantRange { first: Timestamp(*first), last: Timestamp(*last) });
        let known = || Known {
            created_at: Some(Timestamp(0)),
            calendars: Vec::new(),
            early: early.clone().collect(),
        };

        plan(&mut request, Timestamp(0), &|_, _| Some(known()));
        let Request::UpdateTask { next, .. } = request else { panic!("it is still an update") };
        next.map(|next| next.0)
    }

    #[test]
    fn an_update_does_not_repeat_an_instant_that_ran_early() {
        let every_second = || Trigger::Interval { every: Span::seconds(1), anchor: Some(Timestamp(0)) };
        assert_eq!(planned(every_second(), 1_000, &[(1, 2_000), (2_500, 3_000)]), Some(4_000));
        assert_eq!(planned(every_second(), 1_000, &[(1_500, 3_000)]), Some(1_000));

        let once = Trigger::Once { at: Timestamp(1_000), if_past: IfPast::Run };
        assert_eq!(planned(once, 1_000, &[(1, 1_000)]), None);
    }
}
