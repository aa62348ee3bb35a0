//! Fencing tokens increase, and only the newest token's result is accepted, so a target can reject any token
//! below the highest it has seen.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::messages::event::{AttemptEnded, Event, GiveUpCause};
use escapement_domain::workflows::split::receipt;

use super::task_history::TaskHistories;
use crate::evidence::{Ended, Evidence};

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    let mut newest: BTreeMap<ExecutionId, u64> = BTreeMap::new();
    let witnessed: BTreeMap<_, _> =
        evidence.attempts.iter().map(|attempt| ((attempt.execution, attempt.token), attempt)).collect();
    let mut external = BTreeSet::new();
    let silent = super::silent_timeouts::given_up(evidence);
    // Runs of workflows and their held steps, such as approvals. They end without a worker, and so without a token.
    let mut workerless = BTreeSet::new();
    let mut rebooting = BTreeSet::new();
    let mut combinations = BTreeMap::new();
    let mut receipts = Vec::new();
    for record in &evidence.records {
        match &record.event {
            Event::TaskCreated { task, rules, .. } if rules.requirement.reboots() => {
                rebooting.insert(*task);
            }
            Event::TaskStarted { execution, holder: Holder::Cluster { .. }, .. } => {
                workerless.insert(*execution);
            }
            Event::TaskScheduled { execution, held: true, .. } if execution.is_step() => {
                workerless.insert(*execution);
            }
            Event::TaskScheduled {
                execution,
                occurrence: Occurrence::Step { run, step, item: Some(item), .. },
                binding: Some(binding),
                ..
            } => {
                if let Some(shard) = &binding.options.shard {
                    combinations.insert(*execution, (*run, *step, item / shard.count));
                }
            }
            _ => {}
        }
        if let Event::TaskStarted { execution, holder, .. } = &record.event {
            let token = holder.token(record.header.sequence);
            if matches!(holder, Holder::Outside { .. }) {
                external.insert((*execution, token));
            }
            if newest.insert(*execution, token).is_some_and(|before| before >= token) {
                found.push(format!("execution {execution} was granted under token {token}, which is not higher than the previous one"));
            }
        }
        let Some((execution, ended, wanted)) = accepted(&record.event) else { continue };
        if ended.token == 0 && workerless.contains(&execution) {
            continue;
        }
        if newest.get(&execution) != Some(&ended.token) {
            let newest = newest.get(&execution);
            found.push(format!(
                "a result of {execution} under {} was accepted; the newest is {newest:?}",
                ended.token
            ));
        }
        let seen = witnessed.get(&(execution, ended.token));
        let at = evidence.committed_at(record);
        // The leader decides the timeout of an external attempt. Its worker may be dead, still running, or
        // may never have received it. The same holds for a reboot, and for a silent host, which *silent-timeouts* checks.
        let timed_out = ended.failure == Some(FailureClass::TimedOut);
        let reboots = record.event.task().is_some_and(|task| rebooting.contains(&task));
        let is_silent = silent.contains(&(execution, record.header.log_index));
        let decided_by_leader =
            timed_out && (reboots || is_silent || external.contains(&(execution, ended.token)));

        // A shard that succeeded is recorded as failed only if an earlier attempt of its combination has read another list.
        let own = combinations.get(&execution).copied().zip(receipt(&ended.artifacts));
        let is_overruled = ended.failure == Some(FailureClass::Inputs)
            && seen.is_some_and(|attempt| attempt.how == Ended::Succeeded)
            && own.is_some_and(|(group, list)| {
                receipts.iter().any(|(other, read)| *other == group && *read != list)
            });
        receipts.extend(own);
        let wanted = if is_overruled { Ended::Succeeded } else { wanted };

        let fits = match seen {
            Some(attempt) => decided_by_leader || attempt.how == wanted && attempt.ended <= at,
            None => decided_by_leader,
        };
        if !fits {
            let seen = seen.map(|attempt| attempt.how);
            found.push(format!(
                "{} of {execution} under token {}, but the witness saw {seen:?}",
                record.event.name(),
                ended.token
            ));
        }
    }
    found
}

/// An accepted result, and the outcome that the witness must have seen.
fn accepted(event: &Event) -> Option<(ExecutionId, &AttemptEnded, Ended)> {
    match event {
        // It ends without an attempt.
        Event::TaskFailed {
            cause:
                GiveUpCause::HostUnavailable { .. }
                | GiveUpCause::Deadlock { .. }
                | GiveUpCause::FilterFailed { .. },
            ..
        } => None,
        Event::TaskCompleted { execution, ended, .. } => Some((*execution, ended, Ended::Succeeded)),
        Event::TaskTimedOut { execution, ended: Some(ended), .. } if ended.failure.is_some() => {
            Some((*execution, ended, Ended::Failed))
        }
        Event::TaskFailed { execution, ended, .. } | Event::TaskRetry { execution, ended, .. } => {
            Some((*execution, ended, Ended::Failed))
        }
        _ => None,
    }
}
