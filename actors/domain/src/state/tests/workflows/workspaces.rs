//! The host of a workspace, and its loss.

use super::super::agents::{one, report, succeeded};
use super::*;
use crate::hosts::{AgentReport, AgentRequest, SCRIPTS_FACT};
use crate::tasks::action::ProcessAction;
use crate::workflows::Workspace;

fn sharing(name: &str, needs: &[&str]) -> Step {
    let mut action = Action::Process(ProcessAction::new(format!("/bin/{name}")));
    action.change_setup(|it| it.workspace = Some(Workspace { is_shared: true, ..Workspace::default() }));
    let mut step = Step { work: StepWork::Action(action), ..step(name, needs) };
    step.options.change(|options| options.allows_failure = true);
    step
}

/// A run whose workspace is on `b`, because `a` does not allow all of its programs.
fn prepared() -> World {
    let last = Step { is_finally: true, when: When::Always, ..sharing("last", &[]) };
    let steps = vec![sharing("one", &[]), sharing("two", &[]), sharing("three", &["two"]), last];
    let mut world = World::with_agents("a b", &Definition { hosts: Some(one().into()), ..workflow(steps) });
    for (name, programs) in [
        ("a", Programs::Listed(["/bin/one", "/bin/last"].into_iter().map(Into::into).collect())),
        ("b", Programs::Any),
    ] {
        let mut report = AgentReport { facts: [(SCRIPTS_FACT.into(), "yes".into())].into(), ..report(1) };
        report.offers.programs = programs;
        world.observe(AgentRequest::Report { agent: (world.tenant(), name.into()), report });
    }

    world.run_patch();
    assert_eq!((&*world.open_steps(), &*world.busy_hosts()), ("workspace", "b"));
    world.end_on("b", succeeded());
    world
}

fn lose_attempt(world: &mut World) {
    world.silence(world.attempt_on("b"));
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }
}

#[test]
fn all_steps_wait_for_the_host_of_their_workspace() {
    let mut world = prepared();
    for _ in 0..4 {
        assert_eq!(world.busy_hosts(), "b");
        world.end_on("b", succeeded());
    }
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn a_lost_host_fails_the_run_despite_allow_failure_and_finally_runs_elsewhere() {
    let mut world = prepared();
    world.connect("b", false);
    assert_eq!(world.open_steps(), "one", "its attempt may still run");

    lose_attempt(&mut world);
    assert_eq!((&*world.open_steps(), &*world.busy_hosts()), ("last", "a"));
    world.end_on("a", succeeded());
    assert_eq!(
        (&*world.skipped_steps(), status_of_last(&world, TASK)),
        ("three:condition", Some(Status::Failed))
    );
}

#[test]
fn a_run_ends_if_no_host_is_left_for_finally() {
    let mut world = prepared();
    world.connect("a", false);
    world.connect("b", false);
    lose_attempt(&mut world);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
}
