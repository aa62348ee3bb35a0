//! Takes back the successes that a rerun has withdrawn, if it fails to replace them.
//!
//! While a rerun is under way, its occurrences keep their verdicts. When one of its tasks does not succeed, that task has
//! failed for the date, and the tasks that wait for it are missing.

use std::collections::BTreeSet;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::entry::{Cause, Entry, EntryOutcome, Link};
use super::fold::Fold;
use crate::dependencies::by_date::{Rerun, RerunEntry};

/// The unfinished reruns that a task remembers. The oldest dates are forgotten first.
const RERUNS_MAX: usize = 64;

/// A task's part in a rerun.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Withdrawal {
    /// The scheduled time of its new run, which may have no entry.
    at: Timestamp,
    /// The tasks that wait for it, directly or not.
    later: BTreeSet<TaskId>,
}

impl Fold<'_> {
    pub(super) fn begin_rerun(&mut self, rerun: &Rerun, entries: &[RerunEntry]) {
        for (start, first) in rerun.starts.iter().zip(entries).filter(|_| rerun.withdraws(entries)) {
            // Each entry comes after those that it needs.
            let mut later = BTreeSet::new();
            for entry in entries {
                if entry.needs.iter().any(|need| *need == first.task || later.contains(need)) {
                    later.insert(entry.task);
                }
            }

            let reruns = &mut self.task(first.task).reruns;
            reruns.insert(rerun.date, Withdrawal { at: start.scheduled_at, later });
            if reruns.len() > RERUNS_MAX {
                reruns.pop_first();
            }
        }
    }

    /// Follows the end of an execution. `failure` is its outcome, unless it has succeeded.
    pub(super) fn follow_rerun(
        &mut self,
        task: TaskId,
        execution: ExecutionId,
        failure: Option<EntryOutcome>,
    ) {
        if self.task(task).extra.remove(&execution) || self.task(task).reruns.is_empty() {
            return;
        }
        let at = execution.scheduled_at();
        let own = self.reader().listed(task, at);
        let reruns = &mut self.task(task).reruns;
        let found =
            reruns.iter().find(|(date, it)| own.as_ref().map_or(it.at == at, |own| own.day == **date));
        let Some((date, later)) = found.map(|(date, it)| (*date, it.later.clone())) else { return };
        let Some(failure) = failure else { return drop(reruns.remove(&date)) };

        if let Some(mut entry) = own.filter(|it| it.outcome.is_success()) {
            self.keep_lateness(task, &mut entry);
            entry.link = Link::Other(execution);
            entry.set_outcome(failure);
            self.put(task, entry);
        }
        for other in later {
            // One run does not repeat a date that has several occurrences.
            let (mut entries, has_counted) = self.reader().entries_on(other, date);
            let only = entries.pop().filter(|_| entries.is_empty() && !has_counted);
            if let Some(mut entry) = only.filter(|it| it.outcome.is_success()) {
                self.keep_lateness(other, &mut entry);
                entry.link = Link::None;
                entry.outcome = EntryOutcome::NotRun(Cause::Predecessor);
                entry.notes_mut().predecessor = Some(task);
                self.put(other, entry);
            }
        }
    }

    /// A success has dropped its deadline. One that missed it gets it back, so that its replacement is late too.
    fn keep_lateness(&mut self, task: TaskId, entry: &mut Entry) {
        if matches!(entry.outcome, EntryOutcome::Overdue(_)) {
            let deadline = self.task(task).deadline.as_ref().map_or(entry.at, |rule| rule.plan(entry.at));
            entry.notes_mut().deadline = Some(deadline);
        }
    }
}
