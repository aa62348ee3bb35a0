//! The invariants of hosts that must not affect each other, or be trusted.
//!
//! *independent*: a healthy host's occurrences run whatever other hosts do. With `run: each` and no batches, an
//! occurrence is skipped or held for a host only because of that host's own executions. *accepted*: an attempt starts
//! once, after its acceptance was committed. *blocked*: a host that cannot start work is granted none.
//! *restart*: `if_offline: skip` drops no job while a matching agent is only stopped or unresponsive.
//! *timed-drain*: a drain with an end stops by itself, neither early nor late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::executions::state::{CancelCause, Holder, Occurrence};
use escapement_domain::hosts::instance::InstanceFact;
use escapement_domain::hosts::{AgentEvent, Hosts, IfOffline, Labels};
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::tasks::definition::{Definition, Overlap};

use crate::evidence::{Evidence, Violation};
use crate::hosts::witnessed_host;

/// Whether the overlap policy of a task applies to each of its hosts.
pub(super) fn has_independent_hosts(definition: &Definition) -> bool {
    definition.hosts.as_ref().is_some_and(|hosts| hosts.is_each() && hosts.batch.is_empty())
}

/// A task with independent hosts that do not allow overlap.
struct HostTask {
    hosts: Hosts,
    /// Its open runs, each with the hosts that it is done with.
    runs: BTreeMap<ExecutionId, BTreeSet<Arc<str>>>,
    /// The open executions on hosts, each with its run and its host.
    open: BTreeMap<ExecutionId, (ExecutionId, Arc<str>)>,
    /// Those of them that are held.
    exempt: BTreeSet<ExecutionId>,
    /// The runs that catch up an occurrence, and so skip no host for an overlap.
    catch_ups: BTreeSet<ExecutionId>,
}

impl HostTask {
    fn is_busy(&self, host: &str) -> bool {
        self.open.values().any(|(_, other)| **other == *host)
    }

    fn is_running(&self, host: &str) -> bool {
        self.open.iter().any(|(id, (_, other))| **other == *host && !self.exempt.contains(id))
    }

    /// Returns the problem of an event, if it has one.
    fn read(&mut self, event: &Event, agents: &BTreeMap<Arc<str>, Arc<Labels>>) -> Option<String> {
        match event {
            Event::TaskScheduled {
                execution,
                occurrence: Occurrence::Step { run, .. },
                binding,
                held,
                ..
            } => {
                let host = binding.as_ref()?.host.clone()?;
                let is_wrong = if *held { !self.is_busy(&host) } else { self.is_running(&host) };
                self.open.insert(*execution, (*run, host.clone()));
                self.exempt.extend(held.then_some(execution));
                is_wrong.then(|| format!("{execution} on {host} has held = {held}"))
            }
            Event::TaskSkipped { occurrence: Occurrence::Step { run, .. }, binding, reason, .. } => {
                let host = binding.as_ref()?.host.clone()?;
                self.runs.entry(*run).or_default().insert(host.clone());
                let is_overlap = matches!(reason, SkipReason::Overlap | SkipReason::OverlapQueueFull);
                let may_skip = self.is_busy(&host) && !self.catch_ups.contains(run);
                (is_overlap && !may_skip)
                    .then(|| format!("run {run} skips {host}, which is idle or must be awaited"))
            }
            Event::TaskScheduled { execution, binding, .. }
            | Event::TaskReopened { execution, binding, .. } => {
                if binding.as_ref().is_some_and(|it| it.options.is_catch_up) {
                    self.catch_ups.insert(*execution);
                }
                self.runs.insert(*execution, BTreeSet::new());
                matches!(event, Event::TaskScheduled { held: true, .. })
                    .then(|| format!("run {execution} is held as a whole"))
            }
            // The model does not know which hosts `if_offline` would skip.
            Event::TaskSkipped { scheduled_at, reason: SkipReason::Overlap, .. }
                if self.hosts.if_offline != IfOffline::Skip =>
            {
                let matching =
                    agents.iter().filter(|(name, labels)| self.hosts.selector.matches(name, labels));
                let mut idle =
                    matching.filter(|(name, _)| self.runs.values().all(|done| done.contains(*name)));
                idle.next().map(|(name, _)| format!("{scheduled_at} is skipped although {name} is idle"))
            }
            Event::TaskReleased { execution, .. } => {
                let is_early = self.open.get(execution).is_some_and(|(_, host)| self.is_running(host));
                self.exempt.remove(execution);
                is_early.then(|| format!("{execution} is released while its host is busy"))
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.runs.remove(execution);
                let (run, host) = self.open.remove(execution)?;
                self.runs.entry(run).or_default().insert(host);
                None
            }
            _ => None,
        }
    }
}

fn skipped_restarts(evidence: &Evidence) -> Vec<Violation> {
    let mut tasks = BTreeMap::new();
    let mut agents = BTreeMap::new();
    // An agent, and a condition that justifies a skip.
    let mut excuses = BTreeSet::new();
    let mut found = Vec::new();
    for event in evidence.records.iter().map(|record| &record.event) {
        match event {
            Event::TaskCreated { task, definition, .. } | Event::TaskUpdated { task, definition, .. } => {
                let definition = definition.open_definition().ok().filter(|it| !it.has_steps());
                tasks.insert(*task, definition.and_then(|it| it.hosts).filter(|it| !it.is_each()));
            }
            Event::Agent(AgentEvent::Joined { name, labels, key: Some(_), .. }, _) => {
                agents.insert(name, labels);
            }
            Event::Agent(event, _) => {
                let (excuse, applies) = match event {
                    AgentEvent::Connection { name, is_online } => ((name, "offline"), !is_online),
                    AgentEvent::Drained { name, drained } => ((name, "drained"), *drained),
                    AgentEvent::Revoked { name } => ((name, "revoked"), true),
                    AgentEvent::Instance { name, fact: InstanceFact::Obstacle(it), .. } => {
                        ((name, "blocked"), it.is_some())
                    }
                    _ => continue,
                };
                excuses.remove(&excuse);
                excuses.extend(applies.then_some(excuse));
            }
            Event::TaskSkipped { task, execution, reason: SkipReason::HostUnavailable { .. }, .. }
            | Event::TaskCancelled { task, execution, cause: CancelCause::HostUnavailable { .. }, .. } => {
                let Some(Some(hosts)) = tasks.get(task) else { continue };
                for (name, labels) in &agents {
                    if hosts.selector.matches(name, labels) && excuses.iter().all(|(other, _)| other != name)
                    {
                        let detail = format!("{execution} is skipped although {name} is not offline");
                        found.push(Violation { invariant: "restart", detail });
                    }
                }
            }
            _ => {}
        }
    }
    found
}

fn mistimed_drains(evidence: &Evidence) -> Vec<Violation> {
    let mut ends = BTreeMap::new();
    let mut found = Vec::new();
    for record in &evidence.records {
        match &record.event {
            Event::DrainTerms { name, terms, .. } => {
                ends.remove(name);
                ends.extend(terms.until.map(|until| (name, (until, evidence.committed_at(record)))));
            }
            Event::Agent(AgentEvent::Drained { name, drained: false }, _) => {
                let end = ends.remove(name);
                let is_on_time = end.is_some_and(|(until, set_at)| {
                    let due = evidence.world_time(until).max(set_at.cast_signed());
                    record.header.at >= until && !evidence.is_late(record, due)
                });
                if record.header.actor.is_empty() && !is_on_time {
                    found.push(format!("the drain of {name} ends at {:?}, not at {end:?}", record.header.at));
                }
            }
            _ => {}
        }
    }

    found.extend(ends.keys().map(|name| format!("the drain of {name} never ends")));
    found.into_iter().map(|detail| Violation { invariant: "timed-drain", detail }).collect()
}

/// Checks every task with independent hosts, and every attempt on a host.
pub(crate) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut tasks: BTreeMap<TaskId, HostTask> = BTreeMap::new();
    let (mut agents, mut blocked, mut accepted) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
    let mut found = skipped_restarts(evidence);
    found.extend(mistimed_drains(evidence));
    let mut violate = |invariant, detail| found.push(Violation { invariant, detail });
    for record in &evidence.records {
        match &record.event {
            Event::TaskCreated { task, definition, .. } => {
                let definition = definition.open_definition().ok();
                let exclusive =
                    definition.filter(|it| has_independent_hosts(it) && it.overlap != Overlap::Allow);
                let (runs, open, exempt, catch_ups) = Default::default();
                tasks.extend(
                    exclusive
                        .and_then(|it| it.hosts)
                        .map(|it| (*task, HostTask { hosts: *it, runs, open, exempt, catch_ups })),
                );
            }
            Event::Agent(AgentEvent::Joined { name, labels, .. }, _) => {
                drop(agents.insert(name.clone(), labels.clone()))
            }
            Event::Agent(AgentEvent::Instance { name, fact: InstanceFact::Obstacle(obstacle), .. }, _) => {
                blocked.remove(name);
                blocked.extend(obstacle.as_ref().map(|_| name));
            }
            Event::Agent(AgentEvent::Acceptance { execution, token, .. }, _) => {
                accepted.entry((*execution, *token)).or_insert(evidence.committed_at(record));
            }
            // A host starts a lent occurrence on its own.
            Event::TaskStarted { execution, holder: Holder::Agent { lent: Some(lent), .. }, .. } => {
                accepted.insert((*execution, lent.token), 0);
            }
            Event::TaskStarted { execution, holder: Holder::Agent { name, .. }, .. }
                if blocked.contains(name) =>
            {
                violate("blocked", format!("{execution} is granted to {name}, which cannot start work"));
            }
            Event::TaskLost { execution, cause, .. } => {
                accepted.extend(cause.lost_token().map(|token| ((*execution, token), 0)))
            }
            _ => {}
        }
        if let Some(task) = record.event.task().and_then(|task| tasks.get_mut(&task)) {
            task.read(&record.event, &agents).into_iter().for_each(|detail| violate("independent", detail));
        }
    }
    for attempt in evidence.attempts.iter().filter(|attempt| witnessed_host(attempt.node).is_some()) {
        let (execution, token) = (attempt.execution, attempt.token);
        if accepted.remove(&(execution, token)).is_none_or(|at| at > attempt.started) {
            violate(
                "accepted",
                format!("{execution} started under token {token} again, or without an acceptance"),
            );
        }
    }
    found
}
