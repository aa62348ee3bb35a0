//! Plans the first instant of each task with business days that a request creates or changes.
//!
//! A draft is planned without the state, and so without its calendars.

use std::sync::Arc;

use escapement_domain::command::{NewTask, Origin, Request, TaskChange};
use escapement_domain::identifier::TaskId;
use escapement_domain::replica::Replica;
use escapement_domain::schedule::calendar::Calendar;
use escapement_domain::task::plan::Timetable;
use escapement_domain::task::rules::Rules;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::timestamp::Timestamp;

/// When a task was created, if it exists, and the calendars that its new rules name.
pub(crate) type Known = (Option<Timestamp>, Vec<Arc<Calendar>>);

/// `None` if a calendar is missing. The state rejects that.
pub(crate) fn known(replica: &Replica, origin: &Origin, task: TaskId, rules: &Rules) -> Option<Known> {
    let Origin::Client(client) = origin else { return None };
    let tenant = replica.tenant_number(&client.tenant)?;
    let calendars =
        rules.calendars.iter().map(|name| Some(replica.calendars().get(tenant, name)?.calendar.clone()));
    Some((replica.task(tenant, task).map(|task| task.created_at), calendars.collect::<Option<_>>()?))
}

/// `find` calls [`known`], so that the state is not locked while schedules are evaluated.
pub(crate) fn plan(request: &mut Request, at: Timestamp, find: &dyn Fn(TaskId, &Rules) -> Option<Known>) {
    let replace = |task: TaskId, rules: &Rules, definition: &Sealed, next: &mut Option<Timestamp>| {
        if rules.may_have_business_days(definition)
            && let Some(definition) = definition.open_definition().ok().filter(|it| it.has_business_days())
            && let Some((created_at, calendars)) = find(task, rules)
            && let Ok(timetable) = Timetable::compile(&definition, task, created_at.unwrap_or(at), calendars)
        {
            *next = timetable.next_after(at);
        }
    };
    let create = |new: &mut NewTask| replace(new.task, &new.rules, &new.definition, &mut new.next);

    match request {
        Request::CreateTasks(tasks) | Request::StageTasks { tasks, .. } => tasks.iter_mut().for_each(create),
        Request::UpdateTask { task, rules, definition, next, .. } => replace(*task, rules, definition, next),
        Request::ChangeTasks(changes) => {
            for (_, change) in &mut changes.items {
                match change {
                    TaskChange::Create(new) | TaskChange::Restore(new, ..) => create(new),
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
