//! The invariants of rollouts with `order: by_host` whose steps follow one another, and of which the last is `finally`.
//!
//! - *one-batch*: the hosts in progress belong to one run and one batch, and a host is in progress until its last step has ended.
//! - *host-steps*: a host runs each step after its own success in the one before, and runs `finally` exactly if it has
//!   begun. A retry takes a failed host through all steps, unless only `finally` failed. A run succeeds only if every host has.
//! - *failed-first*: a retry begins no other host before those that were interrupted have ended.
//! - *failure-limit*: no host begins past the limit.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::Hosts;
use escapement_domain::messages::event::{Event, GiveUpCause};
use escapement_domain::workflows::WorkflowEvent;

use super::workflows::{Checked, ensure};
use crate::evidence::{Evidence, Violation};

#[derive(Default)]
struct Rollout {
    hosts: Hosts,
    last_step: u16,
    runs: BTreeMap<ExecutionId, Run>,
    /// The run, item and step of each open step.
    open: BTreeMap<ExecutionId, (ExecutionId, u32, u16)>,
    in_progress: BTreeSet<(ExecutionId, u32)>,
}

#[derive(Default)]
struct Run {
    total: u32,
    /// For each host that has begun: how many steps have succeeded, without a gap.
    reached: BTreeMap<u32, u16>,
    round: Round,
}

#[derive(Default)]
struct Round {
    total: u32,
    interrupted: BTreeSet<u32>,
    batches: u32,
    left_in_batch: u32,
    failures: u32,
}

/// Checks every rollout.
pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut tasks: BTreeMap<TaskId, Rollout> = BTreeMap::new();
    let mut found = Vec::new();
    for record in &evidence.records {
        if let Event::TaskCreated { task, definition, .. } = &record.event
            && let Some(definition) = definition.open_definition().ok().filter(|it| it.is_rollout())
        {
            let last_step = u16::try_from(definition.action.steps().len() - 1).unwrap_or_default();
            tasks.insert(
                *task,
                Rollout { hosts: *definition.hosts.unwrap_or_default(), last_step, ..Rollout::default() },
            );
        }
        if let Some(rollout) = record.event.task().and_then(|task| tasks.get_mut(&task))
            && let Err((invariant, why)) = rollout.read(&record.event)
        {
            found.push(Violation { invariant, detail: format!("record {}: {why}", record.header.sequence) });
        }
    }
    found
}

impl Rollout {
    fn read(&mut self, event: &Event) -> Checked {
        match *event {
            Event::Workflow(WorkflowEvent::MatrixExpanded { run, step: 0, ref matrix, .. }, _) => {
                let run = self.runs.entry(run).or_default();
                run.total = matrix.items();
                run.round = Round { total: run.total, ..Round::default() };
                for (item, reached) in &mut run.reached {
                    if *reached < self.last_step {
                        *reached = 0;
                    }
                    if *reached > self.last_step {
                        run.round.total -= 1;
                    } else {
                        run.round.interrupted.insert(*item);
                    }
                }
                Ok(())
            }
            Event::TaskScheduled {
                execution,
                occurrence: Occurrence::Step { run, step, item: Some(item), .. },
                ..
            } => {
                let is_busy = self.open.values().any(|open| open.1 == item);
                self.open.insert(execution, (run, item, step));
                let reached = *self.runs.entry(run).or_default().reached.entry(item).or_default();
                let is_new = self.in_progress.insert((run, item));

                let is_next = step == reached || step == self.last_step && !is_new;
                ensure(is_next && !is_busy, "host-steps", || {
                    format!("host {item} starts step {step} after {reached} successes")
                })?;
                if is_new { self.begin(run, item) } else { Ok(()) }
            }
            // The host was unavailable, so it has not begun.
            Event::TaskFailed { execution, cause: GiveUpCause::HostUnavailable { .. }, .. } => {
                let Some((run, item, step)) = self.open.remove(&execution) else { return Ok(()) };
                self.leave(run, item, true);
                ensure(step == 0, "host-steps", || format!("host {item} is abandoned at step {step}"))
            }
            Event::TaskCompleted { execution, .. } => self.end(execution, true),
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => self.end(execution, false),
            _ => Ok(()),
        }
    }

    fn begin(&mut self, run: ExecutionId, item: u32) -> Checked {
        let round = &mut self.runs.entry(run).or_default().round;
        if self.in_progress.len() == 1 {
            round.left_in_batch = self.hosts.batch_size(round.batches, round.total);
            round.batches += 1;
        }
        let fits = round.left_in_batch > 0 && self.in_progress.iter().all(|other| other.0 == run);
        ensure(fits, "one-batch", || format!("these hosts are in progress: {:?}", self.in_progress))?;
        round.left_in_batch -= 1;

        let is_in_order = round.interrupted.is_empty() || round.interrupted.contains(&item);
        ensure(is_in_order, "failed-first", || format!("host {item} begins before {:?}", round.interrupted))?;
        let is_below = self.hosts.stop_after_failures.is_none_or(|limit| round.failures < limit);
        ensure(is_below, "failure-limit", || format!("host {item} begins after {} failures", round.failures))
    }

    fn end(&mut self, execution: ExecutionId, has_succeeded: bool) -> Checked {
        if let Some(run) = self.runs.get(&execution) {
            let finished = run.reached.values().filter(|reached| **reached > self.last_step).count();
            let is_idle = self.in_progress.iter().all(|host| host.0 != execution);
            return ensure(
                is_idle && (!has_succeeded || finished == run.total as usize),
                "host-steps",
                || format!("{execution} ends with {finished} finished hosts and {:?}", self.in_progress),
            );
        }

        let Some((id, item, step)) = self.open.remove(&execution) else { return Ok(()) };
        let run = self.runs.entry(id).or_default();
        let reached = run.reached.entry(item).or_default();
        *reached += u16::from(has_succeeded && step == *reached);
        if step == self.last_step {
            let has_failed = *reached <= step;
            self.leave(id, item, has_failed);
        }
        Ok(())
    }

    fn leave(&mut self, run: ExecutionId, item: u32, has_failed: bool) {
        self.in_progress.remove(&(run, item));
        let round = &mut self.runs.entry(run).or_default().round;
        round.interrupted.remove(&item);
        round.failures += u32::from(has_failed);
    }
}
