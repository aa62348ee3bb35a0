//! The problems of all tenants in numbers, for the metrics.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{Entry, Verdict};

use super::{Problem, ProblemKind, ProblemService};
use crate::context::caller::Consistency;
use crate::context::error::ServiceError;

/// The numbers of open problems, and of the tasks that they affect. A task counts once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProblemCounts {
    /// The problems of each kind that occurs.
    pub by_kind: BTreeMap<ProblemKind, u64>,
    /// Tasks whose newest undone work has failed.
    pub failed_tasks: u64,
    /// Tasks whose newest undone work is missing.
    pub missing_tasks: u64,
    /// Tasks that have only other problems, such as a run that waits.
    pub other_tasks: u64,
}

/// The verdict of a problem's newest undone work. A task has at most one problem with such work.
fn verdict(problem: &Problem) -> Option<Verdict> {
    match problem.kind {
        ProblemKind::Failed => Some(Verdict::Failed),
        _ => problem.occurrences.last().map(Entry::verdict),
    }
}

impl ProblemCounts {
    fn add_tenant(&mut self, problems: &[Problem]) {
        let mut verdicts = BTreeMap::new();
        for problem in problems {
            *self.by_kind.entry(problem.kind).or_default() += 1;
            for task in &problem.tasks {
                let known: &mut Option<Verdict> = verdicts.entry(*task).or_default();
                *known = known.or(verdict(problem));
            }
        }

        for verdict in verdicts.into_values() {
            match verdict {
                Some(Verdict::Failed) => self.failed_tasks += 1,
                Some(_) => self.missing_tasks += 1,
                None => self.other_tasks += 1,
            }
        }
    }
}

impl<'a> ProblemService<'a> {
    /// Counts the open problems of all tenants, as this node knows them.
    ///
    /// # Errors
    /// As [`Self::problems`].
    #[boxed('a)]
    pub async fn problem_counts(self) -> Result<ProblemCounts, ServiceError> {
        self.await_history(Consistency::Local).await?;
        let tenants: BTreeSet<_> = self.deps.replica.read(|state| {
            let numbers = (0..).map(TenantId).take(state.tenants().len());
            numbers.filter_map(|tenant| state.tenant_name(tenant).cloned()).collect()
        });

        let mut counts = ProblemCounts::default();
        for tenant in tenants {
            counts.add_tenant(&self.problems_of_tenant(&tenant).await?.items);
            tokio::task::coop::consume_budget().await;
        }
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::TaskId;
    use escapement_base::timestamp::Timestamp;

    use super::*;

    #[test]
    fn a_task_with_several_problems_counts_once() {
        let problem = |kind, task| Problem::of_task(kind, TaskId(task), "a", String::new(), Timestamp::MIN);
        let mut counts = ProblemCounts::default();
        counts.add_tenant(&[
            problem(ProblemKind::Waiting, 1),
            problem(ProblemKind::Waiting, 2),
            problem(ProblemKind::Failed, 1),
            problem(ProblemKind::Overdue, 1),
        ]);

        assert_eq!((counts.failed_tasks, counts.missing_tasks, counts.other_tasks), (1, 0, 1));
        assert_eq!(counts.by_kind[&ProblemKind::Waiting], 2);
    }
}
