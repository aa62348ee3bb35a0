//! `bench creates`: creates tasks one by one over many connections, then checks that every acknowledged task
//! exists.

use std::cell::RefCell;
use std::collections::BTreeMap;

use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system;
use serde::Deserialize;

use super::clients;
use super::load::Load;
use super::report::Report;
use super::session::{Call, CallOutcome, Session};

/// Page size.
const PAGE: u64 = 1_000;

/// Runs the benchmark.
pub(crate) async fn measure(
    load: &Load,
    clients: u64,
    seconds: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let run = system::fresh_id().to_string();
    let acknowledged = RefCell::new(Vec::new());
    let create = async |session: &mut Session, client, number| {
        let name = format!("{run}-{client}-{number}");
        let outcome = session.call(Call::Create { key: &name, definition: &definition(&name) }).await?;
        if outcome == CallOutcome::Done {
            acknowledged.borrow_mut().push(name);
        }
        Ok(outcome)
    };
    clients::run(load, clients, seconds, report, create).await?;
    let acknowledged = acknowledged.into_inner();
    let created = acknowledged.len() as u64;
    let found = names(load, &run, created).await?;
    report.tasks = Some(created);
    report.lost = Some(acknowledged.iter().filter(|name| !found.contains_key(*name)).count() as u64);
    report.doubled = Some(found.values().map(|count| count - 1).sum());
    Ok(())
}

/// A task that is not due during this run. `name` must not need JSON escaping.
pub(crate) fn definition(name: &str) -> String {
    let trigger = r#"{"type":"once","at":"2099-01-01T00:00:00Z"}"#;
    format!(r#"{{"name":"{name}","trigger":{trigger},"action":{{"type":"builtin","operation":"noop"}}}}"#)
}

#[derive(Debug, Deserialize)]
struct Page {
    items: Vec<Named>,
    next_cursor: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Named {
    name: String,
}

/// Counts this run's tasks by name, across all pages.
async fn names(load: &Load, run: &str, expected: u64) -> Result<BTreeMap<String, u64>, Failure> {
    let mut progress = Progress::new("tasks read");
    let mut found: BTreeMap<String, u64> = BTreeMap::new();
    let mut cursor: Option<String> = None;
    for _ in 0..super::TASKS_MAX / PAGE {
        let request = Request::get(["api", "scheduled-tasks", ""])
            .query("limit", Some(PAGE))
            .query("cursor", cursor.as_ref());
        let page: Page = serde_json::from_str(&load.client().execute(&request).await?.body)
            .map_err(|error| Failure::stopped(format!("cannot parse the task list: {error}")))?;
        for task in page.items.into_iter().filter(|task| task.name.starts_with(run)) {
            *found.entry(task.name).or_default() += 1;
        }
        progress.show(found.len() as u64, expected);
        cursor = page.next_cursor;
        if cursor.is_none() {
            break;
        }
    }
    Ok(found)
}
