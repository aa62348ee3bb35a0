//! Occurrences that are forbidden by calendars, skipped or moved manually, or changed by newer time zone
//! data.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::CorrectionEvent;
use escapement_schedule::calendar::{Calendar, CalendarMode};

use super::*;

/// Ten minutes of 2026-03-01 that a calendar forbids, or the only ones it allows: those from 12:20 to 12:29.
fn calendar(mode: CalendarMode) -> Calendar {
    let windows = vec!["12:20-12:30".parse().expect("a window")];
    Calendar { mode, windows, ..Calendar::default() }
}

fn named(minutes: u64, calendars: &[&str]) -> Definition {
    Definition { calendars: calendars.iter().map(|name| (*name).to_owned()).collect(), ..every(minutes) }
}

impl SyntheticLog {
    /// A task that is created at minute 0 and names a calendar that forbids minutes 20 to 29.
    fn with_a_calendar(minutes: u64, from: i64, to: i64) -> Self {
        let mut log = Self::of(&named(minutes, &["lunch"]), from, to);
        log.puts("lunch", 0, calendar(CalendarMode::Exclude));
        log
    }

    fn puts(&mut self, name: &str, at: i64, calendar: Calendar) {
        self.add(minute(at), Event::CalendarPut { name: name.into(), version: 1, calendar });
    }

    fn suppresses(&mut self, first: i64, last: i64, calendar: &str) {
        let first = minute(first);
        let last = minute(last);
        let calendar: Arc<str> = calendar.into();
        let suppressed =
            Event::TaskSuppressed { slot: 0, task: TASK, first, last, count: 1, calendar, next: FOLLOWING };
        self.add(last, suppressed);
    }

    fn is_changed(&mut self, instant: i64, change: OccurrenceOverride, at: i64) {
        self.add(
            minute(at),
            Event::TaskOccurrenceChanged { slot: 0, task: TASK, at: minute(instant), change },
        );
    }

    fn is_moved(&mut self, instant: i64, to: i64) {
        let at = minute(instant);
        let to = minute(to);
        self.add(at, Event::TaskMoved { slot: 0, task: TASK, at, to, next: FOLLOWING });
    }

    /// A moved occurrence runs at a minute, plus a delay in milliseconds.
    fn runs_moved(&mut self, instant: i64, to: i64, late_ms: i64) {
        let event = Event::TaskScheduled {
            slot: 0,
            task: TASK,
            execution: ExecutionId(1_000),
            occurrence: Occurrence::Moved(minute(instant)),
            scheduled_at: minute(to),
            task_version: 1,
            next: FOLLOWING,
            held: false,
            binding: None,
            number: 0,
        };
        self.add(Timestamp(minute(to).0 + late_ms), event);
    }

    fn is_replanned(&mut self, before: i64, next: Option<i64>, at: i64) {
        let before = minute(before);
        let next = next.map(minute);
        self.add(minute(at), Event::TaskReplanned { slot: 0, task: TASK, before, next });
    }
}

fn to(to: i64) -> OccurrenceOverride {
    OccurrenceOverride::Move { to: minute(to) }
}

#[test]
fn one_event_skips_all_occurrences_that_a_calendar_forbids() {
    let mut log = SyntheticLog::with_a_calendar(5, 12, 40);
    log.fires(15, 0);
    log.suppresses(20, 25, "lunch");
    log.fires(30, 0);
    let fires = log.check(31, "15 on_time, 20 skipped calendar, 25 skipped calendar, 30 on_time, 35 pending");
    let reason = fires[1].reason.as_ref().expect("a reason").explanation();
    assert_eq!(reason, "the calendar `lunch` does not allow it");
    assert_eq!(fires[1].settled, fires[2].settled);
}

#[test]
fn an_occurrence_is_checked_against_the_calendar_at_its_settlement() {
    let mut log = SyntheticLog::with_a_calendar(10, 12, 60);
    log.suppresses(20, 20, "lunch");
    log.puts("lunch", 25, calendar(CalendarMode::Only));
    log.suppresses(30, 40, "lunch");
    log.puts("lunch", 45, calendar(CalendarMode::Exclude));
    log.fires(50, 0);
    log.check(51, "20 skipped calendar, 30 skipped calendar, 40 skipped calendar, 50 on_time");
}

#[test]
fn an_unjustified_calendar_skip_is_missed_and_a_forbidden_fire_is_unexpected() {
    let mut log = SyntheticLog::with_a_calendar(10, 0, 60);
    log.suppresses(10, 20, "lunch");
    log.suppresses(30, 30, "dinner");
    log.check(31, "10 missed groundless, 20 skipped calendar, 30 missed groundless, 40 pending, 50 pending");
    let mut log = SyntheticLog::with_a_calendar(10, 0, 25);
    log.fires(10, 0);
    log.fires(20, 0);
    log.check(21, "10 on_time, 20 unexpected calendar");
}

#[test]
fn an_unsettled_forbidden_occurrence_is_pending_or_missed() {
    let log = || {
        let mut log = SyntheticLog::with_a_calendar(10, 12, 35);
        log.fires(10, 0);
        log
    };
    log().check(12, "20 pending calendar, 30 pending");
    log().check(25, "20 missed unsettled, 30 pending");
}

#[test]
fn the_last_remaining_run_is_the_next_that_the_calendar_allows() {
    let once = Definition { max_runs: Some(1), ..named(10, &["lunch"]) };
    let mut log = SyntheticLog::of(&once, 15, 60);
    log.puts("lunch", 0, calendar(CalendarMode::Exclude));
    log.suppresses(10, 10, "lunch");
    log.check(12, "20 pending calendar, 30 pending");
}

#[test]
fn a_manual_skip_without_an_override_is_a_miss() {
    let mut log = SyntheticLog::of(&every(10), 0, 45);
    log.is_changed(10, OccurrenceOverride::Skip, 1);
    log.is_changed(20, OccurrenceOverride::Skip, 2);
    log.is_changed(20, OccurrenceOverride::Restore, 3);
    log.is_changed(40, OccurrenceOverride::Skip, 4);
    log.skips(Occurrence::Scheduled(minute(10)), 10, SkipReason::ByHand);
    log.skips(Occurrence::Scheduled(minute(20)), 20, SkipReason::ByHand);
    log.check(21, "10 skipped by_hand, 20 missed groundless, 30 pending, 40 pending by_hand");
    let mut log = SyntheticLog::of(&every(10), 0, 15);
    log.is_changed(10, OccurrenceOverride::Skip, 1);
    log.fires(10, 0);
    log.check(11, "10 unexpected by_hand");
}

#[test]
fn a_moved_occurrence_is_expected_at_its_new_time() {
    let moved = |from, to_range| {
        let mut log = SyntheticLog::of(&every(10), from, to_range);
        log.is_changed(10, to(15), 1);
        log.is_moved(10, 15);
        log
    };
    let fires = moved(0, 15).check(11, "10 skipped moved");
    let reason = fires[0].reason.as_ref().expect("a reason").explanation();
    assert_eq!(reason, "it was moved manually to 2026-03-01T12:15:00.000Z");
    moved(12, 18).check(11, "15 pending from 10");
    moved(12, 18).check(20, "15 missed unsettled from 10");
    let mut log = moved(0, 18);
    log.runs_moved(10, 15, 5_000);
    let fires = log.check(16, "10 skipped moved, 15 late from 10");
    assert_eq!(fires[1].lateness(), Some(Span(5_000)));
    let mut log = moved(12, 18);
    log.skips(Occurrence::Moved(minute(10)), 15, SkipReason::Missed);
    log.check(20, "15 missed passed_over from 10");
    let mut log = moved(12, 18);
    log.skips(Occurrence::Moved(minute(10)), 15, SkipReason::Overlap);
    log.check(20, "15 skipped overlap from 10");
}

#[test]
fn an_occurrence_may_be_moved_to_an_earlier_time_and_onto_another_one() {
    let mut log = SyntheticLog::of(&every(10), 0, 25);
    log.is_changed(20, to(10), 1);
    log.runs_moved(20, 10, 0);
    log.fires(10, 500);
    log.check(11, "10 on_time, 10 on_time from 20, 20 pending moved");
}

#[test]
fn a_moved_occurrence_can_be_moved_again_skipped_or_restored() {
    let mut log = SyntheticLog::of(&every(10), 0, 45);
    log.is_changed(10, to(15), 1);
    log.is_changed(20, to(25), 1);
    log.is_changed(40, to(35), 1);
    log.is_moved(10, 15);
    log.is_changed(10, to(18), 14);
    log.runs_moved(10, 18, 0);
    log.is_moved(20, 25);
    log.is_changed(20, OccurrenceOverride::Skip, 24);
    log.is_changed(40, OccurrenceOverride::Restore, 24);
    log.check(24, "10 skipped moved, 18 on_time from 10, 20 skipped by_hand, 30 pending, 40 pending");
}

#[test]
fn an_unrequested_move_is_a_discrepancy() {
    let mut log = SyntheticLog::of(&every(10), 0, 20);
    log.is_moved(10, 15);
    log.runs_moved(10, 15, 0);
    log.check(16, "10 missed groundless, 15 unexpected groundless from 10");
    // A second run of the same move is unexpected.
    let mut log = SyntheticLog::of(&every(10), 12, 20);
    log.is_changed(10, to(15), 1);
    log.runs_moved(10, 15, 0);
    log.runs_moved(10, 15, 9);
    log.check(16, "15 on_time from 10, 15 unexpected groundless from 10");
}

#[test]
fn a_pause_delays_a_moved_occurrence_and_a_deletion_settles_it_first() {
    let moved = || {
        let mut log = SyntheticLog::of(&every(10), 12, 18);
        log.is_changed(10, to(15), 1);
        log.is_moved(10, 15);
        log
    };
    let mut log = moved();
    log.pauses(14);
    log.check(500, "15 pending paused from 10");
    let mut log = moved();
    log.pauses(14);
    log.resumes(17);
    log.runs_moved(10, 15, 120_000);
    log.check(18, "15 late paused from 10");
    let mut log = moved();
    log.is_deleted(14);
    log.check(500, "");
    let mut log = moved();
    log.is_deleted(15);
    log.check(500, "15 missed unsettled from 10");
    let mut log = moved();
    log.fires(20, 0);
    log.is_deleted(29);
    log.check(500, "15 missed unsettled from 10");
}

#[test]
fn a_moved_run_counts_towards_max_runs_and_remaining_moves_are_dropped() {
    let twice = Definition { max_runs: Some(2), ..every(10) };
    let mut log = SyntheticLog::of(&twice, 0, 60);
    log.is_changed(20, to(5), 1);
    log.is_changed(30, to(15), 1);
    log.is_changed(50, to(55), 1);
    log.runs_moved(20, 5, 0);
    log.fires(10, 0);
    log.check(500, "5 on_time from 20, 10 on_time");
    let mut log = SyntheticLog::of(&twice, 0, 60);
    log.is_changed(20, to(5), 1);
    log.is_changed(30, to(25), 1);
    log.runs_moved(20, 5, 0);
    log.check(6, "5 on_time from 20, 10 pending");
}

#[test]
fn a_step_is_no_occurrence_and_does_not_count_towards_max_runs() {
    let mut twice = every(10);
    twice.max_runs = Some(2);
    let mut log = SyntheticLog::of(&twice, 0, 60);
    log.fires(10, 0);
    let since = escapement_base::codec::Since;
    let step = |step| Occurrence::Step { run: ExecutionId(10), round: 1, step, item: None, since };
    log.skips(step(0), 10, SkipReason::NoneFailed);
    let scheduled = Event::TaskScheduled {
        slot: 0,
        task: TASK,
        execution: ExecutionId(1),
        occurrence: step(1),
        scheduled_at: minute(10),
        task_version: 1,
        next: FOLLOWING,
        held: false,
        binding: None,
        number: 0,
    };
    log.add(minute(11), scheduled);
    log.check(12, "10 on_time, 20 pending");
}

#[test]
fn a_backfill_is_not_a_scheduled_occurrence() {
    let mut log = SyntheticLog::of(&every(10), 0, 15);
    let instant = minute(5);
    let backfilled = Event::TaskScheduled {
        slot: 0,
        task: TASK,
        execution: ExecutionId(1),
        occurrence: Occurrence::Backfill { backfill: CommandId(1), instant },
        scheduled_at: instant,
        task_version: 1,
        next: FOLLOWING,
        held: false,
        binding: None,
        number: 0,
    };
    log.add(minute(7), backfilled);
    log.check(8, "10 pending");
}

#[test]
fn newer_zone_data_replaces_future_occurrences() {
    // With this program's zone data, the task is due every tenth minute. After minute 10, older data gave 25,
    // and newer data 30.
    let mut log = SyntheticLog::of(&every(10), 0, 45);
    log.fires(10, 0);
    log.is_replanned(25, Some(30), 15);
    log.fires(30, 0);
    log.check(31, "10 on_time, 30 on_time, 40 pending");
    // This program has the older data itself: the replaced time is not an occurrence, and its replacement
    // cannot be derived.
    let mut log = SyntheticLog::of(&every(10), 0, 45);
    log.fires(10, 0);
    log.is_replanned(20, Some(15), 12);
    log.fires(15, 0);
    log.check(16, "10 on_time, 15 unexpected, 30 pending, 40 pending");
    let mut log = SyntheticLog::of(&every(10), 0, 45);
    log.fires(10, 0);
    log.is_replanned(20, None, 12);
    log.check(500, "10 on_time");
}

/// At minute 12 the clock jumps to minute 42, and a minute later it is corrected.
#[test]
fn after_a_clock_correction_skipped_occurrences_are_pending_and_fired_ones_are_not() {
    let after_clock_jump = || {
        let mut log = SyntheticLog::of(&every(10), 0, 55);
        log.fires(10, 0);
        log.misses(20, 30, 42);
        log.fires(40, 120_000);
        let what = CorrectionEvent::Task { slot: 0, task: TASK, next: Some(minute(20)), since: Since };
        log.add(minute(13), Event::Corrected(what));
        log
    };
    after_clock_jump().check(14, "10 on_time, 20 pending, 30 pending, 40 on_time clock_ahead, 50 pending");
    let mut log = after_clock_jump();
    log.fires(20, 0);
    log.fires(30, 0);
    log.check(45, "10 on_time, 20 on_time, 30 on_time, 40 on_time clock_ahead, 50 pending");
}

#[test]
fn a_pause_outlasts_the_last_occurrence() {
    let once = |at| definition(Trigger::Once { at: minute(at), if_past: IfPast::Refuse });
    let mut log = SyntheticLog::of(&once(10), 0, 60);
    log.pauses(5);
    let first = minute(10);
    let last = minute(10);
    log.add(minute(20), Event::TaskMissed { slot: 0, task: TASK, first, last, count: 1, next: None });
    log.changes(&once(40), 20);
    log.check(500, "10 skipped paused, 40 pending paused");
}
