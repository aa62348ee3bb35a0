//! Retries or cancels all executions that match a filter: the question with their count, and then the progress.

use std::sync::Arc;

use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::bulk_operation::{BulkAction, BulkOperation};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_formats::json::ValidationError;
use escapement_security::Permission;

use super::execution_list::filters::{Filters, ResolvedFilters};
use super::execution_list::{cause_text, task_name};
use crate::context::confirm::Confirmation;
use crate::context::formatting::{DisplayTime, StatusIcon, format_duration, grouped, grouped_count};
use crate::context::frame::{Frame, Page, PageError, Visitor, see_other};
use crate::context::paging::{Pager, excerpt};

const OPERATIONS_PER_PAGE: usize = 25;

#[derive(Template)]
#[template(path = "bulk_operations.html")]
struct Operations {
    frame: Frame,
    rows: Vec<Progress>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "bulk_operation.html")]
struct Operation {
    frame: Frame,
    progress: Progress,
    may_stop: bool,
    task: Option<TaskId>,
    stop_reason: Option<Arc<str>>,
    /// The widths of the bar: up to the end of the done executions, and of the refused ones.
    shares: [u64; 2],
    facts: [(&'static str, String); 5],
    /// Each reason with its count and an example.
    refusals: Vec<(String, String, ExecutionId)>,
}

struct Progress {
    id: CommandId,
    icon: StatusIcon,
    headline: String,
    conditions: String,
    requested_by: Arc<str>,
    started: DisplayTime,
}

/// The action and the filter in the address of the question, or of its answer.
struct Selection {
    action: BulkAction,
    filter: ExecutionFilter,
    fields: Filters,
    /// When the question counted the executions.
    counted_at: Option<Timestamp>,
}

/// The imperative and the participles of an action.
fn verbs(action: BulkAction) -> [&'static str; 3] {
    if action == BulkAction::Retry {
        ["Retry", "Retrying", "Retried"]
    } else {
        ["Cancel", "Cancelling", "Cancelled"]
    }
}

fn invalid(field: &str, detail: &str) -> PageError {
    Problem::invalid(vec![ValidationError { pointer: format!("?{field}"), detail: detail.into() }]).into()
}

/// A filter in words, with the `cause` as an error's pattern if that is known.
fn conditions(visitor: &Visitor, filter: &ExecutionFilter, cause: Option<String>) -> Vec<String> {
    let mut all = vec![
        filter.task.map_or_else(|| "All tasks".into(), |id| format!("Task: {}", task_name(visitor, id))),
    ];
    if !filter.statuses.is_empty() {
        let name = |status: &Status| match (status, filter.is_blocked) {
            (Status::Running, Some(true)) => "workflow runs whose steps all wait".into(),
            (Status::Running, Some(false)) => "running, except workflow runs whose steps all wait".into(),
            _ => status.name().replace('_', " "),
        };
        let names: Vec<String> = filter.statuses.iter().map(name).collect();
        all.push(format!("Status: {}", names.join(", ")));
    }
    for (name, value) in &filter.parameters {
        all.push(format!("Parameter: {name}={value}"));
    }
    let optional = [
        ("Error contains:", filter.error.clone()),
        ("Cause:", cause.or(filter.cause.map(|cause| cause.to_string()))),
        ("Scheduled from", filter.from.map(|at| visitor.zone.day(at).text)),
        ("Scheduled before", filter.to.map(|at| visitor.zone.day(at).text)),
    ];
    for (label, text) in optional {
        all.extend(text.map(|text| format!("{label} {text}")));
    }
    all
}

impl Selection {
    async fn read(visitor: &Visitor) -> Result<Self, PageError> {
        let action = match visitor.call.segment("action") {
            "retry" => BulkAction::Retry,
            "cancel" => BulkAction::Cancel,
            _ => return Err(invalid("action", "the action must be `retry` or `cancel`")),
        };
        let mut parameters = visitor.call.parameters()?;
        let mut fields = Filters::read(&mut parameters);
        let counted_at = parameters.instant("counted");
        parameters.finish()?;

        // A condition that was ignored would select more executions than the user meant.
        let ResolvedFilters { mut filter, exact, errors, .. } = fields.resolve(visitor).await?;
        if let Some((field, error)) = errors.filled().first() {
            return Err(invalid(field, error));
        }
        if !fields.host.is_empty() {
            return Err(invalid("host", "a bulk operation cannot select executions by host"));
        }
        if filter.statuses.is_empty() {
            filter.statuses = action.statuses().to_vec();
        }
        Ok(Self { action, filter, fields: exact, counted_at })
    }
}

pub(crate) async fn confirm(visitor: Visitor) -> Page {
    let Selection { action, filter, fields, .. } = Selection::read(&visitor).await?;
    let back = format!("/executions?{}", fields.query());
    let items = conditions(&visitor, &filter, cause_text(&visitor, &filter).await?);

    // Executions that start or fail while the user reads the count are left alone.
    let (count, counted_at) =
        visitor.call.service.execution_service().count_bulk(&visitor.caller, action, &filter).await?;

    let (button, consequence) = match action {
        _ if count == 0 => ("", "No execution matches these conditions."),
        BulkAction::Retry => (
            "Retry executions",
            "Each is queued again with its parameters. The cluster does the work, and you can stop it.",
        ),
        _ => (
            "Cancel executions",
            "Waiting executions never start, and running ones are stopped. The cluster does the work, and you can stop it.",
        ),
    };
    let title = match count {
        0 => format!("Nothing to {}", action.name()),
        _ => format!("{} {}?", verbs(action)[0], grouped_count(count, "execution", "executions")),
    };
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Bulk operations", title, &visitor),
        consequence: consequence.into(),
        items,
        button,
        action: format!("/bulk/{}?{}&counted={counted_at}", action.name(), fields.query()),
        fields: Vec::new(),
        back,
    }))
}

pub(crate) async fn start(visitor: Visitor) -> Page {
    let Selection { action, filter, counted_at, .. } = Selection::read(&visitor).await?;
    let operation = visitor
        .call
        .service
        .execution_service()
        .start_bulk(&visitor.caller, action, &filter, counted_at)
        .await?;
    Ok(see_other(&format!("/bulk-operations/{}", operation.id)))
}

impl Progress {
    fn new(visitor: &Visitor, operation: &BulkOperation) -> Self {
        let [_, doing, done] = verbs(operation.action);
        let total = grouped_count(operation.total, "execution", "executions");
        let part = grouped(operation.done);
        let (status, label, headline) = match &operation.end {
            None => (Status::Running, "Running", format!("{doing} {total}: {part} done")),
            Some(end) if end.stop_reason.is_some() => {
                (Status::Cancelled, "Stopped", format!("{done} {part} of {total}, then stopped"))
            }
            Some(_) if operation.refused() > 0 => {
                (Status::Failed, "Completed with refusals", format!("{done} {part} of {total}"))
            }
            Some(_) if operation.done < operation.total => {
                (Status::Succeeded, "Completed", format!("{done} {part} of {total}"))
            }
            Some(_) => (
                Status::Succeeded,
                "Completed",
                format!("{done} {}", grouped_count(operation.done, "execution", "executions")),
            ),
        };
        Self {
            id: operation.id,
            icon: StatusIcon { label, ..StatusIcon::of(status) },
            headline,
            conditions: excerpt(conditions(visitor, &operation.filter, None).join(" · ")),
            requested_by: operation.requested_by.clone(),
            started: visitor.zone.relative(visitor.call.service.now(), operation.started_at),
        }
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let mut operations = visitor.call.service.execution_service().bulk_operations(&visitor.caller).await?;
    let pager = Pager::cut(&visitor, &mut operations, OPERATIONS_PER_PAGE);
    let rows = operations.iter().map(|operation| Progress::new(&visitor, operation)).collect();
    Ok(visitor.show(&Operations {
        frame: Frame::new("Bulk operations", "Bulk operations", &visitor),
        rows,
        pager,
    }))
}

fn id_in_path(visitor: &Visitor) -> Result<CommandId, PageError> {
    visitor
        .call
        .segment("operation")
        .parse()
        .map_err(|_| invalid("operation", "this is not the id of a bulk operation"))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let service = &visitor.call.service;
    let operation =
        service.execution_service().bulk_operation(&visitor.caller, id_in_path(&visitor)?).await?;
    let BulkOperation { done, total, end, filter, .. } = &*operation;
    let stop_reason = end.as_ref().and_then(|end| end.stop_reason.clone());
    let left = if end.is_some() && stop_reason.is_none() { "No longer matched" } else { "Left" };
    let duration = end.as_ref().map_or(service.now(), |end| end.at).since(operation.started_at);

    let is_own = *operation.requested_by == visitor.caller.principal.subject;
    let progress = Progress::new(&visitor, &operation);
    Ok(visitor.show(&Operation {
        frame: Frame::new("Bulk operations", progress.headline.clone(), &visitor),
        progress,
        may_stop: end.is_none() && (is_own || visitor.caller.may(Permission::OperateTasks).is_ok()),
        task: filter.task,
        stop_reason,
        shares: [*done, done + operation.refused()]
            .map(|count| (count * 100).checked_div(*total).unwrap_or(0).min(100)),
        facts: [
            ("Matched", grouped(total)),
            (verbs(operation.action)[2], grouped(done)),
            ("Refused", grouped(operation.refused())),
            (left, grouped(operation.left())),
            ("Duration", format_duration(duration)),
        ],
        refusals: operation
            .reasons
            .iter()
            .map(|it| (excerpt(it.refusal.to_string()), grouped(it.count), it.example))
            .collect(),
    }))
}

pub(crate) async fn stop(visitor: Visitor) -> Page {
    let id = id_in_path(&visitor)?;
    visitor.call.service.execution_service().stop_bulk(&visitor.caller, id).await?;
    Ok(see_other(&format!("/bulk-operations/{id}")))
}
