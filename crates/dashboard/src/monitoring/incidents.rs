//! The open incidents of all notifications, and their acknowledgement.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use actix_web::web::Form;
use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::is_node_host;
use escapement_domain::monitoring::incident::IncidentKind;
use escapement_security::Permission;
use escapement_service::monitoring::notifications::IncidentView;
use escapement_service::monitoring::notifications::service::NotificationView;
use escapement_service::{Caller, Consistency};
use serde::Deserialize;

use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::context::paging::{ROWS_MAX, excerpt, first_row, fitted};

#[derive(Template)]
#[template(path = "incidents.html")]
struct IncidentsPage<'a> {
    frame: Frame,
    headline: &'a str,
    has_notifications: bool,
    may_manage: bool,
    was_acknowledged: bool,
    /// The label and the path of each filter, and whether it is selected.
    filters: Vec<(String, String, bool)>,
    rows: &'a [IncidentLine],
    next: Option<String>,
}

struct IncidentLine {
    notification: String,
    number: u64,
    /// The incidents of further notifications about the same problem.
    others: String,
    subject: String,
    page: String,
    problem: String,
    reason: String,
    execution: Option<ExecutionId>,
    since: DisplayTime,
    state: String,
    is_acknowledged: bool,
    acknowledged_until: Option<DisplayTime>,
    may_acknowledge: bool,
}

#[derive(Deserialize)]
pub(crate) struct AcknowledgementForm {
    /// With 0, it lasts until the incident is resolved.
    #[serde(default)]
    hours: u16,
}

pub(crate) fn describe_problem(kind: IncidentKind, count: u32) -> String {
    let times = counted(count as usize, "time", "times");
    match kind {
        IncidentKind::Failure => format!("Failed {times}"),
        IncidentKind::Missed => format!("Missed its schedule {times}"),
        IncidentKind::Late => format!("Started late {times}"),
        IncidentKind::Overdue => "Deadline missed or at risk".into(),
        IncidentKind::Alert => "Alert raised".into(),
        IncidentKind::Breaker => "Circuit breaker open".into(),
        IncidentKind::Queue => "Queue has no worker".into(),
        IncidentKind::Destination => "Destination failing".into(),
        IncidentKind::Agent(_) => "Host offline".into(),
        IncidentKind::Duplicate(_) => "Agent started twice".into(),
        IncidentKind::Blocked(_) => "Agent cannot start work".into(),
        IncidentKind::Declined(_) => "Handed back by workers".into(),
        IncidentKind::Memory(_) => "Near the memory limit".into(),
        IncidentKind::Waiting(_) => "Runs wait to start".into(),
        IncidentKind::Stopped(_) => "Can no longer run".into(),
        IncidentKind::Cancelled(_) => "Cancelled or skipped by the system".into(),
        IncidentKind::LeftOut(_) => "Hosts left out".into(),
        IncidentKind::Expiring(_) => "Running out".into(),
        IncidentKind::Shard(_) => "Shard silent since a cold start".into(),
        IncidentKind::Unreachable(_) => "Attempt out of contact".into(),
    }
}

/// The incidents of one problem, each with its notification. The first is the one that needs attention most.
type ProblemIncidents<'a> = Vec<(&'a str, &'a IncidentView)>;

fn by_problem(notifications: &[NotificationView]) -> Vec<ProblemIncidents<'_>> {
    let mut problems = BTreeMap::<_, ProblemIncidents<'_>>::new();
    for view in notifications {
        for incident in &view.incidents {
            problems
                .entry((incident.kind, incident.task, &incident.subject))
                .or_default()
                .push((&view.name, incident));
        }
    }
    let urgency = |(_, it): &(&str, &IncidentView)| {
        (it.acknowledged.is_some(), Reverse((it.escalated, it.reported_at.is_some())))
    };
    problems.values_mut().for_each(|incidents| incidents.shared_sort_by_key(urgency));
    problems.into_values().collect()
}

impl IncidentLine {
    async fn of(visitor: &Visitor, incidents: &[(&str, &IncidentView)]) -> Self {
        let (notification, incident) = incidents[0];
        let service = &visitor.call.service;
        // The incident was just read linearizably, so a local read is fresh enough.
        let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
        let may_operate = match incident.task {
            _ if caller.may(Permission::OperateTasks).is_ok() => true,
            Some(id) => {
                service.task_service().task(&caller, id).await.is_ok_and(|task| visitor.may_operate(&task))
            }
            None => false,
        };
        let acknowledged = incident.acknowledged.as_ref();
        Self {
            notification: notification.to_owned(),
            number: incident.number,
            others: excerpt(
                incidents[1..].iter().map(|(name, other)| format!(", {name} #{}", other.number)).collect(),
            ),
            subject: incident.subject.clone(),
            page: match (incident.task, incident.kind) {
                (Some(task), _) => format!("/tasks/{task}"),
                (None, IncidentKind::Alert) => "/alerts".into(),
                (None, IncidentKind::Breaker) => "/limits".into(),
                (None, IncidentKind::Queue) => {
                    format!("/queues/{}", crate::context::frame::encoded(&incident.subject))
                }
                (None, IncidentKind::Agent(_)) if is_node_host(&incident.subject) => "/cluster".into(),
                (None, IncidentKind::Agent(_) | IncidentKind::Duplicate(_) | IncidentKind::Blocked(_))
                    if caller.may(Permission::ReadAgents).is_ok() =>
                {
                    format!("/hosts/{}", encoded(&incident.subject))
                }
                (None, _) => "/notifications".into(),
            },
            problem: describe_problem(incident.kind, incident.count),
            reason: visitor.zone.localize(&incident.reason),
            execution: incident.execution,
            since: visitor.zone.relative(service.now(), incident.since),
            state: match (acknowledged, incident.reported_at, incident.escalated) {
                (Some((_, by)), ..) => format!("Acknowledged by {by}"),
                (None, None, _) => "Not reported".into(),
                (None, Some(_), 0) => "Reported".into(),
                (None, Some(_), step) => format!("Escalated to step {step}"),
            },
            is_acknowledged: acknowledged.is_some(),
            acknowledged_until: acknowledged.and_then(|(until, _)| *until).map(|at| visitor.zone.day(at)),
            may_acknowledge: may_operate && acknowledged.is_none(),
        }
    }
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let only = parameters.choice("acknowledged", &[("true", true), ("false", false)]);
    let was_acknowledged = parameters.text("done").is_some();
    let start = first_row(&mut parameters);
    parameters.finish()?;
    let found = visitor.call.service.notification_service().notifications(&visitor.caller).await?;
    let mut incidents = by_problem(&found);
    let total = incidents.len();
    let waiting = incidents.iter().filter(|problem| problem[0].1.acknowledged.is_none()).count();
    incidents.retain(|problem| only.is_none_or(|only| only == problem[0].1.acknowledged.is_some()));
    incidents
        .shared_sort_by_key(|problem| (problem[0].1.acknowledged.is_some(), Reverse(problem[0].1.since)));
    let mut rows = Vec::new();
    for problem in incidents.iter().skip(start).take(ROWS_MAX) {
        rows.push(IncidentLine::of(&visitor, problem).await);
    }
    let headline = match (total, waiting) {
        (0, _) => "No open incidents".into(),
        (_, 0) => "All open incidents are acknowledged".into(),
        _ => counted(waiting, "incident needs attention", "incidents need attention"),
    };
    let path = |only: Option<bool>, start: usize| {
        let filter = only.map(|only| format!("&acknowledged={only}")).unwrap_or_default();
        format!("/incidents?start={start}{filter}")
    };
    let filters = [
        ("All", None, total),
        ("Unacknowledged", Some(false), waiting),
        ("Acknowledged", Some(true), total - waiting),
    ]
    .map(|(label, filter, count)| (format!("{label} ({count})"), path(filter, 0), filter == only));
    Ok(visitor.show(&fitted(|limit| IncidentsPage {
        frame: Frame::new("Incidents", "Incidents", &visitor),
        headline: &headline,
        has_notifications: !found.is_empty(),
        may_manage: visitor.caller.may(Permission::ManageNotifications).is_ok(),
        was_acknowledged,
        filters: if total == 0 { Vec::new() } else { filters.to_vec() },
        rows: &rows[..limit.min(rows.len())],
        next: (incidents.len() > start + limit).then(|| path(only, start + limit)),
    })))
}

/// Acknowledges an incident, and those of other notifications about the same problem.
pub(crate) async fn acknowledge(visitor: Visitor, form: Form<AcknowledgementForm>) -> Page {
    let call = &visitor.call;
    let until = (form.hours > 0).then(|| call.service.now().plus(Span::hours(form.hours.into())));
    let service = call.service.notification_service();
    let (name, number) = (call.segment("name"), call.incident()?);
    service.acknowledge_incident(&visitor.caller, name, number, until).await?;
    let found = service.notifications(&visitor.caller).await?;
    let has_it =
        |problem: &ProblemIncidents<'_>| problem.iter().any(|(own, it)| *own == name && it.number == number);
    for (name, other) in by_problem(&found).into_iter().find(has_it).unwrap_or_default() {
        if other.acknowledged.is_none() {
            service.acknowledge_incident(&visitor.caller, name, other.number, until).await?;
        }
    }
    Ok(see_other("/incidents?done=acknowledged"))
}
