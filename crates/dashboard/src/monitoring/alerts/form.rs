//! The form of an alert rule.

use escapement_api::problem::Problem;
use escapement_base::enum_names::EnumNames as _;
use escapement_responses::alerts::Alert;
use escapement_service::monitoring::alerts::input::alert_rule;
use escapement_service::monitoring::alerts::{AlertMetric, HostMetric, ResultRule};
use serde_json::{Value, json};

use super::{host_label, metric_label};
use crate::context::frame::Visitor;
use crate::context::settings::form::Control::{Flag, Number, Select, Text};
use crate::context::settings::form::{Field, Section};
use crate::context::settings::{Setting, SettingNotice, SettingPages, SubmittedSetting, parse};
use crate::monitoring::notifications::form::task_scope;

pub(crate) struct AlertRules;

impl Setting for AlertRules {
    const KIND: SettingPages = SettingPages {
        noun: "alert rule",
        slug: "alerts",
        screen: "Alerts",
        list: "/alerts",
        about: "An alert fires while a metric is beyond its threshold. Notifications deliver it.",
        is_credential: false,
    };

    fn sections(_visitor: &Visitor) -> Vec<Section> {
        let metrics = AlertMetric::NAMES.iter().map(|(word, metric)| (*word, metric_label(*metric)));
        let metrics = metrics.chain([(ResultRule::FIGURE, "A number in the results of tasks")]);
        let metrics =
            metrics.chain(HostMetric::NAMES.iter().map(|(word, metric)| (*word, host_label(*metric))));
        let mut condition = vec![Field::new(Select, "figure", "Metric").choices(metrics)];
        for (word, metric) in AlertMetric::NAMES {
            condition.push(threshold(*metric).only_for(word));
            if metric.is_queue_metric() {
                condition
                    .push(Field::new(Text, "queue", "Queue").hint("If empty, all queues.").only_for(word));
            }
        }
        condition.extend(result_fields().map(|field| field.only_for(ResultRule::FIGURE)));
        condition.extend(each_run_fields().map(|field| field.only_for(AlertMetric::Duration.word())));
        for (word, metric) in HostMetric::NAMES {
            let is_load = *metric == HostMetric::Load;
            let hint = if is_load {
                "The highest load for each processor, such as `1.5`."
            } else {
                "The minimum free bytes."
            };
            condition.push(Field::new(Number, "limit", "Threshold").hint(hint).only_for(word));
        }

        let evaluation = [
            Field::new(Text, "over", "Evaluation window")
                .hint("From `1m` to `1d`. Default: `1h`. Not for results."),
            Field::new(Number, "at_least", "Minimum executions")
                .hint("With fewer in the window, the rule does not apply. Default: 10, or 1 earlier result."),
            Field::new(Number, "spreads", "Tolerance without a threshold")
                .hint("In multiples of the metric's usual spread. Default: 5."),
        ];
        vec![
            Section::new("Alert rule", [Field::setting_name()]),
            Section::new("Condition", condition),
            Section::optional("Only certain tasks", task_scope()),
            Section::optional("Evaluation", evaluation),
        ]
    }

    async fn load(visitor: &Visitor, name: &str) -> Result<Value, Problem> {
        let mut rule: Alert = visitor.call.service.alert_service().alert(&visitor.caller, name).await?.into();
        if rule.over == ResultRule::WINDOW {
            rule.over.clear();
        }
        Ok(json!(rule))
    }

    async fn save(visitor: &Visitor, change: SubmittedSetting<'_>) -> Result<Option<SettingNotice>, Problem> {
        let rule = parse(&change.document, alert_rule)?;
        visitor.call.service.alert_service().put_alert(&visitor.caller, change.name, rule).await?;
        Ok(None)
    }

    fn consequence(_visitor: &Visitor, _name: &str) -> String {
        "Its firing alerts are resolved, and it raises no new ones.".into()
    }

    async fn delete(visitor: &Visitor, name: &str) -> Result<(), Problem> {
        Ok(visitor.call.service.alert_service().delete_alert(&visitor.caller, name).await?)
    }
}

fn within() -> Field {
    Field::new(Text, "within", "Look ahead")
        .hint("Such as `14d`. A trend that will cross the limit in that time raises the alert.")
}

fn each_run_fields() -> [Field; 2] {
    [within(), Field::new(Flag, "short", "Judge each run, and alert on one that is unusually short")]
}

fn result_fields() -> [Field; 6] {
    [
        Field::new(Text, "pointer", "Number in the result").hint(
            "A JSON Pointer, such as `/bytes`. Select the tasks that return it under Only certain tasks.",
        ),
        Field::new(Text, "step", "Step").hint("For a workflow: the step that returns the number."),
        Field::new(Number, "below", "Minimum").hint("A smaller number raises the alert."),
        Field::new(Number, "above", "Maximum").hint(
            "Without a minimum and a maximum, a number far from the task's earlier ones raises the alert.",
        ),
        Field::new(Text, "since", "Compare with results since")
            .hint("A time, such as `2027-01-05T00:00:00Z`, from which a new level is the usual one."),
        within(),
    ]
}

fn threshold(metric: AlertMetric) -> Field {
    let number = Field::new(Number, "limit", "Threshold");
    let duration = Field::new(Text, "limit", "Threshold");
    match metric {
        AlertMetric::FailureRate => {
            number.hint("A ratio, such as `0.2` for 20 %. If empty, unusual values raise the alert.")
        }
        AlertMetric::DiskFree => number.hint("The minimum free bytes, such as `10000000000` for 10 GB."),
        AlertMetric::QueueLength => number.hint("The maximum number of waiting executions."),
        AlertMetric::QueueAge => duration.hint("The maximum wait, such as `10m`."),
        AlertMetric::DiskFullIn => duration.hint("The minimum time left. Default: `1d`."),
        AlertMetric::Lateness
        | AlertMetric::StartDelay
        | AlertMetric::Duration
        | AlertMetric::QueueTime
        | AlertMetric::RunningTime => {
            duration.hint("A duration, such as `5m`. If empty, unusual values raise the alert.")
        }
    }
}
