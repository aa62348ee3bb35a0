//! The invariant *lent-decision*: a host decides each lent occurrence on time, and as the lent definition requires.
//!
//! All times are simulated ms. Each check allows for the offset of the host's clock.

use std::collections::BTreeMap;

use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::definition::{Definition, MisfirePolicy, Overlap};
use escapement_schedule::jitter_of;

use super::Findings;
use super::model::{LentModel, LoanModel};
use crate::evidence::{Attempt, Evidence};
use crate::hosts::witnessed_host;
use crate::invariants::task_history::TaskHistory;
use crate::offline::{CLOCK_OFFSET_MAX_MS, slots};
use crate::profile::LATENESS_MS;

/// How long a starting agent may wait before it decides anything, in ms: for the cluster, for its predecessor to respond,
/// and for the cluster again.
const FIRST_CONTACT_MS: i64 = 23_000;

/// The data that the decisions under one loan are checked against.
struct DecisionChecker<'a> {
    evidence: &'a Evidence,
    loan: &'a LoanModel<'a>,
    definition: &'a Definition,
    /// The attempts of the task.
    attempts: &'a [&'a Attempt],
    /// Whether the task was updated after it was lent.
    is_updated: bool,
}

/// Checks the occurrences of a loan. `attempts` are those of its task.
pub(super) fn check(
    evidence: &Evidence,
    history: &TaskHistory,
    loan: &LoanModel<'_>,
    attempts: &[&Attempt],
    found: &mut Findings,
) {
    let Some(timetable) = history.timetable(loan.task, loan.segment) else { return };
    let definition = &history.segments[loan.segment].definition;
    let is_updated = history.segments.len() > loan.segment + 1;
    let checker = DecisionChecker { evidence, loan, definition, attempts, is_updated };
    // Occurrences with one token arrive together, so the first decision shows when the host had all of them.
    let mut received = BTreeMap::new();
    for occurrence in &loan.occurrences {
        let (task, at) = (loan.task, occurrence.at);
        found.require(timetable.next_after(Timestamp(at.0 - 1)) == Some(at), "lent-outcome", || {
            format!("task {task}: {at} was lent, but is not on its schedule")
        });
        let Some(record) = occurrence.outcome.filter(|it| !checker.is_decided_at_return(it, at)) else {
            continue;
        };
        let Some(decided) = checker.decided_between(record) else { continue };
        let received = *received.entry(occurrence.token).or_insert(decided.1);
        let next = timetable.next_after(at);
        let problem = match &record.event {
            Event::TaskSkipped { reason, .. } => checker.check_skip(at, next, reason, decided),
            _ => checker.check_start(occurrence, next),
        };
        if let Some(problem) = problem.or_else(|| checker.check_lateness(at, received, decided)) {
            found.require(false, "lent-decision", || format!("task {task}: {at} {problem}"));
        }
    }
}

impl DecisionChecker<'_> {
    /// Whether the cluster recorded a recalled occurrence as missed, because its schedule could not go back to it.
    fn is_decided_at_return(&self, record: &Record, at: Timestamp) -> bool {
        matches!(record.event, Event::TaskSkipped { reason: SkipReason::Missed, .. })
            && self.loan.recalled_at.is_some_and(|recalled_at| at > recalled_at)
            && self.loan.ended.is_some_and(|(end, _)| end.header.log_index == record.header.log_index)
    }

    /// The earliest and latest time of a decision. The cluster caps the host's time at that of the record.
    fn decided_between(&self, record: &Record) -> Option<(i64, i64)> {
        let handled_at = record.event.lent()?.handled_at;
        let handled = self.evidence.world_time(handled_at);
        let latest = if handled_at < record.header.at {
            handled + CLOCK_OFFSET_MAX_MS
        } else {
            self.evidence.committed_at(record).cast_signed()
        };
        Some((handled - CLOCK_OFFSET_MAX_MS, latest))
    }

    fn due(&self, at: Timestamp) -> i64 {
        self.evidence.world_time(at.plus(jitter_of(self.loan.task, at, self.definition.jitter)))
    }

    /// Whether the misfire policy drops an occurrence when the host's clock shows `now`.
    fn is_missed(&self, at: Timestamp, next: Option<Timestamp>, now: i64) -> bool {
        let (misfire, now) = (self.definition.misfire, Timestamp(self.evidence.epoch + now));
        let late = now.since(at.plus(self.definition.jitter));
        late > misfire.grace
            && match misfire.policy {
                MisfirePolicy::Skip => true,
                MisfirePolicy::RunLatest => late > misfire.window || next.is_some_and(|next| next <= now),
                MisfirePolicy::RunAll => late > misfire.window,
            }
    }

    fn start_of(&self, occurrence: &LentModel<'_>) -> Option<&Attempt> {
        self.attempts
            .iter()
            .copied()
            .find(|it| (it.execution, it.token) == (occurrence.execution, occurrence.token))
    }

    fn check_start(&self, occurrence: &LentModel<'_>, next: Option<Timestamp>) -> Option<&'static str> {
        let started = self.start_of(occurrence)?.started.cast_signed();
        // A host that knows of a recall no longer counts the later occurrences.
        let next = next.filter(|next| self.loan.recalled_at.is_none_or(|recalled_at| *next <= recalled_at));
        if started + CLOCK_OFFSET_MAX_MS < self.due(occurrence.at) {
            return Some("started early");
        }
        self.is_missed(occurrence.at, next, started - CLOCK_OFFSET_MAX_MS)
            .then_some("started, although its misfire policy drops it")
    }

    fn check_skip(
        &self,
        at: Timestamp,
        next: Option<Timestamp>,
        reason: &SkipReason,
        decided: (i64, i64),
    ) -> Option<&'static str> {
        let is_justified = match reason {
            SkipReason::Overlap => {
                self.definition.overlap == Overlap::Skip && self.attempts.iter().any(|it| ran_in(it, decided))
            }
            SkipReason::Missed => {
                self.is_missed(at, next, decided.1 + CLOCK_OFFSET_MAX_MS) || self.lacks_order(at, decided.1)
            }
            _ => false,
        };
        (!is_justified).then_some("was skipped for a reason that is not true")
    }

    /// Whether the host may have received the loan after an update, and so without the lent action: for the first time, or
    /// again after its ledger was damaged.
    fn lacks_order(&self, at: Timestamp, decided: i64) -> bool {
        let damage = self
            .evidence
            .host_outages
            .iter()
            .filter(|it| it.is_damage && witnessed_host(it.host).as_ref() == Some(&self.loan.host));
        let lost_at = damage.map(|it| it.until).filter(|until| until.cast_signed() <= decided).max();
        let mut starts = self.loan.occurrences.iter().filter_map(|it| self.start_of(it));
        self.is_updated
            && Some(at) <= self.loan.recalled_at
            && starts.all(|start| lost_at.is_some_and(|lost_at| start.started <= lost_at))
    }

    /// Only a stopped agent and a lack of slots excuse a late decision. A partition does not.
    fn check_lateness(&self, at: Timestamp, received: i64, decided: (i64, i64)) -> Option<&'static str> {
        let due = (self.due(at) + CLOCK_OFFSET_MAX_MS).max(received);
        if decided.0 - due <= LATENESS_MS {
            return None;
        }
        let is_host = |node: NodeId| witnessed_host(node).as_ref() == Some(&self.loan.host);
        let outages = self.evidence.host_outages.iter().filter(|it| is_host(it.host));
        let covers = |from: u64, until: u64| {
            from.cast_signed() <= decided.1 && due <= until.cast_signed() + FIRST_CONTACT_MS
        };
        let was_stopped = outages.clone().filter(|it| !it.is_partition).any(|stop| {
            // An agent that starts in a partition waits for its predecessor only when the partition has ended.
            let mut partitions =
                outages.clone().filter(|it| it.is_partition && (it.from..it.until).contains(&stop.until));
            covers(stop.from, stop.until) || partitions.any(|it| covers(it.until, it.until))
        });
        let running =
            self.evidence.attempts.iter().filter(|it| is_host(it.node) && ran_in(it, (due, decided.1)));
        (!was_stopped && running.count() < slots(&self.loan.host) as usize)
            .then_some("was decided late by a running agent")
    }
}

fn ran_in(attempt: &Attempt, (from, to): (i64, i64)) -> bool {
    attempt.started.cast_signed() <= to && from <= attempt.ended.cast_signed()
}
