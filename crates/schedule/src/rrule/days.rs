//! The days that a rule's `BYMONTH`, `BYWEEKNO`, `BYYEARDAY`, `BYMONTHDAY` and `BYDAY` select.

use super::parts::{Frequency, Parts, Weekday};
use crate::civil::{date_of, day_number, days_in_month, is_leap, weekday_of};

/// The conditions on a day. An empty list is no condition; the lists are sorted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DayFilter {
    pub(super) months: Vec<i64>,
    pub(super) weeks: Vec<i64>,
    pub(super) year_days: Vec<i64>,
    pub(super) month_days: Vec<i64>,
    pub(super) weekdays: Vec<Weekday>,
    /// Whether `2FR` is the second Friday of the year rather than of the month.
    pub(super) counts_in_year: bool,
    /// The first day of a week; Sunday is 0.
    pub(super) week_start: i64,
}

impl DayFilter {
    /// The filter of a rule. A rule that names no day repeats the day on which it starts.
    pub(super) fn new(parts: &Parts, start_day: i64) -> Self {
        let mut filter = Self {
            months: parts.months.clone(),
            weeks: parts.weeks.clone(),
            year_days: parts.year_days.clone(),
            month_days: parts.month_days.clone(),
            weekdays: parts.weekdays.clone(),
            counts_in_year: parts.frequency == Frequency::Yearly && parts.months.is_empty(),
            week_start: parts.week_start,
        };
        let lists = [&parts.weeks, &parts.year_days, &parts.month_days];
        if lists.iter().all(|list| list.is_empty()) && parts.weekdays.is_empty() {
            let (_, month, day) = date_of(start_day);
            match parts.frequency {
                Frequency::Yearly | Frequency::Monthly => filter.month_days.push(day.into()),
                Frequency::Weekly => {
                    filter.weekdays.push(Weekday { day: weekday_of(start_day).into(), ordinal: 0 });
                }
                _ => {}
            }
            if filter.counts_in_year {
                filter.months.push(month.into());
            }
        }
        filter
    }

    /// The matching days from `first` to `last`, both included, as day numbers.
    pub(super) fn between(&self, first: i64, last: i64) -> impl Iterator<Item = i64> {
        let (year, month, _) = date_of(first);
        let following =
            |&(year, month): &(i64, u32)| Some(if month == 12 { (year + 1, 1) } else { (year, month + 1) });
        std::iter::successors(Some((year, month)), following)
            .map(|(year, month)| (year, month, day_number(year, month, 1)))
            .take_while(move |&(_, _, start)| start <= last)
            .filter(|&(_, month, _)| self.months.is_empty() || self.months.contains(&month.into()))
            .flat_map(move |(year, month, start)| {
                let month = Days { first: start, length: days_in_month(year, month).into() };
                let days = Days::of_year(year);
                (start.max(first)..=last.min(start + month.length - 1))
                    .filter(move |&day| self.matches(day, month, days) && self.matches_week(day, year))
            })
    }

    fn matches(&self, day: i64, month: Days, year: Days) -> bool {
        is_listed(&self.month_days, day - month.first, month.length)
            && is_listed(&self.year_days, day - year.first, year.length)
            && self.matches_weekday(day, if self.counts_in_year { year } else { month })
    }

    fn matches_weekday(&self, day: i64, within: Days) -> bool {
        let index = day - within.first;
        let ordinals = [0, index / 7 + 1, -((within.length - 1 - index) / 7 + 1)];
        let day = weekday_of(day).into();
        self.weekdays.is_empty()
            || ordinals.iter().any(|&ordinal| self.weekdays.binary_search(&Weekday { day, ordinal }).is_ok())
    }

    /// A week belongs to the year that has its fourth day, as in ISO 8601.
    fn matches_week(&self, day: i64, year: i64) -> bool {
        if self.weeks.is_empty() {
            return true;
        }
        let fourth = self.start_of_week(day) + 3;
        let mut days = Days::of_year(year);
        if fourth < days.first {
            days = Days::of_year(year - 1);
        } else if fourth >= days.first + days.length {
            days = Days::of_year(year + 1);
        }
        let before = (fourth - days.first) / 7;
        let after = (days.first + days.length - 1 - fourth) / 7;
        is_listed(&self.weeks, before, before + 1 + after)
    }

    /// The first day of the week that contains a day.
    pub(super) fn start_of_week(&self, day: i64) -> i64 {
        day - (i64::from(weekday_of(day)) - self.week_start).rem_euclid(7)
    }
}

/// The days of a month or a year.
#[derive(Clone, Copy)]
struct Days {
    first: i64,
    length: i64,
}

impl Days {
    fn of_year(year: i64) -> Self {
        Self { first: day_number(year, 1, 1), length: 365 + i64::from(is_leap(year)) }
    }
}

/// Whether a list is empty or names an item, counting from 1 at the start or from -1 at the end.
fn is_listed(list: &[i64], index: i64, length: i64) -> bool {
    list.is_empty()
        || list.binary_search(&(index + 1)).is_ok()
        || list.binary_search(&(index - length)).is_ok()
}
