//! What a definition says about dates: its zone, the start of its day, and its business days.

use escapement_base::identifier::TaskId;
use escapement_schedule::trigger::Trigger;
use escapement_schedule::{BusinessClock, DateRules, LocalClock};

use super::definition::Definition;
use super::scheduling_rules::SchedulingRules;
use super::sealed::Sealed;
use super::state::Task;
use crate::encoding::capability::Capability;

impl Definition {
    fn each_date_rules(&self) -> impl Iterator<Item = &DateRules> {
        self.trigger_options.iter().map(|trigger| &trigger.dates)
    }

    /// The rules of each part of its trigger. Empty if no part has options.
    #[must_use]
    pub fn date_rules(&self) -> Vec<DateRules> {
        self.each_date_rules().cloned().collect()
    }

    /// The calendars from which its schedules take their business days.
    pub fn business_calendars(&self) -> impl Iterator<Item = &str> {
        self.each_date_rules().filter_map(|rules| Some(rules.business_days.as_ref()?.calendar.as_str()))
    }

    /// Whether one of its schedules follows business days.
    #[must_use]
    pub fn has_business_days(&self) -> bool {
        self.business_calendars().next().is_some()
    }

    /// The task's `calendars`, and then the others that it needs.
    #[must_use]
    pub fn calendar_names(&self) -> Vec<&str> {
        let mut names = Vec::from_iter(self.calendars.iter().map(String::as_str));
        for name in self.business_calendars() {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The second of the local day at which its business dates begin. Its schedules agree on it.
    #[must_use]
    pub fn day_starts_at(&self) -> u32 {
        self.each_date_rules().map(|rules| rules.day_starts_at).max().unwrap_or(0)
    }

    /// Whether its trigger is `after` with `by: date`.
    #[must_use]
    pub fn joins_by_date(&self) -> bool {
        self.each_date_rules().any(|rules| rules.is_by_date)
    }

    /// The tasks that it joins by date or waits for.
    pub fn tasks_by_date(&self) -> impl Iterator<Item = TaskId> {
        let joined = match &self.trigger {
            Trigger::After { tasks, .. } if self.joins_by_date() => &tasks[..],
            _ => &[],
        };
        joined.iter().copied().chain(self.awaited_tasks())
    }

    fn zone_of_successor(&self) -> Option<&str> {
        self.each_date_rules().next()?.timezone.as_deref()
    }

    /// Whether its trigger has a time zone.
    #[must_use]
    pub fn has_zone(&self) -> bool {
        self.trigger.zoned().is_some() || self.zone_of_successor().is_some()
    }

    /// Whether it names no zone but UTC. This reads no time zone data.
    #[must_use]
    pub fn is_in_utc(&self) -> bool {
        match self.trigger.zoned() {
            Some(Trigger::Cron { expression, timezone, .. }) => {
                timezone == "UTC" && !expression.contains("TZ=")
            }
            Some(Trigger::Rrule { rule, timezone, .. }) => {
                timezone == "UTC" && !rule.to_ascii_uppercase().contains("TZID")
            }
            _ => self.zone_of_successor().is_none_or(|zone| zone == "UTC"),
        }
    }

    /// The clock of its dates and its deadline.
    #[must_use]
    pub fn clock(&self) -> LocalClock {
        self.zone_of_successor().map_or_else(|| LocalClock::of(&self.trigger), LocalClock::named)
    }

    /// The clock of its business dates.
    #[must_use]
    pub fn business_clock(&self) -> BusinessClock {
        BusinessClock::new(self.clock(), self.day_starts_at())
    }
}

impl SchedulingRules {
    /// Rules out most definitions without decoding them.
    #[must_use]
    pub fn may_have_business_days(&self, definition: &Sealed) -> bool {
        !self.calendars.is_empty() && definition.may_use(Capability::BusinessDays)
    }
}

impl Sealed {
    /// As [`Definition::joins_by_date`]. Most definitions need no decoding.
    pub(crate) fn joins_by_date(&self) -> bool {
        self.may_use(Capability::DateDependencies)
            && self.open_definition().is_ok_and(|it| it.joins_by_date())
    }
}

impl Task {
    /// The task's predecessors, and whether it joins them by date.
    pub(crate) fn predecessors(&self) -> Option<(&std::sync::Arc<super::scheduling_rules::After>, bool)> {
        Some((self.rules.after.as_ref()?, self.definition.joins_by_date()))
    }

    /// As [`SchedulingRules::may_have_business_days`].
    #[must_use]
    pub fn may_have_business_days(&self) -> bool {
        self.rules.may_have_business_days(&self.definition)
    }
}
