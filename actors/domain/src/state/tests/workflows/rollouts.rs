//! Rollouts by host, and starts that narrow a task's hosts.

use super::super::agents::{each, on, one, succeeded};
use super::*;
use crate::hosts::instance::InstanceRequest;
use crate::hosts::{AgentRequest, BatchSize, Hosts, IfOffline};
use crate::starts::{NewJob, StartRequest};
use crate::tasks::action::ProcessAction;
use crate::workflows::{HostOrder, KeptRollout, Plan};

/// Only `upgrade` runs on the hosts.
fn rollout(batch: u32) -> Definition {
    let work = StepWork::Action(Action::Process(ProcessAction::new("/bin/upgrade")));
    let mut definition = workflow(vec![
        step("drain", &[]),
        Step { work, ..step("upgrade", &["drain"]) },
        Step { is_finally: true, when: When::Always, ..reading("enable", &[], "{{steps.drain.result}}") },
    ]);
    definition.hosts =
        Some(Hosts { batch: vec![BatchSize::Hosts(batch)], stop_after_failures: Some(1), ..each() }.into());
    definition.host_order = Some(HostOrder::ByHost);
    definition
}

fn on_host(step: &str, host: &str) -> String {
    format!(r#"{step}{{"host":"{host}"}}"#)
}

fn open(world: &World) -> String {
    world.open_steps().replace(r#"{"host":""#, ":").replace(r#""}"#, "")
}

fn pass(world: &mut World, step: &str, host: &str) {
    world.end_step(&on_host(step, host), AttemptOutcome::Succeeded(Some(json(&format!(r#""from {host}""#)))));
}

#[test]
fn a_failure_lets_its_batch_finish_and_a_retry_takes_the_failed_host_first() {
    let mut world = World::with_agents("a b c d", &rollout(2));
    let run = world.run_patch();
    let before = world.replica.execution(run).cloned().expect("open");
    pass(&mut world, "drain", "b");
    world.end_on("b", failed());
    pass(&mut world, "enable", "b");
    assert_eq!(open(&world), "drain:a");

    pass(&mut world, "drain", "a");
    world.end_on("a", succeeded());
    let values = world.replica.values_of(&world.open_step(&on_host("enable", "a"))).expect("values");
    assert!(values.document.contains(r#""result":"from a""#), "{values:?}");
    pass(&mut world, "enable", "a");
    assert_eq!((&*open(&world), status_of_last(&world, TASK)), ("", Some(Status::Failed)));

    let plan = Plan::of(&rollout(2));
    let outcomes = [(0, 0), (0, 1), (0, 2), (1, 0), (1, 2)].map(|key| (key, Status::Succeeded));
    let hosts = ["a", "b", "c", "d"].map(Into::into).into();
    let kept = KeptRollout::decide(&plan, hosts, outcomes.into(), &[0, 1].into(), None);
    world.retry_workflow(&before, kept.to_steps(&plan), None);
    assert_eq!(open(&world), "drain:b");
    pass(&mut world, "drain", "b");
    world.end_on("b", succeeded());
    pass(&mut world, "enable", "b");
    assert_eq!(open(&world), "drain:c drain:d");
}

#[test]
fn a_cancelled_rollout_cleans_up_only_the_hosts_that_have_begun() {
    let mut world = World::with_agents("a b", &rollout(1));
    let execution = world.run_patch();
    world.connect("a", false);
    pass(&mut world, "drain", "a");
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    assert_eq!(open(&world), "enable:a");

    pass(&mut world, "enable", "a");
    assert_eq!(status_of_last(&world, TASK), Some(Status::Cancelled));
}

#[test]
fn an_unavailable_host_is_not_drained() {
    for (if_offline, expected) in [
        (IfOffline::Wait, None),
        (IfOffline::Fail, Some(Status::Failed)),
        (IfOffline::Skip, Some(Status::Cancelled)),
    ] {
        let mut definition = rollout(1);
        definition.hosts.as_mut().expect("hosts").if_offline = if_offline;
        let mut world = World::with_agents("a", &definition);
        world.connect("a", false);
        world.run_patch();
        while world.replica.left_over() {
            world.scheduler(Request::Continue).expect("accepted");
        }

        assert!(world.open().iter().all(|open| open.grant().is_none()));
        assert_eq!(status_of_last(&world, TASK), expected);
    }
}

#[test]
fn a_host_that_is_given_up_before_its_first_step_fails_and_runs_no_handler() {
    let on_agent = |name: &str, needs: &[&str]| Step {
        work: StepWork::Action(Action::Process(ProcessAction::new("/bin/service"))),
        ..step(name, needs)
    };
    let mut stop = on_agent("stop", &[]);
    stop.options.change(|options| options.allows_failure = true);
    let action = workflow(vec![stop, Step { when: When::Failed, ..on_agent("kill", &["stop"]) }]).action;
    let definition = Definition { action, overlap: Overlap::QueueOne, ..rollout(1) };

    for (format, is_stalled) in [(25, false), (25, true), (26, false), (26, true)] {
        let mut world = in_format(format, || World::with_agents("a", &definition));
        world.connect("a", false);
        let run = world.run_patch();
        if is_stalled {
            world.run_patch();
            world.observe(AgentRequest::Instance(InstanceRequest::EndStalls(vec![run]), Since));
        } else {
            let queued = world.open_step(&on_host("stop", "a"));
            let (until, wait) = queued.waits().next().expect("it waits for its host");
            world.now = until.0;
            world.scheduler(Request::WaitsOver(vec![(queued.id, wait)])).expect("accepted");
        }
        while world.replica.left_over() {
            world.scheduler(Request::Continue).expect("accepted");
        }

        assert_eq!(open(&world).contains("kill:a"), format == 25, "stalled: {is_stalled}");
        assert_eq!(status_of_last(&world, TASK), (format == 26).then_some(Status::Failed));
    }
}

#[test]
fn an_approval_decides_for_all_hosts() {
    for (is_granted, expected) in [(true, "drain:a"), (false, "")] {
        let mut definition = rollout(1);
        definition.action = workflow([&[approval(&[])], definition.action.steps()].concat()).action;
        let mut world = World::with_agents("a b", &definition);
        world.run_patch();
        assert_eq!(open(&world), "approve");

        world.decide_as("lead", world.open_step("approve").id, is_granted).expect("decided");
        assert_eq!(open(&world), expected);
    }
}

#[test]
fn a_start_narrows_its_tasks_hosts_and_never_widens_them() {
    for mut hosts in [one(), each()] {
        hosts.selector.names = ["b".into(), "c".into()].into();
        for (only, expected) in [("a c", "c"), ("a", "")] {
            let mut world = World::with_agents("a b c", &on(hosts.clone()));
            let hosts = Some(Arc::new(only.split(' ').map(Into::into).collect()));
            let jobs = vec![NewJob { hosts, ..NewJob::default() }];
            world
                .client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into())
                .expect("started");
            assert_eq!(world.busy_hosts(), expected);
        }
    }
}

#[test]
fn a_narrowed_start_fails_if_its_task_has_lost_its_hosts() {
    let plain = Definition { hosts: None, ..on(one()) };
    let moved =
        Step { hosts: Some(each().into()), ..Step::new("patch", StepWork::Action(plain.action.clone())) };
    for definition in [plain, workflow(vec![moved])] {
        let mut world = World::with_agents("a b", &definition);
        let jobs = vec![NewJob { hosts: Some(Arc::new(["a".into()].into())), ..NewJob::default() }];
        world.client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into()).expect("started");
        assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
        let names_cause = |event: &Event| match event {
            Event::TaskFailed { ended, .. } => ended.error.as_ref().is_some_and(|it| it.contains("`on`")),
            _ => false,
        };
        assert_ne!(world.count(names_cause), 0);
    }
}

#[test]
fn a_retry_keeps_the_steps_that_no_clean_up_can_have_undone() {
    let plan = Plan::of(&rollout(1));
    for (step, status, from, expected) in [
        (2, Status::Failed, None, 0),
        (2, Status::Skipped, None, 1),
        (2, Status::Succeeded, Some(1), 1),
        (1, Status::Succeeded, None, 2),
    ] {
        let outcomes = [((0, 0), Status::Succeeded), ((0, step), status)];
        let kept = KeptRollout::decide(&plan, vec!["a".into()], outcomes.into(), &[0].into(), from);
        assert_eq!(kept.outcomes.len(), expected, "step {step}: {status:?}");
    }
}

#[test]
fn a_narrowed_success_ends_only_the_failures_of_runs_on_its_hosts() {
    let mut world = World::with_agents("a b", &on(one()));

    for (only, succeeds, is_failing) in [
        (Some("a"), false, true),
        (Some("b"), false, true),
        (Some("a"), true, true),
        (Some("b"), true, false),
        (None, false, true),
        (Some("a"), true, true),
        (Some("b"), true, true),
        (None, true, false),
    ] {
        let hosts = only.map(|host| Arc::new([host.into()].into()));
        let jobs = vec![NewJob { hosts, ..NewJob::default() }];
        world.client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into()).expect("started");
        let host = world.busy_hosts();
        world.end_on(&host, if succeeds { succeeded() } else { failed() });
        assert_eq!(world.task(TASK).is_failing(), is_failing, "{only:?} {succeeds}");
    }

    let jobs = vec![NewJob::default()];
    world.client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into()).expect("started");
    let host = world.busy_hosts();
    world.end_on(&host, failed());
    let at = world.task(TASK).last_failure().expect("it has failed").scheduled_at;
    world
        .client(Request::Resolve { task: TASK, at, reason: "known".into(), since: Since })
        .expect("resolved");
    assert!(!world.task(TASK).is_failing());
}

#[test]
fn a_narrowed_run_needs_a_success_only_on_the_hosts_on_which_it_has_failed() {
    let mut world = World::with_agents("a b", &on(each()));

    for (only, failing, is_failing) in [("a b", "b", true), ("a", "", true), ("b", "", false)] {
        let hosts = Some(Arc::new(only.split(' ').map(Into::into).collect()));
        let jobs = vec![NewJob { hosts, ..NewJob::default() }];
        world.client(StartRequest::Run { task: TASK, jobs, override_reason: None }.into()).expect("started");
        for host in only.split(' ') {
            world.end_on(host, if host == failing { failed() } else { succeeded() });
        }
        assert_eq!(world.task(TASK).is_failing(), is_failing, "{only}");
    }
}
