//! The cost of searching for an occurrence that calendars allow. Every case examines the 100,000 instants at
//! which the search ends.

use std::sync::Arc;

use chrono_tz::TZ_VARIANTS;
use escapement_base::identifier::TaskId;
use escapement_base::limits::{CALENDAR_DAYS_MAX, CALENDAR_WINDOWS_MAX, CALENDARS_PER_TASK_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_schedule::calendar::{Calendar, CalendarMode};
use escapement_schedule::trigger::Trigger;

use super::{Budget, Generator, check};

/// 2026-03-01T12:00:00Z.
const NOW: Timestamp = Timestamp(1_772_366_400_000);

/// Searches through the most calendars, of which all but the last allow every instant.
fn search(every: Span, mut calendar: Calendar) {
    let mut calendars: Vec<_> = (1..CALENDARS_PER_TASK_MAX).map(|_| Arc::new(calendar.clone())).collect();
    calendar.mode = CalendarMode::Only;
    calendars.push(Arc::new(calendar));
    let action = Action::Queue { queue: "a".into(), payload: None };
    let definition = Definition::new("a", Trigger::Interval { every, anchor: None }, action);
    let timetable = Timetable::compile(&definition, TaskId(1), NOW, calendars).expect("valid");
    assert_eq!(timetable.next_allowed_after(NOW), None);
}

fn empty_calendar() -> Calendar {
    let description = String::new();
    let mode = CalendarMode::Exclude;
    Calendar { description, mode, ..Calendar::default() }
}

#[test]
fn calendars_with_the_most_days() {
    let input = |generator: &mut Generator| {
        let day = |_| {
            let year = 1970 + generator.below(55);
            let month = 1 + generator.below(12);
            let day = 1 + generator.below(28);
            format!("{year}-{month:02}-{day:02}\n")
        };
        (0..CALENDAR_DAYS_MAX).map(day).collect()
    };
    check(Budget::new(900, 24), input, |days| {
        let days = days.lines().map(|day| day.parse().expect("a day")).collect();
        search(Span::hours(24), Calendar { days, ..empty_calendar() });
    });
}

/// Each window has its own zone. The task is due on the hour, and no zone is seven minutes off.
#[test]
#[ignore = "long"]
fn calendars_with_the_most_windows() {
    let input = |generator: &mut Generator| {
        let window = |index: usize| {
            let hour = generator.below(24);
            format!("{hour:02}:07-{hour:02}:08 {}\n", TZ_VARIANTS[2 * index].name())
        };
        (0..CALENDAR_WINDOWS_MAX).map(window).collect()
    };
    check(Budget::new(26_000, 24), input, |windows| {
        let windows = windows.lines().map(|window| window.parse().expect("a window")).collect();
        search(Span::hours(1), Calendar { windows, ..empty_calendar() });
    });
}
