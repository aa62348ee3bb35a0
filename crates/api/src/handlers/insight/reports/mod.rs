//! The handler for downloadable reports.

pub(crate) mod statistics;

use actix_web::HttpResponse;
use escapement_formats::duration;
use escapement_service::insight::reports::{Report, ReportQuery};
use escapement_task_files::tasks::REPORT_PERIODS;

use crate::openapi::parameters::ReadConsistency;
use crate::request::{Call, HandlerResult};

#[derive(Clone, Copy)]
enum Format {
    Html,
    Text,
    Csv,
}

const FORMATS: [(&str, Format); 3] = [("html", Format::Html), ("text", Format::Text), ("csv", Format::Csv)];

/// Parses a ratio into thousandths.
fn objective(text: &str) -> Result<u32, String> {
    let part = text.parse::<f64>().ok().filter(|part| (0.001..=1.0).contains(part));
    part.map(|part| (part * 1_000.0).round() as u32).ok_or_else(|| "expected a number from 0.001 to 1".into())
}

/// Generates a report on the tenant's executions over a period: a standalone, printable HTML page, plain
/// text, or CSV.
#[utoipa::path(
    get, path = "/api/report", operation_id = "get_report", tag = "executions",
    params(
        ("period" = Option<String>, Query, description = "The length of the period, from `1h` to `92d` (default `7d`)"),
        ("to" = Option<String>, Query, description = "The end of the period (default: the end of the current quarter hour)"),
        ("label" = Option<String>, Query, description = "Only tasks with this label: `team=qa`, or `team` for any value"),
        ("compliance" = Option<bool>, Query, description = "Also include permissions, actions by user and audit evidence; requires `audit.read`"),
        ("objective" = Option<f64>, Query, description = "List the tasks whose success rate is below this value, such as `0.99`"),
        ("format" = Option<String>, Query, description = "`html` (default), `text`, or `csv` with one line per task"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The report", body = String, content_type = "text/html"),
        (status = 400, description = "Invalid parameter"),
    )
)]
pub(crate) async fn report(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let period = parameters.read("period", |text| {
        let found = duration::parse(text)?;
        let allowed = REPORT_PERIODS;
        let refused = || format!("expected a duration from {} to {}", allowed.start(), allowed.end());
        if allowed.contains(&found) { Ok(found) } else { Err(refused()) }
    });
    let query = ReportQuery {
        to: parameters.instant("to").unwrap_or_else(|| ReportQuery::until(call.service.now())),
        period: period.unwrap_or(ReportQuery::PERIOD),
        label: parameters.label(),
        compliance: parameters.flag("compliance"),
        objective: parameters.read("objective", objective),
    };
    let format = parameters.choice("format", &FORMATS).unwrap_or(Format::Html);
    parameters.finish()?;
    let (kind, body) = match format {
        Format::Html => ("html", Report::make(&call.service, &caller, query).await?.page()),
        Format::Text => ("plain", Report::make(&call.service, &caller, query).await?.text()),
        Format::Csv => ("csv", Report::csv(&call.service, &caller, query).await?),
    };
    Ok(HttpResponse::Ok().content_type(format!("text/{kind}; charset=utf-8")).body(body))
}
