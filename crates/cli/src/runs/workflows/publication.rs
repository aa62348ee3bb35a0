//! `event`: publishes external events that trigger tasks.

use std::fs;
use std::io::{self, Read as _};

use clap::{Args, Subcommand};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_client::zone::Zone;
use escapement_formats::text;
use escapement_responses::workflows::publication::Published;
use escapement_service::runs::workflows::publication_input::Publication;
use serde_json::value::RawValue;

use crate::runs::workflows::watching::WatchOptions;

/// Maximum payload size read. The API has a lower limit and reports it.
const PAYLOAD_BYTES_MAX: u64 = 1024 * 1024;

const EXAMPLES: &str = "Examples:
  escapement event publish build.finished
  escapement event publish build.finished --payload '{\"branch\": \"main\", \"commit\": \"4f2a91c\"}'
  escapement event publish build.finished --payload @result.json
  make report | escapement event publish report.ready --payload -
  escapement event publish build.finished --key build-4711      fires once, even if sent twice

A task listens with `trigger: {type: event, name: build.finished, filter: event.payload.branch == 'main'}`. Without a filter, every event with that name matches. A parameter takes its value from the payload with `from: /event/payload/commit`.";

/// Commands on external events.
#[derive(Debug, Subcommand)]
#[command(after_long_help = EXAMPLES)]
pub(crate) enum EventCommand {
    /// Publish an event, which triggers the tasks that listen for it
    #[command(after_long_help = EXAMPLES)]
    Publish(PublishOptions),
    Watch(WatchOptions),
}

/// The event.
#[derive(Debug, Args)]
pub(crate) struct PublishOptions {
    /// The event's name
    #[arg(value_name = "NAME")]
    name: String,
    /// The event's payload: JSON, `@FILE`, or `-` for standard input
    #[arg(long, value_name = "JSON|@FILE|-")]
    payload: Option<String>,
    /// Idempotency key: publishing again with the same key within an hour fires nothing twice
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
}

impl EventCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let event = match self {
            Self::Publish(event) => event,
            Self::Watch(options) => return options.run(client, screen).await,
        };
        let payload = event.payload.as_deref().map(payload).transpose()?;
        let body =
            Publication { name: event.name.into(), payload: payload.as_deref().unwrap_or("null").into() };
        let request = Request::post(["api", "events"]);
        let request = match &event.key {
            Some(key) => request.key(key)?,
            None => request.with_fresh_key()?,
        };
        let response = client.execute(&request.json(&body)?).await?;
        screen.response(&response, published)
    }
}

/// Reads the JSON text given by `--payload`.
fn payload(option: &str) -> Result<String, Failure> {
    let (place, read) = match (option, option.strip_prefix('@')) {
        ("-", _) => ("standard input", text::read(io::stdin().lock().take(PAYLOAD_BYTES_MAX))),
        (_, Some(file)) => {
            let opened = fs::File::open(file);
            (file, opened.and_then(|opened| text::read(opened.take(PAYLOAD_BYTES_MAX))))
        }
        (json, None) => ("--payload", Ok(json.to_owned())),
    };
    let text = read.map_err(|error| Failure::stopped(format!("cannot read {place}: {error}")))?;
    match serde_json::from_str::<&RawValue>(&text) {
        Ok(_) => Ok(text),
        Err(error) => Err(Failure::stopped(format!("{place} is not JSON: {error}"))
            .advise("a JSON string needs quotes: --payload '\"main\"'")),
    }
}

fn published(event: &Published, _: Zone) -> String {
    let Published { id, matched, .. } = event;
    let rest = if event.complete { "" } else { " so far; the rest follows" };
    let tasks = if *matched == 1 { "task" } else { "tasks" };
    let mut text = format!("published {id}: {matched} {tasks} matched{rest}\n");
    for execution in &event.executions {
        text += &format!("  execution {execution}\n");
    }
    for (status, tasks) in [("failed", &event.failed), ("skipped", &event.skipped)] {
        for task in tasks {
            let name = visible(task.task_name.as_ref().unwrap_or(&task.task_id));
            text +=
                &format!("  execution {} ({name}) {status}: {}\n", task.execution_id, visible(&task.reason));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_responses::workflows::publication::UnstartedTask;

    use super::*;

    #[test]
    fn a_payload_must_be_json_from_any_source() {
        assert_eq!(payload("{\"n\": 1.50}").expect("JSON"), "{\"n\": 1.50}");
        let failure = payload("main").expect_err("no JSON");
        assert!(failure.to_string().starts_with("--payload is not JSON"), "{failure}");
        let missing = payload("@/nowhere/payload.json").expect_err("missing");
        assert!(missing.to_string().starts_with("cannot read /nowhere/payload.json: "), "{missing}");
    }

    fn publication(matched: u32, executions: &[&str], complete: bool) -> Published {
        let executions = executions.iter().map(ToString::to_string).collect();
        Published {
            id: "7".into(),
            name: "built".into(),
            at: String::new(),
            matched,
            executions,
            complete,
            failed: Vec::new(),
            skipped: Vec::new(),
        }
    }

    #[test]
    fn the_output_names_the_tasks_that_did_not_start() {
        let task = |name: Option<&str>, reason: &str| UnstartedTask {
            task_id: "9".into(),
            task_name: name.map(Into::into),
            execution_id: "a".into(),
            reason: reason.into(),
        };
        let failed = vec![task(Some("build"), "filter: no")];
        let event = Published { failed, skipped: vec![task(None, "paused")], ..publication(2, &[], true) };
        assert_eq!(
            published(&event, Zone(Tz::UTC)),
            "published 7: 2 tasks matched\n  execution a (build) failed: filter: no\n  execution a (9) skipped: paused\n"
        );
    }

    #[test]
    fn the_output_says_whether_matching_is_complete() {
        let event = publication(2, &["a", "b"], true);
        assert_eq!(
            published(&event, Zone(Tz::UTC)),
            "published 7: 2 tasks matched\n  execution a\n  execution b\n"
        );
        let event = publication(1, &[], true);
        assert_eq!(published(&event, Zone(Tz::UTC)), "published 7: 1 task matched\n");
        let event = publication(512, &[], false);
        assert_eq!(
            published(&event, Zone(Tz::UTC)),
            "published 7: 512 tasks matched so far; the rest follows\n"
        );
    }
}
