//! The built-in report operation, which runs as the task's owner.

use std::sync::Arc;

use escapement_actors::concurrency;
use escapement_base::timestamp::Timestamp;
use escapement_executor::Reports;
use escapement_formats::duration;
use escapement_service::insight::reports::{Report, ReportQuery};
use escapement_service::monitoring::notifications::RenderedReport;
use escapement_service::{Caller, Consistency, Service};
use escapement_task_files::tasks::REPORT_PERIODS;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

/// The parameters of a report. Inputs may have changed them since they were validated.
#[derive(Debug, Default, Deserialize)]
struct Parameters {
    period: Option<String>,
    label: Option<String>,
    compliance: Option<bool>,
    notification: Option<String>,
    objective: Option<f64>,
}

impl Parameters {
    fn query(&self, now: Timestamp) -> Result<ReportQuery, String> {
        let period = self.period.as_deref().map(duration::parse).transpose()?.unwrap_or(ReportQuery::PERIOD);
        let allowed = REPORT_PERIODS;
        if !allowed.contains(&period) {
            return Err(format!("period: must be a duration from {} to {}", allowed.start(), allowed.end()));
        }
        let label = self.label.as_deref().map(|label| match label.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (label.to_owned(), None),
        });
        Ok(ReportQuery {
            to: ReportQuery::until(now),
            period,
            label,
            compliance: self.compliance == Some(true),
            objective: self.objective.map(|part| (part * 1_000.0).round() as u32),
        })
    }
}

/// Lets a task build and send a report on its tenant.
pub(super) fn reports(service: Service) -> Reports {
    Arc::new(move |_, execution, parameters| {
        // Aborted when the attempt is dropped.
        let building =
            AbortOnDropHandle::new(concurrency::spawn_local(make(service.clone(), execution, parameters)));
        Box::pin(async move { building.await.map_err(|error| error.to_string())? })
    })
}

/// Returns the result of the attempt, and the text of the report.
async fn make(service: Service, execution: String, parameters: String) -> Result<(String, String), String> {
    let json: Value = serde_json::from_str(&parameters).map_err(|error| error.to_string())?;
    // serde would also read a list by position, which the permission check does not look into.
    if !json.is_object() {
        return Err("the parameters of a report must be an object".into());
    }
    let parameters =
        Parameters::deserialize(&json).map_err(|error| format!("invalid parameters: {error}"))?;
    let id = execution.parse().map_err(|_| format!("`{execution}` is not a valid execution id"))?;
    let caller = Caller {
        principal: service.task_service().report_principal(id, &json)?,
        correlation_id: execution.as_str().into(),
        idempotency: None,
        consistency: Consistency::Local,
    };
    let query = parameters.query(service.now())?;
    let compliance = query.compliance;
    let report = Report::make(&service, &caller, query).await.map_err(|error| error.to_string())?;
    let title = report.title();
    let text = report.text();
    if let Some(notification) = &parameters.notification {
        let written = RenderedReport { title: title.clone(), text: text.clone(), page: report.page() };
        let sent =
            service.notification_service().send_report(&caller, notification, &execution, written).await;
        sent.map_err(|error| error.to_string())?;
    }
    Ok((json!({ "title": title, "compliance": compliance }).to_string(), text))
}
