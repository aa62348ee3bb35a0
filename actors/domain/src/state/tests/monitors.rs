//! Monitors: every ping is accepted, none counts for a later period, and every outage is recorded on time.

use escapement_base::codec::Since;
use escapement_schedule::trigger::{Dst, Syntax};

use super::*;
use crate::encoding::capability::Capability;
use crate::messages::command::OccurrenceOverride;
use crate::monitoring::deadline::Deadline;
use crate::monitoring::monitor::MonitorState::{self, Down, Late, New, Paused, Up};
use crate::monitoring::monitor::{MonitorRequest, Ping, PingOutcome, QUEUE};
use crate::tasks::state::PauseTerms;

const JOB: TaskId = TaskId(1);
const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const SUCCESS: PingOutcome = PingOutcome::Succeeded(None);
const START: PingOutcome = PingOutcome::Started(None);

/// A world with one task whose grace period is ten minutes, and a wheel that fires and expires on time.
struct Watched {
    world: World,
    definition: Definition,
}

fn hourly() -> Trigger {
    Trigger::Interval { every: Span::hours(1), anchor: Some(Timestamp(0)) }
}

fn on_the_hour() -> Trigger {
    let (dst, syntax) = (Dst::default(), Syntax::Crontab);
    Trigger::Cron { expression: "0 * * * *".into(), timezone: "UTC".into(), dst, syntax }
}

impl Watched {
    fn new(trigger: Trigger) -> Self {
        Self::in_format(Capability::Monitors.since(), trigger)
    }

    fn in_format(version: u8, trigger: Trigger) -> Self {
        Self::with_deadline(version, trigger, None)
    }

    fn with_deadline(version: u8, trigger: Trigger, deadline: Option<Deadline>) -> Self {
        let action = Action::Queue { queue: QUEUE.into(), payload: None };
        let definition = Definition {
            queue_timeout: Some(Span::minutes(10)),
            deadline,
            ..Definition::new("job", trigger, action)
        };
        let mut watched = Self { world: World::at(version), definition };
        watched.world.create(JOB.0, &watched.definition, Some(HOUR));
        watched
    }

    fn adopt(&mut self, version: u8) {
        self.world.adopt(version);
    }

    fn advance_to(&mut self, to: i64) {
        loop {
            let task = self.world.task(JOB);
            let fire = task.next.filter(|_| task.paused.is_none());
            let next = fire.into_iter().chain(self.world.replica.monitors().next_deadline()).min();
            let Some(next) = next.filter(|next| next.0 <= to) else { break };
            self.world.now = self.world.now.max(next.0);
            self.world.fire_due(JOB, &self.definition);
            let timers = self.world.replica.expired_monitor_timers(Timestamp(self.world.now));
            if !timers.is_empty() {
                self.world
                    .scheduler(Request::Monitor(MonitorRequest::Expire { timers, since: Since }))
                    .expect("expired");
            }
        }
        self.world.now = to;
    }

    fn ping(&mut self, outcome: PingOutcome, run_id: Option<u128>) {
        let request = MonitorRequest::Ping { task: JOB, ping: Ping { outcome, run_id }, since: Since };
        assert_eq!(self.world.client(Request::Monitor(request)), Ok(Accepted::Done));
    }

    fn ping_at(&mut self, at: i64, outcome: PingOutcome) {
        self.advance_to(at);
        self.ping(outcome, None);
    }

    fn state_at(&mut self, at: i64) -> MonitorState {
        self.advance_to(at);
        self.world.replica.monitors().get(self.world.tenant(), JOB).expect("a monitor").state
    }

    /// The time and reason of each outage.
    fn outages(&self) -> Vec<(i64, String)> {
        let outage = |record: &Record| match &record.event {
            Event::TaskTimedOut { ended, .. } => {
                Some((record.header.at.0, ended.as_ref()?.error.as_ref()?.to_string()))
            }
            _ => None,
        };
        self.world.records.iter().filter_map(outage).collect()
    }

    fn outage_times(&self) -> Vec<i64> {
        self.outages().into_iter().map(|(at, _)| at).collect()
    }
}

#[test]
fn a_period_counts_from_the_last_ping_however_many_came_before() {
    let mut watched = Watched::new(hourly());
    assert_eq!(watched.state_at(30 * MINUTE), New);
    for hour in 0..3 {
        (0..10).for_each(|_| watched.ping_at(hour * HOUR + 30 * MINUTE, SUCCESS));
    }
    let due = 3 * HOUR + 30 * MINUTE;
    let states = [due - 1, due, due + 10 * MINUTE - 1, due + 10 * MINUTE].map(|at| watched.state_at(at));
    assert_eq!(states, [Up, Late, Late, Down]);
    assert!(watched.outages()[0].1.starts_with("no ping since 1970-01-01T02:30:00.000Z"));
    watched.ping_at(due + HOUR + 20 * MINUTE, SUCCESS);
    assert_eq!(watched.outage_times(), [due + 10 * MINUTE, due + HOUR + 10 * MINUTE]);
    assert_eq!(watched.state_at(due + 2 * HOUR), Up);
    assert!(watched.world.open().is_empty(), "nothing waits in the queue");
}

#[test]
fn a_scheduled_time_needs_a_ping_of_its_own_which_may_be_slightly_early() {
    for (ping, is_in_time) in [(-30_001, false), (-30_000, true), (0, true), (10 * MINUTE - 1, true)] {
        let mut watched = Watched::new(on_the_hour());
        (0..10).for_each(|_| watched.ping_at(HOUR + ping, SUCCESS));
        watched.advance_to(2 * HOUR + 30 * MINUTE);
        let first = (!is_in_time).then_some(HOUR + 10 * MINUTE);
        assert_eq!(
            watched.outage_times(),
            first.into_iter().chain([2 * HOUR + 10 * MINUTE]).collect::<Vec<_>>()
        );
    }
}

#[test]
fn a_ping_that_overtakes_the_fire_of_its_scheduled_time_counts() {
    let mut watched = Watched::new(on_the_hour());
    watched.world.now = HOUR + 2;
    watched.ping(SUCCESS, None);
    assert_eq!(watched.state_at(HOUR + 30 * MINUTE), Up);
}

#[test]
fn the_end_of_a_slow_run_does_not_count_for_the_next_scheduled_time() {
    let mut watched = Watched::new(on_the_hour());
    watched.ping_at(2 * HOUR - 5 * MINUTE, START);
    watched.ping_at(2 * HOUR - 1_000, SUCCESS);
    assert_eq!(watched.state_at(2 * HOUR + 10 * MINUTE), Down);
}

#[test]
fn a_run_without_an_end_is_an_outage_although_other_runs_end() {
    let mut watched = Watched::new(hourly());
    watched.advance_to(20 * MINUTE);
    watched.ping(START, Some(1));
    watched.ping(START, Some(2));
    watched.advance_to(25 * MINUTE);
    watched.ping(START, Some(1));
    watched.ping(SUCCESS, Some(2));
    watched.ping(PingOutcome::Logged(None), Some(1));
    assert_eq!([30 * MINUTE - 1, 30 * MINUTE].map(|at| watched.state_at(at)), [Up, Down]);
    let reason = "the job started at 1970-01-01T00:20:00.000Z and reported no end within 10m";
    assert_eq!(watched.outages(), [(30 * MINUTE, reason.to_owned())]);
}

#[test]
fn a_reported_failure_is_down_at_once_and_is_not_retried() {
    let mut watched = Watched::new(hourly());
    watched.definition.retry = Retry::DEFAULT;
    let (rules, definition) =
        (Box::new(SchedulingRules::of(&watched.definition)), Sealed::definition(&watched.definition));
    let next = Some(Timestamp(HOUR));
    watched.world.client(task_update(JOB, rules, definition, next)).expect("updated");
    watched.ping_at(20 * MINUTE, PingOutcome::Failed(Failure::new("exit code 3")));
    assert_eq!(
        (watched.state_at(20 * MINUTE), status_of_last(&watched.world, JOB)),
        (Down, Some(Status::Failed))
    );
}

#[test]
fn a_paused_monitor_accepts_pings_and_expects_none() {
    for trigger in [hourly(), on_the_hour()] {
        let mut watched = Watched::new(trigger);
        watched.ping_at(20 * MINUTE, START);
        watched.world.client(Request::PauseTask { task: JOB, terms: PauseTerms::NONE }).expect("paused");
        watched.ping_at(HOUR, SUCCESS);
        watched.ping_at(2 * HOUR, START);
        assert_eq!(watched.state_at(5 * HOUR + 1_000), Paused);
        watched.world.client(Request::ResumeTask { task: JOB }).expect("resumed");
        assert_eq!([6 * HOUR - 1, 6 * HOUR + 11 * MINUTE].map(|at| watched.state_at(at)), [Up, Down]);
        assert_eq!(watched.outages().len(), 1);
    }
}

#[test]
fn a_skipped_occurrence_needs_no_ping() {
    for trigger in [hourly(), on_the_hour()] {
        let mut watched = Watched::new(trigger);
        let skip =
            Request::ChangeOccurrence { task: JOB, at: Timestamp(HOUR), change: OccurrenceOverride::Skip };
        watched.world.client(skip).expect("skipped");
        assert_eq!([2 * HOUR - 1, 2 * HOUR + 30 * MINUTE].map(|at| watched.state_at(at)), [New, Down]);
    }
}

#[test]
fn a_stored_task_becomes_a_monitor_and_keeps_the_deadline_of_its_open_execution() {
    let mut watched = Watched::in_format(Capability::Monitors.since() - 1, on_the_hour());
    watched.advance_to(HOUR + MINUTE);
    assert_eq!(watched.world.open().len(), 1, "the older format queues an execution");
    watched.adopt(Capability::Monitors.since());
    assert!(watched.world.open().is_empty());
    assert_eq!([HOUR + MINUTE, HOUR + 10 * MINUTE].map(|at| watched.state_at(at)), [Late, Down]);
}

#[test]
fn a_run_ends_at_once_when_its_task_is_deleted() {
    let mut watched = Watched::new(hourly());
    watched.ping_at(20 * MINUTE, START);
    watched.world.client(Request::DeleteTask { task: JOB, expected_version: None }).expect("deleted");
    assert!(watched.world.open().is_empty());
    assert_eq!(watched.world.replica.monitors(), ClusterState::default().monitors());
}

#[test]
fn a_restore_starts_the_period_again() {
    let mut watched = Watched::new(hourly());
    watched.ping_at(20 * MINUTE, START);
    watched.world.now = 9 * HOUR;
    watched.world.replica.revoke_open_work(1_000, Timestamp(9 * HOUR).into(), false);
    assert_eq!([10 * HOUR - 1, 10 * HOUR + 10 * MINUTE].map(|at| watched.state_at(at)), [New, Down]);
}

#[test]
fn a_clock_correction_rewinds_the_expected_ping() {
    let mut watched = Watched::new(hourly());
    watched.world.now = 7 * HOUR;
    watched.ping(SUCCESS, None);
    watched.world.now = HOUR;
    watched.world.scheduler(Request::CorrectClock { to: Timestamp(HOUR), since: Since }).expect("corrected");
    assert_eq!(watched.world.replica.monitors().next_deadline(), Some(Timestamp(2 * HOUR)));
}

#[test]
fn a_snapshot_and_a_replay_reproduce_the_monitors() {
    let mut watched = Watched::in_format(Capability::Monitors.since() - 1, hourly());
    watched.adopt(Capability::Monitors.since());
    watched.ping_at(3 * HOUR, START);
    let replica = &watched.world.replica;
    let mut replayed = ClusterState::default();
    watched.world.records.iter().for_each(|record| replayed.evolve(record));
    assert_eq!(restored(replica).monitors(), replica.monitors());
    assert_eq!(replayed.state_hash(), replica.state_hash());
}

#[test]
fn a_rotation_revokes_earlier_keys_for_good() {
    let Watched { mut world, .. } = Watched::new(hourly());
    let mut issue = |generation, digest| {
        let digests = vec![[digest; 32]];
        world.client(Request::Monitor(MonitorRequest::IssueKeys {
            task: Some(JOB),
            generation,
            digests,
            since: Since,
        }))
    };
    assert_eq!(
        [issue(0, 1), issue(1, 2), issue(0, 1)],
        [Ok(Accepted::Done), Ok(Accepted::Done), Err(Rejection::Outdated)]
    );
    let keys = world.replica.monitors().keys();
    assert_eq!([keys.owner(&[1; 32]), keys.owner(&[2; 32])], [None, Some((world.tenant(), Some(JOB)))]);
}

#[test]
fn a_deadline_counts_from_the_expected_ping() {
    let created = World::new().now;
    for (trigger, expected) in [(hourly(), created + HOUR), (on_the_hour(), HOUR)] {
        let mut watched = Watched::with_deadline(18, trigger, Some(Deadline::After(Span::minutes(5))));
        let timer = |watched: &Watched| watched.world.replica.deadlines().next().map(|at| at.0 - expected);
        watched.advance_to(expected + MINUTE);
        assert_eq!(timer(&watched), Some(5 * MINUTE), "the job is silent");
        watched.ping_at(expected + 2 * MINUTE, START);
        assert_eq!(watched.world.replica.deadlines().due(Timestamp(expected + 9 * MINUTE)).len(), 1);
        assert_eq!(timer(&watched), Some(5 * MINUTE), "the job is running");
        watched.ping_at(expected + 3 * MINUTE, SUCCESS);
        assert_eq!(timer(&watched), None);
    }
}
