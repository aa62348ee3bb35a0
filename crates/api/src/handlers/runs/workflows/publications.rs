//! External events.

use actix_web::HttpResponse;
use escapement_responses::workflows::publication::Published;
use escapement_service::runs::workflows::publication_input;
use escapement_service::runs::workflows::publication_input::Publication;

use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Publishes an event, which triggers the tasks that listen for it. The event is in the log before the
/// response is sent. If very many tasks listen, some are matched after that.
#[utoipa::path(
    post, path = "/api/events", operation_id = "publish_event", tag = "events",
    params(("Idempotency-Key" = Option<String>, Header, description = "Deduplicates retries of the request for one hour: a repeat fires nothing twice")),
    request_body = Publication,
    responses(
        (status = 202, description = "The event is in the log", body = Published),
        (status = 403, description = "The token lacks the permission to publish events"),
        (status = 422, description = "Validation failed, or too many of the tenant's events have unfinished executions"),
    )
)]
pub(crate) async fn publish(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let event = publication_input::publication(node).map_err(Problem::invalid)?;
    let name = event.name.clone();
    let published = call.service.workflow_service().publish(&caller, event).await?;
    Ok(HttpResponse::Accepted().json(Published::of(&name, published)))
}
