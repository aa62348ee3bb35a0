//! The failures after which a task has succeeded without doing the failed work: on other hosts, or with too few test cases.
//!
//! The state forgets a failure at the next success. An open incident remembers it, and so does the list of recent failures, for a
//! day. The rules that keep an incident open decide here too.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::ledger::Verdict;

use super::{Problem, ProblemKind, ProblemService, Problems, Remedy};
use crate::context::caller::{Caller, Consistency};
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

        let incidents = self.notification_service().unrecovered_failures(caller, known.clone()).await;
        let mut failures = BTreeMap::new();
        for (task, incident) in incidents {
            failures.insert(task, (incident.detail.execution, incident.since));
        }
        for (task, entry) in &list.recently_failed {
            if entry.verdict() == Verdict::Failed
                && !known.contains(task)
                && !failures.contains_key(task)
                && self.has_left_out_cases(caller, *task).await
            {
                failures.insert(*task, (entry.execution(*task), entry.at));
            }
        }

        for (task, (execution, since)) in failures {
            let Some(name) = self.visible_name(caller, task) else { continue };
            let row = execution.and_then(|id| self.find_execution(caller, id).ok());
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
                ..Problem::of_task(ProblemKind::Failed, task, &name, cause, since)
            });
        }
        list.items.shared_sort_by_key(|problem| (problem.kind, problem.since));
    }

    /// Whether a task's latest success has too few test cases to show a recovery.
    async fn has_left_out_cases(self, caller: &Caller, task: TaskId) -> bool {
        if self.find_task(caller.tenant(), task).is_none_or(|task| task.activity.tests.is_none()) {
            return false;
        }

        // The caller's first read was linearizable.
        let caller = Caller { consistency: Consistency::Local, ..caller.clone() };
        let notifications = self.notification_service();
        match notifications.latest_success(&caller, Some(task)).await {
            Ok(Some(run)) => notifications.has_too_few_cases(&caller, &run).await,
            Ok(None) | Err(_) => false,
        }
    }
}
