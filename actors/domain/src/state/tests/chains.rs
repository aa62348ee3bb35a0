//! A dependent task starts once per run, as soon as its condition is determined, or is skipped with the
//! reason.

use escapement_schedule::trigger::AfterCondition::{self, AllDone, AllSucceeded, AnyFailed};

use super::*;
use crate::executions::state::Occurrence;
use crate::messages::event::SkipReason;

pub(super) fn after(tasks: &[u128], condition: AfterCondition) -> Definition {
    let tasks = tasks.iter().copied().map(TaskId).collect();
    Definition { trigger: Trigger::After { tasks, condition }, ..definition() }
}

pub(super) fn manual() -> Definition {
    Definition { trigger: Trigger::Manual, ..definition() }
}

/// A world in which each task runs after those before it.
pub(super) fn chain(links: &[(u128, &[u128], AfterCondition)]) -> World {
    let mut world = World::with_worker(64);
    for (task, tasks, condition) in links {
        let definition = if tasks.is_empty() { manual() } else { after(tasks, *condition) };
        world.create(*task, &definition, None);
    }
    world
}

impl World {
    pub(super) fn run(&mut self, task: u128) -> ExecutionId {
        self.now += 1_000;
        match self.client(Request::RunTask { task: TaskId(task) }) {
            Ok(Accepted::Execution { execution, .. }) => execution,
            other => panic!("a manual run starts: {other:?}"),
        }
    }

    /// The open execution of a task within a run.
    pub(super) fn open_in(&self, run: ExecutionId, task: u128) -> ExecutionId {
        let of_run = |open: &&Arc<Execution>| open.task == TaskId(task) && open.run() == run;
        self.replica.executions().values().find(of_run).unwrap_or_else(|| panic!("{task} is open")).id
    }

    pub(super) fn succeed(&mut self, run: ExecutionId, task: u128) {
        let execution = self.open_in(run, task);
        self.report(execution, AttemptOutcome::Succeeded(None)).expect("accepted");
    }

    pub(super) fn fail(&mut self, run: ExecutionId, task: u128) {
        let execution = self.open_in(run, task);
        self.report(execution, failed()).expect("accepted");
    }

    /// The tasks that began within a run after others, in order.
    pub(super) fn began(&self, run: ExecutionId) -> Vec<u128> {
        let of_run = |record: &Record| match record.event {
            Event::TaskScheduled { task, occurrence: Occurrence::After { run: of, .. }, .. } if of == run => {
                Some(task.0)
            }
            _ => None,
        };
        self.records.iter().filter_map(of_run).collect()
    }

    /// The tasks that were skipped within a run, in order, with the reasons.
    pub(super) fn skipped(&self, run: ExecutionId) -> Vec<(u128, SkipReason)> {
        let of_run =
            |record: &Record| match &record.event {
                Event::TaskSkipped {
                    task, reason, occurrence: Occurrence::After { run: of, .. }, ..
                } if *of == run => Some((task.0, reason.clone())),
                _ => None,
            };
        self.records.iter().filter_map(of_run).collect()
    }

    /// Asserts that no execution is open and no run state remains.
    pub(super) fn is_over(&self) {
        assert!(self.open().is_empty(), "nothing is open");
        assert!(self.replica.chains().is_idle(), "nothing of a run is left: {:?}", self.replica.chains());
        let mut folded = ClusterState::default();
        self.records.iter().for_each(|record| folded.evolve(record));
        assert_eq!(folded.state_hash(), self.replica.state_hash(), "the records give the same state");
    }
}

pub(super) fn unsuccessful(task: u128, status: Status) -> SkipReason {
    SkipReason::Unsuccessful { task: TaskId(task), status }
}

#[test]
fn each_condition_begins_or_skips_as_soon_as_it_is_certain() {
    let links: [(u128, &[u128], AfterCondition); 5] = [
        (1, &[], AllDone),
        (2, &[1], AllSucceeded),
        (3, &[1], AllDone),
        (4, &[1], AnyFailed),
        (5, &[1, 3], AllSucceeded),
    ];
    let mut world = chain(&links);
    let run = world.run(1);
    world.succeed(run, 1);
    assert_eq!((world.began(run), world.skipped(run)), (vec![2, 3], vec![(4, SkipReason::NoneFailed)]));
    world.fail(run, 3);
    assert_eq!(world.skipped(run)[1], (5, unsuccessful(3, Status::Failed)));
    world.succeed(run, 2);
    world.is_over();

    let run = world.run(1);
    world.fail(run, 1);
    let because = unsuccessful(1, Status::Failed);
    assert_eq!(
        (world.began(run), world.skipped(run)),
        (vec![3, 4], vec![(2, because.clone()), (5, because)])
    );
    world.succeed(run, 3);
    world.succeed(run, 4);
    world.is_over();
}

#[test]
fn a_failure_is_followed_at_once_and_only_once() {
    let mut world =
        chain(&[(1, &[], AllDone), (2, &[1], AllDone), (3, &[1], AllDone), (4, &[2, 3], AnyFailed)]);
    let run = world.run(1);
    world.succeed(run, 1);
    world.fail(run, 2);
    assert_eq!(world.began(run), [2, 3, 4], "before the other has ended");
    world.fail(run, 3);
    assert_eq!(world.began(run), [2, 3, 4]);
    world.succeed(run, 4);
    world.is_over();
}

#[test]
fn two_runs_of_a_diamond_are_independent() {
    let mut world =
        chain(&[(1, &[], AllDone), (2, &[1], AllDone), (3, &[1], AllDone), (4, &[2, 3], AllSucceeded)]);
    let first = world.run(1);
    let second = world.run(1);
    world.succeed(first, 1);
    world.succeed(second, 1);
    world.succeed(first, 2);
    world.succeed(second, 3);
    assert_eq!((world.began(first), world.began(second)), (vec![2, 3], vec![2, 3]));
    world.succeed(second, 2);
    assert_eq!((world.began(first), world.began(second)), (vec![2, 3], vec![2, 3, 4]));
    world.fail(first, 3);
    assert_eq!(world.skipped(first), [(4, unsuccessful(3, Status::Failed))]);
    world.succeed(second, 4);
    world.is_over();
}

#[test]
fn a_skipped_step_counts_as_ended_for_its_successors() {
    let mut world = chain(&[
        (1, &[], AllDone),
        (2, &[1], AllSucceeded),
        (3, &[2], AllSucceeded),
        (4, &[3], AllDone),
        (5, &[3], AnyFailed),
    ]);
    let run = world.run(1);
    world.fail(run, 1);
    assert_eq!(
        world.skipped(run),
        [
            (2, unsuccessful(1, Status::Failed)),
            (3, unsuccessful(2, Status::Skipped)),
            (5, SkipReason::NoneFailed),
        ]
    );
    assert_eq!(world.began(run), [4]);
    world.succeed(run, 4);
    world.is_over();
}

#[test]
fn a_step_follows_its_overlap_policy_and_its_pause() {
    let mut world = chain(&[(1, &[], AllDone)]);
    world.create(2, &Definition { overlap: Overlap::Skip, ..after(&[1], AllSucceeded) }, None);
    world.create(3, &after(&[1], AllSucceeded), None);
    world
        .client(Request::PauseTask { task: TaskId(3), terms: crate::tasks::state::PauseTerms::NONE })
        .expect("paused");
    let first = world.run(1);
    let second = world.run(1);
    world.succeed(first, 1);
    world.succeed(second, 1);
    assert_eq!((world.began(first), world.skipped(first)), (vec![2], vec![(3, SkipReason::Paused)]));
    let both = vec![(2, SkipReason::Overlap), (3, SkipReason::Paused)];
    assert_eq!((world.began(second), world.skipped(second)), (vec![], both));
    world.succeed(first, 2);
    world.is_over();
}

#[test]
fn a_manually_started_step_runs_only_successors_that_depend_on_it_alone() {
    let mut world = chain(&[
        (1, &[], AllDone),
        (2, &[1], AllSucceeded),
        (3, &[2], AllSucceeded),
        (4, &[1, 3], AllSucceeded),
    ]);
    let run = world.run(2);
    world.succeed(run, 2);
    assert_eq!(world.began(run), [3]);
    world.succeed(run, 3);
    assert_eq!((world.began(run), world.skipped(run)), (vec![3], vec![]), "the last waits for another, too");
    world.is_over();
}

#[test]
fn a_task_that_joins_several_chains_begins_its_own_runs() {
    let links: [(u128, &[u128], AfterCondition); 6] = [
        (1, &[], AllDone),
        (2, &[], AllDone),
        (3, &[1, 2], AllSucceeded),
        (4, &[1, 2], AllDone),
        (5, &[1, 2], AnyFailed),
        (6, &[3], AllSucceeded),
    ];
    let mut world = chain(&links);
    let joined = |world: &World, of: u128| {
        let is = |event: &Event| {
            let Event::TaskScheduled { task, occurrence: Occurrence::Joined { .. }, .. } = event else {
                return false;
            };
            *task == TaskId(of)
        };
        world.count(is)
    };
    let ended = |world: &mut World, task: u128, outcome: AttemptOutcome| {
        let run = world.run(task);
        world.report(run, outcome).expect("accepted");
    };
    let success = || AttemptOutcome::Succeeded(None);
    ended(&mut world, 1, success());
    ended(&mut world, 1, failed());
    ended(&mut world, 2, success());
    assert_eq!([3, 4, 5].map(|task| joined(&world, task)), [0, 1, 1], "the latest end of 1 is a failure");
    ended(&mut world, 1, success());
    assert_eq!([3, 4, 5].map(|task| joined(&world, task)), [1, 1, 1], "that of 2 was not counted by it yet");
    ended(&mut world, 2, failed());
    assert_eq!([3, 4, 5].map(|task| joined(&world, task)), [1, 2, 2], "and is used up now");
    let of_three = world.open().iter().find(|open| open.task == TaskId(3)).expect("open").clone();
    assert_eq!(of_three.run(), of_three.id);
    world.report(of_three.id, success()).expect("accepted");
    assert_eq!(world.began(of_three.id), [6], "its successors belong to its run");
}

#[test]
fn steps_have_the_correlation_id_of_their_run_and_no_actor() {
    let mut world = chain(&[(1, &[], AllDone), (2, &[1], AllSucceeded), (3, &[2], AllSucceeded)]);
    let run = world.run(1);
    world.fail(run, 1);
    let cause_of = |task: u128| {
        let of_task = |record: &&Record| matches!(record.event, Event::TaskSkipped { task: of, .. } if of == TaskId(task));
        let header = &world.records.iter().find(of_task).expect("skipped").header;
        (header.correlation_id.to_string(), header.actor.to_string())
    };
    assert_eq!([cause_of(2), cause_of(3)], [(); 2].map(|()| ("request".to_string(), String::new())));
}

#[test]
fn a_scheduled_run_is_correlated_by_its_first_execution() {
    let mut world = World::with_worker(4);
    world.create(1, &definition(), Some(1_000_100));
    world.create(2, &after(&[1], AllSucceeded), None);
    world.now = 1_000_100;
    world.fire(TaskId(1), 1_000_100, Some(1_001_100));
    let run = world.only_open().id;
    world.succeed(run, 1);
    assert_eq!(*world.only_open().correlation_id, *run.to_string());
}

#[test]
fn a_step_receives_the_outcomes_of_its_dependencies() {
    let mut world = chain(&[(1, &[], AllDone), (2, &[1], AllSucceeded), (3, &[1, 2], AllDone)]);
    let run = world.run(1);
    let result = Some(Sealed::in_clear(br#"{"build":7}"#.to_vec()));
    world.report(run, AttemptOutcome::Succeeded(result)).expect("accepted");
    world.fail(run, 2);
    let cause = world.replica.cause_of(&world.only_open()).expect("it follows others");
    let task = |task: u128| format!("\"{}\":{{\"execution_id\":", TaskId(task));
    assert!(cause.starts_with(&format!("{{\"tasks\":{{{}\"{run}\"", task(1))), "{cause}");
    assert!(cause.contains(r#""status":"succeeded","result":{"build":7}}"#), "{cause}");
    assert!(cause.contains(&task(2)) && cause.contains(r#""status":"failed","result":null}"#), "{cause}");
}

#[test]
fn a_run_continues_from_a_snapshot() {
    let mut world =
        chain(&[(1, &[], AllDone), (2, &[1], AllDone), (3, &[1], AllDone), (4, &[2, 3], AllDone)]);
    let run = world.run(1);
    world.succeed(run, 1);
    world.succeed(run, 2);
    let mut bytes = Vec::new();
    world.replica.freeze().write_to(&mut bytes).expect("memory");
    let restored = ClusterState::restore(&mut bytes.as_slice()).expect("readable");
    assert_eq!(restored.state_hash(), world.replica.state_hash());
    world.replica = restored;
    world.succeed(run, 3);
    assert_eq!(world.began(run), [2, 3, 4]);
    world.succeed(run, 4);
    world.is_over();
}

#[test]
fn without_metering_more_steps_than_one_command_may_begin_are_continued() {
    let mut world = in_format(22, || World::with_worker(64));
    world.create(1, &manual(), None);
    for wide in 0..64 {
        world.create(100 + wide, &after(&[1], AllSucceeded), None);
    }
    let runs: Vec<ExecutionId> = (0..9).map(|_| world.run(1)).collect();
    let at = Timestamp(world.now);
    let tenant = world.tenant();
    let result = |run: &ExecutionId| AttemptResult {
        execution: *run,
        tenant,
        token: world.replica.execution(*run).expect("open").grant().expect("running").token,
        started_at: at,
        finished_at: at,
        outcome: AttemptOutcome::Succeeded(None),
        usage: None,
        artifacts: Vec::new(),
    };
    let results = runs.iter().map(result).collect();
    let report = Report { node: WORKER.0, incarnation: WORKER.1, sequence: 1, results };
    world.scheduler(Request::Report(report)).expect("accepted");
    let begun = |world: &World| runs.iter().map(|run| world.began(*run).len()).sum::<usize>();
    assert_eq!(begun(&world), escapement_base::limits::STEPS_PER_COMMAND_MAX);
    assert!(world.replica.left_over());
    world.scheduler(Request::Continue).expect("goes on");
    assert_eq!(begun(&world), 9 * 64);
}

#[test]
fn a_task_whose_dependencies_are_removed_is_not_started() {
    let mut world = chain(&[(1, &[], AllDone), (2, &[1], AllSucceeded)]);
    let run = world.run(1);
    let NewTask { task, rules, definition, .. } = new_task(2, &manual(), None);
    let update = task_update(task, rules, definition, None);
    world.client(update).expect("updated");
    world.succeed(run, 1);
    assert_eq!(world.began(run), []);
    world.is_over();
}

#[test]
fn an_after_in_a_list_begins_a_run_of_its_own_and_leaves_the_schedule_alone() {
    let mut world = chain(&[(1, &[], AllDone)]);
    let hourly = Trigger::Interval { every: Span::hours(1), anchor: None };
    let schedules = vec![hourly, after(&[1], AllSucceeded).trigger];
    let listed = Definition {
        trigger: Trigger::Schedules { schedules, since: escapement_base::codec::Since },
        ..definition()
    };
    let due = world.now + 3_600_000;
    world.create(2, &listed, Some(due));
    world.create(3, &after(&[2], AllSucceeded), None);
    let only_open = |world: &World| {
        let open = Vec::from_iter(world.replica.executions().values().map(|open| (open.id, open.occurrence)));
        assert_eq!(open.len(), 1);
        open[0]
    };

    let failed = world.run(1);
    world.fail(failed, 1);
    assert!(world.replica.executions().is_empty() && world.skipped(failed).is_empty());

    let first = world.run(1);
    world.succeed(first, 1);
    let (own, occurrence) = only_open(&world);
    assert!(matches!(occurrence, Occurrence::Joined { .. }) && world.began(first).is_empty());
    world.succeed(own, 2);
    world.succeed(own, 3);
    assert_eq!(world.task(TaskId(2)).next, Some(Timestamp(due)));

    world.now = due;
    assert_eq!(world.fire(TaskId(2), due, None), (1, 0, 0));
    let (scheduled, _) = only_open(&world);
    world.succeed(scheduled, 2);
    assert_eq!(world.began(scheduled), [3]);
    assert_eq!(world.task(TaskId(2)).phase(), crate::tasks::state::Phase::Active);
}
