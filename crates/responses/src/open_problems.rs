//! The list of what needs a person. An error response is a [`crate::problem`].

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ledger::LedgerItem;

/// The dates that one line names. After a longer outage, it has the first ones and the last one.
const DATES_SHOWN_MAX: usize = 14;

/// A page of the open problems.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct OpenProblemPage {
    /// Whether the whole list is empty, and is not partial.
    pub healthy: bool,
    /// The number of problems on all pages.
    pub total: usize,
    /// Whether a limit was reached, so that there may be more problems than `total`.
    pub is_partial: bool,
    /// The problems, in the order of their kinds and then oldest first.
    pub items: Vec<OpenProblem>,
    /// Pass as `cursor` to get the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// For up to 100 frequent tasks that have succeeded since, a failed or missing occurrence of the last day, newest first. They are no problems.
    pub recently_failed: Vec<LedgerItem>,
    /// For up to 100 tasks, an occurrence that has succeeded late within the last day, newest first. They are no problems.
    pub recently_late: Vec<LedgerItem>,
}

/// Something that needs a person.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct OpenProblem {
    /// `host`, `unreachable`, `memory`, `shard`, `suspended`, `declined`, `waiting`, `blocked`, `failed`, `missing`, `overdue`,
    /// `cancelled`, `left_out`, `alert`, `destination` or `expiring`. A later release may add kinds.
    pub kind: String,
    /// The name of the task, host or other object that it is about.
    pub subject: String,
    /// What is wrong, and why.
    pub cause: String,
    /// When it began.
    pub since: String,
    /// The ways to deal with it, the usual one first.
    pub remedies: Vec<ProblemRemedy>,
    /// Up to 20 of the tasks that it affects.
    pub tasks: Vec<AffectedTask>,
    /// The number of tasks that it affects.
    pub task_count: usize,
    /// The execution that shows it best. It may have been pruned.
    #[schema(required = true)]
    pub execution_id: Option<String>,
    /// The task's failed and missing occurrences that are still open, oldest first.
    pub occurrences: Vec<LedgerItem>,
    /// Whether the task has succeeded since, so that only the earlier work is left to do.
    pub is_recovered: bool,
}

/// One way to deal with a problem.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ProblemRemedy {
    /// What the command does.
    #[schema(example = "run it again")]
    pub purpose: String,
    /// The command line. A word in capitals stands for your own value.
    pub command: String,
}

/// A task that a problem affects.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AffectedTask {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
}

/// The number and the dates of a problem's occurrences, given the date of each; `None` if it has none.
#[must_use]
pub fn undone_work(mut dates: Vec<String>, is_recovered: bool) -> Option<String> {
    let count = match dates.len() {
        0 => return None,
        1 => "1 occurrence was".to_owned(),
        count => format!("{count} occurrences were"),
    };
    dates.dedup();
    if dates.len() > DATES_SHOWN_MAX {
        let omitted = DATES_SHOWN_MAX - 2..dates.len() - 1;
        dates.splice(omitted, ["…".to_owned()]);
    }
    let recovery = if is_recovered { "; a later one has succeeded" } else { "" };
    Some(format!("{count} not done: {}{recovery}", dates.join(", ")))
}
