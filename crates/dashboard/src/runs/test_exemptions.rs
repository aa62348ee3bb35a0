//! A task's quarantined cases and excluded runs, with the form that adds or changes one.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::test_exemption::Exemption;
use escapement_formats::json::{self, ValidationError};
use escapement_service::ServiceError;
use escapement_service::runs::test_results::TargetName;
use escapement_service::tasks::view::TaskView;

use crate::context::formatting::counted;
use crate::context::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::context::paging::{first_row, fitted};
use crate::context::zone::Zone;

/// The length of a quarantine that the form proposes.
const PROPOSED_PERIOD: Span = Span::hours(14 * 24);

/// The text of each input, by name. It has `case` or `run`, or is empty for the list.
type Entries = BTreeMap<String, String>;

#[derive(Template)]
#[template(path = "test_exemptions.html")]
struct ExemptionsPage<'a> {
    frame: Frame,
    task: &'a TaskView,
    headline: &'a str,
    may_operate: bool,
    entered: &'a Entries,
    errors: &'a [ValidationError],
    rows: &'a [Exemption],
    next: Option<String>,
    zone: Zone,
    now: Timestamp,
}

impl ExemptionsPage<'_> {
    /// The name, label, type, value and error of each input.
    fn inputs(&self) -> Vec<[&str; 5]> {
        let mut inputs = Vec::new();
        for [name, label, kind] in [
            ["case", "Test case", "text"],
            ["run", "Run (number or id)", "text"],
            ["until", "Until", "datetime-local"],
            ["reason", "Reason", "text"],
        ] {
            let Some(value) = self.entered.get(name) else { continue };
            let error = self.errors.iter().find(|error| error.pointer.ends_with(name));
            inputs.push([name, label, kind, value, error.map_or("", |error| &error.detail)]);
        }
        inputs
    }
}

async fn page(visitor: &Visitor, mut entered: Entries, errors: &[ValidationError], first: usize) -> Page {
    let service = &visitor.call.service;
    let task = service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    let all = service.test_result_service().list_exemptions(&visitor.caller, task.id).await?;
    let now = service.now();
    let may_operate = visitor.may_operate(&task);

    let headline = if let Some(case) = entered.get("case").filter(|_| may_operate) {
        let current = all.iter().find(|it| it.target.case() == Some(case));
        let until = current.and_then(|it| it.until).filter(|until| *until > now);
        let until = visitor.zone.format_local(until.unwrap_or(now.plus(PROPOSED_PERIOD)), "%Y-%m-%dT%H:%M");
        entered.entry("until".into()).or_insert(until);
        entered.entry("reason".into()).or_insert(current.map_or("", |it| &it.reason).into());
        "Quarantine a test case".into()
    } else if entered.contains_key("run") && may_operate {
        entered.entry("reason".into()).or_default();
        "Exclude a run from flakiness".into()
    } else {
        entered.clear();
        match all.iter().filter(|it| it.until > Some(now)).count() {
            0 => "No test case is quarantined".into(),
            count => counted(count, "test case is quarantined", "test cases are quarantined"),
        }
    };

    let rows = all.get(first..).unwrap_or_default();
    let page = fitted(|limit| ExemptionsPage {
        frame: Frame::new("Tasks", format!("Quarantine of {}", task.name), visitor),
        task: &task,
        headline: &headline,
        may_operate,
        entered: &entered,
        errors,
        rows: &rows[..limit.min(rows.len())],
        next: (rows.len() > limit)
            .then(|| format!("/tasks/{}/tests/quarantine?start={}", task.id, first + limit)),
        zone: visitor.zone,
        now,
    });
    let status = if errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    Ok(visitor.render_with_status(status, &page))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let case = parameters.text("case").map(|case| ("case".into(), case));
    let run = parameters.text("execution").map(|run| ("run".into(), run));
    let first = first_row(&mut parameters);
    parameters.finish()?;

    let mut entered = Entries::new();
    entered.extend(case.or(run));
    page(&visitor, entered, &[], first).await
}

pub(crate) async fn change(visitor: Visitor, Form(entered): Form<Entries>) -> Page {
    let task = visitor.call.task()?;
    let service = visitor.call.service.test_result_service();
    let list = see_other(&format!("/tasks/{task}/tests/quarantine"));

    let ended = entered.get("unquarantine").cloned().map(TargetName::Case);
    if let Some(name) = ended.or(entered.get("include").cloned().map(TargetName::Run)) {
        return match service.end_exemption(&visitor.caller, task, name).await {
            // Another user has ended it since the list was shown.
            Ok(()) | Err(ServiceError::Invalid { .. }) => Ok(list),
            Err(error) => Err(error.into()),
        };
    }

    let until = entered.get("until").and_then(|text| visitor.zone.read(text)).map(|until| until.to_string());
    let [case, run, reason] = ["case", "run", "reason"].map(|name| entered.get(name));
    let body = serde_json::json!({ "case": case, "run": run, "until": until, "reason": reason }).to_string();
    match service.exempt(&visitor.caller, task, json::parse(body.as_bytes()).map_err(Problem::from)?).await {
        Ok(_) => Ok(list),
        Err(ServiceError::Invalid { faults }) => page(&visitor, entered, &faults, 0).await,
        Err(error) => Err(error.into()),
    }
}
