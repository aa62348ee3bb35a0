//! Handlers for circuit breakers and queues.

use actix_web::HttpResponse;
use escapement_formats::json::ValidationError;
use escapement_responses::List;
use escapement_responses::limits::gate::Breaker;
use escapement_responses::limits::queue::Queue;
use escapement_service::workers::limits::gate_input::{BreakerChange, breaker_state, queue, target};

use crate::cursor::Listing;
use crate::middleware::forwarding::queue_details;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

fn invalid(error: ValidationError) -> Problem {
    Problem::invalid(vec![error])
}

/// Lists the circuit breakers of targets that have failed or were set manually.
#[utoipa::path(
    get, path = "/api/breakers", operation_id = "list_breakers", tag = "limits",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Breaker>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("breakers", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let breakers =
        page.of(call.service.limit_service().breakers(&caller).await?, |view| view.target.to_string());
    Ok(HttpResponse::Ok().json(breakers.map(Breaker::from)))
}

/// Returns a target's circuit breaker. An unknown target is reported as closed.
#[utoipa::path(
    get, path = "/api/breakers/{key}", operation_id = "get_breaker", tag = "limits",
    params(
        ("key" = String, Path, description = "The target, such as `http:runner.example`; encode `/` as `%2F`"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The breaker", body = Breaker),
        (status = 422, description = "Invalid target"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let target = target(&call.text_segment("key")).map_err(invalid)?;
    Ok(HttpResponse::Ok().json(Breaker::from(call.service.limit_service().breaker(&caller, &target).await?)))
}

/// Opens or closes a circuit breaker manually. A manually opened breaker stays open until it is closed
/// manually.
#[utoipa::path(
    put, path = "/api/breakers/{key}", operation_id = "put_breaker", tag = "limits",
    params(
        ("key" = String, Path, description = "The target, such as `http:runner.example`; encode `/` as `%2F`"),
        IdempotencyKey,
    ),
    request_body = BreakerChange,
    responses(
        (status = 200, description = "The updated breaker", body = Breaker),
        (status = 403, description = "Requires the operator role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let target = target(&call.text_segment("key")).map_err(invalid)?;
    let open = breaker_state(node).map_err(Problem::invalid)?;
    Ok(HttpResponse::Ok()
        .json(Breaker::from(call.service.limit_service().set_breaker(&caller, &target, open).await?)))
}

/// Lists the queues that have waiting or running executions, or are paused.
#[utoipa::path(
    get, path = "/api/queues", operation_id = "list_queues", tag = "limits",
    params(
        Paging,
        ReadConsistency,
        ("all" = Option<bool>, Query, description = "Also the queues whose executions are all delayed, held or retrying, or ended in the last hour"),
    ),
    responses((status = 200, description = "A page of results", body = List<Queue>))
)]
pub(crate) async fn queues(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("queues", caller.tenant()).page(&mut parameters);
    let wants_all = parameters.flag("all");
    parameters.finish()?;

    let mut queues = call.service.limit_service().all_queue_metrics(&caller).await?;
    queues.retain(|queue| wants_all || queue.is_in_use());
    let queues = page.of(queues, |queue| queue.name.to_string());
    Ok(HttpResponse::Ok().json(queues.map(|queue| Queue::new(&queue, None, call.service.now()))))
}

/// Returns a queue. An unknown queue is reported as empty.
#[utoipa::path(
    get, path = "/api/queues/{name}", operation_id = "get_queue", tag = "limits",
    params(
        ("name" = String, Path, description = "The queue"),
        ReadConsistency,
        ("details" = Option<bool>, Query, description = "Adds `history` and `workers`. Other nodes are asked for their idle workers, unless `consistency` is `local`"),
    ),
    responses(
        (status = 200, description = "The queue", body = Queue),
        (status = 422, description = "Invalid queue name"),
    )
)]
pub(crate) async fn queue_of(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let wants_details = parameters.flag("details");
    parameters.finish()?;
    let name = queue(&call.text_segment("name")).map_err(invalid)?;

    let details = if wants_details { Some(queue_details(&call, &caller, &name, false).await?) } else { None };
    let metrics = call.service.limit_service().queue_metrics(&caller, &name).await?;
    Ok(HttpResponse::Ok().json(Queue::new(&metrics, details.as_ref(), call.service.now())))
}

/// Pauses a queue: no new leases are granted, and workers finish what they hold.
#[utoipa::path(
    post, path = "/api/queues/{name}/pause", operation_id = "pause_queue", tag = "limits",
    params(("name" = String, Path, description = "The queue"), IdempotencyKey),
    responses(
        (status = 200, description = "The updated queue", body = Queue),
        (status = 403, description = "Requires the operator role"),
        (status = 422, description = "Invalid queue name"),
    )
)]
pub(crate) async fn pause(call: Call, body: Content) -> HandlerResult {
    set_paused(call, body, true).await
}

/// Resumes a paused queue.
#[utoipa::path(
    post, path = "/api/queues/{name}/resume", operation_id = "resume_queue", tag = "limits",
    params(("name" = String, Path, description = "The queue"), IdempotencyKey),
    responses(
        (status = 200, description = "The updated queue", body = Queue),
        (status = 403, description = "Requires the operator role"),
        (status = 422, description = "Invalid queue name"),
    )
)]
pub(crate) async fn resume(call: Call, body: Content) -> HandlerResult {
    set_paused(call, body, false).await
}

async fn set_paused(call: Call, body: Content, paused: bool) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let name = queue(&call.text_segment("name")).map_err(invalid)?;
    Ok(HttpResponse::Ok()
        .json(Queue::from(call.service.limit_service().pause_queue(&caller, &name, paused).await?)))
}
