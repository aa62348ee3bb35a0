//! The hosts page: agents, and the nodes that are hosts.

pub(crate) mod detail;

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_domain::hosts::{Labels, is_node_host};
use escapement_security::Permission;
use escapement_service::workers::agents::{AgentAttemptView, AgentProblem, AgentView};

use crate::context::formatting::{DisplayTime, StatusIcon, counted, size};
use crate::context::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::context::host_state::{condition, last_contact};
use crate::context::paging::{first_row, fitted};
use crate::runs::execution_list::task_name;

/// Running attempts of one host that are linked.
const ATTEMPTS_LINKED: usize = 3;
const CONDITIONS: [&str; 5] = ["online", "stopped", "offline", "drained", "revoked"];

#[derive(Template)]
#[template(path = "hosts.html")]
struct HostsPage {
    frame: Frame,
    headline: String,
    has_hosts: bool,
    may_manage: bool,
    was_revoked: bool,
    search: String,
    /// The filters by condition: label, address, and whether it is the current one.
    filters: Vec<(String, String, bool)>,
    hosts: Vec<HostRow>,
    /// The address of the next hosts.
    next: Option<String>,
}

struct HostRow {
    name: String,
    condition: &'static str,
    is_offline: bool,
    problems: Vec<AgentProblem>,
    /// When it went offline, if it is.
    offline_since: Option<DisplayTime>,
    last_contact: String,
    drained_until: Option<DisplayTime>,
    drain_reason: Option<Arc<str>>,
    /// The page, the task's name, the status and the end of the execution that ended on it last.
    last_result: Option<(String, String, StatusIcon, DisplayTime)>,
    /// Each label with the address of the hosts that have it.
    labels: Vec<(String, String)>,
    facts: String,
    running: String,
    /// Its load, free memory and free disk space; empty without a recent sample.
    resources: String,
    /// The page and the task's name of some attempts, and whether each is unreachable.
    attempts: Vec<(String, String, bool)>,
    /// The address and the label of the button that drains or undrains it.
    action: Option<(String, &'static str)>,
}

fn pairs(labels: &Labels) -> impl Iterator<Item = String> {
    labels.iter().map(|(name, value)| format!("{name}={value}"))
}

/// A search is a label such as `role=web`, or a part of the name.
fn matches_search(view: &AgentView, search: &str) -> bool {
    match search.split_once('=') {
        Some((name, value)) => view.agent.labels.get(name).is_some_and(|own| **own == *value),
        None => view.name.contains(search),
    }
}

fn address(search: &str, condition: Option<&str>, start: usize) -> String {
    let parameters = [
        (!search.is_empty()).then(|| format!("search={}", encoded(search))),
        condition.map(|condition| format!("condition={condition}")),
        (start > 0).then(|| format!("start={start}")),
    ];
    let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
    if query.is_empty() { "/hosts".into() } else { format!("/hosts?{query}") }
}

fn headline(hosts: &[AgentView]) -> String {
    let all = counted(hosts.len(), "host", "hosts");
    match hosts.iter().filter(|view| condition(view) == "offline").count() {
        _ if hosts.is_empty() => "No hosts".into(),
        0 => all,
        offline => format!("{offline} of {all} {} offline", if offline == 1 { "is" } else { "are" }),
    }
}

/// What each host has reported about its resources.
type Resources = BTreeMap<Arc<str>, String>;

async fn resources(visitor: &Visitor) -> Resources {
    let mut resources = Resources::new();
    for (name, sample) in visitor.call.service.agent_service().samples(&visitor.caller).await {
        let parts = [
            sample.load.map(|load| format!("load {load:.2}")),
            sample.memory_free.map(|bytes| format!("{} of memory free", size(bytes))),
            sample.disk_free.map(|bytes| format!("{} of disk free", size(bytes))),
        ];
        resources.insert(name, Vec::from_iter(parts.into_iter().flatten()).join(", "));
    }
    resources
}

impl HostRow {
    fn of(visitor: &Visitor, view: &AgentView, attempts_max: usize, resources: &Resources) -> Self {
        let service = &visitor.call.service;
        let agent = &view.agent;
        let attempt = |attempt: &AgentAttemptView| {
            let name = service.visible_name(&visitor.caller, attempt.task);
            let name = name.unwrap_or_else(|| "A deleted task".into());
            (format!("/executions/{}", attempt.execution), name, attempt.is_unreachable)
        };
        let may_drain = visitor.caller.may(Permission::DrainAgents).is_ok()
            && !agent.is_revoked
            && !is_node_host(&view.name);
        let (change, button) = if view.is_drained { ("undrain", "Undrain") } else { ("drain", "Drain") };
        let terms = service.agent_service().drain_terms(&visitor.caller, &view.name);
        Self {
            name: view.name.to_string(),
            condition: condition(view),
            problems: service.agent_service().problems(&visitor.caller, &view.name),
            is_offline: condition(view) == "offline",
            offline_since: (!agent.is_online).then(|| visitor.zone.relative(service.now(), agent.changed_at)),
            last_contact: last_contact(visitor, view),
            drained_until: terms.until.map(|until| visitor.zone.day(until)),
            drain_reason: terms.reason,
            last_result: agent.last_result.map(|last| {
                let at = visitor.zone.relative(service.now(), last.at);
                (
                    format!("/executions/{}", last.execution),
                    task_name(visitor, last.task),
                    StatusIcon::of(last.status),
                    at,
                )
            }),
            labels: pairs(&agent.labels).map(|label| (address(&label, None, 0), label)).collect(),
            facts: pairs(&agent.report.facts).collect::<Vec<_>>().join(", "),
            resources: resources.get(&view.name).cloned().unwrap_or_default(),
            running: format!(
                "{} of {}",
                view.attempts.len(),
                counted(agent.report.slots as usize, "slot", "slots")
            ),
            attempts: view.attempts.iter().take(attempts_max).map(attempt).collect(),
            action: may_drain.then(|| (format!("/hosts/{}/{change}", encoded(&view.name)), button)),
        }
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let search = parameters.text("search").unwrap_or_default();
    let only = parameters.choice("condition", &CONDITIONS.map(|name| (name, name)));
    let start = first_row(&mut parameters);
    let was_revoked = parameters.text("done").is_some();
    parameters.finish()?;
    let all = visitor.call.service.agent_service().agents(&visitor.caller).await?;
    let found: Vec<&AgentView> = all.iter().filter(|view| matches_search(view, search.trim())).collect();
    let mut filters = vec![("All".to_owned(), address(&search, None, 0), only.is_none())];
    for name in CONDITIONS {
        let count = found.iter().filter(|view| condition(view) == name).count();
        if count > 0 {
            filters.push((format!("{count} {name}"), address(&search, Some(name), 0), only == Some(name)));
        }
    }
    let mut listed: Vec<_> =
        found.into_iter().filter(|view| only.is_none_or(|only| only == condition(view))).collect();
    listed.shared_sort_by_key(|view| condition(view) != "offline");
    let resources = resources(&visitor).await;
    let page = fitted(|limit| HostsPage {
        frame: Frame::new("Hosts", "Hosts", &visitor),
        headline: headline(&all),
        has_hosts: !all.is_empty(),
        may_manage: visitor.caller.may(Permission::ManageAgents).is_ok(),
        was_revoked,
        next: (listed.len() > start + limit).then(|| address(&search, only, start + limit)),
        search: search.clone(),
        filters: filters.clone(),
        hosts: listed
            .iter()
            .skip(start)
            .take(limit)
            .map(|view| HostRow::of(&visitor, view, ATTEMPTS_LINKED, &resources))
            .collect(),
    });
    Ok(visitor.show(&page))
}

pub(crate) async fn drain(visitor: Visitor) -> Page {
    set_drained(&visitor, true).await
}

pub(crate) async fn undrain(visitor: Visitor) -> Page {
    set_drained(&visitor, false).await
}

async fn set_drained(visitor: &Visitor, is_drained: bool) -> Page {
    let name = visitor.call.text_segment("name");
    visitor.call.service.agent_service().drain_agent(&visitor.caller, &name, is_drained).await?;
    let is_from_detail = visitor.call.parameters()?.has("detail");
    Ok(see_other(&if is_from_detail { format!("/hosts/{}", encoded(&name)) } else { "/hosts".into() }))
}
