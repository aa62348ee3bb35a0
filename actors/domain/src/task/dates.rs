//! What a definition says about dates: its zone, the start of its day, and its business days.

use super::definition::Definition;
use super::rules::Rules;
use super::sealed::Sealed;
use super::state::Task;
use super::trigger::Trigger;
use crate::capability::Capability;
use crate::schedule::{BusinessClock, DateRules, LocalClock};

impl Definition {
    fn each_date_rules(&self) -> impl Iterator<Item = &DateRules> {
        self.extension.triggers.iter().map(|trigger| &trigger.dates)
    }

    /// The rules of each part of its trigger. Empty if no part has later fields.
    #[doc(hidden)]
    #[must_use]
    pub fn date_rules(&self) -> Vec<DateRules> {
        self.each_date_rules().cloned().collect()
    }

    /// The calendars from which its schedules take their business days.
    #[doc(hidden)]
    pub fn business_calendars(&self) -> impl Iterator<Item = &str> {
        self.each_date_rules().filter_map(|rules| Some(rules.business_days.as_ref()?.calendar.as_str()))
    }

    /// Whether one of its schedules follows business days.
    #[doc(hidden)]
    #[must_use]
    pub fn has_business_days(&self) -> bool {
        self.business_calendars().next().is_some()
    }

    /// Its `calendars`, and then the others that it needs.
    #[doc(hidden)]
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
    #[doc(hidden)]
    #[must_use]
    pub fn day_starts_at(&self) -> u32 {
        self.each_date_rules().map(|rules| rules.day_starts_at).max().unwrap_or(0)
    }

    fn zone_of_successor(&self) -> Option<&str> {
        self.each_date_rules().next()?.timezone.as_deref()
    }

    /// Whether its trigger has a time zone.
    #[doc(hidden)]
    #[must_use]
    pub fn has_zone(&self) -> bool {
        self.trigger.zoned().is_some() || self.zone_of_successor().is_some()
    }

    /// Whether it names no zone but UTC. This reads no time zone data.
    #[doc(hidden)]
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
    #[doc(hidden)]
    #[must_use]
    pub fn clock(&self) -> LocalClock {
        self.zone_of_successor().map_or_else(|| LocalClock::of(&self.trigger), LocalClock::named)
    }

    /// The clock of its business dates.
    #[doc(hidden)]
    #[must_use]
    pub fn business_clock(&self) -> BusinessClock {
        BusinessClock::new(self.clock(), self.day_starts_at())
    }
}

impl Rules {
    /// Rules out most definitions without decoding them.
    #[doc(hidden)]
    #[must_use]
    pub fn may_have_business_days(&self, definition: &Sealed) -> bool {
        !self.calendars.is_empty() && definition.may_use(Capability::BusinessDays)
    }
}

impl Task {
    /// As [`Rules::may_have_business_days`].
    #[doc(hidden)]
    #[must_use]
    pub fn may_have_business_days(&self) -> bool {
        self.rules.may_have_business_days(&self.definition)
    }
}
