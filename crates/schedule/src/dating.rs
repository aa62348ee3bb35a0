//! The business date of an occurrence: that of the local time which its schedule names, even if a clock change skips that time.
//!
//! Invariant: a daily schedule has each date once, unless its `dst` policy drops or repeats it, or the zone skips a whole day.

use escapement_base::day::Day;
use escapement_base::timestamp::{Span, Timestamp};

use super::civil::DAY_SECONDS;
use super::zone::Zone;
use super::{BusinessClock, LocalClock, Plan, Schedule};

/// The dates by which [`Schedule::is_rare`] judges a schedule.
const EXAMINED_DATES: usize = 24;
const WEEK_DAYS: i32 = 7;

impl LocalClock {
    /// The local times that the clock has just skipped, as the first of them and the first after them, if an occurrence at one
    /// of them can have moved to this instant.
    pub(crate) fn gap_before(self, at: Timestamp) -> Option<(Timestamp, Timestamp)> {
        let second = at.0.div_euclid(1_000);
        let segment = Zone::of(self.0).segment(second);
        let local = |offset: i64| Timestamp((segment.start + offset) * 1_000);
        (second - segment.start < segment.offset - segment.offset_before)
            .then(|| (local(segment.offset_before), local(segment.offset)))
    }

    fn changes_within_a_day_of(self, at: Timestamp) -> bool {
        let second = at.0.div_euclid(1_000);
        let segment = Zone::of(self.0).segment(second);
        second - segment.start <= DAY_SECONDS || segment.end - second <= DAY_SECONDS
    }
}

impl Schedule {
    /// The business date of its occurrence at an instant. Any other instant has the date that the clock shows.
    pub fn date_of(&self, at: Timestamp, day_starts_at: u32) -> Day {
        let clock = LocalClock(self.zone());
        let shown = BusinessClock::new(clock, day_starts_at).date(at);
        let Some(gap) = clock.gap_before(at).filter(|_| self.is_due_at(at)) else { return shown };

        let named = match &self.0 {
            Plan::Several { parts, tz } => {
                let date =
                    |part: &Self| if part.zone() == *tz { part.date_of(at, day_starts_at) } else { shown };
                parts.iter().filter(|part| part.is_due_at(at)).map(date).max()
            }
            Plan::Business(schedule) => schedule.next_after(Timestamp(at.0 - 1)).map(|found| found.date),
            _ => self
                .skipped_time(clock.face(at), gap)
                .map(|local| Day::in_utc(Timestamp(local.0 - i64::from(day_starts_at) * 1_000))),
        };
        named.unwrap_or(shown)
    }

    fn is_due_at(&self, at: Timestamp) -> bool {
        self.next_after(Timestamp(at.0 - 1)) == Some(at)
    }

    /// The local time in a gap from which the occurrence at the local time `shown` has moved.
    fn skipped_time(
        &self,
        shown: Timestamp,
        (skipped, resumed): (Timestamp, Timestamp),
    ) -> Option<Timestamp> {
        let regular = self.in_utc()?;
        let first_from = |local: Timestamp| regular.next_after(Timestamp(local.0 - 1));

        // From the first occurrence that has not moved, the clock decides, so that dates never go back.
        if first_from(resumed).is_some_and(|local| local <= shown) {
            return None;
        }
        let unshifted = shown.minus(resumed.since(skipped));
        [unshifted, skipped].into_iter().filter_map(first_from).find(|local| *local < resumed)
    }

    /// The first instant that an occurrence of a business date can have.
    pub fn start_of(&self, date: Day, day_starts_at: u32) -> Timestamp {
        let clock = LocalClock(self.zone());
        let first = BusinessClock::new(clock, day_starts_at).first_instant(date);
        if !clock.changes_within_a_day_of(first) {
            return first;
        }

        // A gap, or the second pass through a fold, can put occurrences of the date before after that instant.
        let following = self.between(Timestamp(first.0 - 1), first.plus(Span::hours(24)));
        let earlier = following.take_while(|at| self.date_of(*at, day_starts_at) < date);
        earlier.last().map_or(first, |at| at.plus(Span(1)))
    }

    /// Whether it recurs, and always leaves more than a week between two days on which it is due.
    #[must_use]
    pub fn is_rare(&self) -> bool {
        let clock = BusinessClock::new(LocalClock(self.zone()), 0);
        let on_later_day =
            |at: &Timestamp| self.next_after(clock.before(Day(clock.date(*at).0 + 1)).max(*at));
        let instants = std::iter::successors(self.next_after(Timestamp::MIN), on_later_day);
        let mut dates = instants.take(EXAMINED_DATES).map(|at| clock.date(at));

        let Some(mut before) = dates.next() else { return false };
        let mut distances = dates.map(|date| date.0 - std::mem::replace(&mut before, date).0).peekable();
        distances.peek().is_some() && distances.all(|days| days > WEEK_DAYS)
    }

    /// Whether it is a cron expression with a day, such as the 31st, that one of its months lacks.
    #[must_use]
    pub fn misses_short_months(&self) -> bool {
        matches!(&self.0, Plan::Cron { cron, .. } if cron.misses_short_months())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use escapement_base::identifier::TaskId;

    use super::*;
    use crate::calendar::{Calendar, CalendarMode};
    use crate::trigger::{Dst, Fold, Gap, Syntax, Trigger};
    use crate::{BusinessDays, DateRules, Roll};

    fn cron(expression: &str, zone: &str, dst: Dst) -> Trigger {
        Trigger::Cron { expression: expression.into(), timezone: zone.into(), dst, syntax: Syntax::Crontab }
    }

    fn compile(trigger: &Trigger) -> Schedule {
        Schedule::compile(trigger, TaskId(1), Timestamp::MIN).expect("valid")
    }

    fn on_business_days(trigger: &Trigger, day_starts_at: u32, closed: &str) -> Schedule {
        let calendar = Arc::new(Calendar {
            mode: CalendarMode::Exclude,
            days: vec![closed.parse().expect("days")],
            ..Calendar::default()
        });
        let business_days = Some(BusinessDays { calendar: "bank".into(), roll: Roll::Next, offset: 0 });
        let rules = [DateRules { day_starts_at, business_days, ..DateRules::NONE }];
        Schedule::compile_with_dates(trigger, &rules, TaskId(1), Timestamp::MIN, &|_| Some(calendar.clone()))
            .expect("valid")
    }

    fn dates(schedule: &Schedule, day_starts_at: u32, after: &str, count: usize) -> String {
        let instants = schedule.between(Timestamp::parse(after).expect("an instant"), Timestamp::MAX);
        let dates =
            instants.take(count).map(|at| schedule.date_of(at, day_starts_at).to_string()[5..].to_owned());
        Vec::from_iter(dates).join(" ")
    }

    #[test]
    fn an_occurrence_in_a_gap_keeps_the_date_of_its_time() {
        for (expression, zone, day_starts_at, after, expected) in [
            ("30 2 * * *", "Europe/Berlin", 10_800, "2026-03-27T12:00:00Z", "03-27 03-28 03-29"),
            ("0 3 * * *", "Europe/Berlin", 10_800, "2026-03-27T12:00:00Z", "03-28 03-29 03-30"),
            ("15 2 * * *", "America/Chicago", 9_900, "2026-03-06T12:00:00Z", "03-06 03-07 03-08"),
            // The gap is the last hour of the 28th.
            ("30 23 * * *", "America/Nuuk", 0, "2026-03-27T12:00:00Z", "03-27 03-28 03-29"),
        ] {
            let schedule = compile(&cron(expression, zone, Dst::default()));
            assert_eq!(dates(&schedule, day_starts_at, after, 3), expected, "{expression} in {zone}");
        }
    }

    #[test]
    fn an_occurrence_that_rolls_into_a_gap_has_the_date_to_which_it_rolled() {
        let schedule =
            on_business_days(&cron("30 2 28 * *", "Europe/Berlin", Dst::default()), 10_800, "03-27");
        assert_eq!(dates(&schedule, 10_800, "2026-03-20T00:00:00Z", 1), "03-28");

        let change = Timestamp::parse("2026-03-29T01:00:00Z").expect("an instant");
        assert_eq!(schedule.moved_from(change), Day::parse("2026-03-27"));
    }

    #[test]
    fn a_daily_schedule_has_each_date_once_in_every_zone() {
        const YEAR_SECONDS: i64 = 365 * DAY_SECONDS;
        let mut state = 0x5eed_u64;
        let mut below = |bound: i64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            i64::try_from(state >> 33).expect("31 bits") % bound
        };

        for tz in chrono_tz::TZ_VARIANTS {
            for _ in 0..12 {
                let segment = Zone::of(tz).segment(YEAR_SECONDS + below(60 * YEAR_SECONDS));
                let jump = segment.offset_after - segment.offset;
                if jump == 0 || jump >= DAY_SECONDS {
                    continue;
                }

                // Most times are near the change, and many are exactly at one of its ends.
                let mut time_of_day = || {
                    let distance = if below(4) == 0 { below(1_440) * 60 } else { (below(17) - 8) * 900 };
                    (segment.end + segment.offset + distance).rem_euclid(DAY_SECONDS)
                };
                let time = time_of_day();
                let day_starts_at = u32::try_from(time_of_day()).expect("a second of the day");
                let gap = if below(2) == 0 { Gap::Cron } else { Gap::Shift };
                let fold = if below(2) == 0 { Fold::Cron } else { Fold::Second };
                let expression = format!("{} {} * * *", time / 60 % 60, time / 3_600);
                let trigger = cron(&expression, tz.name(), Dst { gap, fold });

                let around = |days: i64| Timestamp((segment.end + days * DAY_SECONDS) * 1_000);
                let plain = compile(&trigger);
                let instants = Vec::from_iter(plain.between(around(-2), around(3)));
                let first = plain.date_of(instants[0], day_starts_at);
                for schedule in [on_business_days(&trigger, day_starts_at, "1970-01-01"), plain] {
                    let case = format!("{trigger:?} from second {day_starts_at}, around {}", around(0));
                    assert_eq!(Vec::from_iter(schedule.between(around(-2), around(3))), instants, "{case}");
                    for (date, at) in (first.0..).zip(&instants) {
                        assert_eq!(schedule.date_of(*at, day_starts_at), Day(date), "{case}");
                        assert_eq!(schedule.moved_from(*at), None, "{case}");
                        let [start, end] =
                            [date, date + 1].map(|it| schedule.start_of(Day(it), day_starts_at));
                        assert!((start..end).contains(at), "{case}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_rare_schedule_may_name_a_day_that_a_month_lacks() {
        for (expression, is_rare, misses_months) in [
            ("0 6 * * 1", false, false),
            ("0 6,18 1,15 * *", true, false),
            ("0 6 L * *", true, false),
            ("0 6 31 * *", true, true),
            ("0 6 15,30 * *", true, true),
            ("0 6 30 3,6,9,12 *", true, false),
            ("0 6 29 2 *", true, false),
        ] {
            let schedule = compile(&cron(expression, "Europe/Berlin", Dst::default()));
            assert_eq!(
                (schedule.is_rare(), schedule.misses_short_months()),
                (is_rare, misses_months),
                "{expression}"
            );
        }
    }
}
