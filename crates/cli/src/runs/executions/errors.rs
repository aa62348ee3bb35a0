//! `execution errors`: the failures of a task by cause.

use clap::Args;
use escapement_base::timestamp::Span;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, short_time};
use escapement_client::table::{Sheet, visible};
use escapement_client::zone::Zone;
use escapement_responses::failure_groups::FailureGroups;
use serde_json::json;

use crate::context::completion::task_names;
use crate::context::date_range::RangeOptions;
use crate::context::task_ref::TaskRef;

const BARS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The groups whose example is printed with its output.
const TRACEBACKS_MAX: usize = 3;
/// The groups in the closing summary.
const SUMMARY_GROUPS_MAX: usize = 10;

const EXAMPLES: &str = "\
Examples:
  escapement execution errors refund
  escapement execution list --task refund --cause 5d1c0e7a9b3f2c41
  escapement execution retry --all --task refund --cause 5d1c0e7a9b3f2c41";

/// Group the failed executions of a task by cause, the most frequent first
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct ErrorsOptions {
    /// The task's name or id
    #[arg(value_name = "TASK", add = task_names())]
    task: TaskRef,
    #[command(flatten)]
    range: RangeOptions,
}

impl ErrorsOptions {
    pub(super) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let task = self.task.find(client).await?;
        let request = Request::get(["api", "scheduled-tasks", &task.to_string(), "errors"]).slow();
        let response = client.execute(&self.range.narrow(request, Some(task), client).await?).await?;
        if screen.style.is_terse {
            let found: FailureGroups = response.parse()?;
            let causes: Vec<_> = found.groups.iter().map(|group| json!({ "id": group.cause })).collect();
            return screen.line(&json!({ "items": causes }).to_string());
        }
        screen.response(&response, describe)
    }
}

fn describe(found: &FailureGroups, zone: Zone) -> String {
    let mut text = match found.total {
        0 => return "no failed executions\n".into(),
        1 => "1 failed execution\n".into(),
        total => format!("{total} failed executions\n"),
    };
    let axis = format!("{} a bar, from {}", Span(found.bucket_ms), short_time(&found.chart_from, zone));

    for (rank, group) in found.groups.iter().enumerate() {
        let mut sheet = Sheet::default();
        sheet.line("cause", &group.cause);
        sheet.line("first", format!("{} {}", short_time(&group.first_at, zone), zone.name()));
        sheet.line("last", format!("{} {}", short_time(&group.last_at, zone), zone.name()));
        sheet.line("chart", format!("{}  {axis}", chart(&group.buckets)));
        sheet.line("example", &group.execution_id);
        sheet.text("error", &group.error);
        if rank < TRACEBACKS_MAX {
            sheet.text("output", group.traceback.as_deref().unwrap_or_default());
        } else if group.traceback.is_some() {
            sheet.line("output", format!("see `escapement logs {}`", group.execution_id));
        }
        text += &format!("\n{} × {}\n{sheet}", group.count, visible(&group.pattern));
    }

    if found.other > 0 {
        text += &format!("\nand {} with other causes\n", found.other);
    }

    // The largest groups have scrolled off the terminal by now.
    if found.groups.len() > 1 {
        text += "\nmost frequent causes:\n";
        for group in found.groups.iter().take(SUMMARY_GROUPS_MAX) {
            text += &format!("{:>7}  {}  {}\n", group.count, group.cause, visible(&group.pattern));
        }
    }
    text
}

fn chart(buckets: &[u64]) -> String {
    let highest = buckets.iter().copied().fold(1, u64::max);
    buckets.iter().map(|count| BARS[count.saturating_mul(8).div_ceil(highest) as usize]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_causes_have_few_tracebacks_and_end_with_a_summary() {
        let at = "2026-03-01T02:00:00Z";
        let group = json!({
            "cause": "5d1c", "pattern": "down", "count": 2, "first_at": at, "last_at": at, "buckets": [2],
            "execution_id": "7", "error": "down", "traceback": "Traceback",
        });
        let groups = vec![group; 50];
        let found = json!({ "total": 100, "other": 0, "chart_from": at, "bucket_ms": 1, "groups": groups });

        let text = describe(&serde_json::from_value(found).expect("valid"), Zone::of_terminal());
        assert_eq!(text.matches("Traceback").count(), TRACEBACKS_MAX);
        assert!(text.ends_with(&"      2  5d1c  down\n".repeat(SUMMARY_GROUPS_MAX)), "{text}");
    }

    #[test]
    fn a_single_failure_is_visible_beside_thousands() {
        assert_eq!(chart(&[1, 0, 2_500, 5_000]), "▁·▄█");
    }
}
