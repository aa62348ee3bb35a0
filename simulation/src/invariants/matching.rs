//! A cross-check that uses no identifiers, so that a bug in them cannot hide. It matches attempts to the
//! windows in which one was due, earliest deadline first.
//!
//! It covers predictable tasks: they recur, never fail, and were never changed, paused, deleted or cancelled.
//! Attempts must not outnumber due occurrences, except for those whose worker was lost before it reported.
//! Every occurrence with a healthy majority needs its own attempt soon, unless its misfire policy forbids that. For a task that always catches up,
//! every occurrence needs one eventually.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, PlacementEvent, SkipReason};
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::definition::{Misfire, MisfirePolicy};

use super::task_history::{TaskHistories, TaskHistory};
use crate::definitions::{catches_up, is_plain};
use crate::evidence::{Attempt, ClientRequest, Ended, Evidence};
use crate::profile::{LEASE_MS, SKEW_MS};

/// How long after its scheduled time an attempt may start if the queue is short, in ms.
const WINDOW_MS: i64 = 30_000;
/// The longest queue that counts as short. In a longer one, the lowest priority waits until it has aged.
const FEW_WAITING: usize = 30;

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    match_attempts(evidence, histories).0
}

/// The number of occurrences checked, and how many of them were also checked for their start time.
pub(super) fn checked_counts(evidence: &Evidence, histories: &TaskHistories) -> (u64, u64) {
    match_attempts(evidence, histories).1
}

fn match_attempts(evidence: &Evidence, histories: &TaskHistories) -> (Vec<String>, (u64, u64)) {
    let unreported = unreported(evidence);
    let waiting = waiting(evidence);
    let limited = limited(evidence);
    let mut found = Vec::new();
    let mut checked_counts = (0, 0);
    for ((tenant, task), history) in histories {
        let unmodified = history.segments.len() == 1
            && !history.cancelled
            && history.deleted.is_none()
            && !has_manual_action(evidence, *task)
            && history.phases.iter().all(|(at, paused)| !paused || *at > evidence.quiesced);
        if !unmodified || !is_plain(&history.segments[0].definition) {
            continue;
        }
        let of_task = evidence.attempts.iter().filter(|attempt| attempt.task == *task);
        let runs: Vec<_> = of_task.filter(|attempt| attempt.how == Ended::Succeeded).collect();
        let mut starts: Vec<i64> = runs.iter().map(|attempt| attempt.started.cast_signed()).collect();
        starts.sort_unstable();
        // A worker is lost only during a fault, and faults are known independently.
        let excused = |run: &&&Attempt| {
            let from = run.started.cast_signed();
            let to = (run.ended + LEASE_MS).cast_signed();
            unreported.contains(&(run.execution, run.token)) && evidence.disturbed(from, to)
        };
        let excused_count = runs.iter().filter(excused).count();
        // The final pause takes effect only once it is committed, so the task may fire until then.
        let paused =
            history.phases.iter().find(|(_, paused)| *paused).map_or(evidence.quiesced, |(at, _)| *at);
        let instants = instants(evidence, *task, history, paused.max(evidence.quiesced));
        let surplus = surplus(&starts, &instants);
        if surplus > excused_count {
            found.push(format!(
                "task {task} ran {surplus} times more than it was due; only {excused_count} were unreported attempts"
            ));
        }
        let due: Vec<i64> =
            instants.into_iter().filter(|at| *at + SKEW_MS < evidence.quiesced.cast_signed()).collect();
        let misfires = misfires(evidence, *task, history);
        let is_quick = |at: &i64| {
            let before = waiting.range(..=*at).next_back();
            let most = before.into_iter().chain(waiting.range(*at..*at + WINDOW_MS)).map(|(_, ahead)| *ahead);
            !limited.contains(tenant)
                && !misfires.iter().any(|missed| missed.contains(at))
                && most.max().unwrap_or(0) <= FEW_WAITING
                && evidence.had_quorum(*at, *at + WINDOW_MS)
        };
        let quick: Vec<i64> = due.iter().copied().filter(is_quick).collect();
        checked_counts = (checked_counts.0 + due.len() as u64, checked_counts.1 + quick.len() as u64);
        if let Some(instant) = unmatched(&starts, &quick, WINDOW_MS) {
            found.push(format!(
                "task {task} was due at {instant} ms while a majority was healthy, but no attempt matches it"
            ));
        }
        let misses_nothing = catches_up(&history.segments[0].definition);
        if let Some(instant) = unmatched(&starts, &due, i64::MAX / 2).filter(|_| misses_nothing) {
            found.push(format!("task {task} was due at {instant} ms, but no attempt matches it"));
        }
    }
    (found, checked_counts)
}

/// The periods whose occurrences a fault has delayed beyond the grace of `misfire: skip`, in simulated ms. Such an
/// occurrence must not run, and the invariant *late* bounds its delay.
fn misfires(evidence: &Evidence, task: TaskId, history: &TaskHistory) -> Vec<RangeInclusive<i64>> {
    let Misfire { policy, grace, .. } = history.segments[0].definition.misfire;
    let mut periods = Vec::new();
    for record in evidence.records.iter().filter(|record| record.event.task() == Some(task)) {
        let Event::TaskMissed { first, last, .. } = record.event else { continue };
        let period = evidence.world_time(first)..=evidence.world_time(last);

        let is_beyond_grace = record.header.at.since(last) > grace;
        let is_disturbed = evidence.disturbed(*period.end(), evidence.committed_at(record).cast_signed());
        if policy == MisfirePolicy::Skip && is_beyond_grace && is_disturbed {
            periods.push(period);
        }
    }
    periods
}

/// Attempts that were revoked before their outcome was reported. Each explains one extra attempt.
fn unreported(evidence: &Evidence) -> BTreeSet<(ExecutionId, u64)> {
    let mut held = BTreeMap::new();
    let mut unreported = BTreeSet::new();
    for record in &evidence.records {
        match &record.event {
            Event::TaskStarted { execution, holder, .. } => {
                held.insert(*execution, holder.token(record.header.sequence));
            }
            Event::TaskRequeued { execution, .. } | Event::TaskLost { execution, .. } => {
                unreported.extend(held.remove(execution).map(|token| (*execution, token)));
            }
            _ => {}
        }
    }
    unreported
}

/// Tenants that ever had a tenant-wide limit, which may delay their executions.
fn limited(evidence: &Evidence) -> BTreeSet<TenantId> {
    let limits = evidence.records.iter().filter(|record| {
        matches!(
            &record.event,
            Event::Placement(PlacementEvent::GatePut { gate: ConcurrencyLimit::Tenant, .. })
        )
    });
    limits.map(|record| record.header.tenant).collect()
}

/// The queue length over simulated time.
fn waiting(evidence: &Evidence) -> BTreeMap<i64, usize> {
    let mut waiting = BTreeSet::new();
    let mut lengths = BTreeMap::new();
    for record in &evidence.records {
        let Some(execution) = record.event.execution() else { continue };
        match &record.event {
            Event::TaskScheduled { held: false, .. }
            | Event::TaskReleased { .. }
            | Event::TaskRequeued { .. }
            | Event::TaskReopened { .. } => {
                waiting.insert(execution);
            }
            Event::Placement(_)
            | Event::Chain(_)
            | Event::Deadline(_)
            | Event::TaskProgress { .. }
            | Event::TaskPriorityChanged { .. }
            | Event::TaskCancelRequested { .. }
            | Event::TaskResultRefused { .. } => {}
            _ => {
                waiting.remove(&execution);
            }
        }
        lengths.insert(evidence.world_time(record.header.at), waiting.len());
    }
    lengths
}

/// Whether the task may have had a manual start, a moved occurrence or a manual retry. Its attempts then
/// cannot be matched without identifiers.
fn has_manual_action(evidence: &Evidence, task: TaskId) -> bool {
    let manual = |request: &ClientRequest| match request {
        ClientRequest::Run(run)
        | ClientRequest::RunMany(run, _)
        | ClientRequest::Backfill(run, ..)
        | ClientRequest::ChangeOccurrence(run, ..) => *run == task,
        _ => false,
    };
    evidence.operations.iter().any(|operation| manual(&operation.wish))
        || evidence.records.iter().any(
            |record| matches!(&record.event, Event::TaskReopened { .. } if record.event.task() == Some(task)),
        )
}

/// A task's scheduled times up to its pause, in simulated ms.
fn instants(evidence: &Evidence, task: TaskId, history: &TaskHistory, paused: u64) -> Vec<i64> {
    let Some(timetable) = history.timetable(task, 0) else { return Vec::new() };
    let end = Timestamp(evidence.epoch + paused.cast_signed() + 2 * SKEW_MS);

    // A memory limit that one client lowers applies to all tenants. The invariant *memory* checks each such skip.
    let mut skipped = BTreeSet::new();
    for record in evidence.records.iter().filter(|record| record.event.task() == Some(task)) {
        if let Event::TaskSkipped { occurrence: Occurrence::Scheduled(at), reason, .. } = &record.event
            && matches!(reason, SkipReason::MemoryFull(_))
        {
            skipped.insert(*at);
        }
    }

    std::iter::successors(history.segments[0].next, |instant| timetable.next_after(*instant))
        .take_while(|instant| *instant <= end)
        .filter(|instant| !skipped.contains(instant))
        .map(|instant| evidence.world_time(instant))
        .collect()
}

/// The number of attempts without a due occurrence.
fn surplus(starts: &[i64], instants: &[i64]) -> usize {
    let mut used = 0;
    let mut surplus = 0;
    for start in starts {
        if instants.get(used).is_some_and(|instant| *instant - SKEW_MS <= *start) {
            used += 1;
        } else {
            surplus += 1;
        }
    }
    surplus
}

/// The first occurrence without an attempt in its window, if each takes the earliest remaining one.
fn unmatched(starts: &[i64], instants: &[i64], window: i64) -> Option<i64> {
    let mut left = starts.iter().copied().peekable();
    instants.iter().copied().find(|instant| {
        while left.next_if(|start| *start < instant - SKEW_MS).is_some() {}
        left.next_if(|start| *start <= instant + window).is_none()
    })
}
