//! `audit export` from a running node: pages through its events.
//!
//! Invariant: each event is read once, in hash chain order; a page that makes no progress is an error. Does
//! not contain: verification and replay, which need the stored bytes and not the API's representation.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::WithJson;
use escapement_client::screen::Screen;
use escapement_formats::csv::{self, Quoting};
use escapement_responses::List;
use escapement_responses::audit::event::Event;
use serde_json::Value;

use crate::insight::audit::Format;

/// Page size.
const PAGE: u32 = 1_000;
/// The CSV columns, the same as in an export from a stopped node.
const COLUMNS: [&str; 10] =
    ["seq", "log_index", "at", "tenant", "actor", "correlation_id", "type", "data", "hash", "previous_hash"];

/// Selects the events to read.
#[derive(Debug, Default)]
pub(crate) struct Events {
    pub(crate) tenant: Option<String>,
    pub(crate) task: Option<TaskId>,
    pub(crate) from: Option<Timestamp>,
    pub(crate) to: Option<Timestamp>,
}

impl Events {
    /// Reads events until there are no more.
    async fn read(
        &self,
        client: &Client,
        mut take: impl FnMut(&WithJson<Event>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut after = 0;
        loop {
            let request = Request::get(["api", "audit", "events"])
                .query("after", Some(after))
                .query("limit", Some(PAGE))
                .query("tenant", self.tenant.as_ref())
                .query("task", self.task)
                .query("from", self.from)
                .query("to", self.to);
            let page: List<WithJson<Event>> = client.fetch(&request).await?;
            for event in &page.items {
                take(event)?;
            }
            if page.next_cursor.is_none() {
                return Ok(());
            }
            let last = page.items.last().map(|event| event.seq);
            match last.filter(|last| *last > after) {
                Some(last) => after = last,
                None => {
                    return Err(Failure::stopped(format!(
                        "the node reports more events after event {after} but returns none"
                    )));
                }
            }
        }
    }

    /// Prints events and returns their number.
    pub(crate) async fn export(
        &self,
        client: &Client,
        format: Format,
        screen: &mut Screen<'_>,
    ) -> Result<u64, Failure> {
        let mut count = 0;
        if format == Format::Csv {
            screen.out.write_all(csv::line(&COLUMNS, Quoting::Minimal).as_bytes())?;
        }
        self.read(client, |event| {
            let line = match format {
                Format::Jsonl => format!("{}\n", event.json),
                Format::Csv => csv_line(event),
            };
            screen.out.write_all(line.as_bytes())?;
            count += 1;
            Ok(())
        })
        .await?;
        screen.out.flush()?;
        Ok(count)
    }
}

fn csv_line(event: &Event) -> String {
    let data = match &event.data {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let cells: [&str; COLUMNS.len()] = [
        &event.seq.to_string(),
        &event.log_index.to_string(),
        &event.at,
        &event.tenant,
        &event.actor,
        &event.correlation_id,
        &event.kind,
        &data,
        &event.hash,
        &event.previous_hash,
    ];
    csv::line(&cells, Quoting::Minimal)
}

#[cfg(test)]
mod tests {
    use escapement_client::fixtures::read;
    use serde_json::json;

    use super::*;

    fn event(seq: u64, hash: &str, previous: &str) -> Value {
        json!({"seq": seq, "log_index": seq * 2, "at": "2026-03-01T00:00:00.000Z", "tenant": "acme", "actor": "ada", "correlation_id": "c",
            "type": "TaskPaused", "data": {"a": "x,\"y\""}, "hash": hash, "previous_hash": previous})
    }

    #[test]
    fn a_line_of_csv_quotes_what_needs_it() {
        let line = csv_line(&read(event(1, "h1", "h0")));
        assert_eq!(
            line,
            "1,2,2026-03-01T00:00:00.000Z,acme,ada,c,TaskPaused,\"{\"\"a\"\":\"\"x,\\\"\"y\\\"\"\"\"}\",h1,h0\r\n"
        );
    }
}
