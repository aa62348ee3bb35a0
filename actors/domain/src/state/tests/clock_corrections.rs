//! Tasks and deadlines after a clock that ran ahead is corrected.

use escapement_base::codec::Since;
use escapement_base::timestamp::Stamp;

use super::*;
use crate::executions::state::Stage;
use crate::messages::command::SetBack;
use crate::messages::event::CorrectionEvent;
use crate::tasks::definition::MisfirePolicy;

const MINUTE: i64 = 60_000;
const DAY: i64 = 24 * 60 * MINUTE;
/// The first minute in which tasks here are due.
const FIRST: i64 = 17 * MINUTE;

/// With `run_all` it catches up one hour, so that a clock which jumps by a day skips instants under every policy.
fn every_minute(policy: MisfirePolicy) -> Definition {
    let mut misfire = Misfire::of(policy);
    if policy == MisfirePolicy::RunAll {
        misfire.window = Span::hours(1);
    }
    Definition {
        trigger: Trigger::Interval { every: Span::minutes(1), anchor: Some(Timestamp(0)) },
        misfire,
        ..definition()
    }
}

impl World {
    /// Applies as a leader that knows of every correction.
    fn now_known(&mut self, request: Request) -> CommandResponse {
        let corrections = self.replica.corrections().count;
        let stamp = Stamp { corrections, ..Timestamp(self.now).max(self.replica.logged()).into() };
        self.apply(&Command { stamp, origin: Origin::Scheduler, request })
    }

    /// Corrects the clock and rewinds every task that was ahead.
    fn correct_clock(&mut self, now: i64) {
        self.now = now;
        self.now_known(Request::CorrectClock { to: Timestamp(now), since: Since });
        assert_eq!(self.replica.logged(), Timestamp(now));
        self.rewind_tasks();
    }

    fn rewind_tasks(&mut self) {
        let now = self.replica.logged();
        let ahead = self.replica.tasks().iter().filter(|task| task.is_ahead(now));
        let items = ahead.map(|task| {
            let timetable = Timetable::of(task, Vec::new()).expect("valid");
            let next = plan::set_back(task, &timetable, self.replica.rewind_point(task, now));
            SetBack { slot: task.slot, revision: self.replica.revision(task), next }
        });
        let items: Vec<SetBack> = items.collect();
        self.now_known(Request::SetTasksBack { items, since: Since });
        assert!(self.replica.tasks().iter().all(|task| !task.is_ahead(now)));
    }

    /// Fires a task's occurrences, minute by minute, until `now`; returns the instants that ran.
    fn live(&mut self, id: TaskId, until: i64) -> Vec<i64> {
        let mut ran = Vec::new();
        while self.now <= until {
            let task = self.task(id);
            let timetable = Timetable::of(task, Vec::new()).expect("valid");
            let now = Timestamp(self.now);
            let items = plan::due(task, self.replica.revision(task), &timetable, now, Delay::Jittered, 100);
            let before = self.records.len();
            self.now_known(Request::Fire(items));
            ran.extend(self.records[before..].iter().filter_map(|record| match record.event {
                Event::TaskScheduled { scheduled_at, .. } => Some(scheduled_at.0),
                _ => None,
            }));
            let open: Vec<ExecutionId> = self.open().iter().map(|open| open.id).collect();
            open.into_iter().for_each(|id| drop(self.report(id, AttemptOutcome::Succeeded(None))));
            self.now += MINUTE / 2;
        }
        ran
    }
}

/// A clock is a day ahead for ten minutes. In the end each minute has run once, and the task keeps firing the
/// next day.
#[test]
fn skipped_instants_run_and_early_ones_do_not_run_again() {
    for policy in [MisfirePolicy::Skip, MisfirePolicy::RunLatest, MisfirePolicy::RunAll] {
        let mut world = World::with_worker(1_000);
        let task = world.create(1, &every_minute(policy), Some(FIRST));
        let mut ran = world.live(task, FIRST + 10 * MINUTE);
        world.now += DAY;
        let ahead = world.now;
        ran.extend(world.live(task, ahead + 10 * MINUTE));
        let early = *ran.last().expect("it ran");
        world.correct_clock(world.now - DAY);
        assert!(world.task(task).next.is_some_and(|next| next.0 <= world.now + MINUTE), "{policy:?}");
        ran.extend(world.live(task, early + 5 * MINUTE));
        ran.sort_unstable();
        let once = ran.clone();
        ran.dedup();
        assert_eq!(ran, once, "nothing runs twice under {policy:?}");
        // Instants in the ten lost minutes do not run; all later ones do.
        let right = ahead - DAY + 10 * MINUTE;
        let until = early + 4 * MINUTE;
        let expected: Vec<i64> =
            (right / MINUTE + 1..=until / MINUTE).map(|minute| minute * MINUTE).collect();
        ran.retain(|at| (right + 1..=until).contains(at));
        assert!(ran == expected, "{policy:?}: {} of {} ran", ran.len(), expected.len());
    }
}

#[test]
fn a_task_that_is_rewound_after_its_next_instant_still_runs_it() {
    for (format, is_run) in [(escapement_base::codec::VERSION, true), (24, false)] {
        let mut world = in_format(format, || World::with_worker(1_000));
        let task = world.create(1, &every_minute(MisfirePolicy::RunAll), Some(FIRST));
        world.live(task, FIRST + MINUTE);
        world.now += DAY;
        world.live(task, world.now + MINUTE);

        let due = FIRST + 5 * MINUTE;
        world.now = due - 1;
        world.now_known(Request::CorrectClock { to: Timestamp(world.now), since: Since });
        world.now = due + 5_000;
        world.now_known(Request::DrainNode { node: NodeId(9), drained: true });
        world.rewind_tasks();

        let ran = world.live(task, due + 2 * MINUTE);
        assert_eq!(ran.iter().filter(|at| **at == due).count(), usize::from(is_run), "{format}: {ran:?}");
        assert!(ran.contains(&(due + MINUTE)), "{format}: {ran:?}");
    }
}

#[test]
fn a_task_that_was_created_by_the_wrong_clock_begins_at_once() {
    let mut world = World::with_worker(8);
    world.now += DAY;
    let next = world.now + 1_000;
    let created_at = Timestamp(world.now);
    let new = NewTask { created_at, ..new_task(1, &every_minute(MisfirePolicy::RunLatest), Some(next)) };
    world.client(Request::CreateTasks(vec![new])).expect("created");
    world.correct_clock(world.now - DAY + 1_000);
    let first = world.task(TaskId(1)).next.expect("it recurs").0;
    assert!((world.now + 1..=world.now + MINUTE).contains(&first), "{first}");
}

#[test]
fn a_retry_keeps_its_delay() {
    let mut world = World::with_worker(8);
    world.now += DAY;
    let retry = Retry { max_attempts: 3, jitter_per_mille: 0, ..Retry::DEFAULT };
    let task = world.create(1, &Definition { retry, ..definition() }, None);
    world.client(Request::RunTask { task }).expect("it runs");
    let execution = world.only_open().id;
    world.report(execution, failed()).expect("accepted");
    let wrong = world.now;
    world.correct_clock(wrong - DAY);
    let Stage::Retrying { until } = world.only_open().stage else { panic!("it waits for its retry") };
    assert_eq!(until, Timestamp(world.now + 1_000));
}

/// Commands in flight during a correction do not move the clock ahead again, and an update is planned again.
#[test]
fn a_command_stamped_by_the_wrong_clock_is_applied_at_the_corrected_time() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &definition(), Some(FIRST));
    world.now += DAY;
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(2, &definition(), None)]));
    let update = Request::UpdateTask {
        task,
        expected_version: None,
        rules: Box::new(SchedulingRules::of(&definition())),
        definition: Sealed::definition(&definition()),
        next: Some(Timestamp(world.now + 1_000)),
        covers: Vec::new(),
    };
    let update = world.client_command("acme", update);
    world.create(3, &definition(), None);
    world.correct_clock(1_001_000);
    assert!(world.apply(&create).outcome.is_ok());
    assert!(matches!(world.apply(&update).outcome, Err(Rejection::Overdue { .. })), "it is proposed again");
    assert!(world.replica.logged() < Timestamp(1_002_000), "{}", world.replica.logged());
}

#[test]
fn a_clock_that_is_a_little_off_is_waited_for_and_a_repeated_correction_changes_nothing() {
    let mut world = World::with_worker(8);
    let wrong = world.now + 4_000;
    world.now = wrong;
    world.create(1, &definition(), None);
    world.now_known(Request::CorrectClock { to: Timestamp(wrong - 4_000), since: Since });
    assert_eq!(world.replica.corrections().count, 0);
    let correct = Command {
        stamp: Timestamp(wrong).into(),
        origin: Origin::Scheduler,
        request: Request::CorrectClock { to: Timestamp(wrong - 6_000), since: Since },
    };
    world.apply(&correct);
    world.apply(&correct);
    assert_eq!((world.replica.corrections().count, world.replica.logged()), (1, Timestamp(wrong - 6_000)));
    let corrected = |event: &Event| matches!(event, Event::Corrected(CorrectionEvent::Clock { .. }));
    assert_eq!(world.count(corrected), 1);
    assert_eq!(restored(&world.replica).state_hash(), world.replica.state_hash());
}
