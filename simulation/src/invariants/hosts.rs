//! The invariants of executions on hosts, derived from the definitions, the records and the witness.
//!
//! *bound-kept*: a bound attempt is lost only if its host no longer runs it. *host-once*: every host of a run has exactly one
//! outcome in each round, unless it succeeded in an earlier one, and runs its own execution. *batches*: a host begins
//! only when all earlier batches have ended. *failure-limit*: no host starts once the limit is reached, and none is
//! stopped for it before. *some-host*: a run does not succeed if all hosts of its round were unavailable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::{CancelCause, Holder, Occurrence};
use escapement_domain::hosts::{AgentEvent, BatchSize, Hosts, Labels};
use escapement_domain::messages::event::{Event, RequeueCause, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::workflows::{Matrix, WorkflowEvent};

use crate::evidence::{Attempt, Ended, Evidence, Violation};
use crate::hosts::witnessed_host;

type Names = BTreeSet<Arc<str>>;

/// A run on each host. All fields but the first two describe its current round.
#[derive(Default)]
struct Run {
    hosts: Names,
    succeeded: Names,
    /// The hosts that have neither an execution nor a skip yet.
    pending: Names,
    total: usize,
    begun: usize,
    /// The open executions, each with its host and batch.
    open: BTreeMap<ExecutionId, (Arc<str>, usize)>,
    failures: u32,
    unavailable: usize,
}

#[derive(Default)]
struct HostModel<'a> {
    witnessed: BTreeMap<(ExecutionId, u64), &'a Attempt>,
    tasks: BTreeMap<TaskId, Hosts>,
    agents: BTreeMap<Arc<str>, Arc<Labels>>,
    runs: BTreeMap<ExecutionId, Run>,
    run_of: BTreeMap<ExecutionId, ExecutionId>,
    /// Lent executions without a recorded start. *lent-outcome* checks their loss.
    unstarted: BTreeSet<ExecutionId>,
    found: Vec<Violation>,
}

/// Checks every execution on a host.
pub(crate) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let witnessed = evidence.attempts.iter().map(|it| ((it.execution, it.token), it)).collect();
    let mut model = HostModel { witnessed, ..HostModel::default() };
    evidence.records.iter().for_each(|record| model.read(record, evidence.committed_at(record)));
    model.found.extend(super::independent::violations(evidence));
    model.found.extend(super::rollouts::violations(evidence));
    model.found.extend(super::stalls::violations(evidence));
    model.found.extend(super::workspaces::violations(evidence));
    model.found
}

/// The coverage minimums that the run missed.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let count =
        |is_wanted: fn(&Event) -> bool| evidence.records.iter().filter(|it| is_wanted(&it.event)).count();
    let on_hosts = || evidence.attempts.iter().filter(|attempt| witnessed_host(attempt.node).is_some());
    let floors = [
        ("attempts on hosts", on_hosts().count(), 50),
        (
            "attempts lost on hosts",
            on_hosts().filter(|it| matches!(it.how, Ended::Killed | Ended::Died)).count(),
            1,
        ),
        (
            "runs on each host",
            count(|it| matches!(it, Event::Workflow(WorkflowEvent::MatrixExpanded { .. }, _))),
            10,
        ),
        ("hosts past a failure limit", count(is_stopped_by_limit), 1),
    ];
    let missed = floors.into_iter().filter(|(_, found, floor)| found < floor);
    missed.map(|(what, found, floor)| format!("only {found} {what}, minimum {floor}")).collect()
}

fn is_stopped_by_limit(event: &Event) -> bool {
    matches!(
        event,
        Event::TaskSkipped { reason: SkipReason::FailureLimit { .. }, .. }
            | Event::TaskCancelled { cause: CancelCause::FailureLimit { .. }, .. }
    )
}

/// The zero-based batch of the host that begins after `begun` others.
fn batch_of(hosts: &Hosts, total: usize, begun: usize) -> usize {
    let sizes = hosts.batch.iter().chain(hosts.batch.last().into_iter().cycle()).map(|size| match size {
        BatchSize::Hosts(count) => *count as usize,
        BatchSize::Percent(percent) => (total * usize::from(*percent)).div_ceil(100),
    });
    let ends = sizes.scan(0, |end, size| {
        *end += size.max(1);
        Some(*end)
    });
    ends.take_while(|end| *end <= begun).count()
}

impl Run {
    fn has_reached_limit(&self, hosts: &Hosts) -> bool {
        hosts.stop_after_failures.is_some_and(|limit| self.failures >= limit)
    }
}

impl HostModel<'_> {
    fn require(&mut self, holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) {
        self.found.extend((!holds).then(|| Violation { invariant, detail: detail() }));
    }

    fn read(&mut self, record: &Record, at: u64) {
        let event = &record.event;
        match event {
            Event::TaskCreated { task, definition, .. } => {
                // Rollouts by host have their own model.
                let hosts = definition
                    .open_definition()
                    .ok()
                    .filter(|it| !it.is_rollout())
                    .and_then(|definition| definition.hosts);
                self.tasks.extend(hosts.map(|hosts| (*task, Hosts::clone(&hosts))));
            }
            Event::Agent(AgentEvent::Joined { name, labels, .. }, _) => {
                self.agents.insert(name.clone(), labels.clone());
            }
            _ => {}
        }
        let Some(hosts) = event.task().and_then(|task| self.tasks.get(&task)).cloned() else { return };
        self.check_some_host(event);
        match event {
            Event::Workflow(WorkflowEvent::MatrixExpanded { run, matrix, .. }, _) => {
                self.expand(&hosts, *run, matrix)
            }
            // A retry from a step starts over, with the hosts that match then.
            Event::Workflow(WorkflowEvent::WorkflowResumed { run, from: Some(_), .. }, _) => {
                self.runs.remove(run);
            }
            Event::TaskScheduled {
                execution,
                occurrence: Occurrence::Step { run, item: Some(_), .. },
                binding,
                ..
            } => {
                self.begin(&hosts, *run, binding.as_deref(), Some(*execution));
            }
            Event::TaskSkipped {
                occurrence: Occurrence::Step { run, item: Some(_), .. }, binding, ..
            } => {
                self.begin(&hosts, *run, binding.as_deref(), None);
                self.check_stop(&hosts, *run, event);
            }
            Event::TaskScheduled { execution, .. } if event.lent().is_some() => {
                self.unstarted.insert(*execution);
            }
            Event::TaskLost { execution, .. } if self.unstarted.contains(execution) => {}
            Event::TaskStarted { execution, attempt, holder: Holder::Agent { name, .. }, .. } => {
                self.unstarted.remove(execution);
                self.start(&hosts, *execution, *attempt, name);
            }
            Event::TaskRequeued { execution, cause, .. } => {
                self.lose(&hosts, *execution, cause.lost_token(), at)
            }
            // *independent* checks its loss.
            Event::TaskLost { execution, cause: RequeueCause::Stalled { .. }, .. } => {
                self.end(&hosts, *execution, event)
            }
            Event::TaskLost { execution, cause, .. } => {
                self.lose(&hosts, *execution, cause.lost_token(), at);
                self.end(&hosts, *execution, event);
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. } => self.end(&hosts, *execution, event),
            _ => {}
        }
    }

    fn expand(&mut self, hosts: &Hosts, id: ExecutionId, matrix: &Matrix) {
        let names: Names = (0..matrix.items()).filter_map(|item| matrix.host(item)).collect();
        let Run { hosts: mut expected, succeeded, .. } = self.runs.remove(&id).unwrap_or_default();
        if expected.is_empty() {
            let matching = self.agents.iter().filter(|(name, labels)| hosts.selector.matches(name, labels));
            expected = matching.map(|(name, _)| name).chain(&hosts.selector.names).cloned().collect();
        }
        self.require(names == expected, "host-once", || format!("run {id} has {names:?}, not {expected:?}"));
        let pending = &names - &succeeded;
        self.runs
            .insert(id, Run { hosts: names, succeeded, total: pending.len(), pending, ..Run::default() });
    }

    /// A host gets an execution, or is skipped.
    fn begin(
        &mut self,
        hosts: &Hosts,
        id: ExecutionId,
        binding: Option<&ExecutionInputs>,
        execution: Option<ExecutionId>,
    ) {
        let host = binding.and_then(|binding| binding.host.clone()).unwrap_or_default();
        let mut run = self.runs.remove(&id).unwrap_or_default();
        self.require(run.pending.remove(&host), "host-once", || format!("run {id} settles `{host}` again"));
        if let Some(execution) = execution {
            let batch = batch_of(hosts, run.total, run.begun);
            self.require(run.open.values().all(|(_, open)| *open == batch), "batches", || {
                format!("run {id} begins {host} in batch {batch} while {:?} are open", run.open.values())
            });
            self.require(!run.has_reached_limit(hosts), "failure-limit", || {
                format!("run {id} begins {host} after {} failures", run.failures)
            });
            run.begun += 1;
            run.open.insert(execution, (host, batch));
            self.run_of.insert(execution, id);
        }
        self.runs.insert(id, run);
    }

    fn start(&mut self, hosts: &Hosts, execution: ExecutionId, attempt: u32, name: &Arc<str>) {
        let run = self.run_of.get(&execution).and_then(|run| self.runs.get(run));
        let is_own = run.is_none_or(|run| run.open.get(&execution).is_some_and(|(host, _)| host == name));
        let is_match = self.agents.get(name).is_some_and(|labels| hosts.selector.matches(name, labels));
        let is_past_limit = attempt == 1 && run.is_some_and(|run| run.has_reached_limit(hosts));
        self.require(is_own && is_match, "host-once", || {
            format!("{execution} is granted to the wrong host {name}")
        });
        self.require(!is_past_limit, "failure-limit", || {
            format!("{execution} starts on {name} past the limit")
        });
    }

    fn lose(&mut self, hosts: &Hosts, execution: ExecutionId, token: Option<u64>, at: u64) {
        let Some(token) = token.filter(|_| hosts.is_each() || hosts.selector.names.len() == 1) else {
            return;
        };
        let seen = self.witnessed.get(&(execution, token)).map(|attempt| (attempt.how, attempt.ended));
        self.require(
            seen.is_none_or(|(how, ended)| how != Ended::Killed && ended <= at),
            "bound-kept",
            || format!("{execution} lost its bound attempt {token} at {at} ms, but its host saw {seen:?}"),
        );
    }

    fn check_some_host(&mut self, event: &Event) {
        let id = match event {
            Event::TaskSkipped {
                occurrence: Occurrence::Step { run, .. },
                reason: SkipReason::HostUnavailable { .. },
                ..
            } => Some(run),
            Event::TaskCancelled { execution, cause: CancelCause::HostUnavailable { .. }, .. } => {
                self.run_of.get(execution)
            }
            Event::TaskCompleted { execution, .. } => {
                let is_hostless =
                    self.runs.get(execution).is_some_and(|run| run.unavailable >= run.total.max(1));
                return self
                    .require(!is_hostless, "some-host", || format!("run {execution} succeeds on no host"));
            }
            _ => None,
        };
        if let Some(run) = id.and_then(|id| self.runs.get_mut(id)) {
            run.unavailable += 1;
        }
    }

    fn check_stop(&mut self, hosts: &Hosts, id: ExecutionId, event: &Event) {
        let is_reached = self.runs.get(&id).is_some_and(|run| run.has_reached_limit(hosts));
        self.require(is_reached || !is_stopped_by_limit(event), "failure-limit", || {
            format!("run {id} stops a host before its failure limit is reached")
        });
    }

    fn end(&mut self, hosts: &Hosts, execution: ExecutionId, event: &Event) {
        let has_succeeded = matches!(event, Event::TaskCompleted { .. });
        if let Some(run) = self.runs.get(&execution) {
            let (left, failures) = (run.pending.len() + run.open.len(), run.failures);
            self.require(left == 0 && (failures == 0 || !has_succeeded), "host-once", || {
                format!(
                    "run {execution} ends with {}; {left} hosts have no outcome, {failures} failed",
                    event.name()
                )
            });
        }
        let Some(id) = self.run_of.get(&execution).copied() else { return };
        self.check_stop(hosts, id, event);
        let run = self.runs.entry(id).or_default();
        let host = run.open.remove(&execution).map(|(host, _)| host);
        run.failures += u32::from(!has_succeeded && !matches!(event, Event::TaskCancelled { .. }));
        run.succeeded.extend(host.clone().filter(|_| has_succeeded));
        self.require(host.is_some(), "host-once", || format!("{execution} of run {id} ends twice"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_batch_size_repeats_and_a_percentage_rounds_up() {
        let hosts = Hosts { batch: vec![BatchSize::Hosts(1), BatchSize::Percent(25)], ..Hosts::default() };
        assert_eq!([0, 1, 2, 3, 4].map(|begun| batch_of(&hosts, 5, begun)), [0, 1, 1, 2, 2]);
        assert_eq!(batch_of(&Hosts::default(), 5, 4), 0);
    }
}
