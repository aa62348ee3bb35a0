//! Reconciliation of the timers that are due in minutes 10 to 20.

use escapement_base::codec::Since;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::tasks::state::PauseTerms;
use escapement_domain::timers::{TimerEvent, TimerId, TimerOrigin};

use super::*;

#[derive(Default)]
struct TimerLog(Vec<Record>);

impl TimerLog {
    fn add(&mut self, now: i64, event: Event) {
        self.0.push(record(self.0.len() as u64 + 1, minute(now), event));
    }

    fn set(&mut self, key: &str, due: i64) -> TimerId {
        self.set_at(0, key, due, None)
    }

    fn set_at(&mut self, now: i64, key: &str, due: i64, replaces: Option<TimerId>) -> TimerId {
        let at = minute(due);
        let event = TimerEvent::Set { task: TASK, key: key.into(), at, parameters: None, replaces };
        self.add(now, Event::Timer(event, Since));
        TimerId { sequence: self.0.len() as u64, at }
    }

    fn cancel(&mut self, key: &str, timer: TimerId) {
        self.add(0, Event::Timer(TimerEvent::Cancelled { task: TASK, key: key.into(), timer }, Since));
    }

    fn fire(&mut self, now: i64, key: &str, timer: TimerId) {
        let event = Event::TaskScheduled {
            slot: 0,
            task: TASK,
            execution: timer.execution(TASK),
            occurrence: timer.occurrence(),
            scheduled_at: timer.at,
            task_version: 1,
            next: None,
            held: false,
            binding: Some(binding(key)),
            number: 0,
        };
        self.add(now, event);
    }

    fn reconcile(&self, only: Option<TaskId>, most: usize) -> Result<ReconciledTimers, ReconciliationError> {
        let mut ledger = TimerLedger::new(Range { from: minute(10), to: minute(20) }, only, most);
        self.0.iter().try_for_each(|record| ledger.take(record))?;
        Ok(ledger.close(minute(18)))
    }

    /// Asserts `key status reason` of each timer, as of minute 18.
    #[track_caller]
    fn check(&self, expected: &str) -> Vec<Fire> {
        let fires: Vec<Fire> = self.reconcile(None, 100).expect("few").after(None).collect();
        let describe = |fire: &Fire| {
            let key = fire.timer.as_ref().map(|timer| &*timer.key);
            let reason = fire.reason.as_ref().map(|reason| reason.name());
            Vec::from_iter([key, Some(fire.status.name()), reason].into_iter().flatten()).join(" ")
        };
        assert_eq!(Vec::from_iter(fires.iter().map(describe)).join(", "), expected);
        fires
    }
}

fn binding(key: &str) -> Arc<ExecutionInputs> {
    let timer = Some(TimerOrigin { key: key.into(), set_by: "ann".into() });
    Arc::new(ExecutionInputs { timer, ..ExecutionInputs::default() })
}

#[test]
fn every_timer_in_the_range_is_listed_with_its_outcome() {
    let mut log = TimerLog::default();
    let timers = [("before", 9), ("a", 10), ("b", 11), ("c", 12), ("d", 13), ("e", 17), ("after", 20)];
    let [before, a, b, c, d, ..] = timers.map(|(key, due)| log.set(key, due));
    log.cancel("c", c);
    log.set_at(1, "d", 19, Some(d));
    log.fire(9, "before", before);
    log.fire(10, "a", a);
    log.fire(12, "b", b);
    let ended = "a on_time, b late, c skipped cancelled, d skipped replaced";
    let fires = log.check(&format!("{ended}, e pending overdue, d pending"));
    assert!(!fires.iter().any(Fire::is_discrepancy));
    assert_eq!(fires[1].lateness(), Some(Span::minutes(1)));
    assert_eq!(fires[1].settled.and_then(|it| it.execution), Some(b.execution(TASK)));
    log.add(18, Event::TaskDeleted { slot: 0, task: TASK });
    log.check(&format!("{ended}, e skipped task_deleted, d skipped task_deleted"));
}

#[test]
fn a_pause_or_a_restore_explains_a_timer() {
    let mut log = TimerLog::default();
    let [a, b] = [log.set("a", 10), log.set("b", 13)];
    log.add(
        1,
        Event::TaskPaused { slot: 0, task: TASK, cause: PauseCause::Requested, terms: PauseTerms::NONE },
    );
    log.check("a pending paused, b pending paused");
    log.add(12, Event::TaskResumed { slot: 0, task: TASK });
    log.fire(12, "a", a);
    let skipped = Event::TaskSkipped {
        slot: 0,
        task: TASK,
        execution: b.execution(TASK),
        occurrence: b.occurrence(),
        scheduled_at: b.at,
        task_version: 1,
        next: None,
        reason: SkipReason::Missed,
        binding: Some(binding("b")),
    };
    log.add(15, skipped);
    log.check("a late paused, b missed restored");
}

#[test]
fn a_timer_with_two_outcomes_is_a_duplicate() {
    let mut log = TimerLog::default();
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|key| log.set(key, 10));
    log.cancel("b", b);
    log.set_at(1, "c", 30, Some(c));
    for (key, timer) in [("a", a), ("a", a), ("b", b), ("c", c)] {
        log.fire(10, key, timer);
    }
    log.add(10, Event::TaskDeleted { slot: 0, task: TASK });
    log.fire(10, "d", d);
    let fires = log.check(&["a", "b", "c", "d"].map(|key| format!("{key} unexpected duplicate")).join(", "));
    assert!(fires.iter().all(|fire| fire.settled.is_some_and(|it| it.execution.is_some())));
}

#[test]
fn lost_early_and_invented_timers_are_discrepancies() {
    let mut log = TimerLog::default();
    let [_, b, c] = [log.set("a", 10), log.set("b", 11), log.set("c", 15)];
    log.fire(11, "b", b);
    log.fire(11, "x", b);
    log.fire(12, "c", c);
    let fires = log.check("a missed overtaken, b on_time, x unexpected never_set, c unexpected early");
    assert_eq!(Vec::from_iter(fires.iter().map(Fire::is_discrepancy)), [true, false, true, true]);
}

#[test]
fn a_timer_that_was_set_in_the_past_is_neither_overtaken_nor_late() {
    let mut log = TimerLog::default();
    let b = log.set("b", 11);
    log.fire(11, "b", b);
    let a = log.set_at(18, "a", 10, None);
    log.check("a pending, b on_time");
    log.fire(18, "a", a);
    log.check("a on_time, b on_time");
}

#[test]
fn timers_of_one_instant_are_paged_filtered_and_limited() {
    let mut log = TimerLog::default();
    for key in ["c", "b", "a"] {
        log.set(key, 19);
    }
    let fires = log.check("c pending, b pending, a pending");
    let timers = log.reconcile(Some(TASK), 3).expect("at the limit");
    assert_eq!(Vec::from_iter(timers.after(Some(fires[0].position()))), fires[1..]);
    assert_eq!(log.reconcile(None, 2).err(), Some(ReconciliationError::TooMany { most: 2 }));
    assert_eq!(log.reconcile(Some(TaskId(8)), 2).expect("none").count(), 0);
}
