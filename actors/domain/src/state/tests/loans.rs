//! Offline schedules: lending occurrences to a host, its reports, and taking them back.

use escapement_base::codec::Since;

use super::agents::{named, on, succeeded};
use super::*;
use crate::hosts::loan::{LentDecision, LentOutcome, Loan, LoanChange, LoanObstacle, LoanRequest};
use crate::hosts::{AgentEnd, AgentId, AgentRejection, AgentRequest, AttemptUpdate};
use crate::messages::command::{Cover, OccurrenceOverride};
use crate::monitoring::ledger::Verdict;
use crate::placement::ConcurrencyLimit;
use crate::tasks::state::PauseTerms;

const TASK: TaskId = TaskId(2);

/// The instant of an occurrence. The task is created at minute 0.
fn minute(number: i64) -> Timestamp {
    Timestamp(1_000_000 + number * 60_000)
}

fn offline() -> Definition {
    let trigger = Trigger::Interval { every: Span::minutes(1), anchor: Some(minute(0)) };
    Definition { trigger, offline: Some(Span::minutes(4)), ..on(named("a")) }
}

impl World {
    /// The minutes 1 to 4 are lent to the host `a`.
    fn with_loan() -> Self {
        let mut world = Self::with_agents("a", &on(named("a")));
        world.create(2, &offline(), Some(minute(1).0));
        world.lend();
        world
    }

    fn borrower(&self) -> AgentId {
        (self.tenant(), "a".into())
    }

    fn loan(&self) -> Option<&Arc<Loan>> {
        self.replica.loan_of(self.task(TASK)).map(|(_, loan)| loan)
    }

    fn pending(&self) -> Vec<Timestamp> {
        self.loan().iter().flat_map(|loan| &loan.pending).map(|it| it.at).collect()
    }

    fn change_loan(&mut self, change: LoanChange) {
        self.observe(AgentRequest::Loan(LoanRequest { agent: self.borrower(), task: TASK, change }));
    }

    fn lend(&mut self) {
        let plan = self.replica.plan_loan(self.task(TASK), Timestamp(self.now)).expect("valid");
        self.change_loan(LoanChange::Lend(plan.expect("lendable")));
    }

    fn report_lent(&mut self, number: i64, decision: LentDecision) {
        let outcomes = vec![LentOutcome { at: minute(number), handled_at: minute(number), decision }];
        self.change_loan(LoanChange::Report { loan: self.loan().expect("open").id, outcomes });
    }

    fn return_loan(&mut self, through: Timestamp) {
        let resumption = self.replica.plan_resumption(self.task(TASK), through).expect("valid");
        self.change_loan(LoanChange::Return { loan: self.loan().expect("open").id, through, resumption });
    }

    /// Advances to a minute, and returns the instants that the cluster fires.
    fn pass_to(&mut self, number: i64) -> Vec<i64> {
        self.now = minute(number).0;
        self.fire_due(TASK, &offline()).0
    }

    fn update_task(&mut self, next: Timestamp) {
        let new = new_task(2, &offline(), Some(next.0));
        let (rules, definition, next) = (new.rules, new.definition, new.next);
        let update = task_update(TASK, rules, definition, next);
        self.client(update).expect("updated");
    }
}

#[test]
fn the_host_and_not_the_cluster_starts_a_lent_occurrence() {
    let mut world = World::with_loan();
    assert_eq!(world.pending(), [1, 2, 3, 4].map(minute));
    assert!(world.pass_to(1).is_empty());
    assert_eq!(world.busy_hosts(), "");
    world.report_lent(1, LentDecision::Started);
    assert_eq!(world.names(), ["TaskScheduled", "TaskStarted"]);
    assert_eq!(world.attempt_on("a").1, world.loan().expect("open").id);
    world.report_lent(1, LentDecision::Started);
    assert!(world.names().is_empty());
    world.end_on("a", succeeded());
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
    assert_eq!(world.busy_hosts(), "");
}

#[test]
fn a_time_that_an_update_covers_is_not_lent_and_the_later_ones_are() {
    let mut world = World::with_loan();
    world.pass_to(1);
    world.report_lent(1, LentDecision::Started);

    let half_past = |number| minute(number).plus(Span::seconds(30));
    let trigger = Trigger::Interval { every: Span::minutes(1), anchor: Some(half_past(0)) };
    let new = new_task(2, &Definition { trigger, ..offline() }, Some(half_past(1).0));
    let (rules, definition, next) = (new.rules, new.definition, new.next);
    let covers = vec![Cover { at: half_past(1), by: minute(1) }];
    let update = Request::UpdateTask { task: TASK, expected_version: None, rules, definition, next, covers };
    world.client(update).expect("updated");

    world.return_loan(minute(1));
    world.lend();
    assert_eq!(world.pending()[..2], [2, 3].map(half_past));
}

#[test]
fn a_date_that_a_host_has_run_without_knowing_of_a_new_time_does_not_run_again() {
    let hour = |number: i64| Timestamp(number * 3_600_000);
    let daily = |at: i64| {
        let trigger = Trigger::Interval { every: Span::hours(24), anchor: Some(hour(at)) };
        Definition { trigger, offline: Some(Span::hours(72)), ..offline() }
    };

    for reconnects_at in [hour(2), hour(4)] {
        let mut world = World::with_agents("a", &on(named("a")));
        world.create(2, &daily(1), Some(hour(1).0));
        world.lend();
        let new = new_task(2, &daily(3), Some(hour(3).0));
        let (rules, definition, next) = (new.rules, new.definition, new.next);
        let covers = vec![Cover { at: hour(3), by: hour(1) }];
        let update =
            Request::UpdateTask { task: TASK, expected_version: None, rules, definition, next, covers };
        world.client(update).expect("updated");

        world.now = reconnects_at.0;
        world.fire_due(TASK, &daily(3));
        let outcomes =
            vec![LentOutcome { at: hour(1), handled_at: hour(1), decision: LentDecision::Started }];
        world.change_loan(LoanChange::Report { loan: world.loan().expect("open").id, outcomes });
        world.end_on("a", succeeded());
        world.return_loan(hour(1));

        world.now = hour(27).0;
        assert_eq!(world.fire_due(TASK, &daily(3)).0, [hour(27).0], "{reconnects_at}");
    }
}

#[test]
fn a_host_skips_no_lent_occurrence_for_a_backfill() {
    let mut world = World::with_agents("a", &on(named("a")));
    world.create(2, &Definition { overlap: Overlap::Skip, ..offline() }, Some(minute(1).0));
    world.lend();
    let instants = [1_000, 2_000].into_iter().map(Timestamp).collect();
    world.client(Request::Backfill { task: TASK, instants, concurrency: 1 }).expect("begins");
    assert!(!world.only_open().excludes_lent_starts());

    world.pass_to(1);
    world.report_lent(1, LentDecision::Started);
    assert_eq!(world.open().len(), 2);
    for open in world.open() {
        assert_eq!(open.excludes_lent_starts(), open.scheduled_at == minute(1));
    }
}

#[test]
fn a_report_may_precede_the_wheel() {
    let mut world = World::with_loan();
    world.now = minute(1).0 - 1;
    world.report_lent(1, LentDecision::Overlap);
    assert_eq!(world.names(), ["TaskSkipped"]);
    assert!(world.pass_to(1).is_empty());
    assert_eq!(world.task(TASK).next, Some(minute(2)));
}

#[test]
fn a_fire_that_was_planned_before_the_loan_starts_nothing() {
    let mut world = World::with_loan();
    world.now = minute(1).0;
    assert_eq!(world.fire(TASK, minute(1).0, Some(minute(2).0)), (0, 1, 0));
}

#[test]
fn a_loan_is_extended_only_when_it_gets_short() {
    let mut world = World::with_loan();
    assert!(!world.replica.wants_loan(world.task(TASK), minute(0)));
    world.pass_to(1);
    assert!(world.replica.wants_loan(world.task(TASK), minute(1)));
    world.lend();
    assert_eq!(world.pending(), [1, 2, 3, 4, 5].map(minute));
    let tokens: Vec<u64> = world.loan().expect("open").pending.iter().map(|it| it.token).collect();
    assert!(tokens[4] > tokens[3]);
}

#[test]
fn the_cluster_fires_after_the_end_of_a_loan_and_accepts_late_reports() {
    let mut world = World::with_loan();
    assert_eq!(world.pass_to(5), [minute(5).0]);
    world.report_lent(1, LentDecision::Missed);
    assert_eq!(world.names(), ["TaskSkipped"]);
    assert_eq!((world.task(TASK).settled, world.task(TASK).next), (minute(5), Some(minute(6))));
}

#[test]
fn a_lost_lent_attempt_is_not_repeated() {
    let mut world = World::with_loan();
    world.pass_to(1);
    world.report_lent(1, LentDecision::Started);
    let (agent, (execution, token)) = (world.borrower(), world.attempt_on("a"));
    let update = AttemptUpdate { agent, execution, token, stored_on: None, end: Some(AgentEnd::Lost) };
    world.observe(AgentRequest::UpdateAttempts(vec![update]));
    assert_eq!(world.names(), ["TaskLost"]);
}

#[test]
fn a_change_takes_effect_when_the_host_returns_the_loan() {
    let mut world = World::with_loan();
    world.update_task(minute(1));
    assert_eq!(world.names(), ["PreviousValueKept", "TaskUpdated", "LoanRecalled"]);
    assert!(world.pass_to(2).is_empty());
    world.report_lent(1, LentDecision::Started);
    assert_eq!(world.only_open().task_version, 1);
    world.end_on("a", succeeded());
    world.return_loan(minute(1));
    assert_eq!((world.names(), world.loan()), (vec!["LoanEnded"], None));
    // It passed while the return was under way.
    assert_eq!(world.pass_to(2), [minute(2).0]);
    assert_eq!(world.only_open().task_version, 2);
    assert_eq!(world.busy_hosts(), "a");
}

#[test]
fn an_occurrence_that_ran_during_a_pause_is_not_missed_as_well() {
    let mut world = World::with_loan();
    world.client(Request::PauseTask { task: TASK, terms: PauseTerms::NONE }).expect("paused");
    assert_eq!(world.replica.loan_obstacle(world.task(TASK)), Some(LoanObstacle::NotActive));
    world.now = minute(3).0 + 1;
    world.report_lent(1, LentDecision::Started);
    world.return_loan(minute(1));
    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    world.fire_due(TASK, &offline());
    assert_eq!(world.count(|it| matches!(it, Event::TaskMissed { first, .. } if *first == minute(2))), 1);
    assert_eq!(world.count(|it| matches!(it, Event::TaskMissed { .. })), 1);
}

#[test]
fn a_pause_excuses_a_lent_occurrence_that_an_update_has_removed() {
    let mut world = World::with_loan();
    world.update_task(minute(2));
    world.client(Request::PauseTask { task: TASK, terms: PauseTerms::NONE }).expect("paused");
    world.now = minute(1).0 + 1;
    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    world.report_lent(1, LentDecision::Missed);

    let first = &world.ledger_of(TASK).0.entries[0];
    assert_eq!((first.at, first.verdict()), (minute(1), Verdict::Excused));
}

#[test]
fn a_lent_occurrence_can_be_skipped_but_not_moved() {
    let mut world = World::with_loan();
    let change = |change| Request::ChangeOccurrence { task: TASK, at: minute(1), change };
    let refused = Err(Rejection::Agent(AgentRejection::OccurrenceLent, Since));
    assert_eq!(world.client(change(OccurrenceOverride::Move { to: minute(9) })), refused);
    world.client(change(OccurrenceOverride::Skip)).expect("skipped");
    world.return_loan(minute(0));
    world.lend();
    assert_eq!(world.pending(), [2, 3, 4].map(minute));
    assert_eq!((world.pass_to(1), world.names()), (Vec::<i64>::new(), vec!["TaskSkipped"]));
}

#[test]
fn a_new_limit_recalls_the_loan() {
    let mut world = World::with_loan();
    world.client(Request::PutGate { gate: ConcurrencyLimit::Tenant, capacity: 1 }).expect("put");
    world.return_loan(minute(0));
    assert!(!world.replica.wants_loan(world.task(TASK), minute(0)));
    assert_eq!(world.pass_to(1), [minute(1).0]);
}

#[test]
fn the_due_occurrences_of_a_revoked_host_or_a_deleted_task_are_lost() {
    let revoke = Request::Agent(AgentRequest::Revoke { name: "a".into() }, Since);
    for request in [revoke, Request::DeleteTask { task: TASK, expected_version: None }] {
        let mut world = World::with_loan();
        world.pass_to(2);
        world.client(request).expect("accepted");
        assert_eq!(world.count(|it| matches!(it, Event::TaskLost { .. })), 2);
        assert_eq!(world.replica.loans_of(&world.borrower()).count(), 0);
        assert_eq!(world.busy_hosts(), "");
    }
}

#[test]
fn an_occurrence_that_a_fast_clock_ran_early_outlasts_a_second_loan() {
    let mut world = World::with_loan();
    world.report_lent(1, LentDecision::Overlap);
    for through in [minute(1), minute(0)] {
        world.update_task(minute(1));
        world.return_loan(through);
        world.lend();
    }
    assert_eq!(world.pending(), [2, 3, 4].map(minute));
    assert!(world.pass_to(1).is_empty());
}

#[test]
fn nothing_is_lent_while_the_tenant_is_paused() {
    let mut world = World::with_agents("a", &on(named("a")));
    world.create(2, &offline(), Some(minute(1).0));
    for is_paused in [true, false] {
        world.replica.queue.set_suspended(world.tenant(), is_paused);
        assert_eq!(world.replica.wants_loan(world.task(TASK), Timestamp(world.now)), !is_paused);
    }
}

#[test]
fn a_host_whose_clock_is_ahead_settles_no_future_occurrence() {
    let mut world = World::with_loan();
    world.report_lent(1, LentDecision::Missed);
    assert_eq!(world.pending().len(), 4);
    world.change_loan(LoanChange::Recall { loan: world.loan().expect("open").id, since: Since });
    world.return_loan(Timestamp(world.now));
    assert_eq!(world.pass_to(1), [minute(1).0]);
}
