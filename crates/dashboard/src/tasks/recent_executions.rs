//! The chart of a task's latest executions in the task list.

use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::ExecutionRow;

use super::LateRuns;
use crate::context::formatting::counted;

/// Executions shown as marks in a row.
pub(super) const RECENT_EXECUTIONS: usize = 20;
/// The width of a mark, including the gap after it.
const MARK_WIDTH: usize = 6;

/// The latest executions, oldest first.
pub(super) struct RecentExecutions {
    pub(super) title: String,
    /// SVG paths, each after its class.
    pub(super) paths: Vec<(&'static str, String)>,
}

impl RecentExecutions {
    pub(super) fn of(runs: &[std::sync::Arc<ExecutionRow>], late_runs: &LateRuns) -> Self {
        let mut succeeded = String::new();
        let mut late = String::new();
        let mut failed = String::new();
        let mut open = String::new();
        let mut skipped = String::new();
        let mut counts = [0_usize; 5];
        for (place, run) in runs.iter().take(RECENT_EXECUTIONS).enumerate() {
            let x = (RECENT_EXECUTIONS - 1 - place) * MARK_WIDTH;
            let (kind, path, mark) = match run.status {
                Status::Succeeded if late_runs.contains_key(&run.id) => {
                    (4, &mut late, format!("M{x} 7h4v4h-4z"))
                }
                Status::Succeeded => (0, &mut succeeded, format!("M{x} 3h4v8h-4z")),
                Status::Failed | Status::TimedOut | Status::Lost => {
                    (1, &mut failed, format!("M{x} 12h4v9h-4z"))
                }
                Status::Queued | Status::Running | Status::Retrying => {
                    (2, &mut open, format!("M{x} 3h4v8h-4z"))
                }
                Status::Cancelled | Status::Skipped => (3, &mut skipped, format!("M{x}.5 13.5h3v4h-3z")),
            };
            counts[kind] += 1;
            path.push_str(&mark);
        }
        let labels = ["succeeded", "failed", "unfinished", "skipped or cancelled", "late"];
        let count_texts: Vec<String> = counts
            .iter()
            .zip(labels)
            .filter(|(count, _)| **count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        let title = match runs.len() {
            0 => "No executions yet".into(),
            1 => format!("Last execution: {}", count_texts.join(", ")),
            count => {
                format!("Last {}: {}", counted(count, "execution", "executions"), count_texts.join(", "))
            }
        };
        let mut paths =
            vec![("m-ok", succeeded), ("m-no", failed), ("m-go", open), ("m-off", skipped), ("m-hold", late)];
        paths.retain(|(_, path)| !path.is_empty());
        Self { title, paths }
    }
}
