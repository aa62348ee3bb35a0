//! Every loan and lent occurrence, from the records. It reports the records that contradict earlier ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{LoanEvent, LoanFact};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use super::Findings;

/// A loan, open or ended.
pub(super) struct LoanModel<'a> {
    pub(super) task: TaskId,
    pub(super) host: Arc<str>,
    /// The index of the lent definition, which is its version less one.
    pub(super) segment: usize,
    pub(super) recalled_at: Option<Timestamp>,
    /// The record that ended it, and the time after which the cluster fires again.
    pub(super) ended: Option<(&'a Record, Timestamp)>,
    pub(super) occurrences: Vec<LentModel<'a>>,
}

/// An occurrence in a loan.
pub(super) struct LentModel<'a> {
    pub(super) at: Timestamp,
    pub(super) execution: ExecutionId,
    pub(super) token: u64,
    /// Its `TaskScheduled` or `TaskSkipped`.
    pub(super) outcome: Option<&'a Record>,
}

/// The loans of one task.
#[derive(Default)]
pub(super) struct TaskLoans<'a> {
    /// Its loans, in order. Only the last may be open.
    pub(super) loans: Vec<LoanModel<'a>>,
    /// The instants that were lent and not returned.
    pub(super) lent: BTreeSet<Timestamp>,
    /// The attempts with a recorded lent start.
    pub(super) started: BTreeSet<(ExecutionId, u64)>,
    /// The executions that were retried manually.
    pub(super) reopened: BTreeSet<ExecutionId>,
    /// The indexes of the open loan's occurrences that have no outcome.
    pending: VecDeque<usize>,
    segment: usize,
    /// The last instant that the cluster gave an outcome itself.
    settled: Option<Timestamp>,
}

impl<'a> TaskLoans<'a> {
    /// Reads the task's next record.
    pub(super) fn read(&mut self, task: TaskId, record: &'a Record, found: &mut Findings) {
        match &record.event {
            Event::TaskUpdated { .. } => self.segment += 1,
            Event::TaskReopened { execution, .. } => drop(self.reopened.insert(*execution)),
            Event::Agent(AgentEvent::Loan(LoanEvent { fact, .. }), _) => {
                self.follow(task, record, fact, found)
            }
            Event::TaskStarted { execution, holder, .. } => {
                self.started.extend(holder.lent().map(|lent| (*execution, lent.token)));
            }
            Event::TaskScheduled { scheduled_at, task_version, .. }
            | Event::TaskSkipped { scheduled_at, task_version, .. }
                if record.event.lent().is_some() =>
            {
                let is_next = self.decide(record, *scheduled_at, *task_version);
                found.require(is_next, "lent-outcome", || {
                    format!(
                        "task {task}: the outcome of {scheduled_at} is not that of its loan's next occurrence"
                    )
                });
            }
            Event::TaskScheduled { occurrence: Occurrence::Scheduled(at), .. }
            | Event::TaskSkipped { occurrence: Occurrence::Scheduled(at), .. }
            | Event::TaskMoved { at, .. } => self.settle(task, *at, *at, found),
            Event::TaskMissed { first, last, .. } | Event::TaskSuppressed { first, last, .. } => {
                self.settle(task, *first, *last, found);
            }
            _ => {}
        }
    }

    fn settle(&mut self, task: TaskId, first: Timestamp, last: Timestamp, found: &mut Findings) {
        self.settled = Some(last);
        let lent = self.lent.range(first..).next().filter(|at| **at <= last);
        found.require(lent.is_none(), "lent-once", || {
            format!("task {task}: the cluster settled the lent {lent:?}")
        });
    }

    /// Records an outcome. Returns whether it fits the first pending occurrence.
    fn decide(&mut self, record: &'a Record, at: Timestamp, version: u32) -> bool {
        let Some((index, loan)) = self.pending.pop_front().zip(self.loans.last_mut()) else { return false };
        let occurrence = &mut loan.occurrences[index];
        occurrence.outcome = Some(record);
        occurrence.at == at
            && version as usize == loan.segment + 1
            && record
                .event
                .lent()
                .is_some_and(|lent| lent.token == occurrence.token && lent.host == loan.host)
    }

    fn follow(&mut self, task: TaskId, record: &'a Record, fact: &LoanFact, found: &mut Findings) {
        if let LoanFact::Lent { host, .. } = fact
            && self.loans.last().is_none_or(|loan| loan.ended.is_some())
        {
            self.loans.push(LoanModel {
                task,
                host: host.clone(),
                segment: self.segment,
                recalled_at: None,
                ended: None,
                occurrences: Vec::new(),
            });
        }
        let Some(loan) = self.loans.last_mut() else { return };
        match fact {
            LoanFact::Lent { instants, .. } => {
                for at in instants.iter().copied() {
                    let is_free = self.lent.insert(at) && self.settled < Some(at);
                    found.require(is_free, "lent-once", || {
                        format!("task {task}: {at} was lent or settled before")
                    });
                    let execution = Occurrence::Scheduled(at).execution_id(task, at);
                    self.pending.push_back(loan.occurrences.len());
                    loan.occurrences.push(LentModel {
                        at,
                        execution,
                        token: record.header.sequence,
                        outcome: None,
                    });
                }
            }
            LoanFact::Recalled => loan.recalled_at = Some(record.header.at),
            LoanFact::Ended { until, .. } => {
                loan.ended = Some((record, *until));
                for index in self.pending.drain(..) {
                    self.lent.remove(&loan.occurrences[index].at);
                }
            }
            LoanFact::Passed { .. } => {}
        }
    }
}

/// Builds the loans of every task that had one.
pub(super) fn task_loans<'a>(records: &'a [Record], found: &mut Findings) -> BTreeMap<TaskId, TaskLoans<'a>> {
    let mut tasks: BTreeMap<TaskId, TaskLoans<'a>> = BTreeMap::new();
    for record in records {
        let Some(task) = record.event.task() else { continue };
        tasks.entry(task).or_default().read(task, record, found);
    }
    tasks.retain(|_, task| !task.loans.is_empty());
    tasks
}
