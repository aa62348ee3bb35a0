//! `task skip`, `move`, `restore` and `occurrences`: override single upcoming occurrences without changing
//! the definition.

use clap::{Args, Subcommand};
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, short_time};
use escapement_client::table::Table;
use escapement_client::zone::Zone;
use escapement_responses::OpenEnum;
use escapement_responses::received::OccurrenceOutcome;
use escapement_responses::schedules::occurrence::ChangedOccurrence;
use escapement_service::tasks::schedules::occurrence_input::{Deed, OccurrenceChange};

use crate::context::task_ref::TaskName;
use crate::context::time_input::parse_instant;

const SKIP_EXAMPLES: &str = "Examples:
  escapement task next ID                                      list upcoming occurrences
  escapement task skip ID --at 2026-12-24T02:00:00+01:00
  escapement task restore ID --at 2026-12-24T02:00:00+01:00    undo the skip

A skipped occurrence is recorded as a TaskSkipped event with the reason `by_hand`.";

const MOVE_EXAMPLES: &str = "\
Examples:
  escapement task move ID --at 2026-12-24T02:00:00+01:00 --to 2026-12-24T06:00:00+01:00
  escapement task move ID --at 2026-12-24T02:00:00+01:00 --to 2026-12-23T22:00:00+01:00     earlier works too
  escapement task restore ID --at 2026-12-24T02:00:00+01:00                                 restore the original time

It runs once, at the new time, under the task's overlap and misfire policies; calendars do not apply.";

const RESTORE_EXAMPLES: &str = "\
Examples:
  escapement task occurrences ID                               which are skipped or moved
  escapement task restore ID --at 2026-12-24T02:00:00+01:00";

const OCCURRENCES_EXAMPLES: &str = "\
Examples:
  escapement task occurrences ID
  escapement task occurrences ID --output json | jq '.items[] | select(.do == \"move\")'";

/// Commands on single upcoming occurrences.
#[derive(Debug, Subcommand)]
pub(crate) enum OccurrenceCommand {
    /// Skip one upcoming occurrence of a task
    #[command(after_long_help = SKIP_EXAMPLES)]
    Skip(OccurrenceName),
    /// Move one upcoming occurrence of a task to another time
    #[command(after_long_help = MOVE_EXAMPLES)]
    Move {
        #[command(flatten)]
        occurrence: OccurrenceName,
        /// The new time
        #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
        to: Timestamp,
    },
    /// Restore a skipped or moved occurrence to its scheduled time
    #[command(after_long_help = RESTORE_EXAMPLES)]
    Restore(OccurrenceName),
    /// List a task's skipped and moved occurrences
    #[command(after_long_help = OCCURRENCES_EXAMPLES)]
    Occurrences(TaskName),
}

/// Selects an occurrence.
#[derive(Debug, Args)]
pub(crate) struct OccurrenceName {
    #[command(flatten)]
    task: TaskName,
    /// The occurrence's scheduled time, as shown by `escapement task next`
    #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
    at: Timestamp,
}

impl OccurrenceCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let (occurrence, action, to) = match self {
            Self::Skip(occurrence) => (occurrence, Deed::Skip, None),
            Self::Move { occurrence, to } => (occurrence, Deed::Move, Some(to)),
            Self::Restore(occurrence) => (occurrence, Deed::Restore, None),
            Self::Occurrences(task) => {
                let response =
                    client.execute(&Request::get(task.find(client).await?.path(&["occurrences"]))).await?;
                return screen.list(&response, table);
            }
        };
        let change = OccurrenceChange { at: occurrence.at, r#do: action, to };
        let task = occurrence.task.find(client).await?;
        crate::tasks::task_selection::warn_of_loan(task, client).await;
        let request = Request::post(task.path(&["occurrences"])).with_fresh_key()?.json(&change)?;
        screen.response(&client.execute(&request).await?, changed)
    }
}

fn changed(outcome: &OccurrenceOutcome, zone: Zone) -> String {
    let change = &outcome.change;
    let effect = match change.action {
        OpenEnum::Known(Deed::Skip) => "is skipped".into(),
        OpenEnum::Known(Deed::Move) => format!("runs at {} instead", short_time(&change.to, zone)),
        _ => "runs as scheduled".into(),
    };
    let at = short_time(&change.at, zone);
    format!("task {}: the occurrence of {at} ({}) {effect}\n", outcome.task_id, zone.name())
}

fn table(changed: &[ChangedOccurrence], zone: Zone) -> String {
    if changed.is_empty() {
        return "no occurrence is skipped or moved\n".into();
    }
    let headers = [format!("AT ({0})", zone.name()), "BECOMES".into(), format!("TO ({0})", zone.name())];
    let mut table = Table::new(headers.iter().map(String::as_str));
    for change in changed {
        let becomes = match (change.action.as_str(), change.done) {
            ("skip", _) => "skipped",
            (_, true) => "moved, has run",
            _ => "moved",
        };
        table.row([short_time(&change.at, zone), becomes.into(), short_time(&change.to, zone)]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;
    use serde_json::{Value, json};

    use super::*;

    const UTC: Zone = Zone(Tz::UTC);

    #[test]
    fn an_override_is_described() {
        let at = "2026-03-01T02:00:00.000Z";
        let describe = |action: &str, to: Value| {
            changed(&read(json!({"task_id": "t", "at": at, "do": action, "to": to})), UTC)
        };
        assert_eq!(
            describe("skip", Value::Null),
            "task t: the occurrence of 2026-03-01 02:00:00 (UTC) is skipped\n"
        );
        assert!(
            describe("move", json!("2026-03-01T04:00:00.000Z"))
                .ends_with("runs at 2026-03-01 04:00:00 instead\n")
        );
        assert!(describe("restore", Value::Null).ends_with("runs as scheduled\n"));
        let expected = "\
AT (UTC)             BECOMES         TO (UTC)
2026-03-01 02:00:00  skipped         -
2026-03-01 02:00:00  moved, has run  2026-03-01 01:00:00
";
        let listed = [
            json!({"at": at, "do": "skip", "to": null, "done": false}),
            json!({"at": at, "do": "move", "to": "2026-03-01T01:00:00.000Z", "done": true}),
        ];
        assert_eq!(table(&listed.map(read), UTC), expected);
    }
}
