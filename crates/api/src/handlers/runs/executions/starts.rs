//! The handler that finds a start by its idempotency key.

use actix_web::HttpResponse;
use escapement_responses::workers::FoundStart;
use escapement_service::context::read_models::EventQuery;
use escapement_service::runs::executions::start_lookup::StartSearch;

use crate::cursor::Listing;
use crate::request::{Call, HandlerResult};

const EVENTS_PER_PAGE: usize = 1_000;

/// Finds the execution of an earlier start, also after its idempotency key has expired.
#[utoipa::path(
    get, path = "/api/starts", operation_id = "find_start", tag = "executions",
    params(
        ("idempotency_key" = String, Query, description = "The `Idempotency-Key` of the start"),
        ("from" = String, Query, description = "A time before it was first sent, by the cluster's clock"),
        ("to" = Option<String>, Query, description = "A time after it can last have arrived, which shortens the search"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous response"),
    ),
    responses((status = 200, description = "The result of the search", body = FoundStart))
)]
pub(crate) async fn find(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let key = parameters.text("idempotency_key").unwrap_or_default();
    if key.is_empty() {
        parameters.refuse("idempotency_key", "`idempotency_key` is required");
    }
    let from = parameters.required_instant("from");
    let to = parameters.instant("to");
    if to.is_some() && to <= from {
        parameters.refuse("to", "`to` must be after `from`");
    }
    let listing = Listing::new("starts", caller.tenant()).filtered(&format!("{from:?} {to:?} {key}"));
    let after = parameters.cursor(|text| listing.position(text).map(u64::from_be_bytes)).unwrap_or(0);
    parameters.finish()?;

    let range = EventQuery { after, limit: EVENTS_PER_PAGE, from, to };
    let mut found = FoundStart::default();
    match call.service.execution_service().find_start(&caller, key, range).await? {
        StartSearch::Found(id) => {
            found.execution_id = Some(id.to_string());
            found.certain = true;
        }
        StartSearch::Unfinished(next) => found.next_cursor = Some(listing.cursor(&next.to_be_bytes())),
        other => found.certain = other == StartSearch::Absent,
    }
    Ok(HttpResponse::Ok().json(found))
}
