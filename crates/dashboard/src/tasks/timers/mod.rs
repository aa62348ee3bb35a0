//! Pending timers: their number for each task, the list of one task, and cancellation.
//!
//! Keys travel in the query or the form, because they may contain slashes.

pub(crate) mod form;

use actix_web::web::Form;
use askama::Template;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::response::Rejection;
use escapement_domain::timers::{Timer, TimerId, TimerRejection};
use escapement_service::ServiceError;
use escapement_service::tasks::timers::TimerSummary;
use escapement_service::tasks::view::TaskView;
use serde::Deserialize;

use crate::context::confirm::Confirmation;
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use crate::context::paging::{ROWS_MAX, fitted};

/// The feedback for each value of the parameter `done`.
const NOTICES: [(&str, &str); 5] = [
    ("changed", "The timer is changed."),
    ("set", "The timer is set."),
    ("replaced", "The timer is set. It replaced a pending timer with the same key."),
    ("cancelled", "The timer is cancelled."),
    ("missing", "The timer was no longer pending."),
];

#[derive(Template)]
#[template(path = "timers.html")]
struct TimersPage {
    frame: Frame,
    headline: String,
    may_create: bool,
    is_partial: bool,
    rows: Vec<TimerTaskRow>,
    next: Option<String>,
}

struct TimerTaskRow {
    id: TaskId,
    name: String,
    summary: TimerSummary,
    due: Option<DisplayTime>,
}

#[derive(Template)]
#[template(path = "task_timers.html")]
struct TaskTimersPage<'a> {
    frame: Frame,
    task: &'a TaskView,
    headline: String,
    summary: TimerSummary,
    notice: Option<&'static str>,
    /// The execution of a timer that was cancelled too late.
    fired: Option<ExecutionId>,
    key: &'a str,
    may_operate: bool,
    rows: Vec<TimerRow<'a>>,
    next: Option<String>,
}

struct TimerRow<'a> {
    timer: &'a Timer,
    encoded_key: String,
    due: DisplayTime,
    due_day: String,
}

#[derive(Deserialize)]
pub(crate) struct CancellationForm {
    key: String,
}

fn headline(pending: usize) -> String {
    match pending {
        0 => "No timer is pending".into(),
        _ => counted(pending, "timer is pending", "timers are pending"),
    }
}

/// The task in the path, which must have a timer trigger.
async fn timer_task(visitor: &Visitor) -> Result<(TaskView, TimerSummary), PageError> {
    let service = &visitor.call.service;
    let task = service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    let summary = service.timer_service().summary(&visitor.caller, task.id)?;
    Ok((task, summary.ok_or(ServiceError::Rejected(Rejection::Timer(TimerRejection::WrongTrigger, Since)))?))
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let after: Option<TaskId> = parameters.id("after");
    parameters.finish()?;
    let service = &visitor.call.service;
    let (tasks, is_partial) =
        service.timer_service().timer_tasks(&visitor.caller, after, ROWS_MAX + 1).await?;
    let mut rows = Vec::new();
    for &id in tasks.iter().take(ROWS_MAX) {
        if let Some(summary) = service.timer_service().summary(&visitor.caller, id)?
            && let Some(name) = service.visible_name(&visitor.caller, id)
        {
            let due = summary.next_at.map(|at| visitor.zone.relative(service.now(), at));
            rows.push(TimerTaskRow { id, name, summary, due });
        }
    }
    let next = (tasks.len() > ROWS_MAX).then(|| format!("/timers?after={}", tasks[ROWS_MAX - 1]));
    let scope = if next.is_some() || after.is_some() { " for the tasks on this page" } else { "" };
    Ok(visitor.show(&TimersPage {
        frame: Frame::new("Timers", "Timers", &visitor),
        headline: headline(rows.iter().map(|row| row.summary.pending).sum()) + scope,
        may_create: visitor.may_create(),
        is_partial,
        rows,
        next,
    }))
}

pub(crate) async fn of_task(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let key = parameters.text("key").unwrap_or_default();
    let notice = parameters.choice("done", &NOTICES);
    let fired = parameters.id("fired");
    let after = parameters.cursor(|text| {
        let (at, sequence) = text.split_once('.')?;
        Some(TimerId { at: Timestamp(at.parse().ok()?), sequence: sequence.parse().ok()? })
    });
    parameters.finish()?;
    let (task, summary) = timer_task(&visitor).await?;
    let service = visitor.call.service.timer_service();
    let timers = match key.as_str() {
        "" => service.timers(&visitor.caller, task.id, after, ROWS_MAX + 1).await?,
        key => service.timer(&visitor.caller, task.id, key).await?.into_iter().collect(),
    };
    let now = visitor.call.service.now();
    Ok(visitor.show(&fitted(|limit| TaskTimersPage {
        frame: Frame::new("Timers", format!("Timers of {}", task.name), &visitor),
        task: &task,
        headline: headline(summary.pending),
        summary,
        notice,
        fired,
        key: &key,
        may_operate: visitor.may_operate(&task),
        rows: timers
            .iter()
            .take(limit)
            .map(|timer| TimerRow {
                timer,
                encoded_key: encoded(timer.key()),
                due: visitor.zone.relative(now, timer.id().at),
                due_day: visitor.zone.day(timer.id().at).text,
            })
            .collect(),
        next: (timers.len() > limit).then(|| {
            let last = timers[limit - 1].id();
            format!("/tasks/{}/timers?cursor={}.{}", task.id, last.at.0, last.sequence)
        }),
    })))
}

pub(crate) async fn confirm_cancellation(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let key = parameters.text("key").unwrap_or_default();
    parameters.finish()?;
    let (task, _) = timer_task(&visitor).await?;
    visitor.caller.may_operate_task(&task)?;
    let back = format!("/tasks/{}/timers", task.id);
    let Some(timer) = visitor.call.service.timer_service().timer(&visitor.caller, task.id, &key).await?
    else {
        return Ok(see_other(&format!("{back}?done=missing")));
    };
    let due = visitor.zone.day(timer.id().at).full;
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Timers", format!("Cancel the timer {key}?"), &visitor),
        consequence: format!("It will not start {} on {due}.", task.name),
        items: Vec::new(),
        button: "Cancel timer",
        action: format!("{back}/cancel"),
        fields: vec![("key", key)],
        back,
    }))
}

pub(crate) async fn cancel(visitor: Visitor, form: Form<CancellationForm>) -> Page {
    let task = visitor.call.task()?;
    let outcome =
        match visitor.call.service.timer_service().cancel_timer(&visitor.caller, task, &form.key).await {
            Ok(()) => "done=cancelled".into(),
            Err(ServiceError::Rejected(Rejection::Timer(TimerRejection::Fired { execution }, _))) => {
                format!("fired={execution}")
            }
            Err(ServiceError::Rejected(Rejection::Timer(TimerRejection::NotPending { .. }, _))) => {
                "done=missing".into()
            }
            Err(error) => return Err(error.into()),
        };
    Ok(see_other(&format!("/tasks/{task}/timers?{outcome}")))
}
