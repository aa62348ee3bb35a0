//! The task list and its CSV export.

use std::cmp::Reverse;

use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::state::Status;
use escapement_domain::starts::Hold;
use escapement_schedule::trigger::Trigger;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::survey::{SURVEYED_TASKS_MAX, TaskOrder, TaskSurvey};
use escapement_service::tasks::view::{TaskState, TaskView};
use escapement_service::{Consistency, ServiceError};

use super::list_query::{ConditionFilter, ListQuery, ORDERS};
use super::recent_executions::{RECENT_EXECUTIONS, RecentExecutions};
use super::{FAILING, icon_of, late_runs, runs, selection};
use crate::context::csv::{lines, optional_cell, pages};
use crate::context::formatting::{DisplayTime, StatusIcon, grouped};
use crate::context::frame::{Frame, Page, PageError, Visitor};
use crate::context::paging::shortened;

/// Tasks per page.
pub(super) const ROWS: usize = 50;
/// Tasks read per batch for the CSV.
const CSV_PAGE: usize = 1_000;
const CSV_HEAD: &str =
    "task_id,task,state,schedule,labels,owner,next_fire_at,last_status,last_finished_at,failures_in_a_row";
/// The most frequent labels that are offered as filters.
const LABELS: usize = 20;

#[derive(Template)]
#[template(path = "tasks.html")]
struct Tasks {
    frame: Frame,
    headline: String,
    summary: String,
    notice: Option<String>,
    /// The number of tasks surveyed, if the list is incomplete.
    partial: Option<String>,
    may_create: bool,
    may_operate: bool,
    may_delete: bool,
    query: ListQuery,
    /// The query string of this page.
    here: String,
    filters: Vec<Chip>,
    labels: Vec<Chip>,
    /// Each order: its name, its query string, and whether it is on.
    orders: Vec<(&'static str, String, bool)>,
    rows: Vec<TaskRow>,
    paging: Paging,
}

struct Chip {
    name: String,
    icon: Option<StatusIcon>,
    count: String,
    query: String,
    is_on: bool,
}

#[derive(Default)]
struct Paging {
    position: String,
    previous: Option<String>,
    next: Option<String>,
}

struct TaskRow {
    id: String,
    name: String,
    labels: String,
    icon: Option<StatusIcon>,
    schedule: String,
    unserved: Option<String>,
    recent: RecentExecutions,
    next: Result<DisplayTime, &'static str>,
    may_operate: bool,
    may_delete: bool,
}

/// Exports every matching task.
pub(crate) async fn csv(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let query = ListQuery::read(&mut parameters);
    parameters.finish()?;
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    let read = move |mut after: Option<TaskId>| {
        let service = service.clone();
        let caller = caller.clone();
        let query = query.clone();
        async move {
            let tasks = service.task_service();
            let cells = |task: &TaskView| {
                cells(task, service.schedule_service().describe_schedule(&caller, &task.definition))
            };
            loop {
                let mut page = tasks.tasks(&caller, &query.filter(), None, after, CSV_PAGE).await?;
                page.items.retain(|task| query.admits(task.state, tasks.condition(&caller, task.id)));
                // An empty chunk would end the response.
                if !page.items.is_empty() || page.next.is_none() {
                    return Ok((lines(&page.items.iter().map(cells).collect()), page.next.map(Some)));
                }
                after = page.next;
                tokio::task::yield_now().await;
            }
        }
    };
    pages("tasks", CSV_HEAD, None, read).await
}

fn cells(task: &TaskView, schedule: String) -> Vec<String> {
    let labels = task.definition.labels.iter().map(|(name, value)| format!("{name}={value}"));
    vec![
        task.id.to_string(),
        task.name.clone(),
        task.state.word().to_owned(),
        schedule,
        labels.collect::<Vec<_>>().join(" "),
        task.owner.to_string(),
        optional_cell(task.next_fire_at),
        optional_cell(task.last_execution.map(|last| last.status.name())),
        optional_cell(task.last_execution.map(|last| last.finished_at)),
        task.failures.to_string(),
    ]
}

pub(crate) async fn show(mut visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut query = ListQuery::read(&mut parameters);
    let after: Option<TaskId> = parameters.id("after");
    let number = parameters.number("page", 1..=u64::from(u16::MAX));
    let notice = selection::notice(&mut parameters);
    parameters.finish()?;
    if after.is_some() {
        query.order = TaskOrder::Created;
    }
    let tasks = visitor.call.service.task_service();
    let any_state = TaskFilter { state: None, ..query.filter() };
    let mut survey = tasks.survey(&visitor.caller, &any_state, query.order, SURVEYED_TASKS_MAX).await?;
    // The first read was linearizable, so local reads are fresh enough.
    visitor.caller.consistency = Consistency::Local;
    let caller = &visitor.caller;
    let filters = filters(&query, &survey);
    let labels = labels(&query, &survey);
    let summary = summary(&query, &survey);
    if survey.is_partial && query.state.is_some() {
        survey = tasks.survey(caller, &query.filter(), query.order, SURVEYED_TASKS_MAX).await?;
    }
    let total = count(&query, &survey);
    let uses_cursor =
        query.order == TaskOrder::Created && query.show.is_none() && (survey.is_partial || after.is_some());
    let (views, paging) = if uses_cursor {
        let page = tasks.tasks(caller, &query.filter(), None, after, ROWS).await?;
        let next = page.next.map(|next| query.suffix(Some(format!("after={next}"))));
        (page.items, Paging { next, ..Paging::default() })
    } else {
        numbered_page(&visitor, &query, &survey, number.unwrap_or(1) as usize).await?
    };
    let mut unserved = tasks.unserved(caller, &views.iter().map(|task| task.id).collect::<Vec<_>>());
    let mut rows = Vec::new();
    for task in views {
        let unserved = unserved.remove(&task.id);
        rows.push(row(&visitor, task, unserved).await?);
    }
    let orders = ORDERS.map(|(_, order, name)| {
        (name, ListQuery { order, ..query.clone() }.suffix(None), order == query.order)
    });
    let kind = filters.iter().skip(1).find(|chip| chip.is_on).map(|chip| chip.name.to_lowercase() + " ");
    let position =
        after.map(|after| format!("after={after}")).or(number.map(|number| format!("page={number}")));
    Ok(visitor.show(&Tasks {
        frame: Frame::new("Tasks", "Tasks", &visitor),
        headline: format!(
            "{total} {}{}",
            kind.unwrap_or_default(),
            if total == "1" { "task" } else { "tasks" }
        ),
        summary,
        notice,
        partial: (survey.is_partial && is_partial(&query, &survey) && !uses_cursor)
            .then(|| grouped(SURVEYED_TASKS_MAX)),
        may_create: visitor.may_create(),
        may_operate: rows.iter().any(|row| row.may_operate),
        may_delete: rows.iter().any(|row| row.may_delete),
        here: query.suffix(position),
        query,
        filters,
        labels,
        orders: orders.into(),
        rows,
        paging,
    }))
}

fn matching(query: &ListQuery, survey: &TaskSurvey) -> impl Iterator<Item = TaskId> {
    survey.tasks.iter().filter(|task| query.admits(task.state, task.condition)).map(|task| task.id)
}

fn is_partial(query: &ListQuery, survey: &TaskSurvey) -> bool {
    match query.show {
        None => survey.is_partial,
        Some(ConditionFilter::Failing) => survey.omits_failing,
        Some(ConditionFilter::Running | ConditionFilter::Waiting) => survey.omits_open,
    }
}

fn at_least(count: usize, is_partial: bool) -> String {
    grouped(count) + if is_partial { "+" } else { "" }
}

fn count(query: &ListQuery, survey: &TaskSurvey) -> String {
    match survey.total {
        Some(total) if query.show.is_none() && query.state.is_none() => grouped(total),
        _ => at_least(matching(query, survey).count(), is_partial(query, survey)),
    }
}

async fn numbered_page(
    visitor: &Visitor,
    query: &ListQuery,
    survey: &TaskSurvey,
    number: usize,
) -> Result<(Vec<TaskView>, Paging), PageError> {
    // A list may shrink while its last page is open.
    let last = matching(query, survey).count().div_ceil(ROWS).max(1);
    let number = number.min(last);
    let skipped = (number - 1) * ROWS;
    let mut views = Vec::new();
    for id in matching(query, survey).skip(skipped).take(ROWS) {
        match visitor.call.service.task_service().task(&visitor.caller, id).await {
            Err(ServiceError::NoSuchTask) => {}
            view => views.push(view?),
        }
    }
    let link = |number: usize| query.suffix(Some(format!("page={number}")));
    let paging = Paging {
        position: format!(
            "{} to {} of {}",
            grouped(skipped + 1),
            grouped(skipped + views.len()),
            count(query, survey)
        ),
        previous: (number > 1).then(|| link(number - 1)),
        next: (number < last).then(|| link(number + 1)),
    };
    Ok((views, paging))
}

fn summary(query: &ListQuery, survey: &TaskSurvey) -> String {
    let terms = [&query.search, &query.label].into_iter().filter(|term| !term.is_empty());
    let terms: Vec<String> = terms.map(|term| format!("“{term}”")).collect();
    match survey.tasks.iter().filter(|task| task.condition.is_failing).count() {
        _ if survey.omits_failing && !survey.is_partial => {
            "The ledger is catching up, so failing tasks may be missing.".into()
        }
        _ if !terms.is_empty() => format!("Matching {}.", terms.join(" and ")),
        _ if survey.tasks.is_empty() || query.show.is_some() || query.state.is_some() => String::new(),
        0 if !survey.omits_failing => "None is failing.".into(),
        1 if !survey.omits_failing => "One is failing.".into(),
        failing => format!("{} are failing.", at_least(failing, survey.omits_failing)),
    }
}

fn filters(query: &ListQuery, survey: &TaskSurvey) -> Vec<Chip> {
    let chip = |name: &str, icon, show, state| {
        let target = ListQuery { show, state, ..query.clone() };
        let is_on = query.show == show && query.state == state;
        Chip { name: name.into(), icon, count: count(&target, survey), query: target.suffix(None), is_on }
    };
    vec![
        chip("All", None, None, None),
        chip("Failing", Some(FAILING), Some(ConditionFilter::Failing), None),
        chip("Running", Some(StatusIcon::of(Status::Running)), Some(ConditionFilter::Running), None),
        chip("Waiting", Some(StatusIcon::WAITING), Some(ConditionFilter::Waiting), None),
        chip("Paused", Some(StatusIcon::PAUSED), None, Some(TaskState::Paused)),
        chip("Active", None, None, Some(TaskState::Active)),
        chip("Finished", None, None, Some(TaskState::Finished)),
    ]
}

/// The most frequent labels, or only the chosen one, whose chip removes the filter.
fn labels(query: &ListQuery, survey: &TaskSurvey) -> Vec<Chip> {
    let is_on = !query.label.is_empty();
    let mut labels: Vec<(&str, usize)> = match is_on {
        true => vec![(query.label.as_str(), survey.tasks.len())],
        false => survey.labels.iter().map(|(label, count)| (&**label, *count)).collect(),
    };
    labels.shared_sort_by_key(|(_, count)| Reverse(*count));
    let chip = |(name, count): (&str, usize)| Chip {
        name: shortened(name),
        icon: None,
        count: at_least(count, survey.is_partial),
        query: ListQuery { label: if is_on { String::new() } else { name.into() }, ..query.clone() }
            .suffix(None),
        is_on,
    };
    labels.into_iter().take(LABELS).map(chip).collect()
}

async fn row(visitor: &Visitor, task: TaskView, unserved: Option<String>) -> Result<TaskRow, PageError> {
    let service = &visitor.call.service;
    let runs = runs(visitor, task.id, RECENT_EXECUTIONS).await?;
    let labels = task.definition.labels.iter().map(|(name, value)| format!("{name}={value}"));
    let schedule = service.schedule_service().describe_schedule(&visitor.caller, &task.definition);
    Ok(TaskRow {
        icon: icon_of(&task, service.task_service().condition(&visitor.caller, task.id)),
        labels: shortened(&labels.collect::<Vec<_>>().join(" · ")),
        schedule: shortened(&visitor.zone.localize(&schedule)),
        unserved,
        recent: RecentExecutions::of(&runs, &late_runs(visitor, &runs).await?),
        next: match (task.next_fire_at, &task.definition.trigger) {
            _ if service.problem_service().why_task_cannot_run(&visitor.caller, task.id).is_some() => {
                Err("cannot run")
            }
            _ if let Some(hold) = service.task_service().hold(&task) => {
                Err(if hold == Hold::Paused { "held" } else { "frozen" })
            }
            (Some(at), _) => Ok(visitor.zone.relative(service.now(), at)),
            _ if task.state != TaskState::Active => Err(task.state.word()),
            (None, Trigger::Timer { .. }) => Err("by timer"),
            (None, trigger) if trigger.event().is_some() => Err("on event"),
            (None, Trigger::After { .. }) => Err("in a chain"),
            (None, Trigger::Manual) => Err("manual"),
            (None, _) => Err("none"),
        },
        may_operate: visitor.may_operate(&task),
        may_delete: visitor.caller.may_change_task(&task).is_ok(),
        id: task.id.to_string(),
        name: task.name,
    })
}
