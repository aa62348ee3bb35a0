//! Checks many instants against the same calendars, and finds when a calendar next opens or closes.
//!
//! [`Calendar::permits`] reads every day and window. A search checks up to 100,000 instants, so after the
//! first few it switches to sorted ranges, and an instant then costs a binary search per calendar and time
//! zone.
//!
//! Invariant: the results equal those of [`Calendar::permits`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chrono_tz::Tz;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::calendar::{Calendar, CalendarMode, Days, weekday_from_monday, zone_or};
use super::civil::{DAY_SECONDS, date_of, day_number};
use super::zone::{Segment, Zone};

/// Checks of a calendar before it is indexed. Most searches end sooner.
const UNINDEXED_CHECKS: u8 = 8;
const DAY_MINUTES: i64 = 24 * 60;
/// Minutes from a Monday to the epoch, which was a Thursday.
const EPOCH_MINUTE_OF_WEEK: i64 = 3 * DAY_MINUTES;
/// How far a change is looked for.
const HORIZON: Span = Span::hours(400 * 24);
/// The horizon advances in these steps, so that a state without a change is seldom recorded again.
const HORIZON_STEP: Span = Span::hours(30 * 24);
/// Lookups in one search for a change. Only windows in several zones that cover each other's gaps use them up.
const SEARCH_LOOKUPS_MAX: usize = 20_000;

/// Whether an enforced calendar allows work. The leader computes it, because replicas may have different time zone data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarState {
    /// Whether it allows work.
    pub is_open: bool,
    /// Until when that is known. From then on the calendar counts as closed, until the leader plans it again.
    pub until: Timestamp,
}

impl CalendarState {
    /// A state that lasts at least until a time.
    #[must_use]
    pub const fn new(is_open: bool, until: Timestamp) -> Self {
        Self { is_open, until }
    }
}

impl Calendar {
    /// Whether it allows work at a time, and until when. That is its next change, or the end of a search of about a year.
    #[must_use]
    pub fn state_at(&self, now: Timestamp) -> CalendarState {
        let horizon = now.floor(HORIZON_STEP).plus(HORIZON).0 / 1_000;
        let mut index = Index::of(self, Tz::UTC);
        let mut second = now.0.div_euclid(1_000);
        let is_covered = index.covers(second);

        for _ in 0..SEARCH_LOOKUPS_MAX / (index.windows.len() + 1) {
            second = index.unchanged_until(second).min(horizon);
            if second == horizon || index.covers(second) != is_covered {
                break;
            }
        }
        CalendarState::new(is_covered == (self.mode == CalendarMode::Only), Timestamp(second * 1_000))
    }
}

/// The state of a series of checks. Every call must pass the same calendars and zone.
///
/// It caches zone offsets, so it must not be kept beyond one computation: newer zone data may be adopted.
#[derive(Debug, Default)]
pub struct CalendarLookup {
    entries: Vec<Entry>,
    last_forbidding: Option<usize>,
}

#[derive(Debug, Default)]
struct Entry {
    checks: u8,
    index: Option<Index>,
}

impl CalendarLookup {
    /// The position of the first calendar that forbids an instant of a task in `zone`.
    pub fn forbidden_by(
        &mut self,
        calendars: &[Arc<Calendar>],
        instant: Timestamp,
        zone: Tz,
    ) -> Option<usize> {
        self.entries.resize_with(calendars.len(), Entry::default);
        let mut entries = self.entries.iter_mut().zip(calendars);
        self.last_forbidding = entries.position(|(entry, calendar)| !entry.permits(calendar, instant, zone));
        self.last_forbidding
    }

    /// Whether no calendar forbids an instant. The calendar that forbade the previous instant is checked
    /// first.
    pub fn allows(&mut self, calendars: &[Arc<Calendar>], instant: Timestamp, zone: Tz) -> bool {
        self.last_forbidding.is_none_or(|last| self.entries[last].permits(&calendars[last], instant, zone))
            && self.forbidden_by(calendars, instant, zone).is_none()
    }
}

impl Entry {
    fn permits(&mut self, calendar: &Calendar, instant: Timestamp, zone: Tz) -> bool {
        if self.checks < UNINDEXED_CHECKS {
            self.checks += 1;
            return calendar.permits(instant, zone);
        }
        let index = self.index.get_or_insert_with(|| Index::of(calendar, zone));
        index.covers(instant.0.div_euclid(1_000)) == (calendar.mode == CalendarMode::Only)
    }
}

#[derive(Debug)]
struct Index {
    clock: Clock,
    days: DaySet,
    /// Seconds since the epoch.
    dated: Ranges,
    windows: Vec<ZoneWindows>,
}

/// The windows of one zone, in minutes of the day and of the week.
#[derive(Debug)]
struct ZoneWindows {
    clock: Clock,
    daily: Ranges,
    weekly: Ranges,
}

fn month_and_day(month: u32, day: u32) -> i64 {
    i64::from(month << 8 | day)
}

/// The days of a calendar, for fast lookups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DaySet {
    /// Day numbers.
    dates: Ranges,
    /// Values of [`month_and_day`].
    yearly: Ranges,
    /// Days from Monday.
    weekly: Ranges,
}

impl DaySet {
    pub(super) fn of(all: &[Days]) -> Self {
        let mut dates = Vec::new();
        let mut yearly = Vec::new();
        let mut weekly = Vec::new();
        for days in all {
            match *days {
                Days::Dates { from, to } => {
                    let [from, to] = [from, to]
                        .map(|(year, month, day)| day_number(year.into(), month.into(), day.into()));
                    dates.push(from..to + 1);
                }
                Days::Yearly { from, to } => {
                    let [from, to] = [from, to].map(|(month, day)| month_and_day(month.into(), day.into()));
                    push_wrapping(if days.are_weekdays() { &mut weekly } else { &mut yearly }, from, to + 1);
                }
            }
        }
        Self { dates: Ranges::of(dates), yearly: Ranges::of(yearly), weekly: Ranges::of(weekly) }
    }

    pub(super) fn contains(&self, day: i64) -> bool {
        let (_, month, day_of_month) = date_of(day);
        self.dates.contains(day)
            || self.yearly.contains(month_and_day(month, day_of_month))
            || self.weekly.contains(weekday_from_monday(day).into())
    }
}

impl Index {
    fn of(calendar: &Calendar, task_zone: Tz) -> Self {
        let own_zone = calendar.zone(task_zone);
        let mut by_zone = BTreeMap::new();
        for window in &calendar.windows {
            let zone = zone_or(window.timezone.as_deref(), own_zone);
            let (_, daily, weekly) = by_zone.entry(zone.name()).or_insert((zone, Vec::new(), Vec::new()));
            push_wrapping(if window.weekly { weekly } else { daily }, window.from.into(), window.to.into());
        }
        let windows = by_zone.into_values().map(|(zone, daily, weekly)| ZoneWindows {
            clock: Clock::of(zone),
            daily: Ranges::of(daily),
            weekly: Ranges::of(weekly),
        });
        Self {
            clock: Clock::of(own_zone),
            days: DaySet::of(&calendar.days),
            dated: Ranges::of(calendar.dated_windows.iter().map(|it| it.seconds(own_zone)).collect()),
            windows: windows.collect(),
        }
    }

    /// A later second before which [`Self::covers`] does not change.
    fn unchanged_until(&mut self, second: i64) -> i64 {
        let mut covered_until = None;
        let mut earliest = i64::MAX;
        let mut note = |(is_covered, until): (bool, i64)| {
            covered_until = covered_until.max(is_covered.then_some(until));
            earliest = earliest.min(until);
        };

        note(self.dated.run_at(second));
        let day = self.clock.local(second).div_euclid(DAY_SECONDS);
        note((self.days.contains(day), self.clock.reaches((day + 1) * DAY_SECONDS)));
        for ZoneWindows { clock, daily, weekly } in &mut self.windows {
            let minute = clock.local(second).div_euclid(60);
            for (ranges, period) in [(daily, DAY_MINUTES), (weekly, 7 * DAY_MINUTES)] {
                let position = (minute + EPOCH_MINUTE_OF_WEEK).rem_euclid(period);
                let (is_covered, end) = ranges.run_at(position);
                note((is_covered, clock.reaches((minute + end.min(period) - position) * 60)));
            }
        }
        covered_until.unwrap_or(earliest)
    }

    fn covers(&mut self, second: i64) -> bool {
        let day = self.clock.local(second).div_euclid(DAY_SECONDS);
        self.days.contains(day)
            || self.dated.contains(second)
            || self.windows.iter_mut().any(|windows| {
                let minute = windows.clock.local(second).div_euclid(60);
                windows.daily.contains(minute.rem_euclid(DAY_MINUTES))
                    || windows.weekly.contains((minute + EPOCH_MINUTE_OF_WEEK).rem_euclid(7 * DAY_MINUTES))
            })
    }
}

/// Adds `from..to`, which wraps around the end of its period unless `from < to`.
fn push_wrapping(ranges: &mut Vec<Range<i64>>, from: i64, to: i64) {
    if from < to { ranges.push(from..to) } else { ranges.extend([from..i64::MAX, 0..to]) }
}

/// Sorted and disjoint.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Ranges(Vec<Range<i64>>);

impl Ranges {
    fn of(mut ranges: Vec<Range<i64>>) -> Self {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|next, merged| {
            let overlaps = next.start <= merged.end;
            if overlaps {
                merged.end = merged.end.max(next.end);
            }
            overlaps
        });
        Self(ranges)
    }

    fn contains(&self, value: i64) -> bool {
        self.run_at(value).0
    }

    /// Whether a value is contained, and the next value for which that differs.
    fn run_at(&self, value: i64) -> (bool, i64) {
        match self.0.get(self.0.partition_point(|range| range.end <= value)) {
            Some(range) if range.start <= value => (true, range.end),
            Some(range) => (false, range.start),
            None => (false, i64::MAX),
        }
    }
}

/// A zone and the segment of the last instant, which usually contains the next one too.
#[derive(Debug)]
struct Clock {
    zone: &'static Zone,
    segment: Segment,
}

impl Clock {
    fn of(zone: Tz) -> Self {
        let zone = Zone::of(zone);
        Self { zone, segment: zone.segment(0) }
    }

    fn local(&mut self, second: i64) -> i64 {
        if second < self.segment.start || second >= self.segment.end {
            self.segment = self.zone.segment(second);
        }
        second + self.segment.offset
    }

    /// When the wall clock next shows `local`, or is changed, after the last instant.
    fn reaches(&self, local: i64) -> i64 {
        (local - self.segment.offset).min(self.segment.end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::calendar::Window;

    fn zone() -> impl Strategy<Value = Option<String>> {
        let names = vec![None, Some("Europe/Berlin"), Some("Australia/Lord_Howe"), Some("America/St_Johns")];
        proptest::sample::select(names).prop_map(|name| name.map(str::to_owned))
    }

    fn calendar() -> impl Strategy<Value = Arc<Calendar>> {
        let date = || (2026..2028_u16, 1..=12_u8, 1..=28_u8);
        let yearly = || (1..=12_u8, 1..=31_u8);
        let days = prop_oneof![
            (date(), date()).prop_map(|(from, to)| Days::Dates { from, to }),
            (yearly(), yearly()).prop_map(|(from, to)| Days::Yearly { from, to }),
            (0..7_u8, 0..7_u8).prop_map(|(from, to)| Days::Yearly { from: (0, from), to: (0, to) }),
        ];
        let window =
            (any::<bool>(), 0..48_u16, 0..48_u16, zone()).prop_map(|(weekly, from, to, timezone)| {
                let minutes = if weekly { 210 } else { 30 };
                Window { weekly, from: from * minutes, to: to * minutes, timezone }
            });
        let dated = (date(), zone()).prop_map(|((year, month, day), zone)| {
            let text = format!(
                "{year}-{month:02}-{day:02}T02:30/{year}-{month:02}-28T18:00 {}",
                zone.unwrap_or_default()
            );
            text.parse().expect("a dated window")
        });
        (any::<[bool; 2]>(), zone(), vec(days, 0..4), vec(window, 0..4), vec(dated, 0..3)).prop_map(
            |([only, is_enforced], timezone, days, windows, dated_windows)| {
                let mode = if only { CalendarMode::Only } else { CalendarMode::Exclude };
                Arc::new(Calendar {
                    mode,
                    timezone,
                    days,
                    windows,
                    is_enforced,
                    dated_windows,
                    ..Calendar::default()
                })
            },
        )
    }

    proptest! {
        #[test]
        fn a_state_lasts_exactly_until_the_next_change(calendar in calendar(), half_hour in 0..35_000_i64) {
            let now = Timestamp(1_767_225_600_000 + half_hour * 1_800_000);
            let state = calendar.state_at(now);
            let is_same = |instant| calendar.permits(Timestamp(instant), Tz::UTC) == state.is_open;

            let half_hours = (state.until.0 - now.0) / 1_800_000;
            prop_assert!((0..200).all(|part| is_same(now.0 + half_hours * part / 200 * 1_800_000)));
            prop_assert!(is_same(state.until.0 - 1));
            prop_assert!(!is_same(state.until.0) || half_hours > 366 * 48);
        }

        #[test]
        fn the_index_agrees_with_the_calendars(calendars in vec(calendar(), 1..4), half_hours in vec(0..35_000_i64, 400)) {
            let zone = Tz::America__New_York;
            let mut lookup = CalendarLookup::default();
            for (half_hour, before) in half_hours.into_iter().zip([0, 1].into_iter().cycle()) {
                let instant = Timestamp(1_767_225_600_000 + half_hour * 1_800_000 - before);
                let expected = calendars.iter().position(|calendar| !calendar.permits(instant, zone));
                prop_assert_eq!(lookup.allows(&calendars, instant, zone), expected.is_none());
                prop_assert_eq!(lookup.forbidden_by(&calendars, instant, zone), expected);
            }
        }
    }
}
