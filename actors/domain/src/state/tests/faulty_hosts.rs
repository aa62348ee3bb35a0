//! Hosts that are cloned, silent, blocked or slow, and hosts after a restore.

use escapement_base::codec::Since;

use super::agents::{each, named, on, one, succeeded};
use super::*;
use crate::encoding::capability::Capability;
use crate::executions::state::Stage;
use crate::executions::waits::Wait;
use crate::hosts::instance::{Instance, InstanceReport, InstanceRequest, Standing};
use crate::hosts::{AgentEnd, AgentId, AgentRequest, AttemptUpdate, BatchSize, Hosts, IfOffline};

/// A process on the machine `lock`, whose identifier is also its start time.
fn process(id: u64, lock: u64) -> InstanceReport {
    InstanceReport::of(Instance::new(id, Some(lock), Span(id), format!("process {id}").into()))
}

impl World {
    /// The instance 1 runs as each agent.
    fn with_instances(names: &str, definition: &Definition) -> Self {
        let mut world = Self::with_agents(names, definition);
        names.split(' ').for_each(|name| drop(world.attend(name, process(1, 1))));
        world
    }

    fn host(&self, name: &str) -> AgentId {
        (self.tenant(), name.into())
    }

    fn request_instance(&mut self, request: InstanceRequest) {
        self.observe(AgentRequest::Instance(request, Since));
    }

    /// Sends a report that repeats the instance's probe, and returns its standing.
    fn attend(&mut self, name: &str, mut report: InstanceReport) -> Standing {
        let (agent, id) = (self.host(name), report.instance.id);
        report.probe = self.replica.standing_of(&agent, id).1;
        self.request_instance(InstanceRequest::Report { agent: agent.clone(), report: Some(report) });
        self.replica.standing_of(&agent, id).0
    }

    fn accept_on(&mut self, name: &str, instance: u64) {
        self.request_instance(InstanceRequest::Accept {
            agent: self.host(name),
            instance,
            attempts: vec![self.attempt_on(name)],
        });
    }

    fn recorded(&self, name: &str) -> usize {
        self.count(|event| event.name() == name)
    }

    fn upgrade_agent(&mut self, name: &str) {
        let mut report = super::agents::report(1);
        report.facts.insert(crate::hosts::SCRIPTS_FACT.into(), "yes".into());
        self.observe(AgentRequest::Report { agent: self.host(name), report });
    }

    fn withdraw_from(&mut self, name: &str) {
        self.request_instance(InstanceRequest::Withdraw(vec![self.attempt_on(name)]));
    }
}

#[test]
fn a_restart_inherits_the_agent_and_a_clone_is_refused() {
    let mut world = World::with_instances("a", &on(one()));
    assert_eq!(world.attend("a", process(2, 1)), Standing::Current);
    assert_eq!([0; 2].map(|_| world.attend("a", process(3, 2))), [Standing::Waiting, Standing::Waiting]);
    world.attend("a", process(2, 1));
    assert_eq!(world.attend("a", process(3, 2)), Standing::Refused("process 2".into()));
    assert_eq!(world.recorded("AgentDuplicated"), 1);
    world.now += 300_000;
    assert_eq!((world.attend("a", process(2, 1)), world.recorded("AgentUnique")), (Standing::Current, 1));
}

#[test]
fn a_claimant_takes_over_from_a_silent_instance_but_a_delayed_request_does_not() {
    let mut world = World::with_instances("a", &on(one()));
    assert_eq!(world.attend("a", process(2, 2)), Standing::Waiting);
    world.now += 10_000;
    assert_eq!(world.attend("a", process(2, 2)), Standing::Current);
    for _ in 0..3 {
        world.request_instance(InstanceRequest::Report {
            agent: world.host("a"),
            report: Some(process(1, 1)),
        });
        world.now += 10_000;
        assert_eq!(world.attend("a", process(2, 2)), Standing::Current);
    }
    assert_eq!(world.recorded("AgentDuplicated"), 0);
}

#[test]
fn an_attempt_that_a_copy_does_not_know_is_not_repeated_while_the_original_may_run_it() {
    for (lock, is_upgraded, hosts) in [(1, true, "a"), (1, false, ""), (2, true, "")] {
        let mut world = World::with_instances("a", &on(one()));
        if is_upgraded {
            world.upgrade_agent("a");
        }
        world.run_patch();
        world.accept_on("a", 1);
        for _ in 0..2 {
            world.attend("a", process(2, lock));
            world.now += 10_000;
        }
        let (agent, (execution, token)) = (world.host("a"), world.attempt_on("a"));
        let update =
            AttemptUpdate { agent, execution, token, stored_on: None, end: Some(AgentEnd::Unknown(Since)) };
        world.observe(AgentRequest::UpdateAttempts(vec![update]));
        assert_eq!((world.recorded("TaskRequeued"), world.busy_hosts().as_str()), (1, hosts));
    }
}

#[test]
fn a_lost_attempt_waits_only_if_a_copy_reports_it_and_a_bound_one_until_its_timeout() {
    for (origin, hosts, waits_s) in [(1, one(), None), (2, one(), Some(13)), (2, named("a"), Some(103))] {
        let (lost_after, timeout) = (Some(Span::seconds(10)), Span::seconds(100));
        let mut world = World::with_instances("a", &Definition { lost_after, timeout, ..on(hosts) });
        let of_origin = |id, origin| {
            let mut report = process(id, id - 1);
            report.instance.origin = Some(origin);
            report
        };
        world.attend("a", of_origin(2, 1));
        world.run_patch();
        world.accept_on("a", 2);
        world.attend("a", of_origin(3, origin));
        world.now += 10_000;
        world.attend("a", of_origin(3, origin));
        let (agent, (execution, token)) = (world.host("a"), world.attempt_on("a"));
        let update = AttemptUpdate { agent, execution, token, stored_on: None, end: Some(AgentEnd::Lost) };
        world.observe(AgentRequest::UpdateAttempts(vec![update]));
        let until = if let Stage::Retrying { until } = world.open()[0].stage { Some(until) } else { None };
        assert_eq!(until.map(|until| (until.0 - world.now + 500) / 1_000), waits_s);
    }
}

#[test]
fn a_rollout_gives_up_on_a_silent_host_when_it_holds_up_the_next_occurrence() {
    for overlap in [Overlap::Skip, Overlap::QueueOne, Overlap::QueueAll] {
        let rollout = on(Hosts { batch: vec![BatchSize::Hosts(1)], ..each() });
        let mut world = World::with_instances("a b", &Definition { overlap, ..rollout });
        let end_stall = |world: &mut World, run| {
            let found = Vec::from_iter(world.replica.stalled_runs(Timestamp(world.now)));
            world.request_instance(InstanceRequest::EndStalls(vec![run]));
            (found == [run], world.busy_hosts())
        };
        let mut run = world.run_patch();
        world.accept_on("a", 1);
        world.silence(world.attempt_on("a"));
        world.connect("a", false);
        assert_eq!(end_stall(&mut world, run), (false, "a".into()), "no run waits");
        for round in 0..3 {
            let next = world.run_patch();
            assert_eq!(end_stall(&mut world, run), (true, "b".into()), "{overlap:?} in round {round}");
            world.end_on("b", succeeded());
            run = next;
        }
        assert_eq!((world.recorded("TaskLost"), world.recorded("TaskSkipped")), (1, 0));
    }
}

#[test]
fn an_offer_that_is_not_accepted_goes_to_another_host_even_at_most_once() {
    let mut world = World::with_instances("a b", &Definition { delivery: Delivery::AtMostOnce, ..on(one()) });
    world.run_patch();
    world.accept_on("a", 7);
    world.withdraw_from("a");
    assert_eq!(world.busy_hosts(), "b");
    world.accept_on("b", 1);
    world.withdraw_from("b");
    world.run_patch();
    assert_eq!(world.busy_hosts(), "b");
    world.attend("a", process(1, 1));
    assert_eq!(world.busy_hosts(), "a b");
}

#[test]
fn a_host_that_is_blocked_or_stopped_is_treated_by_if_offline_at_once() {
    let blocked = InstanceReport { obstacle: Some("the disk is full".into()), ..process(1, 1) };
    for report in [blocked, InstanceReport { is_stopping: true, ..process(1, 1) }] {
        let mut world = World::with_instances("a", &on(Hosts { if_offline: IfOffline::Fail, ..named("a") }));
        world.run_patch();
        world.attend("a", report);
        assert_eq!((world.recorded("TaskFailed"), world.open().len()), (1, 0));
    }
}

#[test]
fn if_offline_skip_waits_for_a_restart_until_the_agent_is_offline() {
    for (hosts, is_killed) in [(named("a"), false), (named("a"), true), (one(), false)] {
        let mut world = World::with_instances("a", &on(Hosts { if_offline: IfOffline::Skip, ..hosts }));
        if is_killed {
            world.run_patch();
            world.withdraw_from("a");
        } else {
            world.attend("a", InstanceReport { is_stopping: true, ..process(1, 1) });
            world.run_patch();
        }
        assert_eq!((world.busy_hosts().as_str(), world.open().len()), ("", 1));

        world.attend("a", process(2, 1));
        assert_eq!(world.busy_hosts(), "a");

        world.attend("a", InstanceReport { is_stopping: true, ..process(2, 1) });
        assert_eq!(world.open().len(), 1);
        world.connect("a", false);
        assert_eq!((world.recorded("TaskCancelled"), world.open().len()), (1, 0));
    }
}

#[test]
fn an_overdue_attempt_is_retried_only_if_its_host_has_killed_it() {
    let retry = Retry { max_attempts: 2, ..Retry::NONE };
    for (is_killed, end) in [(true, "TaskRetry"), (false, "TaskTimedOut")] {
        let mut world =
            World::with_instances("a", &Definition { timeout: Span::seconds(5), retry, ..on(one()) });
        world.run_patch();
        world.accept_on("a", 1);
        let (agent, (execution, token)) = (world.host("a"), world.attempt_on("a"));
        for (later_ms, overdue) in [(5_000, 0), (19_000, 0), (1_000, 1), (9_000, 1)] {
            world.now += later_ms;
            world.request_instance(InstanceRequest::Overdue {
                agent: agent.clone(),
                attempts: vec![((execution, token), true)],
            });
            assert_eq!((world.recorded("AttemptOverdue"), world.recorded(end)), (overdue, 0));
        }
        world.now += 1_000;
        if is_killed {
            let update = AttemptUpdate {
                agent: agent.clone(),
                execution,
                token,
                stored_on: None,
                end: Some(AgentEnd::Lost),
            };
            world.observe(AgentRequest::UpdateAttempts(vec![update]));
        }
        world
            .request_instance(InstanceRequest::Overdue { agent, attempts: vec![((execution, token), true)] });
        assert_eq!(world.recorded(end), 1);
    }
}

#[test]
fn if_offline_fail_ends_an_attempt_on_a_silent_host_after_its_timeout() {
    let retry = Retry { max_attempts: 2, ..Retry::NONE };
    for (if_offline, open) in [(IfOffline::Fail, 0), (IfOffline::Wait, 2)] {
        let hosts = Hosts { if_offline, ..each() };
        let mut world =
            World::with_instances("a", &Definition { timeout: Span::minutes(1), retry, ..on(hosts) });
        world.run_patch();
        world.accept_on("a", 1);
        let (agent, id) = (world.host("a"), world.attempt_on("a"));
        world.observe(AgentRequest::SetContact { silent: vec![id], reached: Vec::new() });

        for (later_ms, open) in [(59_000, 2), (60_000, open)] {
            world.now += later_ms;
            world.request_instance(InstanceRequest::Overdue {
                agent: agent.clone(),
                attempts: vec![(id, false)],
            });
            assert_eq!(world.open().len(), open);
        }
        let is_unknown = |event: &Event| {
            matches!(
                event,
                Event::TaskTimedOut { cause: crate::messages::event::GiveUpCause::OutcomeUnknown, .. }
            )
        };
        assert_eq!(world.count(is_unknown), usize::from(open == 0));
    }
}

#[test]
fn a_silent_host_holds_up_no_other_under_any_overlap_policy() {
    for overlap in [Overlap::Skip, Overlap::QueueOne, Overlap::QueueAll, Overlap::CancelRunning] {
        let mut world = World::with_instances("a b", &Definition { overlap, ..on(each()) });
        world.run_patch();
        world.accept_on("a", 1);
        for _ in 0..4 {
            assert_eq!(world.busy_hosts(), "a b", "{overlap:?}");
            world.end_on("b", succeeded());
            world.run_patch();
        }
        let held = world.open().iter().filter(|open| open.stage == Stage::Held).count();
        let expected = match overlap {
            Overlap::Skip => 0,
            Overlap::QueueAll => 4,
            _ => 1,
        };
        assert_eq!(held, expected, "{overlap:?}");
        world.end_on("a", succeeded());
        assert_eq!(world.busy_hosts(), if held == 0 { "b" } else { "a b" }, "{overlap:?}");
    }
}

#[test]
fn a_catch_up_waits_on_each_busy_host() {
    let mut world = World::with_instances("a b", &on(each()));
    let scheduled = Definition { trigger: definition().trigger, overlap: Overlap::Skip, ..on(each()) };
    let task = world.create(2, &scheduled, Some(2_000_000));
    world.now = 2_000_000;
    world.fire(task, 2_000_000, Some(3_000_000));

    world.now = 3_120_000;
    assert_eq!(world.fire(task, 3_000_000, Some(4_000_000)), (1, 0, 0));
    let held = world.open().iter().filter(|open| open.stage == Stage::Held && open.id.is_step()).count();
    assert_eq!((held, world.recorded("TaskSkipped")), (2, 0));
}

#[test]
fn an_occurrence_is_skipped_as_a_whole_while_all_hosts_are_busy_and_an_administrator_can_end_them() {
    let mut world = World::with_instances("a b", &Definition { overlap: Overlap::Skip, ..on(each()) });
    let run = world.run_patch();
    let skipped = world.client(Request::RunTask { task: TaskId(1) });
    assert!(matches!(skipped, Ok(Accepted::Execution { status: Status::Skipped, .. })), "{skipped:?}");
    world.manage(AgentRequest::Instance(InstanceRequest::Abandon(run), Since)).expect("ended");
    assert_eq!((world.recorded("TaskCancelled"), world.open().len()), (3, 0));
}

#[test]
fn a_restored_attempt_waits_for_lost_after_and_each_restore_raises_the_tokens() {
    let mut newest = 1_000;
    for restored_at in [2_000_000, 2_020_000] {
        let definition = Definition { lost_after: Some(Span::seconds(10)), ..on(one()) };
        let mut world = World::with_instances("a", &definition);
        let (execution, stamp) = (world.run_patch(), Timestamp(restored_at).into());
        (world.now, world.index) = (restored_at, world.index + 2);
        world.records.extend(world.replica.begin_restore(
            world.index - 1,
            stamp,
            Capability::AgentInstances.since(),
            false,
        ));
        world.records.extend(world.replica.revoke_open_work(world.index, stamp, true));
        for (later_ms, is_granted) in [(0, false), (12_999, false), (1, true)] {
            world.now += later_ms;
            world
                .scheduler(Request::WaitsOver(vec![(execution, Wait::Retry { attempts: 1 })]))
                .expect("applied");
            assert_eq!(world.open()[0].grant().is_some(), is_granted);
        }
        let token = world.attempt_on("a").1;
        assert!(
            token > newest && token < 1 << 53 && !world.replica.is_inherited_token(world.tenant(), token)
        );
        newest = token + 1_000;
    }
}

/// The host `a` has accepted an attempt that reboots it, and is offline.
fn rebooting() -> World {
    let retry = Retry { max_attempts: 3, ..Retry::NONE };
    let mut definition = Definition { timeout: Span::seconds(100), retry, ..on(one()) };
    definition.action.change_setup(|setup| setup.reboots = true);
    let mut world = World::with_instances("a", &definition);
    world.run_patch();
    assert_eq!(world.busy_hosts(), "", "the agent is too old");

    world.upgrade_agent("a");
    world.accept_on("a", 1);
    world.connect("a", false);
    world
}

#[test]
fn a_reboot_ends_at_its_timeout_without_a_retry_unless_the_host_is_about_to_report() {
    for (is_back, left_ms) in [(false, 1_000), (true, 31_000)] {
        let mut world = rebooting();
        world.now += 99_000;
        if is_back {
            world.attend("a", process(2, 2));
        }
        for (later_ms, ends) in [(left_ms - 500, 0), (500, 1)] {
            world.now += later_ms;
            world.request_instance(InstanceRequest::Overdue {
                agent: world.host("a"),
                attempts: vec![(world.attempt_on("a"), false)],
            });
            assert_eq!(world.recorded("TaskTimedOut"), ends);
        }
    }
}

#[test]
fn a_host_is_online_when_its_reboot_succeeds() {
    let mut world = rebooting();
    world.end_on("a", succeeded());
    assert_eq!((world.recorded("AgentOnline"), world.recorded("TaskCompleted")), (1, 1));
}
