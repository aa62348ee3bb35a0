//! Streams an execution's output as server-sent events.

use actix_web::http::header::HeaderMap;
use actix_web::web::Bytes;
use actix_web::{Error, HttpResponse};
use escapement_responses::executions::{LogEnd, LogLine};
use escapement_service::context::read_models::OutputCursor;
use escapement_service::runs::executions::follow::{OutputFollower, OutputUpdate};
use futures::stream;

use super::{decode_log_position, encode_log_position};
use crate::cursor::Listing;
use crate::problem::Problem;

/// The header with the position at which a reconnecting client resumes.
const LAST_EVENT_ID: &str = "Last-Event-ID";
/// A keep-alive comment.
const KEEP_ALIVE: &str = ": nothing yet\n\n";

/// The position of the last line that the client received.
pub(crate) fn last_seen(headers: &HeaderMap, listing: &Listing) -> Result<Option<OutputCursor>, Problem> {
    let Some(value) = headers.get(LAST_EVENT_ID) else { return Ok(None) };
    let position = value.to_str().ok().and_then(|text| listing.position(text)).map(decode_log_position);
    position
        .map(Some)
        .ok_or_else(|| Problem::bad_header(format!("{LAST_EVENT_ID} is not the id of one of these events")))
}

/// Streams events until the execution ends, the client disconnects or this node cannot continue.
pub(crate) fn respond(following: OutputFollower, listing: Listing) -> HttpResponse {
    let events = stream::unfold((Some(following), listing), |(following, listing)| async move {
        let mut following = following?;
        let (text, more) = match following.next().await {
            Ok(Some(OutputUpdate::Lines(lines))) => {
                let event = |(line, position)| event_of_line(LogLine::from(line), position, &listing);
                (lines.into_iter().map(event).collect(), Some(following))
            }
            Ok(Some(OutputUpdate::Quiet)) => (KEEP_ALIVE.to_owned(), Some(following)),
            Ok(Some(OutputUpdate::Ended(status))) => (event("end", &LogEnd::of(status)), None),
            Ok(None) => return None,
            Err(error) => {
                tracing::debug!(%error, "output stream ended by an error");
                return None;
            }
        };
        Some((Ok::<_, Error>(Bytes::from(text)), (more, listing)))
    });
    // Disables response buffering in proxies.
    HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("X-Accel-Buffering", "no"))
        .streaming(events)
}

fn event_of_line(line: LogLine, position: OutputCursor, listing: &Listing) -> String {
    format!("id: {}\n{}", listing.cursor(&encode_log_position(position)), event("line", &line))
}

fn event(name: &str, data: &impl serde::Serialize) -> String {
    // Serializing these values cannot fail and produces no line break.
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n")
}
