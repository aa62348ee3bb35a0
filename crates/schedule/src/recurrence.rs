//! The recurrence of a schedule, independent of its starting point.

use std::sync::Arc;

use escapement_base::timestamp::{Span, Timestamp};

use super::cron::Cron;
use super::evaluation::ClockRules;
use super::rrule::RecurrenceSet;
use super::{BusinessDays, Plan, Schedule};

/// Schedules with the same recurrence that share an instant also share all later ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recurrence {
    /// Nothing follows.
    Once,
    /// A fixed interval.
    Every(Span),
    /// A cron expression.
    Cron(ZonedCron),
    /// A recurrence rule, and the number of its zone.
    Rule(Arc<RecurrenceSet>, usize),
    /// A recurrence on business days that begin at this second. Its tasks must have the same calendars.
    Business(Box<Recurrence>, BusinessDays, u32),
    /// Several schedules. Each has its first instant, because a shared instant aligns only one of them.
    Several(Vec<(Recurrence, Option<Timestamp>)>),
}

/// An expression in its zone, whose number orders it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ZonedCron(Cron, usize, ClockRules);

impl Schedule {
    /// The schedule's recurrence.
    pub fn recurrence(&self) -> Recurrence {
        match self.0 {
            Plan::Never | Plan::Once(_) => Recurrence::Once,
            Plan::Several { ref parts, .. } => Recurrence::Several(
                parts.iter().map(|it| (it.recurrence(), it.next_after(Timestamp::MIN))).collect(),
            ),
            Plan::Business(ref it) => {
                Recurrence::Business(Box::new(it.base.recurrence()), it.rule.clone(), it.day_starts_at)
            }
            Plan::Interval { every, .. } => Recurrence::Every(every),
            Plan::Cron { cron, tz, rules } => Recurrence::Cron(ZonedCron(cron, tz as usize, rules)),
            Plan::Rule { ref set, tz } => Recurrence::Rule(Arc::clone(set), tz as usize),
        }
    }
}
