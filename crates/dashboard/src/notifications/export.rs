//! The open incidents of the notifications page as CSV.

use escapement_domain::monitoring::incident::IncidentKind;
use escapement_service::monitoring::notifications::IncidentView;
use escapement_service::monitoring::notifications::service::ProblemView;

use super::describe_state;
use crate::csv::{Rows, optional_cell as cell, table};
use crate::frame::{Page, Visitor};
use crate::incidents::describe_problem;

const HEAD: &str =
    "notification,task_id,task,failures_in_a_row,since,looked_after_by,incident,subject,problem,reason,state";

pub(crate) async fn csv(visitor: Visitor) -> Page {
    let mut rows = Rows::new();
    for view in visitor.call.service.notification_service().notifications(&visitor.caller).await? {
        // Below format 17, a notification tracks only failing tasks.
        if view.incidents.is_empty() {
            rows.extend(view.problems.iter().map(|problem| failing_task_cells(&view.name, problem)));
        }
        rows.extend(view.incidents.iter().map(|incident| incident_cells(&view.name, incident)));
    }
    Ok(table("incidents", HEAD, &rows))
}

fn incident_cells(notification: &str, incident: &IncidentView) -> Vec<String> {
    vec![
        notification.to_owned(),
        cell(incident.task),
        cell(incident.task.map(|_| &incident.subject)),
        cell((incident.kind == IncidentKind::Failure).then_some(incident.count)),
        incident.since.to_string(),
        cell(incident.acknowledged.as_ref().map(|(_, by)| by)),
        incident.number.to_string(),
        incident.subject.clone(),
        describe_problem(incident.kind, incident.count),
        incident.reason.to_string(),
        describe_state(incident),
    ]
}

fn failing_task_cells(notification: &str, view: &ProblemView) -> Vec<String> {
    let by = view.acknowledged.as_ref().map(|(_, by)| by);
    vec![
        notification.to_owned(),
        view.task.to_string(),
        cell(view.name.as_ref()),
        view.problem.failures.to_string(),
        view.problem.since.to_string(),
        cell(by),
        String::new(),
        cell(view.name.as_ref()),
        describe_problem(IncidentKind::Failure, view.problem.failures),
        String::new(),
        by.map_or_else(|| "Open".into(), |by| format!("Acknowledged by {by}")),
    ]
}
