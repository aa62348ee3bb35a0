//! The validity period of one definition: its occurrences, and those that its calendars forbid.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::definition::{Definition, Misfire};
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{Schedule, jitter_of};

use super::Range;

/// A tenant's calendars by their names, as they are now.
pub(super) type Calendars = BTreeMap<Arc<str>, Arc<Calendar>>;

/// A definition, its task, and when that was created.
type Source = (Definition, TaskId, Timestamp);

fn compile(
    definition: &Definition,
    task: TaskId,
    created_at: Timestamp,
    calendars: &Calendars,
) -> Option<Schedule> {
    let find = |name: &str| calendars.get(name).cloned();
    Schedule::compile_with_dates(&definition.trigger, &definition.date_rules(), task, created_at, &find).ok()
}

/// The validity period of one definition.
#[derive(Clone, Debug)]
pub(super) struct Period {
    schedule: Schedule,
    /// Set if the schedule follows business days, and so changes with a calendar.
    source: Option<Arc<Source>>,
    /// When it was defined; nothing could fire earlier.
    pub(super) since: Timestamp,
    /// Only occurrences after this time.
    after: Timestamp,
    /// The last time covered, if the definition has ended. All its occurrences had to be settled by then.
    pub(super) until: Option<Timestamp>,
    /// An occurrence that exists only under older time zone data.
    replaced: Option<Timestamp>,
    start_at: Option<Timestamp>,
    end_at: Option<Timestamp>,
    calendars: Vec<Arc<str>>,
    pub(super) misfire: Misfire,
    jitter: Span,
}

impl Period {
    /// A definition valid from `since`. A `first` occurrence that was already in the past still counts. `None` if it does not compile,
    /// which an accepted definition always does.
    pub(super) fn new(
        definition: &Definition,
        task: TaskId,
        created_at: Timestamp,
        since: Timestamp,
        first: Option<Timestamp>,
        calendars: &Calendars,
    ) -> Option<Self> {
        Some(Self {
            schedule: compile(definition, task, created_at, calendars)?,
            source: definition.has_business_days().then(|| Arc::new((definition.clone(), task, created_at))),
            since,
            after: first.map_or(since, |first| since.min(Timestamp(first.0 - 1))),
            until: None,
            replaced: None,
            start_at: definition.start_at,
            end_at: definition.end_at,
            calendars: definition.calendars.iter().map(|name| name.as_str().into()).collect(),
            misfire: definition.misfire,
            jitter: definition.jitter,
        })
    }

    pub(super) fn has_business_days(&self) -> bool {
        self.source.is_some()
    }

    /// Follows a change of a calendar. The calendar's edits keep the earlier instants as they were.
    pub(super) fn follow(&mut self, name: &str, calendars: &Calendars) {
        if let Some((definition, task, created_at)) = self.source.as_deref()
            && definition.business_calendars().any(|own| own == name)
            && let Some(schedule) = compile(definition, *task, *created_at, calendars)
        {
            self.schedule = schedule;
        }
    }

    /// The same definition under newer time zone data, which changed the next occurrence from `before` to
    /// `next`.
    pub(super) fn by_newer_zone_data(&self, before: Timestamp, next: Timestamp) -> Self {
        let after = Timestamp(next.0 - 1);
        // This program may have the older data itself.
        let replaced = (self.schedule.next_after(after) != Some(next)).then_some(before);
        Self { after, until: None, replaced, ..self.clone() }
    }

    /// The same definition from `now` on, after the clock was set back.
    pub(super) fn set_back(&self, now: Timestamp) -> Self {
        Self { since: self.since.min(now), after: now, until: None, replaced: None, ..self.clone() }
    }

    /// The first occurrence after `before` that is within both the range and this period.
    pub(super) fn next(&self, before: Timestamp, range: Range) -> Option<Timestamp> {
        let start = self.start_at.map_or(before, |start| before.max(Timestamp(start.0 - 1)));
        let mut next = self.schedule.next_after(start.max(self.after))?;
        if self.replaced == Some(next) {
            next = self.schedule.next_after(next)?;
        }
        let held = self.until.is_none_or(|until| next <= until);
        (held && self.end_at.is_none_or(|end| next <= end) && next < range.to).then_some(next)
    }

    /// When an occurrence was due.
    pub(super) fn due(&self, task: TaskId, instant: Timestamp) -> Timestamp {
        instant.plus(jitter_of(task, instant, self.jitter)).max(self.since)
    }

    /// The latest due time of an occurrence, at maximum jitter: it may have had to wait for the previous one.
    pub(super) fn latest(&self, instant: Timestamp) -> Timestamp {
        instant.plus(self.jitter).max(self.since)
    }

    /// The calendar with this name, if it exists and the definition refers to it.
    pub(super) fn calendar(&self, name: &Arc<str>, calendars: &Calendars) -> Option<Arc<Calendar>> {
        calendars.get(name).filter(|_| self.calendars.contains(name)).cloned()
    }

    /// Whether a calendar allows an occurrence.
    pub(super) fn is_permitted(&self, instant: Timestamp, calendar: &Calendar) -> bool {
        calendar.permits(instant, self.schedule.zone())
    }

    /// The first of the definition's calendars that forbids an instant.
    pub(super) fn forbidden_by(&self, instant: Timestamp, calendars: &Calendars) -> Option<Arc<str>> {
        let forbids = |name: &&Arc<str>| {
            calendars.get(*name).is_some_and(|calendar| !self.is_permitted(instant, calendar))
        };
        self.calendars.iter().find(forbids).cloned()
    }
}
