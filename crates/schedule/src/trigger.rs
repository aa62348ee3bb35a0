//! Triggers: a schedule, an event, other tasks, or manual only.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::enum_names;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

/// The condition under which a task is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// At the local times that a cron expression names.
    Cron {
        /// The expression as the client wrote it.
        expression: String,
        /// The IANA zone whose local time the expression means.
        timezone: String,
        /// The policy for daylight saving transitions.
        dst: Dst,
        /// How the expression is read.
        #[serde(with = "Since::<10>")]
        syntax: Syntax,
    },
    /// At a fixed interval, counted from an anchor, without drift.
    Interval {
        /// The distance between two instants.
        every: Span,
        /// An instant of the series; the task's creation if absent.
        anchor: Option<Timestamp>,
    },
    /// At one instant.
    Once {
        /// The instant.
        at: Timestamp,
        /// The policy if it is in the past at creation.
        if_past: IfPast,
    },
    /// When an event with this name arrives whose payload meets the filter.
    Event {
        /// The event's name.
        name: String,
        /// JSON Pointers with the JSON text that each must equal.
        filter: BTreeMap<String, String>,
    },
    /// When other tasks end.
    After {
        /// The awaited tasks.
        tasks: Vec<TaskId>,
        /// The condition on their outcomes.
        condition: AfterCondition,
    },
    /// Only started manually.
    Manual,
    /// At the local times of a recurrence rule (RFC 5545).
    Rrule {
        /// The rule as the client wrote it, alone or with other iCalendar lines.
        rule: String,
        /// The local time at which the rule starts; `None` if the text has a `DTSTART`.
        start: Option<String>,
        /// The IANA zone whose local time the rule means.
        timezone: String,
        /// The policy for daylight saving transitions.
        dst: Dst,
        /// The format version that added this trigger.
        since: Since<18>,
    },
    /// When one of its timers is due.
    Timer {
        /// The format version that added this trigger.
        since: Since<21>,
    },
    /// At the instants of several schedules. An instant that they share is due once.
    Schedules {
        /// Triggers of the types `cron`, `rrule` and `interval`, from format 24 `event`, and from format 26 one `after`.
        schedules: Vec<Trigger>,
        /// The format version that added this trigger.
        since: Since<23>,
    },
}

impl Trigger {
    /// The trigger's schedules if it has several, and otherwise itself.
    #[must_use]
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Schedules { schedules, .. } => schedules,
            _ => std::slice::from_ref(self),
        }
    }

    /// Whether one of its parts has instants.
    #[must_use]
    pub fn has_schedule(&self) -> bool {
        self.parts().iter().any(|part| {
            matches!(part, Self::Cron { .. } | Self::Rrule { .. } | Self::Interval { .. } | Self::Once { .. })
        })
    }

    /// The first of its parts that is an event.
    #[must_use]
    pub fn event(&self) -> Option<&Self> {
        self.parts().iter().find(|part| matches!(part, Self::Event { .. }))
    }

    /// The tasks after which it runs, also if that is a part of a list.
    #[must_use]
    pub fn awaited(&self) -> &[TaskId] {
        match self.parts().iter().find(|part| matches!(part, Self::After { .. })) {
            Some(Self::After { tasks, .. }) => tasks,
            _ => &[],
        }
    }

    /// The first of its parts that has a time zone, which also applies to its calendars and its deadline.
    #[must_use]
    pub fn zoned(&self) -> Option<&Self> {
        self.parts().iter().find(|part| matches!(part, Self::Cron { .. } | Self::Rrule { .. }))
    }
}

/// How a cron expression is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Syntax {
    /// As in crontab(5): Sunday is 0 or 7.
    #[default]
    Crontab,
    /// As Quartz reads it: seconds first, years last if at all, and Sunday is 1.
    Quartz,
}

enum_names!(Syntax { "crontab" => Crontab, "quartz" => Quartz });

/// The policy of a `once` trigger for an instant that is already past when the task is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum IfPast {
    /// The definition is refused.
    #[default]
    Refuse,
    /// The task fires at once.
    Run,
}

enum_names!(IfPast { "refuse" => Refuse, "run" => Run });

/// The condition on the outcomes of the awaited tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum AfterCondition {
    /// Each succeeded.
    #[default]
    AllSucceeded,
    /// Each ended, with any status.
    AllDone,
    /// At least one failed.
    AnyFailed,
}

enum_names!(AfterCondition { "all_succeeded" => AllSucceeded, "all_done" => AllDone, "any_failed" => AnyFailed });

/// The policy for local times that a change of clocks removes or repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Dst {
    /// For local times that do not exist.
    pub gap: Gap,
    /// For local times that exist twice.
    pub fold: Fold,
}

/// The policy for a local time that a change of clocks skips.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Gap {
    /// As Debian's cron: fixed times move to the first valid minute after the gap, wildcard times are
    /// skipped.
    #[default]
    Cron,
    /// Skipped.
    Skip,
    /// Moved later by the length of the gap.
    Shift,
}

enum_names!(Gap { "cron" => Cron, "skip" => Skip, "shift" => Shift });

/// The policy for a local time that a change of clocks repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Fold {
    /// As Debian's cron: fixed times run once, at the first; wildcard times run in both.
    #[default]
    Cron,
    /// At the first only.
    First,
    /// At the second only.
    Second,
    /// At both.
    Both,
}

enum_names!(Fold { "cron" => Cron, "first" => First, "second" => Second, "both" => Both });
