//! Approvals that are not granted, and the values that an approver gives.

use escapement_base::json::Json;
use escapement_base::limits::APPROVAL_VALUES_BYTES_MAX;

use super::*;

fn asking() -> World {
    let parameter = |default: Option<&str>| Parameter {
        schema: "{}".into(),
        default: default.map(Into::into),
        from: None,
    };
    let parameters = [("replicas".into(), parameter(Some("2"))), ("version".into(), parameter(None))].into();
    let gate = Step::new("approve", StepWork::Approval(Approval { parameters, ..Approval::default() }));
    let deploy = reading("deploy", &["approve"], "{{steps.approve.result.parameters.version}}");
    World::started(&workflow(vec![gate, deploy])).0
}

fn grant_with(world: &mut World, values: &str) -> Result<Accepted, Rejection> {
    let decision = ApprovalDecision {
        execution: world.open_step("approve").id,
        is_granted: true,
        comment: None,
        artifacts: Hash::of(b""),
        parameters: Some(json(values)),
    };
    world.client(Request::Workflow(WorkflowRequest::Decide(decision), Since))
}

#[test]
fn a_later_step_reads_the_given_values_and_the_defaults() {
    let mut world = asking();
    grant_with(&mut world, r#"{"version":1.10}"#).expect("granted");
    assert_eq!(world.open_steps(), "deploy");

    let values = restored(&world.replica).values_of(&world.open_step("deploy")).expect("values");
    let document = Json::parse(&values.document).expect("JSON");
    let read = document.at("/steps/approve/result/parameters").map(Json::to_string);
    assert_eq!(read.as_deref(), Some(r#"{"replicas":2,"version":1.10}"#));
}

#[test]
fn values_that_are_too_long_decide_nothing() {
    let mut world = asking();
    let values = format!(r#"{{"version":"{}"}}"#, "a".repeat(APPROVAL_VALUES_BYTES_MAX));
    assert!(grant_with(&mut world, &values).is_err());
    assert_eq!(world.open_steps(), "approve");
}

#[test]
fn nothing_follows_an_approval_that_is_rejected_or_has_expired() {
    for expires in [false, true] {
        let (mut world, _, approval) = awaiting_approval();
        if expires {
            world.now += 60_000;
            assert!(
                world.decide_as("bob", approval, true).is_err(),
                "too late, although the timer has not fired"
            );
            world.scheduler(Request::WaitsOver(vec![(approval, Wait::Whole)])).expect("expired");
        } else {
            world.decide_as("ann", approval, false).expect("the requester may withdraw");
        }
        assert_eq!(world.skipped_steps(), "deploy:not_approved roll-back:not_approved announce:not_approved");
        assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
    }
}
