//! When the start of an incident must reach a destination, and when it must not yet.
//!
//! Invariant: only the cluster's faults, quiet hours, an acknowledgement and the destination's own backlog excuse
//! a delay. The state of other destinations never does.

use escapement_base::limits::MESSAGE_DELAY_MAX;
use escapement_base::timestamp::Span;

use super::describe;
use super::model::{Model, Problem, STEP_MS};
use crate::notifications::{Destination, Medium, Receipt, Response};
use crate::profile::{LATENESS_MS, LATENESS_WITH_QUORUM_MS};

/// The problems whose start was not attempted although nothing prevented it.
pub(super) fn late(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let attempts = model.attempts(destination);
    let late = |problem: &Problem| {
        let (_, reportable) = problem.reportable(destination)?;
        let first = attempts.iter().find(|receipt| receipt.is_start() && problem.is_covered_by(receipt));
        let end = [first.map(|receipt| receipt.at), problem.ended].into_iter().flatten().min();
        let mut waiting = (reportable..end.unwrap_or(model.evidence.counts.world_ms)).step_by(STEP_MS);
        let wait = Wait { model, destination, attempts: &attempts, problem, reportable };
        let at = waiting.find(|at| wait.is_overdue(*at))?;
        Some(format!("{problem} is due after {} ms, but was not sent by {at} ms", destination.after_ms))
    };
    model.all_problems().filter_map(late).collect()
}

/// A problem that waits to be sent to a destination.
struct Wait<'a> {
    model: &'a Model<'a>,
    destination: &'a Destination,
    attempts: &'a [&'a Receipt],
    problem: &'a Problem,
    /// When it had enough failures to be reported, in simulated ms.
    reportable: u64,
}

impl Wait<'_> {
    fn is_overdue(&self, at: u64) -> bool {
        let evidence = self.model.evidence;
        let gathering = if self.destination.medium == Medium::Pager { 0 } else { MESSAGE_DELAY_MAX.0 };
        // The escalation delay counts from when the leader reads the failure, so it needs a working cluster, too.
        let start = |lateness: i64| {
            let from = at.checked_sub(lateness.cast_unsigned() + gathering)?;
            let start =
                from.checked_sub(self.destination.after_ms).filter(|start| *start >= self.reportable)?;
            (!self.is_excused(from, at)).then_some(start.cast_signed())
        };
        start(LATENESS_MS).is_some_and(|start| !evidence.disturbed(start, at.cast_signed()))
            || start(LATENESS_WITH_QUORUM_MS)
                .is_some_and(|start| evidence.had_quorum(start, at.cast_signed()))
    }

    /// Whether anything but the cluster may have held the message back at some time in a period.
    fn is_excused(&self, from: u64, to: u64) -> bool {
        let acknowledgement = self.model.acknowledgement(self.problem, self.destination);
        let is_acknowledged = acknowledgement.is_some_and(|one| {
            let lasts = |until| self.model.evidence.world_time(until) >= from.cast_signed();
            one.issued <= to && one.until.is_none_or(lasts)
        });
        let earlier = &self.attempts[..self.attempts.partition_point(|receipt| receipt.at <= to)];
        let is_busy = earlier.last().is_some_and(|last| {
            last.at >= from || !matches!(last.response, Response::Accepted | Response::Refused)
        });
        is_acknowledged || is_busy || self.model.was_quiet(self.destination, from, to)
    }
}

/// The escalations that came before their delay had passed, or despite an acknowledgement.
pub(super) fn early(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let evidence = model.evidence;
    let skew = evidence.settings.skew_ms();
    let mut found = Vec::new();
    for receipt in model.attempts(destination).into_iter().filter(|receipt| receipt.is_start()) {
        let at = receipt.at.cast_signed();
        for problem in receipt.subjects().filter_map(|subject| model.problem_of(subject)) {
            let due =
                problem.reportable(destination).map(|(stamp, _)| stamp.plus(Span(destination.after_ms)));
            let Some(due) = due.map(|due| evidence.world_time(due) - skew).filter(|due| *due <= at) else {
                found.push(format!("{} escalates {problem} too early", describe(receipt)));
                continue;
            };
            let is_acknowledged = model.acknowledgement(problem, destination).is_some_and(|one| {
                one.confirmed.is_some_and(|confirmed| confirmed.cast_signed() < due)
                    && one.until.is_none_or(|until| at < evidence.world_time(until) - skew)
            });
            if is_acknowledged {
                found.push(format!("{} escalates {problem}, which is acknowledged", describe(receipt)));
            }
        }
    }
    found
}
