//! A tenant's events, as server-sent events.

use actix_web::web::Bytes;
use actix_web::{Error, HttpResponse};
use escapement_audit::json::AuditEvent;
use escapement_domain::messages::record::Record;
use escapement_responses::audit::event::{Event, ServerSentEvent};
use escapement_service::insight::audit::event_feed::{EventFeed, FeedFilter};
use escapement_service::tasks::redaction::conceal_event;
use futures::stream;

use crate::problem::Problem;
use crate::request::{Call, HandlerResult};

/// The header with the position at which a reconnecting client resumes.
const LAST_EVENT_ID: &str = "Last-Event-ID";
/// A keep-alive comment.
const KEEP_ALIVE: &str = ": nothing yet\n\n";

/// Streams the tenant's events as server-sent events. The event name is the type, the data is the event, and
/// the id is its `seq`, which can be sent as `Last-Event-ID` to resume. Admins receive all events; others
/// receive task events.
#[utoipa::path(
    get, path = "/api/events/stream", operation_id = "stream_events", tag = "events",
    params(
        ("type" = Option<String>, Query, description = "Filter by event types, separated by commas", example = "TaskFailed,TaskTimedOut"),
        ("task" = Option<String>, Query, description = "Filter by task id"),
        ("label" = Option<String>, Query, description = "Filter by task label", example = "team=qa"),
        ("after" = Option<u64>, Query, description = "Start after the event with this `seq` (default: only new events)"),
        ("follow" = Option<bool>, Query, description = "`false` ends the stream after the existing events"),
        ("Last-Event-ID" = Option<String>, Header, description = "The same as `after`, as browsers send it"),
    ),
    responses((status = 200, description = "A stream of events", body = ServerSentEvent, content_type = "text/event-stream"))
)]
pub(crate) async fn stream(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let kinds = parameters.text("type").unwrap_or_default();
    let kinds = kinds.split(',').map(str::trim).filter(|kind| !kind.is_empty()).map(str::to_owned).collect();
    let filter = FeedFilter { kinds, task: parameters.id("task"), label: parameters.text("label") };
    let after = parameters.number("after", 0..=u64::MAX);
    let is_followed = !parameters.has("follow") || parameters.flag("follow");
    parameters.finish()?;
    let seen =
        match call.headers().get(LAST_EVENT_ID) {
            None => None,
            Some(value) => Some(value.to_str().ok().and_then(|text| text.parse().ok()).ok_or_else(|| {
                Problem::bad_header(format!("{LAST_EVENT_ID} must be the `seq` of an event"))
            })?),
        };
    let feed = call.service.audit_service().event_feed(&caller, filter, seen.or(after)).await?;
    let output = stream::unfold(Some(feed), move |feed| async move {
        let mut feed = feed?;
        let (output, continues) = if is_followed {
            (feed.next().await, true)
        } else {
            match feed.read().await {
                Ok((output, has_more)) => (Ok(output), has_more),
                Err(error) => (Err(error), false),
            }
        };
        match output {
            Ok(records) => {
                let text: String = records.iter().map(|record| event(&feed, record)).collect();
                let text = if text.is_empty() { KEEP_ALIVE.to_owned() } else { text };
                Some((Ok::<_, Error>(Bytes::from(text)), continues.then_some(feed)))
            }
            Err(error) => {
                tracing::debug!(%error, "event stream ended by an error");
                None
            }
        }
    });
    // Disables response buffering in proxies.
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("X-Accel-Buffering", "no"))
        .streaming(output))
}

fn event(feed: &EventFeed, record: &Record) -> String {
    let mut output = AuditEvent::of(record, feed.tenant());
    if output.data.get("definition").is_some() && !feed.may_see_secrets(record) {
        conceal_event(&record.event, &mut output.data);
    }
    let seq = output.seq;
    let kind = output.kind;
    // Serializing these values cannot fail and produces no line break.
    let data = serde_json::to_string(&Event::from(output)).unwrap_or_default();
    format!("id: {seq}\nevent: {kind}\ndata: {data}\n\n")
}
