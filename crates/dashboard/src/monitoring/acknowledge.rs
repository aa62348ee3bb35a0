//! The page behind the link in a notification. Anyone with the link can acknowledge the incident without
//! signing in.
//!
//! Invariant: following the link changes nothing, because mail scanners follow links too. Only the button
//! does.

use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_api::request::Report;
use escapement_base::timestamp::Span;
use escapement_domain::monitoring::incident::IncidentKind;
use escapement_service::monitoring::notifications::ProblemLink;
use serde::Deserialize;

use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Page, PageError, see_other, show as shown};
use crate::context::zone::Zone;

/// The acknowledgement periods: form value, label and duration.
const PERIODS: [(&str, &str, Option<Span>); 4] = [
    ("", "until the incident is resolved", None),
    ("1h", "for an hour", Some(Span::hours(1))),
    ("8h", "for 8 hours", Some(Span::hours(8))),
    ("1d", "for a day", Some(Span::hours(24))),
];

#[derive(Template)]
#[template(path = "acknowledge.html")]
struct LinkPage {
    key: String,
    notification: String,
    /// `None` once the incident is resolved.
    incident: Option<LinkedIncident>,
    periods: [(&'static str, &'static str, Option<Span>); 4],
}

struct LinkedIncident {
    headline: String,
    /// The words before the time at which it began.
    history: String,
    since: DisplayTime,
    acknowledged_by: Option<String>,
}

/// The headline of a task's incident, and the words before the time at which it began. The reason is not
/// shown, because a link may be forwarded and later reasons were not in its message.
fn describe(task: &str, kind: IncidentKind, count: u32) -> (String, String) {
    let times = counted(count as usize, "time", "times");
    let (problem, history) = match kind {
        IncidentKind::Failure => ("is failing", format!("It has failed {times}; the first failure was")),
        IncidentKind::Missed => ("missed its schedule", format!("This has happened {times}; the first was")),
        IncidentKind::Late => ("started late", format!("This has happened {times}; the first was")),
        IncidentKind::Overdue => ("missed its deadline, or is likely to", "The incident began".into()),
        IncidentKind::Alert => ("raised an alert", "The incident began".into()),
        IncidentKind::Unreachable(_) => ("is out of contact with its host", "The incident began".into()),
        IncidentKind::Breaker
        | IncidentKind::Queue
        | IncidentKind::Destination
        | IncidentKind::Agent(_)
        | IncidentKind::Duplicate(_)
        | IncidentKind::Blocked(_)
        | IncidentKind::Memory(_)
        | IncidentKind::Declined(_)
        | IncidentKind::Waiting(_)
        | IncidentKind::Stopped(_)
        | IncidentKind::Cancelled(_)
        | IncidentKind::LeftOut(_)
        | IncidentKind::Expiring(_)
        | IncidentKind::Shard(_) => ("has a problem", "The incident began".into()),
    };
    (format!("{task} {problem}"), history)
}

#[derive(Deserialize)]
pub(crate) struct Acknowledgement {
    /// One of [`PERIODS`].
    #[serde(default)]
    period: String,
}

fn link(report: &Report) -> Result<ProblemLink, PageError> {
    let secret = report.call.shared().and_then(|shared| shared.admission.secret_for(ProblemLink::PURPOSE));
    let link = secret.and_then(|secret| ProblemLink::read(report.call.segment("key"), &secret));
    link.ok_or_else(|| {
        Problem::not_found("this link is incomplete or invalid: open it again from the message").into()
    })
}

pub(crate) async fn show(report: Report) -> Page {
    let link = link(&report)?;
    let service = &report.call.service;
    let now = service.now();
    let found = service.notification_service().linked_problem(&link).await?;
    // A failure from the data of an early release has no incident until the leader has configured its notification.
    let kind =
        service.notification_service().linked_incident(&link).map_or(IncidentKind::Failure, |open| open.kind);
    let incident = found.map(|found| {
        let name = found.name.unwrap_or_else(|| "A deleted task".into());
        let (headline, history) = describe(&name, kind, found.problem.failures);
        LinkedIncident {
            headline,
            history,
            since: Zone::of(report.call.headers()).relative(now, found.problem.since),
            acknowledged_by: found.acknowledged.map(|(_, by)| by.to_string()),
        }
    });
    let key = report.call.segment("key").to_owned();
    Ok(shown(&LinkPage { key, notification: link.notification, incident, periods: PERIODS }))
}

pub(crate) async fn send(report: Report, form: Form<Acknowledgement>) -> Page {
    let link = link(&report)?;
    let service = &report.call.service;
    let chosen = PERIODS.iter().find(|(value, ..)| *value == form.period);
    let (.., span) = chosen.ok_or_else(|| Problem::not_found("choose a period from the list"))?;
    let until = span.map(|span| service.now().plus(span));
    service.notification_service().acknowledge_by_link(&link, until).await?;
    Ok(see_other(&format!("/acknowledge/{}", report.call.segment("key"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_is_called_a_failure() {
        assert_eq!(describe("nightly", IncidentKind::Failure, 2).0, "nightly is failing");
        for kind in [IncidentKind::Missed, IncidentKind::Late, IncidentKind::Overdue, IncidentKind::Alert] {
            let (headline, history) = describe("nightly", kind, 2);
            assert!(!headline.contains("fail") && !history.contains("fail"), "{headline}: {history}");
        }
    }
}
