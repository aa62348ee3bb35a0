//! Jobs that run elsewhere and report by pings.

pub(crate) mod body;
pub(crate) mod ping_keys;
pub(crate) mod pings;

use actix_web::HttpResponse;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::monitor::MonitorState;
use escapement_responses::List;
use escapement_responses::monitors::Monitor;
use escapement_service::monitoring::monitors::NOT_A_MONITOR;

use crate::cursor::Listing;
use crate::openapi::parameters::{Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, HandlerResult};

/// Lists monitors, oldest first.
#[utoipa::path(
    get, path = "/api/monitors", operation_id = "list_monitors", tag = "pings",
    params(
        ("state" = Option<String>, Query, description = "Only monitors that are `new`, `up`, `late`, `down` or `paused`"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of results", body = List<Monitor>),
        (status = 409, description = "Not every node supports monitors yet"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let state = parameters.choice("state", MonitorState::NAMES);
    let listing = Listing::new("monitors", caller.tenant()).filtered(state.map_or("", MonitorState::word));
    let from = parameters.cursor(|cursor| listing.position(cursor)).map_or(0, u128::from_be_bytes);
    let limit = parameters.limit();
    parameters.finish()?;
    let mut items = call.service.monitor_service().monitors(&caller, state, TaskId(from), limit + 1).await?;
    let next_cursor = items.get(limit).map(|next| listing.cursor(&next.task.0.to_be_bytes()));
    items.truncate(limit);
    Ok(HttpResponse::Ok().json(List { items, next_cursor }.map(Monitor::from)))
}

/// Returns the state of a monitor.
#[utoipa::path(
    get, path = "/api/monitors/{id}", operation_id = "get_monitor", tag = "pings",
    params(("id" = String, Path, description = "The monitor's task"), ReadConsistency),
    responses(
        (status = 200, description = "The monitor", body = Monitor),
        (status = 404, description = "Task not found, or it is not a monitor"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let (monitors, task) = (call.service.monitor_service(), call.task()?);
    match monitors.monitor(&caller, task).await? {
        Some(monitor) => Ok(HttpResponse::Ok().json(Monitor::from(monitor))),
        None => Err(Problem::not_found(NOT_A_MONITOR)),
    }
}
