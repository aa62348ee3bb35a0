//! Reads a node's server-sent events.
//!
//! Does not contain: reconnecting, which is up to the caller.

use std::time::Duration;

use escapement_responses::audit::event::ServerSentEvent;
use reqwest::Response;

use crate::client::Client;

/// Read timeout. A node sends a keep-alive at least every 15 s.
const READ_TIMEOUT: Duration = Duration::from_secs(45);

/// A stream of server-sent events.
pub struct EventStream {
    response: Response,
    received: Vec<u8>,
    client: Option<Client>,
}

impl EventStream {
    /// Reads the events in the body of a response.
    pub fn new(response: Response) -> Self {
        Self { response, received: Vec::new(), client: None }
    }

    /// Ends the stream early if `client` finds that its node is frozen.
    pub(crate) fn watched_by(self, client: Client) -> Self {
        Self { client: Some(client), ..self }
    }

    /// Waits for the next event. Returns `None` when the stream ends or is interrupted.
    pub async fn next(&mut self) -> Option<ServerSentEvent> {
        loop {
            while let Some(block) = take_block(&mut self.received) {
                let event = read(&block);
                if event.event.is_some() {
                    return Some(event);
                }
            }

            let url = self.response.url().clone();
            let lost = async {
                match &self.client {
                    Some(client) => Box::pin(client.await_loss(&url)).await,
                    None => std::future::pending().await,
                }
            };
            let chunk = tokio::select! {
                biased;
                chunk = tokio::time::timeout(READ_TIMEOUT, self.response.chunk()) => chunk.ok()?.ok()??,
                () = lost => return None,
            };
            self.received.extend_from_slice(&chunk);
        }
    }
}

/// Removes and returns everything up to the first empty line.
fn take_block(received: &mut Vec<u8>) -> Option<String> {
    let end = received.windows(2).position(|pair| pair == b"\n\n")?;
    let block = received.drain(..end + 2).collect::<Vec<u8>>();
    Some(String::from_utf8_lossy(&block).into_owned())
}

/// Parses an event. A comment yields an event without a name.
fn read(block: &str) -> ServerSentEvent {
    let mut event = ServerSentEvent::default();
    for line in block.lines() {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => event.event = Some(value.to_owned()),
            "id" => event.id = Some(value.to_owned()),
            "data" => event.data = value.to_owned(),
            _ => {}
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_parsed_across_chunk_boundaries() {
        let mut received =
            b"id: 7\nevent: line\ndata: {\"text\":\"a: b\"}\n\n: nothing yet\n\nevent: e".to_vec();
        let first = take_block(&mut received).expect("whole");
        let event = ServerSentEvent {
            event: Some("line".into()),
            id: Some("7".into()),
            data: r#"{"text":"a: b"}"#.into(),
        };
        assert_eq!(read(&first), event);
        assert_eq!(read(&take_block(&mut received).expect("a comment")).event, None);
        assert_eq!(take_block(&mut received), None);
        received.extend_from_slice(b"nd\ndata: {}\n\n");
        let event = ServerSentEvent { event: Some("end".into()), id: None, data: "{}".into() };
        assert_eq!(read(&take_block(&mut received).expect("whole")), event);
    }
}
