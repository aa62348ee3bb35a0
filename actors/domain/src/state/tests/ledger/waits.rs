//! Skips behind steps that wait, and the hosts that runs leave out.

use super::super::agents::{each, named, on, succeeded};
use super::*;
use crate::hosts::BatchSize;
use crate::monitoring::ledger::{Cause, EntryOutcome, Place};
use crate::starts::NewJob;
use crate::workflows::{HostOrder, Step, StepWork};

const TASK: TaskId = TaskId(1);

fn skipping(hosts: Hosts) -> Hosts {
    Hosts { if_offline: IfOffline::Skip, ..hosts }
}

/// A nightly workflow whose steps run side by side, each on the host of its name.
fn nightly_on(hosts: &[Hosts]) -> Definition {
    let step = |hosts: &Hosts| {
        let name = hosts.selector.names.first().expect("a name");
        Step { hosts: Some(hosts.clone().into()), ..Step::new(&**name, StepWork::Action(on(each()).action)) }
    };
    Definition {
        action: Action::Workflow { steps: hosts.iter().map(step).collect(), since: Since },
        ..daily()
    }
}

impl World {
    /// Folds in memory and through stored rows, which must agree.
    fn left_out(&self, task: TaskId) -> Vec<Place> {
        let (whole, stored) = self.folded();
        let now = Timestamp(self.now);
        let found = whole.reader(&NoRows, now).left_out(task);
        assert_eq!(found, Ledger::open(&stored).reader(&stored, now).left_out(task));
        found.into_keys().collect()
    }
}

#[test]
fn a_skip_is_a_problem_behind_a_workflow_whose_step_waits_unless_another_step_works() {
    for is_working in [true, false] {
        let mut world = World::with_agents("a b", &on(each()));
        world.connect("b", false);
        let task = world.create(2, &nightly_on(&[named("a"), named("b")]), Some(DAY));
        world.reach_day(1, &[task]);
        if !is_working {
            world.end_on("a", succeeded());
        }

        world.reach_day(2, &[task]);
        assert_eq!(world.verdicts(task), "pending missing");
        assert_eq!(world.is_healthy(task), is_working);
    }
}

#[test]
fn a_skipped_host_is_left_out_until_a_narrowed_run_starts_there() {
    let mut world = World::with_agents("a b c", &on(skipping(each())));
    world.connect("b", false);
    world.connect("c", false);
    world.run_patch();
    world.end_on("a", succeeded());
    assert_eq!(world.left_out(TASK), [Place::Host("b".into()), Place::Host("c".into())]);

    world.connect("b", true);
    let jobs = vec![NewJob { hosts: Some(Arc::new(["b".into()].into())), ..NewJob::default() }];
    world.client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into()).expect("started");
    assert_eq!(world.left_out(TASK), [Place::Host("c".into())]);

    world.now += 7 * DAY + 1;
    assert_eq!(world.left_out(TASK), []);
}

#[test]
fn a_host_that_goes_offline_while_its_work_is_queued_is_left_out() {
    let mut world = World::with_agents("a b", &on(skipping(each())));
    let busy = world.create(2, &Definition { name: "busy".into(), ..on(named("b")) }, None);
    world.client(Request::RunTask { task: busy }).expect("started");
    world.run_patch();
    assert_eq!(world.left_out(TASK), []);

    world.connect("b", false);
    assert_eq!(world.left_out(TASK), [Place::Host("b".into())]);
}

#[test]
fn a_host_that_a_rollout_has_given_up_is_not_left_out() {
    let step = |name: &str| Step::new(name, StepWork::Action(on(each()).action));
    let steps = [step("stop"), Step { needs: vec!["stop".into()], ..step("start") }];
    let definition = Definition {
        action: Action::Workflow { steps: steps.into_iter().collect(), since: Since },
        host_order: Some(HostOrder::ByHost),
        ..on(Hosts { batch: vec![BatchSize::Hosts(1)], ..each() })
    };
    let mut world = World::with_agents("a", &definition);
    world.connect("a", false);
    world.run_patch();

    let queued = world.replica.executions().values().find(|open| open.id.is_step()).cloned().expect("open");
    let (until, wait) = queued.waits().next().expect("it waits for its host");
    world.now = until.0;
    world.scheduler(Request::WaitsOver(vec![(queued.id, wait)])).expect("accepted");
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }

    assert!(world.records.iter().any(|record| matches!(record.event, Event::TaskSkipped { .. })));
    assert_eq!(world.left_out(TASK), []);
}

#[test]
fn a_step_without_a_host_is_left_out_until_a_later_run_starts_it() {
    let mut world = World::with_agents("a b", &on(each()));
    world.connect("b", false);
    let task = world.create(2, &nightly_on(&[named("a"), skipping(named("b"))]), Some(DAY));
    world.reach_day(1, &[task]);
    world.end_on("a", succeeded());
    assert_eq!((&*world.verdicts(task), world.left_out(task)), ("done", vec![Place::Step("b".into())]));

    world.connect("b", true);
    world.reach_day(2, &[task]);
    assert_eq!(world.left_out(task), []);
}

#[test]
fn a_skip_behind_a_run_without_a_host_has_that_cause_under_every_misfire_policy() {
    for policy in [MisfirePolicy::RunLatest, MisfirePolicy::RunAll] {
        let mut world = World::new();
        let task = world.create(1, &Definition { misfire: Misfire::of(policy), ..daily() }, Some(DAY));
        world.reach_day(1, &[task]);
        world.reach_day(2, &[task]);

        let entries = world.ledger_of(task).0.entries;
        let skipped = entries.iter().find(|entry| entry.at == Timestamp(2 * DAY)).expect("listed");
        assert_eq!(skipped.outcome, EntryOutcome::NotRun(Cause::NoHost));
    }
}
