//! The open incidents of the notifications page as CSV.

use escapement_domain::monitoring::incident::IncidentKind;
use escapement_service::monitoring::notifications::IncidentView;

use super::describe_state;
use crate::context::csv::{Rows, optional_cell as cell, table};
use crate::context::frame::{Page, Visitor};
use crate::monitoring::incidents::describe_problem;

const HEAD: &str =
    "notification,task_id,task,failures_in_a_row,since,looked_after_by,incident,subject,problem,reason,state";

pub(crate) async fn csv(visitor: Visitor) -> Page {
    let mut rows = Rows::new();
    for view in visitor.call.service.notification_service().notifications(&visitor.caller).await? {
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
