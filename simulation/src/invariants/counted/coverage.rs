//! Counts the cases that a run has covered, so that no invariant passes for lack of work.

use std::collections::BTreeMap;

use super::Role;
use crate::world::repeated_work::{Order, OrderKind};

/// Something that a run can cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    /// A start by a schedule.
    Fire,
    /// A manual start without a date.
    Manual,
    /// A manual start for a date.
    DatedStart,
    /// A manual start in place of a coming occurrence.
    Replacement,
    /// A start by a backfill.
    Backfill,
    /// A start by a rerun.
    Rerun,
    /// A start by a predecessor in a chain.
    Chain,
    /// A start of a join by date.
    Join,
    /// A start by a step of a workflow.
    Call,
    /// A start by an event.
    Event,
    /// A start by a timer.
    Timer,
    /// A start by a ping, or by its absence.
    Ping,
    /// A manual retry.
    Retry,
    /// A retry with another value.
    CorrectedRetry,
    /// A rerun of a date that had another value than the default.
    RerunWithValues,
    /// An extra run.
    Extra,
    /// A run that is extra because its predecessor or its caller is.
    InheritedExtra,
    /// A run for a date to which business days have moved its occurrence.
    Rolled,
    /// A start of an occurrence that was done, resolved or under way.
    Again,
    /// A refusal of a start for a date, without `again`.
    RefusedStart,
    /// A refusal of a retry without `again`.
    RefusedRetry,
    /// A resolution.
    Resolved,
    /// A resolution of a monitor's occurrence.
    ResolvedPing,
    /// A change of `day_starts_at` while a run of the task was open.
    DayStartChanged,
    /// A wait that has passed.
    Wait,
    /// A run that has read a watermark.
    Watermark,
    /// An entry of the ledger.
    Verdict,
}

impl Case {
    /// The cases that even a short run covers.
    pub const FREQUENT: [Self; 12] = [
        Self::Fire,
        Self::Manual,
        Self::DatedStart,
        Self::Backfill,
        Self::Rerun,
        Self::Chain,
        Self::Retry,
        Self::Extra,
        Self::Again,
        Self::RefusedStart,
        Self::Watermark,
        Self::Verdict,
    ];
    /// The other cases.
    pub const RARE: [Self; 15] = [
        Self::Replacement,
        Self::Join,
        Self::Call,
        Self::Event,
        Self::Timer,
        Self::Ping,
        Self::CorrectedRetry,
        Self::RerunWithValues,
        Self::InheritedExtra,
        Self::Rolled,
        Self::RefusedRetry,
        Self::Resolved,
        Self::ResolvedPing,
        Self::DayStartChanged,
        Self::Wait,
    ];
}

/// How often each case has occurred.
#[derive(Clone, Debug, Default)]
pub struct Coverage(BTreeMap<Case, usize>);

impl Coverage {
    /// Whether a case has occurred.
    #[must_use]
    pub fn has(&self, case: Case) -> bool {
        self.0.contains_key(&case)
    }

    pub(super) fn of_refusals(orders: &[Order]) -> Self {
        let mut coverage = Self::default();
        for order in orders.iter().filter(|order| order.is_refused && !order.is_again) {
            match order.kind {
                OrderKind::Start { date: Some(_), .. } => coverage.add(Case::RefusedStart),
                OrderKind::Retry(_) => coverage.add(Case::RefusedRetry),
                _ => {}
            }
        }
        coverage
    }

    pub(super) fn add(&mut self, case: Case) {
        *self.0.entry(case).or_default() += 1;
    }

    pub(super) fn add_start(&mut self, way: Case, role: &Role) {
        self.add(way);
        if role.is_extra {
            self.add(if matches!(way, Case::Chain | Case::Call) {
                Case::InheritedExtra
            } else {
                Case::Extra
            });
        }
        if role.dates.unmoved != role.dates.business {
            self.add(Case::Rolled);
        }
    }
}
