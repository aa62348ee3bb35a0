//! A report as plain text, for email, chat messages and task output.

use std::fmt::Write as _;

use super::verdicts::beside;
use super::{Report, format_duration, others, runs};
use crate::context::wording::format_time;

/// Maximum number of tasks listed individually.
const TASKS: usize = 20;
/// A shorter start delay is not mentioned.
const START_DELAY_MIN_MS: u64 = 1_000;

impl Report {
    /// The report as text.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "{}\n{} to {}",
            self.title(),
            format_time(self.now.range.0),
            format_time(self.now.range.1)
        );
        for line in self.comparison() {
            let _ = writeln!(text, "{line}");
        }
        text.push('\n');
        let tasks = self.tasks();
        for (name, metrics, counts) in tasks.iter().take(TASKS) {
            let due = beside(counts);
            let took = format_duration(metrics.duration().map(|duration| duration.p50));
            let took = if took.is_empty() { took } else { format!("; median duration {took}") };
            let rest = Some(others(metrics)).filter(|count| *count > 0);
            let rest =
                rest.map(|count| format!(", {count} unfinished, skipped or cancelled")).unwrap_or_default();
            let delay =
                metrics.start_delay().map(|delay| delay.p99).filter(|delay| *delay >= START_DELAY_MIN_MS);
            let delay = delay
                .map(|delay| format!("; start delay p99 {}", format_duration(Some(delay))))
                .unwrap_or_default();
            let _ = writeln!(
                text,
                "{name}: {}, {} failed{rest}{due}{took}{delay}",
                runs(metrics),
                metrics.failed()
            );
        }
        if tasks.len() > TASKS {
            let _ = writeln!(text, "and {} more tasks", tasks.len() - TASKS);
        }
        for (heading, lines) in self.sections() {
            let _ = writeln!(text, "\n{heading}");
            for line in lines {
                let _ = writeln!(text, "- {line}");
            }
        }
        text
    }
}
