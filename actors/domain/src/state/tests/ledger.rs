//! The verdicts of occurrences, from the records that the state machine writes.

mod memory;
mod standing;
mod waits;

use std::collections::BTreeMap;

use escapement_base::codec::{CodecError, Since};
use escapement_schedule::trigger::{AfterCondition, IfPast};

use super::*;
use crate::executions::failure::Failure;
use crate::executions::state::{CancelCause, Occurrence, Status};
use crate::hosts::{Hosts, IfOffline};
use crate::messages::record::{Hash, Record};
use crate::monitoring::deadline::Deadline;
use crate::monitoring::ledger::{
    Day, EXCEPTIONS_MAX, Entry, Key, Ledger, NoRows, Source, Standing, TaskDays, Verdict,
};
use crate::monitoring::monitor::{self, MonitorRequest, Ping, PingOutcome};
use crate::starts::{BackfillValues, StartRequest};
use crate::tasks::definition::MisfirePolicy;
use crate::tasks::state::PauseTerms;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

#[derive(Default)]
struct Stored(BTreeMap<Vec<u8>, Option<Vec<u8>>>);

impl Source for Stored {
    fn read(&self, key: Key) -> Option<Vec<u8>> {
        self.0.get(&key.to_bytes()).cloned().flatten()
    }

    fn report(&self, error: CodecError) {
        panic!("{error}");
    }
}

fn every(span: Span) -> Definition {
    Definition {
        trigger: Trigger::Interval { every: span, anchor: Some(Timestamp(0)) },
        misfire: Misfire::of(MisfirePolicy::Skip),
        retry: Retry::NONE,
        overlap: Overlap::Skip,
        ..definition()
    }
}

fn daily() -> Definition {
    every(Span::hours(24))
}

fn after(tasks: &[TaskId], condition: AfterCondition) -> Definition {
    Definition { trigger: Trigger::After { tasks: tasks.to_vec(), condition }, ..daily() }
}

fn failure() -> AttemptOutcome {
    AttemptOutcome::Failed(Failure::new("exit code 1"))
}

impl World {
    /// The ledger folded in memory, and its rows stored after each record.
    fn folded(&self) -> (Ledger, Stored) {
        let mut whole = Ledger::default();
        let mut stored = Stored::default();
        for record in self.records.iter().filter(|record| record.header.tenant == self.tenant()) {
            whole.fold(record, &NoRows);
            let mut ledger = Ledger::open(&stored);
            ledger.fold(record, &stored);
            stored.0.extend(ledger.take_changes().into_iter().map(|(key, value)| (key.to_bytes(), value)));
        }
        (whole, stored)
    }

    /// The ledger that has shed its rows after each record, and those rows.
    fn shed(&self, kept_bytes_max: usize) -> (Ledger, Stored) {
        let mut ledger = Ledger::default();
        let mut stored = Stored::default();
        for record in self.records.iter().filter(|record| record.header.tenant == self.tenant()) {
            ledger.fold(record, &stored);
            stored
                .0
                .extend(ledger.shed(kept_bytes_max).into_iter().map(|(key, value)| (key.to_bytes(), value)));
            assert!(ledger.kept_bytes() <= kept_bytes_max);
        }
        (ledger, stored)
    }

    /// Folds in memory and through stored rows, which must agree.
    pub(super) fn ledger_of(&self, task: TaskId) -> (TaskDays, Standing) {
        let (whole, stored) = self.folded();
        let now = Timestamp(self.now);
        let read = |ledger: &Ledger, source: &dyn Source| {
            let reader = ledger.reader(source, now);
            (
                reader.days(task, Day(0)..=Day::in_utc(now), &|_, _| true).expect("it was due"),
                reader.standing(task),
            )
        };
        let found = read(&whole, &NoRows);
        assert_eq!(found, read(&Ledger::open(&stored), &stored));
        let (keeping, shed) = self.shed(usize::MAX);
        assert_eq!(found, read(&keeping, &shed));
        assert_eq!(
            stored.read(Key::Attention(task)).is_some(),
            whole.reader(&NoRows, now).cached_tasks(true).contains(&task)
        );
        found
    }

    fn verdicts(&self, task: TaskId) -> String {
        let verdicts = self.ledger_of(task).0.entries.into_iter().map(|entry| entry.verdict().name());
        verdicts.collect::<Vec<_>>().join(" ")
    }

    fn entry_of(&self, task: TaskId, day: i64) -> Entry {
        self.ledger_of(task).0.entries.into_iter().find(|entry| entry.at.0 == day * DAY).expect("listed")
    }

    fn is_healthy(&self, task: TaskId) -> bool {
        self.ledger_of(task).1.problem().is_none()
    }

    fn reach_day(&mut self, day: i64, tasks: &[TaskId]) {
        self.now = day * DAY;
        for task in tasks {
            let definition = self.task(*task).definition.open_definition().expect("readable");
            self.fire_due(*task, &definition);
        }
    }

    fn end_open(&mut self, task: TaskId, outcome: AttemptOutcome) {
        let open = self.open().into_iter().find(|open| open.task == task).expect("open");
        self.report(open.id, outcome).expect("accepted");
    }

    fn complete_open(&mut self, task: TaskId) {
        self.end_open(task, AttemptOutcome::Succeeded(None));
    }

    fn backfill_day(&mut self, task: TaskId, day: i64) {
        self.client(Request::Backfill { task, instants: vec![Timestamp(day * DAY)], concurrency: 1 })
            .expect("accepted");
    }

    fn redefine(&mut self, task: TaskId, definition: &Definition, next: i64) {
        let NewTask { rules, definition, next, .. } = new_task(task.0, definition, Some(next));
        self.client(task_update(task, rules, definition, next)).expect("saved");
    }

    fn pause_for(&mut self, task: TaskId, reason: &str) {
        let terms = PauseTerms { until: None, reason: Some(reason.into()) };
        self.client(Request::PauseTask { task, terms }).expect("paused");
    }
}

#[test]
fn each_night_of_a_backup_has_one_verdict() {
    let mut world = World::with_worker(8);
    let task = world.create(
        1,
        &Definition { deadline: Some(Deadline::After(Span::hours(1))), ..daily() },
        Some(DAY),
    );
    world.reach_day(1, &[task]);
    assert_eq!(world.verdicts(task), "pending");
    world.complete_open(task);
    world.reach_day(2, &[task]);
    world.end_open(task, failure());

    world.pause_for(task, "migration");
    world.now = 3 * DAY + HOUR;
    assert_eq!(world.verdicts(task), "done failed excused", "before any record settles the pause");
    assert!(!world.is_healthy(task), "a pause does not hide the failure before it");
    world.client(Request::ResumeTask { task }).expect("resumed");

    world.reach_day(5, &[task]);
    world.now += 7 * HOUR;
    world.complete_open(task);
    assert_eq!(world.verdicts(task), "done failed excused missing late");
    let reasons = [3, 5].map(|day| world.entry_of(task, day).reason(&|_| None).expect("explained"));
    assert_eq!(reasons, ["paused by ann: migration", "it succeeded 6h after its deadline"]);
    let standing = world.ledger_of(task).1;
    assert!(standing.is_recovered && standing.late.is_some());
}

#[test]
fn a_backfill_is_late_only_after_the_next_occurrence_was_due() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    world.reach_day(2, &[task]);
    world.end_open(task, failure());
    assert_eq!(world.verdicts(task), "missing failed");

    for day in [1, 2] {
        world.backfill_day(task, day);
        world.complete_open(task);
    }
    assert_eq!(world.verdicts(task), "late done");

    world.backfill_day(task, 2);
    world.end_open(task, failure());
    world.client(Request::RunTask { task }).expect("started");
    world.end_open(task, failure());
    assert_eq!(world.verdicts(task), "late done", "later runs do not undo the work");
}

#[test]
fn a_backfill_with_values_makes_up_for_nothing() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    let successor = world.create(2, &after(&[task], AfterCondition::AllSucceeded), None);
    world.reach_day(1, &[task]);
    world.end_open(task, failure());

    let values = BackfillValues {
        given: Some(Sealed::in_clear(br#"{"dry_run":true}"#.to_vec())),
        ..Default::default()
    };
    let backfill = StartRequest::Backfill { task, instants: vec![Timestamp(DAY)], concurrency: 1, values };
    world.client(backfill.into()).expect("accepted");
    [task, successor].into_iter().for_each(|task| world.complete_open(task));
    assert_eq!([task, successor].map(|task| world.verdicts(task)), ["failed", "missing"]);

    world.backfill_day(task, 1);
    [task, successor].into_iter().for_each(|task| world.complete_open(task));
    assert_eq!([task, successor].map(|task| world.verdicts(task)), ["done", "done"]);
}

#[test]
fn a_timed_pause_does_not_excuse_the_outage_after_it() {
    let mut world = World::with_worker(8);
    let misfire = Misfire { window: Span::hours(12), ..Misfire::of(MisfirePolicy::RunLatest) };
    let task = world.create(1, &Definition { misfire, ..daily() }, Some(DAY));
    let until = Timestamp(DAY + HOUR);
    let terms = PauseTerms { until: Some(until), reason: None };
    world.client(Request::PauseTask { task, terms }).expect("paused");

    world.now = 3 * DAY + 5 * HOUR;
    assert_eq!(world.verdicts(task), "excused pending pending", "before any record ends the pause");
    let items = vec![(world.task(task).slot, until)];
    world.scheduler(Request::EndPauses { items, since: Since }).expect("accepted");
    world.fire_due(task, &Definition { misfire, ..daily() });
    world.complete_open(task);
    assert_eq!(world.verdicts(task), "excused missing done");
}

#[test]
fn a_pause_also_excuses_a_schedule_that_is_added_during_it() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { trigger: Trigger::Manual, ..daily() }, None);
    world.pause_for(task, "not ready");
    world.redefine(task, &daily(), DAY);
    world.now = DAY + HOUR;
    assert_eq!(world.verdicts(task), "excused");
}

#[test]
fn an_interval_that_is_added_later_is_counted_from_the_creation_of_its_task() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { trigger: Trigger::Manual, ..daily() }, None);
    let created_at = world.task(task).created_at.0;
    let unanchored = |every| Definition { trigger: Trigger::Interval { every, anchor: None }, ..daily() };
    world.redefine(task, &unanchored(Span::hours(7)), created_at + 7 * HOUR);
    world.redefine(task, &unanchored(Span::hours(24)), created_at + DAY);

    world.now = created_at + DAY + HOUR;
    let due = world.ledger_of(task).0.entries.into_iter().map(|entry| entry.at.0 - created_at);
    assert_eq!(due.take(1).collect::<Vec<_>>(), [DAY]);
}

#[test]
fn a_pause_that_is_over_does_not_excuse_a_time_that_is_set_afterwards() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    world.pause_for(task, "not ready");
    world.now = DAY + 2 * HOUR;
    world.client(Request::ResumeTask { task }).expect("resumed");
    world.fire_due(task, &daily());

    let trigger = Trigger::Once { at: Timestamp(DAY + HOUR), if_past: IfPast::Run };
    let once = Definition { trigger, ..daily() };
    world.now += HOUR;
    world.redefine(task, &once, DAY + HOUR);
    world.fire_due(task, &once);
    assert_eq!(world.verdicts(task), "excused missing");
}

#[test]
fn nothing_is_due_after_an_update_of_a_task_that_has_reached_max_runs() {
    let mut world = World::with_worker(8);
    let limited = Definition { max_runs: Some(1), ..daily() };
    let task = world.create(1, &limited, Some(DAY));
    world.reach_day(1, &[task]);
    world.complete_open(task);

    world.redefine(task, &limited, 2 * DAY);
    world.now = 3 * DAY + HOUR;
    assert_eq!(world.verdicts(task), "done");
}

#[test]
fn an_automatic_pause_misses_occurrences_until_they_are_resolved() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { pause_after_failures: Some(1), ..daily() }, Some(DAY));
    world.reach_day(1, &[task]);
    world.end_open(task, failure());
    let resolve = |world: &mut World, day| {
        let request = Request::Resolve {
            task,
            at: Timestamp(day * DAY),
            reason: "copied manually".into(),
            since: Since,
        };
        world.client(request).expect("recorded");
    };
    resolve(&mut world, 1);
    assert!(world.is_healthy(task));

    world.now = 3 * DAY + HOUR;
    assert_eq!(world.verdicts(task), "resolved missing missing");
    assert!(!world.is_healthy(task));

    resolve(&mut world, 3);
    world.client(Request::ResumeTask { task }).expect("resumed");
    world.reach_day(4, &[task]);
    assert_eq!(world.verdicts(task), "resolved missing resolved pending");
}

#[test]
fn an_overlap_is_a_problem_only_with_a_deadline_or_if_all_occurrences_must_run() {
    for (definition, is_problem) in [
        (daily(), false),
        (Definition { deadline: Some(Deadline::After(Span::hours(72))), ..daily() }, true),
        (Definition { misfire: Misfire::of(MisfirePolicy::RunAll), ..daily() }, true),
    ] {
        let mut world = World::with_worker(8);
        let task = world.create(1, &definition, Some(DAY));
        world.reach_day(1, &[task]);
        world.reach_day(2, &[task]);
        world.complete_open(task);

        assert_eq!(world.verdicts(task), "done missing");
        assert_eq!(world.is_healthy(task), !is_problem);
        assert_eq!(world.ledger_of(task).0.totals().problems(), u64::from(is_problem));
    }
}

#[test]
fn a_retry_that_is_superseded_before_it_starts_leaves_a_failure() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { overlap: Overlap::CancelRunning, ..daily() }, Some(DAY));
    world.reach_day(1, &[task]);
    let execution = world.only_open().id;
    world.end_open(task, failure());

    let occurrence = Occurrence::Scheduled(Timestamp(DAY));
    let header = world.records.last().expect("a record").header.clone();
    let reopened = Event::TaskReopened {
        slot: 0,
        task,
        execution,
        occurrence,
        scheduled_at: Timestamp(DAY),
        task_version: 1,
        attempts: 1,
        status: Status::Failed,
        retry_items: None,
        cause: None,
        binding: None,
    };
    let superseded = Event::TaskCancelled { task, execution, cause: CancelCause::Superseded, ended: None };
    world.records.extend([reopened, superseded].map(|it| Record::chain(header.clone(), it, Hash::default())));
    assert!(world.verdicts(task) == "failed" && !world.is_healthy(task));
}

#[test]
fn successors_share_the_fate_of_their_predecessor() {
    let mut world = World::with_worker(8);
    let first = world.create(1, &daily(), Some(DAY));
    let second = world.create(2, &after(&[first], AfterCondition::AllSucceeded), None);
    let third = world.create(3, &after(&[second], AfterCondition::AllSucceeded), None);
    let handler = world.create(4, &after(&[first], AfterCondition::AnyFailed), None);

    world.reach_day(1, &[first]);
    assert_eq!(world.verdicts(third), "pending");
    [first, second, third].into_iter().for_each(|task| world.complete_open(task));
    world.reach_day(2, &[first]);
    world.end_open(first, failure());
    world.complete_open(handler);
    world.reach_day(4, &[first]);
    let run = world.only_open().id;
    world.client(Request::CancelRun { run }).expect("cancelled");
    world.end_open(first, AttemptOutcome::Cancelled);

    world.now += HOUR;
    world.client(Request::RunTask { task: first }).expect("started");
    [first, second, third].into_iter().for_each(|task| world.complete_open(task));
    world.pause_for(first, "audit");
    world.now = 5 * DAY;

    assert_eq!(world.verdicts(first), "done failed missing failed excused");
    assert_eq!(world.verdicts(third), "done missing missing missing excused");
    assert_eq!(world.verdicts(handler), "done", "it is due only on a failure");
    assert_eq!(world.entry_of(third, 5).reason(&|_| None).as_deref(), Some("a predecessor was excused"));
}

#[test]
fn a_join_is_due_once_on_each_date() {
    let mut world = World::with_worker(8);
    let both = [1, 2].map(|id| world.create(id, &daily(), Some(DAY)));
    let join = world.create(3, &after(&both, AfterCondition::AllSucceeded), None);
    world.reach_day(1, &both);
    world.now += HOUR;
    [both[0], both[1], join].into_iter().for_each(|task| world.complete_open(task));

    world.reach_day(2, &both);
    world.now += HOUR;
    world.complete_open(both[0]);
    world.end_open(both[1], failure());
    assert_eq!(world.verdicts(join), "done missing");

    world.backfill_day(both[1], 2);
    [both[1], join].into_iter().for_each(|task| world.complete_open(task));
    assert_eq!(world.verdicts(join), "done done");
}

#[test]
fn a_ping_counts_for_the_latest_occurrence_or_an_imminent_one() {
    let mut world = World::new();
    let trigger = Trigger::Cron {
        expression: "0 0 * * *".into(),
        timezone: "UTC".into(),
        dst: escapement_schedule::trigger::Dst::default(),
        syntax: escapement_schedule::trigger::Syntax::Crontab,
    };
    let action = Action::Queue { queue: monitor::QUEUE.into(), payload: None };
    let watched =
        Definition { queue_timeout: Some(Span::hours(1)), ..Definition::new("job", trigger, action) };
    let task = world.create(1, &watched, Some(DAY));
    let ping = |world: &mut World| {
        let ping = Ping { outcome: PingOutcome::Succeeded(None), run_id: None };
        world.client(Request::Monitor(MonitorRequest::Ping { task, ping, since: Since })).expect("accepted");
    };

    world.reach_day(1, &[task]);
    ping(&mut world);
    world.reach_day(2, &[task]);
    world.now += 2 * HOUR;
    let timers = world.replica.expired_monitor_timers(Timestamp(world.now));
    world.scheduler(Request::Monitor(MonitorRequest::Expire { timers, since: Since })).expect("accepted");
    assert_eq!(world.verdicts(task), "done missing");

    world.now = 3 * DAY - 5_000;
    ping(&mut world);
    world.reach_day(3, &[task]);
    assert_eq!(world.verdicts(task), "done missing done");

    world.reach_day(4, &[task]);
    world.now += 2 * HOUR;
    world.pause_for(task, "moving");
    assert_eq!(world.verdicts(task), "done missing done missing", "the ping was overdue before the pause");
}

#[test]
fn a_frequent_task_keeps_counts_and_its_latest_exceptions() {
    let mut world = World::with_worker(8);
    let definition = every(Span::minutes(5));
    let task = world.create(1, &definition, Some(DAY));
    for number in 0..250 {
        world.now = DAY + number * 300_000;
        world.fire_due(task, &definition);
        world.end_open(task, if number % 2 == 0 { failure() } else { AttemptOutcome::Succeeded(None) });
    }
    let (days, _) = world.ledger_of(task);
    assert_eq!([Verdict::Done, Verdict::Failed].map(|it| days.totals().of(it)), [125, 125]);
    assert_eq!(
        days.entries.iter().filter(|entry| entry.verdict() == Verdict::Failed).count(),
        EXCEPTIONS_MAX
    );

    world.now = 40 * DAY;
    world.fire_due(task, &definition);
    let days = world.ledger_of(task).0.days();
    assert!((2..40).all(|day| days[&Day(day)].of(Verdict::Missing) == 288), "{days:?}");
}

#[test]
fn a_frequent_task_counts_a_backfill_during_its_pause_once() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &every(Span::minutes(5)), Some(DAY));
    world.pause_for(task, "migration");
    world.now = 4 * DAY - 1;
    world.backfill_day(task, 2);
    world.complete_open(task);
    let counts = |world: &World| world.ledger_of(task).0.days()[&Day(2)];
    let paused = counts(&world);
    assert_eq!([Verdict::Late, Verdict::Excused].map(|it| paused.of(it)), [1, 287]);

    world.client(Request::ResumeTask { task }).expect("resumed");
    world.reach_day(4, &[task]);
    assert_eq!(counts(&world), paused);
}

#[test]
fn deleting_a_paused_task_keeps_the_nights_of_its_pause() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    world.pause_for(task, "obsolete");
    world.now = 2 * DAY + HOUR;
    let timetable = world.timetable(task, &daily());
    let gap = plan::gap(world.task(task), world.task(task).revision, &timetable, Timestamp(world.now));
    world.fire_item(gap.expect("two nights have passed"));
    world.client(Request::DeleteTask { task, expected_version: None }).expect("deleted");

    world.now = 9 * DAY;
    assert_eq!(world.verdicts(task), "excused excused");
}

#[test]
fn the_rows_of_open_runs_stay_decoded_within_a_limit_until_the_runs_end() {
    let mut world = World::with_worker(8);
    let tasks = [1, 2, 3].map(|number| world.create(number, &daily(), Some(DAY)));
    world.reach_day(1, &tasks);
    let kept = |world: &World, bytes_max| {
        let (ledger, stored) = world.shed(bytes_max);
        ledger.reader(&stored, Timestamp(world.now)).cached_tasks(false).len()
    };

    let all_bytes = world.shed(usize::MAX).0.kept_bytes();
    assert_eq!([all_bytes, all_bytes / 2, 0].map(|bytes_max| kept(&world, bytes_max)), [3, 1, 0]);

    world.complete_open(tasks[0]);
    assert_eq!(kept(&world, usize::MAX), 2);
}

#[test]
fn a_year_of_successes_takes_less_than_16_bytes_each() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    for day in 1..=365 {
        world.reach_day(day, &[task]);
        world.complete_open(task);
    }

    let mut ledger = Ledger::default();
    world.records.iter().for_each(|record| ledger.fold(record, &NoRows));
    let rows = ledger.take_changes().into_iter();
    let bytes: usize =
        rows.map(|(key, value)| key.to_bytes().len() + value.map_or(0, |value| value.len())).sum();
    assert!(bytes < 365 * 16, "{bytes}");
}

#[test]
fn an_occurrence_whose_host_was_lost_during_its_attempt_has_failed_and_is_not_missing() {
    let hosts = Hosts { if_offline: IfOffline::Skip, ..agents::one() };
    let definition = Definition { trigger: daily().trigger, ..agents::on(hosts) };
    let mut world = World::with_agents("a", &definition);
    let task = TaskId(1);
    world.redefine(task, &definition, DAY);

    world.reach_day(1, &[task]);
    let attempt = world.attempt_on("a");
    world.connect("a", false);
    world.silence(attempt);
    assert_eq!(status_of_last(&world, task), Some(Status::Cancelled));

    world.reach_day(2, &[task]);
    assert_eq!(world.verdicts(task), "failed missing");
}
