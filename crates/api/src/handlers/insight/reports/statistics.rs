//! The handler for execution statistics.

use actix_web::HttpResponse;
use escapement_base::timestamp::Span;
use escapement_formats::duration;
use escapement_formats::json::ValidationError;
use escapement_responses::reports::Statistics;
use escapement_service::insight::reports::statistics::{EXECUTIONS_MAX, StatisticsQuery};

use crate::openapi::parameters::ReadConsistency;
use crate::problem::Problem;
use crate::request::{Call, HandlerResult};

/// The default time range.
const RANGE_DEFAULT: Span = Span::hours(24);
/// The shortest step.
const STEP_MIN: Span = Span::minutes(1);
/// Maximum steps in a response: enough for three months of quarter hours.
const STEPS_MAX: u64 = 10_000;

/// Returns execution statistics: outcomes, durations and lateness, in total, per task and per time step.
///
/// A range with more than 250,000 executions needs a `step` of whole quarter hours, or none.
#[utoipa::path(
    get, path = "/api/statistics", operation_id = "statistics", tag = "executions",
    params(
        ("from" = Option<String>, Query, description = "Earliest scheduled time, inclusive (default: one day before `to`, rounded down to the start of a step)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time, exclusive (default: the end of the current minute)"),
        ("step" = Option<String>, Query, description = "Also count per step of this length: at least `1m`, with at most 10000 steps"),
        ("task" = Option<String>, Query, description = "Only executions of this task"),
        ("label" = Option<String>, Query, description = "Filter by task label: `team=qa`, or `team` for any value"),
        ("sort" = Option<String>, Query, description = "The order of tasks: `failures` (most failures first, the default) or `cpu` (most CPU time first)"),
        ("limit" = Option<u32>, Query, description = "Maximum number of tasks, 1 to 1000 (default 100)"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The statistics", body = Statistics),
        (status = 400, description = "Invalid parameter, or the step is too fine for so many executions"),
    )
)]
pub(crate) async fn statistics(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let limit = parameters.limit();
    let step = parameters.read("step", duration::parse);
    // By default, the range ends with the current minute and starts on a step boundary.
    let to = parameters.instant("to").unwrap_or_else(|| call.service.now().floor(STEP_MIN).plus(STEP_MIN));
    let from = parameters.instant("from");
    let from = from.unwrap_or_else(|| to.minus(RANGE_DEFAULT).floor(step.unwrap_or(STEP_MIN)));
    if from >= to {
        parameters.refuse("from", format!("must be before `to`, {to}"));
    }
    let least = STEP_MIN.max(Span::seconds(to.since(from).0.div_ceil(STEPS_MAX * 1_000)));
    if step.is_some_and(|step| step < least) {
        parameters.refuse("step", format!("with this range the step must be at least {least}"));
    }
    let task = parameters.id("task");
    let label = parameters.label();
    let by_cost = parameters.choice("sort", &[("failures", false), ("cpu", true)]).unwrap_or(false);
    // Sorting by CPU time needs the statistics of all tasks.
    let query = StatisticsQuery { from, to, step, task, label, tasks: (!by_cost).then_some(limit) };
    parameters.finish()?;
    let found = call.service.report_service().statistics(&caller, &query).await?;
    let found = found.ok_or_else(|| {
        let detail = format!(
            "the range holds more than {EXECUTIONS_MAX} executions: use a multiple of 15m, or a shorter range"
        );
        Problem::bad_parameters(vec![ValidationError { pointer: "?step".into(), detail }])
    })?;
    let found = if by_cost { found.by_cost() } else { found };
    Ok(HttpResponse::Ok().json(Statistics::of(&query, found, limit)))
}
