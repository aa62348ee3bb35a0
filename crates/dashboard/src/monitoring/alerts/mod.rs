//! The alerts page: alert rules and their active alerts.

pub(crate) mod form;

use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::alert::AlertFinding;
use escapement_security::Permission;
use escapement_service::monitoring::alerts::service::AlertView;
use escapement_service::monitoring::alerts::{AlertMetric, AlertRule, HostMetric, MetricRule, ResultRule};

use self::form::AlertRules;
use crate::context::csv::{Rows, optional_cell as cell, table};
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::paging::{LIST_BYTES_MAX, Pager, excerpt, html_bytes};
use crate::context::settings::Setting as _;

/// The alerts of a rule that the list of all rules shows.
const ALERTS_PER_RULE_MAX: usize = 5;
const ALERT_MARKUP_BYTES: usize = 350;
const USUAL: &str = "within the usual range";
const CSV_HEAD: &str = "alert,figure,limit,raised_since,reason,task_id,execution_id";

#[derive(Template)]
#[template(path = "alerts.html")]
struct AlertsPage {
    frame: Frame,
    headline: String,
    notice: Option<String>,
    pager: Pager,
    /// The address of the list that is paged: the rules, or the alerts of one.
    list: String,
    /// The address of that list as CSV.
    csv: String,
    may_manage: bool,
    rules: Vec<RuleRow>,
}

struct RuleRow {
    path: String,
    name: String,
    /// The rule's metric and threshold.
    about: String,
    raised: Vec<ActiveAlert>,
    more_raised: usize,
}

/// An active alert.
pub(crate) struct ActiveAlert {
    pub(crate) reason: String,
    pub(crate) since: DisplayTime,
    /// The affected execution and the name of its task.
    pub(crate) run: Option<(String, String)>,
}

impl ActiveAlert {
    fn html_bytes(&self) -> usize {
        ALERT_MARKUP_BYTES
            + html_bytes(&self.reason)
            + self.run.as_ref().map_or(0, |(_, task)| html_bytes(task))
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let found = visitor.call.service.alert_service().alerts(&visitor.caller).await?;
    let rule_row = |view: AlertView| RuleRow {
        name: view.name.to_string(),
        path: AlertRules::KIND.path(&view.name),
        about: about(&view.rule),
        raised: raised_by(&view, &visitor),
        more_raised: 0,
    };
    let mut rules: Vec<RuleRow> = found.into_iter().map(rule_row).collect();
    rules.shared_sort_by_key(|rule| rule.raised.is_empty());
    let raised = rules.iter().filter(|rule| !rule.raised.is_empty()).count();
    let headline = match (rules.len(), raised) {
        (0, _) => "No alert rules".into(),
        (_, 0) => "All metrics are within their thresholds".into(),
        (all, raised) => format!("{raised} of {} raised", counted(all, "alert", "alerts")),
    };
    let chosen = visitor.call.parameters()?.text("rule");
    let (pager, list) = if let Some(place) = rules.iter().position(|rule| Some(&rule.name) == chosen.as_ref())
    {
        rules = vec![rules.swap_remove(place)];
        let pager = Pager::cut_to_bytes(
            &visitor,
            "page",
            &mut rules[0].raised,
            LIST_BYTES_MAX,
            ActiveAlert::html_bytes,
        );
        (pager, format!("/alerts?rule={}", rules[0].name))
    } else {
        for rule in &mut rules {
            rule.more_raised = rule.raised.len().saturating_sub(ALERTS_PER_RULE_MAX);
            rule.raised.truncate(ALERTS_PER_RULE_MAX);
        }
        let pager = Pager::cut_to_bytes(&visitor, "page", &mut rules, LIST_BYTES_MAX, |rule| {
            let alerts: usize = rule.raised.iter().map(ActiveAlert::html_bytes).sum();
            7 * rule.name.len() + html_bytes(&rule.about) + alerts
        });
        (pager, "/alerts".into())
    };
    let page = AlertsPage {
        frame: Frame::new("Alerts", "Alerts", &visitor),
        headline,
        notice: AlertRules::KIND.notice(&visitor),
        pager,
        csv: list.replacen("/alerts", "/alerts/csv", 1),
        list,
        may_manage: visitor.caller.may(Permission::ManageNotifications).is_ok(),
        rules,
    };
    Ok(visitor.show(&page))
}

fn raised_by(view: &AlertView, visitor: &Visitor) -> Vec<ActiveAlert> {
    let now = visitor.call.service.now();
    let raise = |(since, finding, task): &(Timestamp, AlertFinding, Option<String>)| ActiveAlert {
        reason: visitor.zone.localize(&finding.reason),
        since: visitor.zone.relative(now, *since),
        run: finding
            .about
            .map(|(_, run)| (run.to_string(), task.clone().unwrap_or_else(|| "a deleted task".into()))),
    };
    view.raised.iter().map(raise).collect()
}

/// One row per active alert, and one per rule without any. `rule` selects one rule.
pub(crate) async fn csv(visitor: Visitor) -> Page {
    let found = visitor.call.service.alert_service().alerts(&visitor.caller).await?;
    let chosen = visitor.call.parameters()?.text("rule");
    let mut rows = Rows::new();
    for view in found.iter().filter(|view| chosen.as_deref().is_none_or(|name| name == &*view.name)) {
        let limit = view.rule.metric().and_then(|rule| Some(rule.shown(rule.limit?)));
        let limit = limit.or_else(|| view.rule.result().and_then(result_limits));
        let rule = [view.name.to_string(), view.rule.figure().to_owned(), cell(limit)];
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

pub(crate) fn metric_label(metric: AlertMetric) -> &'static str {
    match metric {
        AlertMetric::FailureRate => "Failure rate",
        AlertMetric::Lateness => "Start lateness",
        AlertMetric::StartDelay => "Start delay",
        AlertMetric::Duration => "Execution duration",
        AlertMetric::QueueTime => "Time in the queue",
        AlertMetric::RunningTime => "Current running time",
        AlertMetric::DiskFree => "Free space on the fullest disk",
        AlertMetric::DiskFullIn => "Time until a disk is full",
        AlertMetric::QueueLength => "Executions waiting for a worker",
        AlertMetric::QueueAge => "Longest wait for a worker",
    }
}

pub(crate) fn host_label(metric: HostMetric) -> &'static str {
    match metric {
        HostMetric::Load => "Load of each host",
        HostMetric::MemoryFree => "Free memory of each host",
        HostMetric::DiskFree => "Free disk space of each host",
    }
}

/// Describes a rule's metric and threshold.
fn about(rule: &AlertRule) -> String {
    let tasks = rule.tasks();
    let labels = tasks.labels.iter().map(|(name, value)| format!("{name}={value}"));
    let kinds = tasks.kinds.iter().map(|kind| kind.word().to_owned());
    let queue = rule.metric().and_then(|rule| rule.queue.as_ref()).map(|queue| format!("queue {queue}"));
    let parts: Vec<String> = tasks.names.iter().cloned().chain(labels).chain(kinds).chain(queue).collect();
    let of = if parts.is_empty() { String::new() } else { format!(" ({})", excerpt(parts.join(", "))) };

    if let AlertRule::Host(rule) = rule {
        return format!("{}: {}", host_label(rule.figure), rule.bound());
    }
    let of_result = |rule: &ResultRule| {
        let within =
            rule.within.map(|within| format!(", also by the trend of the next {within}")).unwrap_or_default();
        if rule.is_duration {
            let short = if rule.is_on_short_runs() { ", and not unusually short" } else { "" };
            let limit = rule
                .longest()
                .map_or("not unusually short".into(), |longest| format!("at most {longest}{short}"));
            return format!("Duration of each run{of}: {limit}{within}");
        }
        let step = rule.step.as_ref().map(|step| format!(" of step {step}")).unwrap_or_default();
        format!(
            "Result {}{step}{of}: {}{within}",
            rule.pointer,
            result_limits(rule).as_deref().unwrap_or(USUAL)
        )
    };
    let of_metric = |rule: &MetricRule| format!("{}{of}: {}", metric_label(rule.figure), limit(rule));
    rule.metric().map(of_metric).or_else(|| rule.result().map(of_result)).unwrap_or_default()
}

fn result_limits(rule: &ResultRule) -> Option<String> {
    match rule.limits().map(|limit| limit.map(ResultRule::shown)) {
        [Some(low), Some(high)] => Some(format!("from {low} to {high}")),
        [Some(low), None] => Some(format!("at least {low}")),
        [None, high] => high.map(|high| format!("at most {high}")),
    }
}

fn limit(rule: &MetricRule) -> String {
    match (rule.figure, rule.limit.map(|limit| rule.shown(limit))) {
        (_, None) => USUAL.into(),
        (AlertMetric::DiskFree | AlertMetric::DiskFullIn, Some(limit)) => format!("at least {limit}"),
        (_, Some(limit)) => format!("at most {limit}"),
    }
}
