//! POSIX TZ rules, which give a zone's future clock changes: `CET-1CEST,M3.5.0,M10.5.0/3`.
//!
//! Does not contain: the abbreviations in a rule.

use super::civil::{DAY_SECONDS, day_number, days_in_month, is_leap, weekday_of};

/// The default time of day of a clock change.
const DEFAULT_CHANGE_TIME: i64 = 2 * 3_600;
/// The largest hour in a rule. A change may be specified relative to a day up to a week away.
const HOURS_MAX: i64 = 167;

/// See the [module](self). Offsets are seconds to add to UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    standard: i32,
    summer: Option<Summer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Summer {
    offset: i32,
    begins: Moment,
    ends: Moment,
}

/// A yearly moment, in the local time that it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Moment {
    day: Day,
    time: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Day {
    /// Counted from 1, without 29 February.
    OfYear(i64),
    /// Counted from 0, with it.
    FromStart(i64),
    /// The nth weekday of a month; 5 means the last.
    Weekday { month: u32, week: i64, weekday: u32 },
}

impl Rule {
    /// Reads a whole rule; none if it is not one.
    pub(super) fn read(text: &str) -> Option<Self> {
        let mut reader = Reader(text);
        reader.name()?;
        let standard = -reader.time()?;
        if reader.0.is_empty() {
            return Some(Self { standard: i32::try_from(standard).ok()?, summer: None });
        }
        reader.name()?;
        let summer = if reader.0.starts_with(',') { standard + 3_600 } else { -reader.time()? };
        let begins = reader.moment()?;
        let ends = reader.moment()?;
        let summer = Summer { offset: i32::try_from(summer).ok()?, begins, ends };
        reader.0.is_empty().then_some(Self { standard: i32::try_from(standard).ok()?, summer: Some(summer) })
    }

    /// The offsets that it names.
    pub(super) fn offsets(&self) -> impl Iterator<Item = i32> {
        [self.standard].into_iter().chain(self.summer.map(|summer| summer.offset))
    }

    /// Whether clocks change every year.
    pub(super) fn is_yearly(&self) -> bool {
        self.summer.is_some()
    }

    /// The changes of a year in order: when, and the offset from there on.
    pub(super) fn changes(self, year: i64) -> impl Iterator<Item = (i64, i32)> {
        let changes = self.summer.map(|summer| {
            let begins = (summer.begins.within(year) - i64::from(self.standard), summer.offset);
            let ends = (summer.ends.within(year) - i64::from(summer.offset), self.standard);
            if begins.0 <= ends.0 { [begins, ends] } else { [ends, begins] }
        });
        changes.into_iter().flatten()
    }
}

impl Moment {
    /// Local wall-clock seconds since the epoch.
    fn within(&self, year: i64) -> i64 {
        let day = match self.day {
            Day::OfYear(day) => {
                let leap_day = i64::from(is_leap(year) && day >= 60);
                day_number(year, 1, 1) + day - 1 + leap_day
            }
            Day::FromStart(day) => day_number(year, 1, 1) + day,
            Day::Weekday { month, week, weekday } => {
                let first = day_number(year, month, 1);
                let day = i64::from((weekday + 7 - weekday_of(first)) % 7) + 7 * (week - 1);
                let length = i64::from(days_in_month(year, month));
                first + if day < length { day } else { day - 7 }
            }
        };
        day * DAY_SECONDS + self.time
    }
}

struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn skip(&mut self, mark: char) -> bool {
        let rest = self.0.strip_prefix(mark);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    /// `CET`, or `<+03>`.
    fn name(&mut self) -> Option<()> {
        let end = if self.0.starts_with('<') {
            self.0.find('>')? + 1
        } else {
            let other = |letter: char| !letter.is_ascii_alphabetic();
            self.0.find(other).filter(|length| *length >= 3)?
        };
        self.0 = &self.0[end..];
        Some(())
    }

    fn number(&mut self, most: i64) -> Option<i64> {
        let end = self.0.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(self.0.len());
        let (digits, rest) = self.0.split_at(end);
        self.0 = rest;
        digits.parse().ok().filter(|number| *number <= most)
    }

    /// `-1`, `5:30` or `2:00:00`, in seconds.
    fn time(&mut self) -> Option<i64> {
        let negative = self.skip('-');
        if !negative {
            self.skip('+');
        }
        let mut seconds = self.number(HOURS_MAX)? * 3_600;
        for unit in [60, 1] {
            if self.skip(':') {
                seconds += self.number(59)? * unit;
            }
        }
        Some(if negative { -seconds } else { seconds })
    }

    /// `,M3.5.0/3`, `,J60` or `,59`.
    fn moment(&mut self) -> Option<Moment> {
        if !self.skip(',') {
            return None;
        }
        let day = if self.skip('M') {
            let month = u32::try_from(self.number(12)?).ok().filter(|month| *month > 0)?;
            let week = self.skip('.').then(|| self.number(5))?.filter(|week| *week > 0)?;
            let weekday = u32::try_from(self.skip('.').then(|| self.number(6))??).ok()?;
            Day::Weekday { month, week, weekday }
        } else if self.skip('J') {
            Day::OfYear(self.number(365).filter(|day| *day > 0)?)
        } else {
            Day::FromStart(self.number(365)?)
        };
        let time = if self.skip('/') { self.time()? } else { DEFAULT_CHANGE_TIME };
        Some(Moment { day, time })
    }
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;

    use super::*;

    /// The changes of a year as `MM-DDTHH:MM` in UTC, each with the hours of the offset from there on.
    #[track_caller]
    fn check(rule: &str, year: i64, expected: &[(&str, i32)]) {
        let rule = Rule::read(rule).expect("a rule");
        let shown = |at| DateTime::from_timestamp(at, 0).expect("in range").format("%m-%dT%H:%M").to_string();
        let found: Vec<(String, i32)> =
            rule.changes(year).map(|(at, offset)| (shown(at), offset / 3_600)).collect();
        let found: Vec<(&str, i32)> = found.iter().map(|(at, offset)| (at.as_str(), *offset)).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_year_has_the_changes_that_its_rule_names() {
        check("CET-1CEST,M3.5.0,M10.5.0/3", 2026, &[("03-29T01:00", 2), ("10-25T01:00", 1)]);
        check("EST5EDT,M3.2.0,M11.1.0", 2026, &[("03-08T07:00", -4), ("11-01T06:00", -5)]);
        check("AEST-10AEDT,M10.1.0,M4.1.0/3", 2026, &[("04-04T16:00", 10), ("10-03T16:00", 11)]);
        // In Irish law, summer time is the standard and winter time the exception.
        check("IST-1GMT0,M10.5.0,M3.5.0/1", 2026, &[("03-29T01:00", 1), ("10-25T01:00", 0)]);
        check("<-02>2<-01>,M3.5.0/-1,M10.5.0/0", 2026, &[("03-29T01:00", -1), ("10-25T01:00", -2)]);
        check("STD0DST,J60/0,365/0", 2024, &[("03-01T00:00", 1), ("12-30T23:00", 0)]);
        check("<+0545>-5:45", 2026, &[]);
    }

    #[test]
    fn an_invalid_rule_is_rejected() {
        for text in [
            "",
            "CE-1",
            "CET",
            "CET-1CEST",
            "CET-1CEST,M3.5.0",
            "CET-1CEST,M13.5.0,M10.5.0",
            "CET-1CEST,M3.0.0,M1.1.1",
            "CET-1CEST,M3.5.0,M10.5.0/3 ",
            "CET-1CEST,J0,J1",
            "<+03-3",
            "CET-168",
        ] {
            assert_eq!(Rule::read(text), None, "{text}");
        }
    }
}
