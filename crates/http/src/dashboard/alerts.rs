//! The alerts page: alert rules and their active alerts.

use askama::Template;
use escapement_domain::alert::AlertFinding;
use escapement_domain::timestamp::Timestamp;
use escapement_domain::words::Words as _;
use escapement_security::Permission;
use escapement_service::alerts::{AlertMetric, AlertRule};
use escapement_service::{AlertView, Caller, Consistency};

use super::csv::{Rows, optional_cell as cell, table};
use super::formatting::{DisplayTime, counted};
use super::frame::{Frame, Page, PageError, Visitor};
use super::settings::Setting as _;
use super::settings::alert_rules::AlertRules;
use super::settings::listing::{Pager, ROWS_MAX};

const CSV_HEAD: &str = "alert,figure,limit,raised_since,reason,task_id,execution_id";

#[derive(Template)]
#[template(path = "alerts.html", config = "src/dashboard/askama.toml")]
struct AlertsPage {
    frame: Frame,
    headline: String,
    notice: Option<String>,
    pager: Pager,
    may_manage: bool,
    rules: Vec<RuleRow>,
}

struct RuleRow {
    path: String,
    name: String,
    /// The rule's metric and threshold.
    about: String,
    raised: Vec<ActiveAlert>,
}

/// An active alert.
pub(super) struct ActiveAlert {
    pub(super) rule: String,
    pub(super) reason: String,
    pub(super) since: DisplayTime,
    /// The affected execution and the name of its task.
    pub(super) run: Option<(String, String)>,
}

pub(super) async fn show(visitor: Visitor) -> Page {
    let found = visitor.call.service.alert_service().alerts(&visitor.caller).await?;
    let rule_row = |view: AlertView| RuleRow {
        name: view.name.to_string(),
        path: AlertRules::KIND.path(&view.name),
        about: about(&view.rule),
        raised: raised_by(&view, &visitor),
    };
    let mut rules: Vec<RuleRow> = found.into_iter().map(rule_row).collect();
    rules.sort_by_key(|rule| rule.raised.is_empty());
    let raised = rules.iter().filter(|rule| !rule.raised.is_empty()).count();
    let headline = match (rules.len(), raised) {
        (0, _) => "No alert rules".into(),
        (_, 0) => "All metrics are within their thresholds".into(),
        (all, raised) => format!("{raised} of {} raised", counted(all, "alert", "alerts")),
    };
    let page = AlertsPage {
        frame: Frame::new("Alerts", "Alerts", &visitor),
        headline,
        notice: AlertRules::KIND.notice(&visitor),
        pager: Pager::cut(&visitor, &mut rules, ROWS_MAX),
        may_manage: visitor.caller.may(Permission::ManageNotifications).is_ok(),
        rules,
    };
    Ok(visitor.show(&page))
}

/// Returns the active alerts. Reads locally, so the page must already have made a linearizable read.
pub(super) async fn raised(visitor: &Visitor) -> Result<Vec<ActiveAlert>, PageError> {
    let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
    let found = visitor.call.service.alert_service().alerts(&caller).await?;
    Ok(found.iter().flat_map(|view| raised_by(view, visitor)).collect())
}

fn raised_by(view: &AlertView, visitor: &Visitor) -> Vec<ActiveAlert> {
    let now = visitor.call.service.now();
    let raise = |(since, finding, task): &(Timestamp, AlertFinding, Option<String>)| ActiveAlert {
        rule: view.name.to_string(),
        reason: visitor.zone.localize(&finding.reason),
        since: visitor.zone.relative(now, *since),
        run: finding
            .about
            .map(|(_, run)| (run.to_string(), task.clone().unwrap_or_else(|| "a deleted task".into()))),
    };
    view.raised.iter().map(raise).collect()
}

/// One row per active alert, and one per rule without any.
pub(super) async fn csv(visitor: Visitor) -> Page {
    let found = visitor.call.service.alert_service().alerts(&visitor.caller).await?;
    let mut rows = Rows::new();
    for view in &found {
        let limit = view.rule.limit.map(|limit| view.rule.shown(limit));
        let rule = [view.name.to_string(), view.rule.figure.word().to_owned(), cell(limit)];
        let row = |cells: [String; 4]| rule.iter().cloned().chain(cells).collect::<Vec<_>>();
        if view.raised.is_empty() {
            rows.push(row(Default::default()));
        }
        rows.extend(view.raised.iter().map(|(since, finding, _)| {
            let (task, run) = finding.about.unzip();
            row([since.to_string(), finding.reason.to_string(), cell(task), cell(run)])
        }));
    }
    Ok(table("alerts", CSV_HEAD, &rows))
}

pub(super) fn metric_label(metric: AlertMetric) -> &'static str {
    match metric {
        AlertMetric::FailureRate => "Failure rate",
        AlertMetric::Lateness => "Start lateness",
        AlertMetric::Duration => "Execution duration",
        AlertMetric::QueueTime => "Time in the queue",
        AlertMetric::RunningTime => "Current running time",
        AlertMetric::DiskFree => "Free space on the fullest disk",
        AlertMetric::DiskFullIn => "Time until a disk is full",
        AlertMetric::QueueLength => "Executions waiting for a worker",
        AlertMetric::QueueAge => "Longest wait for a worker",
    }
}

/// Describes a rule's metric and threshold.
fn about(rule: &AlertRule) -> String {
    let labels = rule.tasks.labels.iter().map(|(name, value)| format!("{name}={value}"));
    let kinds = rule.tasks.kinds.iter().map(|kind| kind.word().to_owned());
    let queue = rule.queue.iter().map(|queue| format!("queue {queue}"));
    let parts: Vec<String> =
        rule.tasks.names.iter().cloned().chain(labels).chain(kinds).chain(queue).collect();
    let of = if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) };
    format!("{}{of}: {}", metric_label(rule.figure), limit(rule))
}

fn limit(rule: &AlertRule) -> String {
    match (rule.figure, rule.limit.map(|limit| rule.shown(limit))) {
        (_, None) => "within the usual range".into(),
        (AlertMetric::DiskFree | AlertMetric::DiskFullIn, Some(limit)) => format!("at least {limit}"),
        (_, Some(limit)) => format!("at most {limit}"),
    }
}
