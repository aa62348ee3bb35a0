//! The local times of one `RRULE`, without a zone.
//!
//! A rule divides time into periods of its frequency, uses every `INTERVAL`th one, and lists times within
//! each. The period that contains a given time is found by division, so a search never starts at the rule's
//! start. It then takes constant time for each day that it passes without a match.

use super::days::DayFilter;
use super::parts::{Frequency, Parts, Until};
use super::times::TimesOfDay;
use crate::civil::{CYCLE_DAYS, DAY_SECONDS, date_of, day_number};

/// The last local time that can be an instant before the year 10000.
const LOCAL_MAX: i64 = day_number(10_000, 1, 2) * DAY_SECONDS;

/// A compiled rule. Times are local seconds since 1970-01-01T00:00:00.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    frequency: Frequency,
    interval: i64,
    start: i64,
    /// No time is later: the result of `COUNT` or of a local `UNTIL`.
    last: i64,
    pub(super) days: DayFilter,
    /// The times of day at which a period of a day or less may begin.
    period_starts: TimesOfDay,
    /// The times within a day, or within a shorter period.
    pub(super) offsets: TimesOfDay,
    /// `BYSETPOS`, sorted.
    positions: Vec<i64>,
    /// A bit for each remainder of `period_starts` modulo the step, which rules out a day without a search
    /// through it. Empty if such a search is short anyway.
    phases: Vec<u64>,
}

impl Pattern {
    /// Compiles a rule. Its first time, and the last one of a `COUNT`, must be within 400 years of the start,
    /// which is the cycle of the calendar. That bounds the work, which is repeated whenever a task is loaded.
    pub(super) fn new(parts: &Parts, start: i64) -> Result<Self, &'static str> {
        let never = match parts.until {
            Some(_) => "it can never fire: no time between the start and UNTIL matches it",
            None => "it can never fire: no time within 400 years after the start matches it",
        };
        let mut pattern = Self::unchecked(parts, start);
        let is_short = pattern.frequency <= Frequency::Daily;
        if is_short && pattern.select(0, pattern.offsets.count()).is_none() {
            return Err(never);
        }
        pattern.phases = pattern.phases();
        let horizon = pattern.last.min(start + CYCLE_DAYS * DAY_SECONDS);
        let first = pattern.search(start, horizon).ok_or(never)?;
        if let Some(count) = parts.count {
            let last = (1..count).try_fold(first, |found, _| pattern.search(found + 1, horizon));
            pattern.last =
                last.ok_or("COUNT is not reached within 400 years after the start; lower or remove it")?;
        }
        Ok(pattern)
    }

    /// The rule with the defaults that its start supplies, for a description.
    pub(super) fn unchecked(parts: &Parts, start: i64) -> Self {
        let second = start.rem_euclid(DAY_SECONDS);
        // A field at least as long as the period filters periods; a shorter one lists times within them.
        let split = |listed: &[i64], field: Frequency, size: u32, at_start: i64| {
            let mask = listed.iter().fold(0_u64, |mask, value| mask | (1 << value));
            match (parts.frequency <= field, listed.is_empty()) {
                (true, true) => ((1 << size) - 1, 1),
                (true, false) => (mask, 1),
                (false, true) => (1, 1 << at_start),
                (false, false) => (1, mask),
            }
        };
        let hours = split(&parts.hours, Frequency::Hourly, 24, second / 3_600);
        let minutes = split(&parts.minutes, Frequency::Minutely, 60, second / 60 % 60);
        let seconds = split(&parts.seconds, Frequency::Secondly, 60, second % 60);
        Self {
            frequency: parts.frequency,
            interval: parts.interval,
            start,
            last: if let Some(Until::Local(until)) = parts.until { until } else { LOCAL_MAX },
            days: DayFilter::new(parts, start.div_euclid(DAY_SECONDS)),
            period_starts: TimesOfDay { hours: hours.0, minutes: minutes.0, seconds: seconds.0 },
            offsets: TimesOfDay { hours: hours.1, minutes: minutes.1, seconds: seconds.1 },
            positions: parts.positions.clone(),
            phases: Vec::new(),
        }
    }

    fn phases(&self) -> Vec<u64> {
        let Some(length) = self.frequency.seconds() else { return Vec::new() };
        let step = length * self.interval;
        let is_unfiltered = self.period_starts.count() * length == DAY_SECONDS;
        if self.interval == 1 || step >= DAY_SECONDS || is_unfiltered {
            return Vec::new();
        }
        let mut phases = vec![0; word_of(step) + 1];
        for phase in self.period_starts.all().map(|time| time % step) {
            phases[word_of(phase)] |= 1 << (phase % 64);
        }
        phases
    }

    /// The first time at or after `local`.
    pub(super) fn at_or_after(&self, local: i64) -> Option<i64> {
        self.search(local.max(self.start), self.last)
    }

    fn search(&self, from: i64, last: i64) -> Option<i64> {
        if from > last {
            return None;
        }
        let last_day = last.div_euclid(DAY_SECONDS);
        let found = match self.frequency.seconds() {
            Some(length) => self.search_short_periods(length, from, last_day),
            None => self.search_long_periods(from, last_day),
        };
        found.filter(|&found| found <= last)
    }

    /// Searches weeks, months or years.
    fn search_long_periods(&self, from: i64, last_day: i64) -> Option<i64> {
        let from_day = from.div_euclid(DAY_SECONDS);
        let origin = self.period_of(self.start.div_euclid(DAY_SECONDS));
        let last_period = self.period_of(last_day);
        let per_day = self.offsets.count();
        let mut period = round_up(self.period_of(from_day), origin, self.interval);
        let mut days = Vec::new();
        while period <= last_period {
            days.clear();
            days.extend(self.days.between(self.first_day_of(period), self.first_day_of(period + 1) - 1));
            let before = days.iter().map(|day| self.offsets.count_before(from - day * DAY_SECONDS)).sum();
            if let Some(index) = self.select(before, per_day * i64::try_from(days.len()).ok()?) {
                let day = days.get(usize::try_from(index / per_day).ok()?)?;
                return Some(day * DAY_SECONDS + self.offsets.at(index % per_day));
            }
            period += self.interval;
        }
        None
    }

    /// The number of the week, month or year that contains a day.
    fn period_of(&self, day: i64) -> i64 {
        let (year, month, _) = date_of(day);
        match self.frequency {
            Frequency::Yearly => year,
            Frequency::Monthly => year * 12 + i64::from(month) - 1,
            _ => (day - self.days.start_of_week(0)).div_euclid(7),
        }
    }

    fn first_day_of(&self, period: i64) -> i64 {
        match self.frequency {
            Frequency::Yearly => day_number(period, 1, 1),
            Frequency::Monthly => day_number(period / 12, u32::try_from(period % 12).unwrap_or(0) + 1, 1),
            _ => self.days.start_of_week(0) + period * 7,
        }
    }

    /// Searches periods of `length` seconds: days, hours, minutes or seconds.
    fn search_short_periods(&self, length: i64, from: i64, last_day: i64) -> Option<i64> {
        let step = length * self.interval;
        let origin = self.start - self.start.rem_euclid(length);
        let earliest = round_up(from - from.rem_euclid(length), origin, step);
        let first_in_day = |day: i64| {
            let midnight = day * DAY_SECONDS;
            let mut time = round_up(earliest.max(midnight), origin, step) - midnight;
            let phase = time % step;
            if self.phases.get(word_of(phase)).is_some_and(|word| word & (1 << (phase % 64)) == 0) {
                return None;
            }
            while time < DAY_SECONDS {
                let allowed = self.period_starts.at_or_after(time)?;
                if allowed == time {
                    let before = self.offsets.count_before(from - midnight - time);
                    if let Some(index) = self.select(before, self.offsets.count()) {
                        return Some(midnight + time + self.offsets.at(index));
                    }
                }
                time = round_up(allowed.max(time + 1), time, step);
            }
            None
        };
        if step < 7 * DAY_SECONDS {
            return self.days.between(earliest.div_euclid(DAY_SECONDS), last_day).find_map(first_in_day);
        }
        // Most days have no period, so it is faster to check the day of each period.
        std::iter::successors(Some(earliest), |period| Some(period + step))
            .map(|period| period.div_euclid(DAY_SECONDS))
            .take_while(|&day| day <= last_day)
            .flat_map(|day| self.days.between(day, day))
            .find_map(first_in_day)
    }

    /// The first index from `first` on that `BYSETPOS` selects among the `total` times of a period.
    fn select(&self, first: i64, total: i64) -> Option<i64> {
        if self.positions.is_empty() {
            return (first < total).then_some(first);
        }
        let at_least = |least| self.positions.get(self.positions.partition_point(|&found| found < least));
        let from_start = at_least(first + 1).map(|position| position - 1);
        let from_end = at_least(first - total).map(|position| total + position);
        from_start.into_iter().chain(from_end).filter(|&index| index < total).min()
    }
}

/// The first number from `value` on that is a whole number of steps from `origin`.
fn round_up(value: i64, origin: i64, step: i64) -> i64 {
    value + (origin - value).rem_euclid(step)
}

fn word_of(bit: i64) -> usize {
    usize::try_from(bit / 64).unwrap_or(usize::MAX)
}
