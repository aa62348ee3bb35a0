//! The failures after which a task has succeeded without doing the failed work: on other hosts, or with too few test cases.
//!
//! The state and the ledger forget a failure at the next success, so only an open incident remembers it. The rule that keeps that
//! incident open decides here too.

use std::collections::BTreeSet;

use escapement_base::collecting::SharedSort as _;

use super::{Problem, ProblemKind, ProblemService, Problems, Remedy};
use crate::context::caller::Caller;
use crate::runs::executions::causes::error_of;

impl ProblemService<'_> {
    /// Completes a list that has all other problems.
    pub(super) async fn list_unrecovered(self, caller: &Caller, list: &mut Problems) {
        let mut known = BTreeSet::new();
        for problem in &list.items {
            if matches!(problem.kind, ProblemKind::Failed | ProblemKind::Missing | ProblemKind::Blocked) {
                known.extend(problem.tasks.iter().copied());
            }
        }

        for (task, incident) in self.notification_service().unrecovered_failures(caller, known).await {
            let Some(name) = self.visible_name(caller, task) else { continue };
            let row = incident.detail.execution.and_then(|id| self.find_execution(caller, id).ok());
            let error = row.as_deref().map(|row| error_of(self.names_for(caller), row)).unwrap_or_default();
            let mut cause = "a later run has succeeded, but has not done the work that failed".to_owned();
            if !error.is_empty() {
                cause = format!("{cause}: {error}");
            }

            let execution = row.map(|row| row.id);
            let mut remedies =
                Vec::from_iter(execution.map(|id| Remedy::of("read its output", &["logs", &id.to_string()])));
            remedies.push(Remedy::of("run all of it again", &["task", "run", &name]));

            list.recently_failed.retain(|(other, _)| *other != task);
            list.items.push(Problem {
                remedies,
                execution,
                ..Problem::of_task(ProblemKind::Failed, task, &name, cause, incident.since)
            });
        }
        list.items.shared_sort_by_key(|problem| (problem.kind, problem.since));
    }
}
