//! How occurrences move to business days.

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::calendar::CalendarMode;
use crate::open_days::DayIndex;
use crate::trigger::{Dst, Syntax};

const HOUR: i64 = 3_600_000;

fn at(text: &str) -> Timestamp {
    Timestamp::parse(text).expect("an instant")
}

fn calendar(days: &str) -> Calendar {
    Calendar {
        mode: CalendarMode::Exclude,
        days: days.split_whitespace().map(|days| days.parse().expect("days")).collect(),
        ..Calendar::default()
    }
}

fn schedule(expression: &str, roll: Roll, offset: i8, day_starts_at: u32, calendar: &Calendar) -> Schedule {
    let timezone = "Europe/Berlin".into();
    let trigger = Trigger::Cron {
        expression: expression.into(),
        timezone,
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    let business_days = Some(BusinessDays { calendar: "bank".into(), roll, offset });
    let rules = [DateRules { day_starts_at, business_days, ..DateRules::NONE }];
    Schedule::compile_with_dates(&trigger, &rules, TaskId(1), Timestamp(0), &|_| {
        Some(Arc::new(calendar.clone()))
    })
    .expect("valid")
}

/// The local times of the next instants, without the year.
fn next(schedule: &Schedule, after: &str, count: usize) -> String {
    let instants = schedule.between(at(after), Timestamp::MAX).take(count);
    Vec::from_iter(instants.map(|at| LocalClock::named("Europe/Berlin").show(at)[5..16].to_owned())).join(" ")
}

#[test]
fn an_occurrence_on_a_closed_day_is_dropped_or_rolled_and_then_moved_by_the_offset() {
    let bank = calendar("Sat Sun 12-31/01-01");
    for (expression, roll, offset, expected) in [
        ("0 18 L * *", Roll::Skip, 0, "03-31T18:00 04-30T18:00"),
        ("0 18 L * *", Roll::Previous, 0, "12-30T18:00 01-29T18:00"),
        ("0 7 1 * *", Roll::Next, 2, "01-06T07:00 02-03T07:00"),
        ("0 7 1 * *", Roll::Next, -1, "12-30T07:00 01-29T07:00"),
        // Four dates meet on Monday.
        ("0 7 31,1-5 * *", Roll::Next, 0, "01-04T07:00 01-05T07:00"),
    ] {
        assert_eq!(next(&schedule(expression, roll, offset, 0, &bank), "2026-12-15T00:00:00Z", 2), expected);
    }

    let closing = schedule("0 18 L * *", Roll::Previous, 0, 0, &bank);
    assert_eq!(closing.moved_from(at("2026-12-30T17:00:00Z")), Day::parse("2026-12-31"));
    assert_eq!(closing.moved_from(at("2027-03-31T16:00:00Z")), None);
}

#[test]
fn the_business_date_is_judged_and_not_the_day_of_the_fire() {
    let nightly = schedule("30 1 * * *", Roll::Skip, 0, 7 * 3_600, &calendar("Sat Sun"));
    assert_eq!(next(&nightly, "2027-01-08T12:00:00Z", 2), "01-09T01:30 01-12T01:30");
}

#[test]
fn an_occurrence_that_leaves_the_day_of_a_clock_change_meets_the_regular_one() {
    let nightly = schedule("30 2 * * *", Roll::Next, 0, 0, &calendar("Sat/Sun"));
    assert_eq!(next(&nightly, "2027-03-26T12:00:00Z", 2), "03-29T02:30 03-30T02:30");
}

#[test]
fn a_calendar_that_lists_the_business_days_ends_the_schedule_with_its_list() {
    let listed = Calendar { mode: CalendarMode::Only, ..calendar("2027-03-31 2027-06-30") };
    for roll in [Roll::Skip, Roll::Next] {
        assert_eq!(
            next(&schedule("0 9 * * *", roll, 0, 0, &listed), "2027-01-01T00:00:00Z", 3),
            "03-31T09:00 06-30T09:00"
        );
    }
}

#[test]
fn an_edit_neither_repeats_nor_loses_an_occurrence() {
    let evening = at("2026-12-30T20:00:00Z");
    let edited = |before: &str, after: &str| calendar(after).replacing(&calendar(before), evening);
    for (expression, edit, expected) in [
        // It has run on the 30th.
        ("0 18 L * *", edited("12-31", "12-25"), "12-30T18:00 01-31T18:00"),
        // The 30th has passed.
        ("0 18 L * *", edited("12-25", "12-31"), "12-31T18:00 01-31T18:00"),
        ("0 23 L * *", edited("12-25", "12-31"), "12-30T23:00 01-31T23:00"),
        ("0 18 * * *", edited("12-25", "12-31"), "12-30T18:00 01-01T18:00"),
    ] {
        assert_eq!(
            next(&schedule(expression, Roll::Previous, 0, 0, &edit), "2026-12-30T00:00:00Z", 2),
            expected
        );
    }
}

/// If a search examined every date within the offset in every version, this test would take hours.
#[test]
fn every_minute_fires_once_under_the_largest_offsets_and_the_most_edits() {
    let noon = at("2027-01-12T11:00:00Z");
    let mut edited = calendar("Sat Sun");
    for edit in 1..=32 {
        let closed = Day::in_utc(Timestamp(noon.0 - edit * 3 * DAY_MILLIS));
        let days = format!("Sat Sun {closed} {}", Day(closed.0 + 110));
        edited = calendar(&days).replacing(&edited, Timestamp(noon.0 - 14 * DAY_MILLIS + edit * 90_000));
    }

    for offset in [100, -100] {
        let minutely = schedule("* * * * *", Roll::Next, offset, 0, &edited);
        let instants = Vec::from_iter(minutely.between(noon, Timestamp(noon.0 + DAY_MILLIS)));
        assert_eq!(instants, Vec::from_iter((1..=1_440).map(|minute| Timestamp(noon.0 + minute * 60_000))));
    }
}

proptest! {
    #[test]
    fn the_index_counts_the_open_days_of_every_version(
        versions in vec(btree_set(-150..150_i32, 0..120), 1..4),
        from in -150..150_i64,
        steps in -101..=101_i64,
    ) {
        let now = at("2027-01-01T00:00:00Z");
        let today = Day::in_utc(now).0;
        let of = |closed: &std::collections::BTreeSet<i32>| {
            calendar(&closed.iter().map(|day| format!("{} ", Day(today + day))).collect::<String>())
        };
        let mut versions = versions;
        versions.dedup();
        let stored = versions[1..].iter().fold(of(&versions[0]), |stored, next| of(next).replacing(&stored, now));
        let days = OpenDays::with_edits(&stored, Timestamp(0));

        for (version, closed) in versions.iter().enumerate() {
            let following = (1..=366).map(|distance| from + distance * steps.signum());
            let open = following.filter(|day| !closed.contains(&i32::try_from(*day).expect("near")));
            let expected = [from].into_iter().chain(open).nth(usize::try_from(steps.abs()).expect("small"));
            let found = DayIndex::of(&days).nth_open(version, i64::from(today) + from, steps);
            prop_assert_eq!(found.map(|day| day - i64::from(today)), expected);
        }
    }

    /// The model keeps the planned time of each occurrence, as a scheduler with a table of them would.
    #[test]
    fn the_instants_are_those_of_a_table_that_each_edit_updates(
        versions in vec(btree_set(0..40_i64, 0..14), 1..5),
        edit_hours in btree_set(0..40 * 24_i64, 4),
        dates in btree_set(1..=31_i64, 1..6),
        roll in proptest::sample::select(vec![Roll::Skip, Roll::Previous, Roll::Next]),
        offset in prop_oneof![3 => -3..=3_i8, 1 => -100..=100_i8],
    ) {
        let first = at("2027-01-01T00:00:00Z");
        let berlin = BusinessClock::new(LocalClock::named("Europe/Berlin"), 0);
        let fire = |day: i64| berlin.time_on(Day::in_utc(Timestamp(first.0 + day * DAY_MILLIS)), 12 * 3_600);
        let target = |closed: &std::collections::BTreeSet<i64>, source: i64| {
            let step = |from: i64, by: i64| (1..100).map(|it| from + by * it).find(|day| !closed.contains(day));
            let rolled = match roll {
                _ if !closed.contains(&source) => source,
                Roll::Skip => return None,
                Roll::Previous => step(source, -1)?,
                Roll::Next => step(source, 1)?,
            };
            (0..offset.abs()).try_fold(rolled, |day, _| step(day, offset.signum().into())).map(fire)
        };
        let of = |closed: &std::collections::BTreeSet<i64>| {
            calendar(&closed.iter().map(|day| format!("{} ", Day::in_utc(fire(*day)))).collect::<String>())
        };

        let mut stored = of(&versions[0]);
        let mut table = Vec::from_iter(dates.iter().map(|date| target(&versions[0], date - 1)));
        for (pair, hour) in versions.windows(2).zip(edit_hours).filter(|(pair, _)| pair[0] != pair[1]) {
            let now = Timestamp(first.0 + hour * HOUR);
            stored = of(&pair[1]).replacing(&stored, now);
            for (date, planned) in dates.iter().zip(&mut table).filter(|(_, planned)| planned.is_none_or(|at| at > now)) {
                *planned = match target(&pair[1], date - 1) {
                    Some(past) if past <= now => planned.filter(|_| dates.iter().all(|it| target(&pair[0], it - 1) != Some(past))),
                    later => later,
                };
            }
        }

        let expression = format!("0 12 {} 1 *", Vec::from_iter(dates.iter().map(i64::to_string)).join(","));
        let found = schedule(&expression, roll, offset, 0, &stored);
        let found = Vec::from_iter(found.between(fire(-150), fire(170)));
        prop_assert_eq!(found, Vec::from_iter(std::collections::BTreeSet::from_iter(table.into_iter().flatten())));
    }
}
