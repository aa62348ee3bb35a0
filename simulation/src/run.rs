//! Runs one seed to its end and checks it.

use escapement_domain::messages::event::Event;

use crate::evidence::{ClientRequest, Counts, Evidence, OperationOutcome, Violation};
use crate::invariants::{self, Judgement, hosts, listed, loans, notified, shards, starts, timers, workflows};
use crate::notifications::NotificationEvidence;
use crate::plants::Planted;
use crate::profile::Profile;
use crate::trace::TraceDigest;
use crate::world;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// The seed.
    pub seed: u64,
    /// The fault profile.
    pub profile: Profile,
    /// How long clients and faults are active, in ms. Defaults to the profile's duration.
    pub active_ms: Option<u64>,
    /// The planted bug.
    pub planted: Planted,
    /// Whether to print every event.
    pub spoken: bool,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// The coverage minimums that the run missed.
    pub shortfalls: Vec<String>,
    /// Whether the run was shorter than the profile's duration.
    pub was_short: bool,
    /// The trace.
    pub trace: TraceDigest,
    /// The run's counters.
    pub counts: Counts,
    /// Occurrences that were settled: fired, skipped or missed.
    pub settled: u64,
    /// Occurrences that fired.
    pub fires: u64,
    /// Occurrences that were matched to attempts without identifiers.
    pub matched: u64,
    /// Of these, the ones with a healthy majority, whose attempt had to start soon.
    pub matched_soon: u64,
    /// Attempts that the witness saw.
    pub attempts: u64,
    /// Operations of clients.
    pub operations: u64,
    /// Of these, the successful admission control changes.
    pub held_up: u64,
}

/// Runs a seed and checks it.
///
/// # Errors
/// The system error if the runtime cannot be created.
pub fn run(order: RunOptions) -> std::io::Result<Verdict> {
    let RunOptions { seed, profile, active_ms, planted, spoken } = order;
    if profile == Profile::Shards {
        let (both, trace) = world::shards::run(order)?;
        let (stitched, judgement) = shards::judge(&both);
        return Ok(conclude(
            stitched,
            &shards::stitch_notifications(&both),
            judgement,
            shards::shortfalls(&both),
            trace,
        ));
    }
    let (evidence, received, trace) = world::run_with_receivers(seed, profile, active_ms, planted, spoken)?;
    let judgement = invariants::judge(&evidence);
    Ok(conclude(evidence, &received, judgement, Vec::new(), trace))
}

/// Adds the invariants and minimums of the workload, and the totals.
fn conclude(
    evidence: Evidence,
    received: &NotificationEvidence,
    judgement: Judgement,
    other_shortfalls: Vec<String>,
    trace: TraceDigest,
) -> Verdict {
    let profile = evidence.settings.profile;
    let Judgement { mut violations, matched, matched_soon } = judgement;
    let mut shortfalls = invariants::shortfalls(&evidence, matched);
    shortfalls.extend(other_shortfalls);
    if profile == Profile::Notifications {
        violations.extend(notified::violations(&evidence, received));
        shortfalls.extend(notified::shortfalls(&evidence, received));
    }
    if profile.has_workflows() {
        violations.extend(workflows::violations(&evidence));
        shortfalls.extend(workflows::shortfalls(&evidence));
    }
    if profile.has_timers() {
        violations.extend(timers::violations(&evidence));
        shortfalls.extend(timers::shortfalls(&evidence));
    }
    if profile == Profile::Starts {
        violations.extend(starts::violations(&evidence));
        violations.extend(workflows::violations(&evidence));
        violations.extend(timers::violations(&evidence));
        shortfalls.extend(starts::shortfalls(&evidence));
    }
    if profile.has_agents() {
        violations.extend(hosts::violations(&evidence));
    }
    if profile == Profile::Agents {
        shortfalls.extend(hosts::shortfalls(&evidence));
    }
    if profile == Profile::Offline {
        shortfalls.extend(loans::shortfalls(&evidence));
    }
    if profile == Profile::Problems {
        shortfalls.extend(listed::shortfalls(&evidence));
    }
    let settled = evidence
        .records
        .iter()
        .map(|record| match &record.event {
            Event::TaskScheduled { .. } | Event::TaskSkipped { .. } | Event::TaskMoved { .. } => 1,
            Event::TaskMissed { count, .. } | Event::TaskSuppressed { count, .. } => u64::from(*count),
            _ => 0,
        })
        .sum();
    let done = evidence.operations.iter().filter(|one| matches!(one.knowledge, OperationOutcome::Done(_)));
    let held_up = done.filter(|one| matches!(one.wish, ClientRequest::Hold(_)));
    Verdict {
        violations,
        shortfalls,
        was_short: evidence.settings.active_ms < profile.settings().active_ms,
        trace,
        counts: evidence.counts,
        settled,
        fires: invariants::fires(&evidence),
        matched,
        matched_soon,
        attempts: evidence.attempts.len() as u64,
        operations: evidence.operations.len() as u64,
        held_up: held_up.count() as u64,
    }
}
