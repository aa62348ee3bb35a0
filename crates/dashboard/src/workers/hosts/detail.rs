//! The page of one host, the form for its labels, and its revocation.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::{Labels, is_node_host};
use escapement_domain::messages::command::Programs;
use escapement_formats::json::{self, ValidationError};
use escapement_security::Permission;
use escapement_service::context::read_models::ExecutionQuery;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::view::TaskState;
use escapement_service::workers::agents::AgentView;
use escapement_service::workers::agents::input::agent_labels;
use serde::Deserialize;

use super::{HostRow, pairs, resources};
use crate::context::confirm::Confirmation;
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use crate::context::paging::ROWS_MAX;
use crate::runs::execution_list::{ListedExecution, rows_of};

/// The tasks among which the next fires are searched.
const TASKS_READ_MAX: usize = 1_000;
const TASKS_SHOWN_MAX: usize = 25;
/// Only a page is ordered by time, so it should have all steps of the latest run.
const EXECUTIONS_READ_MAX: usize = 100;
const EXECUTIONS_SHOWN_MAX: usize = 20;

#[derive(Template)]
#[template(path = "host.html")]
struct HostPage {
    frame: Frame,
    host: HostRow,
    facts: Labels,
    /// What the host allows for each kind of action.
    allowed: [(&'static str, String); 3],
    omitted_attempts: usize,
    /// The id and the name of each task, and its next fire or why it has none.
    tasks: Vec<(String, String, Result<DisplayTime, &'static str>)>,
    has_more_tasks: bool,
    rows: Vec<ListedExecution>,
    has_older: bool,
    is_node: bool,
    may_manage: bool,
}

#[derive(Template)]
#[template(path = "host_labels.html")]
struct HostLabelsPage {
    frame: Frame,
    name: String,
    labels: String,
    error: String,
}

#[derive(Deserialize)]
pub(crate) struct HostLabelsForm {
    labels: String,
}

async fn requested_host(visitor: &Visitor) -> Result<AgentView, PageError> {
    visitor.call.parameters()?.finish()?;
    let name = visitor.call.text_segment("name");
    Ok(visitor.call.service.agent_service().agent(&visitor.caller, &name).await?)
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let view = requested_host(&visitor).await?;
    let offers = &view.agent.report.offers;
    let programs = match &offers.programs {
        Programs::Any => "any".into(),
        Programs::Listed(programs) => programs.join(", "),
    };
    let is_node = is_node_host(&view.name);

    let service = &visitor.call.service;
    let all = TaskFilter::default();
    let found = service
        .task_service()
        .tasks(&visitor.caller, &all, Some(&view.name), None, TASKS_READ_MAX)
        .await?
        .items;
    let mut order: Vec<_> = found
        .iter()
        .zip(0..)
        .map(|(task, position)| (task.next_fire_at.unwrap_or(Timestamp::MAX), position))
        .collect();
    order.sort_unstable();
    let tasks = order.iter().take(TASKS_SHOWN_MAX).map(|&(_, position): &(_, usize)| {
        let task = &found[position];
        let next = task.next_fire_at.map(|at| visitor.zone.day(at)).ok_or(match task.state {
            TaskState::Active => "not scheduled",
            TaskState::Paused => "paused",
            TaskState::Finished => "finished",
        });
        (task.id.to_string(), task.name.clone(), next)
    });
    let newest = ExecutionQuery::newest(EXECUTIONS_READ_MAX);
    let mut history = service.agent_service().history(&visitor.caller, &view.name, &newest, &[]).await?;
    let has_older = history.next.is_some() || history.items.len() > EXECUTIONS_SHOWN_MAX;
    history.items.truncate(EXECUTIONS_SHOWN_MAX);

    Ok(visitor.show(&HostPage {
        frame: Frame::new("Hosts", &*view.name, &visitor),
        host: HostRow::of(&visitor, &view, ROWS_MAX, &resources(&visitor).await),
        facts: view.agent.report.facts.clone(),
        allowed: [
            ("Programs", programs),
            ("Container images", offers.images.join(", ")),
            ("HTTP calls", if offers.http { "yes" } else { "no" }.into()),
        ],
        omitted_attempts: view.attempts.len().saturating_sub(ROWS_MAX),
        tasks: tasks.collect(),
        has_more_tasks: found.len() > TASKS_SHOWN_MAX,
        rows: rows_of(&visitor, &history).await?,
        has_older,
        is_node,
        may_manage: !is_node
            && !view.agent.is_revoked
            && visitor.caller.may(Permission::ManageAgents).is_ok(),
    }))
}

impl HostLabelsPage {
    fn new(visitor: &Visitor, name: &str, labels: String, error: String) -> Self {
        Self {
            frame: Frame::new("Hosts", format!("Labels of {name}"), visitor),
            name: name.into(),
            labels,
            error,
        }
    }
}

pub(crate) async fn edit_labels(visitor: Visitor) -> Page {
    let view = requested_host(&visitor).await?;
    let labels = pairs(&view.agent.labels).collect::<Vec<_>>().join("\n");
    Ok(visitor.show(&HostLabelsPage::new(&visitor, &view.name, labels, String::new())))
}

/// Parses one `name=value` per line.
fn parse_labels(text: &str) -> Result<Labels, String> {
    let mut labels = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let (name, value) =
            line.split_once('=').ok_or_else(|| format!("Line {number}: expected `name=value`"))?;
        if labels.insert(name.trim(), value.trim()).is_some() {
            return Err(format!("Line {number}: `{name}` is given twice"));
        }
    }
    let body = serde_json::json!({ "labels": labels }).to_string();
    let node = json::parse(body.as_bytes()).map_err(|error| Problem::from(error).detail().to_owned())?;
    let describe = |error: ValidationError| match error.pointer.strip_prefix("/labels/") {
        Some(name) => format!("`{name}`: {}", error.detail),
        None => error.detail,
    };
    agent_labels(node).map_err(|errors| errors.into_iter().map(describe).collect::<Vec<_>>().join("; "))
}

pub(crate) async fn save_labels(visitor: Visitor, form: Form<HostLabelsForm>) -> Page {
    let name = visitor.call.text_segment("name");
    match parse_labels(&form.labels) {
        Ok(labels) => {
            visitor.call.service.agent_service().label_agent(&visitor.caller, &name, labels).await?;
            Ok(see_other(&format!("/hosts/{}", encoded(&name))))
        }
        Err(error) => {
            let page = HostLabelsPage::new(&visitor, &name, form.into_inner().labels, error);
            Ok(visitor.render_with_status(StatusCode::UNPROCESSABLE_ENTITY, &page))
        }
    }
}

pub(crate) async fn confirm_revocation(visitor: Visitor) -> Page {
    let view = requested_host(&visitor).await?;
    let running = counted(view.attempts.len(), "attempt is", "attempts are");
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Hosts", format!("Revoke the agent {}?", view.name), &visitor),
        consequence: format!(
            "It kills its jobs and exits, and needs a token to join again. {running} running on it. \
             An attempt counts as running until it is declared lost."
        ),
        items: Vec::new(),
        button: "Revoke agent",
        action: format!("/hosts/{}/revoke", view.name),
        fields: Vec::new(),
        back: format!("/hosts/{}", view.name),
    }))
}

pub(crate) async fn revoke(visitor: Visitor) -> Page {
    let name = visitor.call.text_segment("name");
    visitor.call.service.agent_service().revoke_agent(&visitor.caller, &name).await?;
    Ok(see_other("/hosts?done=revoked"))
}
