//! Handlers that cover all schedules.

pub(crate) mod calendars;
pub(crate) mod occurrences;

use actix_web::HttpResponse;
use escapement_base::timestamp::Span;
use escapement_formats::duration;
use escapement_responses::schedules::forecast::LoadForecast;
use escapement_service::tasks::schedules::forecast::ForecastQuery;

use crate::openapi::parameters::ReadConsistency;
use crate::request::{Call, HandlerResult};

/// The default forecast horizon.
const HORIZON_DEFAULT: Span = Span::hours(24);
/// The maximum forecast horizon.
const HORIZON_MAX: Span = Span::hours(7 * 24);
/// The default step length.
const STEP_DEFAULT: Span = Span::minutes(1);
/// The shortest step.
const STEP_MIN: Span = Span::seconds(1);
/// Maximum steps in a forecast: a week of minutes.
const STEPS_MAX: u64 = HORIZON_MAX.0 / STEP_DEFAULT.0;

/// Forecasts the load: the number of fires in each upcoming time step, assuming nothing changes.
///
/// Counts the occurrences of active tasks within `start_at`, `end_at` and `max_runs`, each delayed by its
/// jitter. The overlap policy decides only at fire time whether an occurrence becomes an execution. Manual
/// starts, events and retries are not included.
#[utoipa::path(
    get, path = "/api/schedules/forecast", operation_id = "forecast_load", tag = "schedules",
    params(
        ("horizon" = Option<String>, Query, description = "How far ahead to look, up to `7d` (default `24h`)"),
        ("step" = Option<String>, Query, description = "The step length, from `1s` to the horizon, with at most 10080 steps (default `1m`)"),
        ("all" = Option<bool>, Query, description = "Include every tenant and the total; requires cluster-admin"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The forecast", body = LoadForecast),
        (status = 400, description = "Invalid parameter"),
        (status = 403, description = "The caller's role does not allow this"),
    )
)]
pub(crate) async fn forecast(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let within = |min: Span, max: Span| {
        move |text: &str| match duration::parse(text)? {
            span if (min..=max).contains(&span) => Ok(span),
            _ => Err(format!("expected a duration from {min} to {max}")),
        }
    };
    let horizon = parameters.read("horizon", within(STEP_MIN, HORIZON_MAX)).unwrap_or(HORIZON_DEFAULT);
    let step = parameters.read("step", within(STEP_MIN, HORIZON_MAX)).unwrap_or(STEP_DEFAULT.min(horizon));
    if step > horizon || horizon.0.div_ceil(step.0) > STEPS_MAX {
        let min = Span::seconds(horizon.0.div_ceil(STEPS_MAX).div_ceil(1_000));
        parameters.refuse("step", format!("with this horizon expected a duration from {min} to {horizon}"));
    }
    let all = parameters.flag("all");
    parameters.finish()?;
    let load =
        call.service.schedule_service().forecast(&caller, &ForecastQuery { horizon, step, all }).await?;
    Ok(HttpResponse::Ok().json(LoadForecast::from(load)))
}
