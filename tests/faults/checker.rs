//! Tests of the checker itself: tampered evidence must fail, or no verdict in this suite means anything.

use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Definition;
use escapement_simulation::evidence::{ClientRequest, ClientResponse, Operation, OperationOutcome};
use escapement_simulation::profile::{LATENESS_WITH_QUORUM_MS, RECOVERY_MS};

use crate::campaign::await_drained;
use crate::evidence::Case;
use crate::harness::cluster::Cluster;
use crate::harness::target::{Call, Target};
use crate::harness::wait::{now_ms, until};
use crate::load::Load;

const TASKS: usize = 60;
const BULKS: usize = 5;
/// How long the node is frozen, in ms: longer than the lateness allowed while there is a quorum.
const FROZEN_MS: i64 = LATENESS_WITH_QUORUM_MS + 6_000;

/// Asserts that the tampered evidence violates an invariant.
#[track_caller]
fn check(case: &Case, invariant: &str, tamper: impl FnOnce(&mut Case)) {
    let mut tampered = case.clone();
    tamper(&mut tampered);
    let found = tampered.judge().violations;
    assert!(found.iter().any(|one| one.starts_with(invariant)), "no `{invariant}` in {found:?}");
}

/// Waits until all executions have ended, stops the only node, and collects the evidence.
#[track_caller]
fn gather(cluster: &mut Cluster, target: &Target, mut load: Load, epoch: i64) -> Case {
    let operations = load.stop();
    let quiesced = now_ms();
    await_drained(&cluster.api(1));
    let drained = now_ms();
    assert_eq!(cluster.terminate(1), Some(0));
    Case {
        epoch,
        quiesced,
        drained,
        data: vec![cluster.data(1)],
        operations,
        calls: target.calls(),
        disturbances: Vec::new(),
        without_quorum: Vec::new(),
        frozen: Vec::new(),
    }
}

#[test]
fn tampered_evidence_violates_the_invariants() {
    let epoch = now_ms() - 60_000;
    let mut cluster = Cluster::start(1);
    let target = Target::start();
    let mut load = Load::new(vec![cluster.api(1)], epoch);
    load.start_editors(&target);
    let due = (0..BULKS).map(|_| load.create_due(&target, TASKS / BULKS, 1_500, 1_000));
    let last_due = due.max().expect("some");
    let called = || target.calls().iter().filter(|call| is_once(call)).count();
    until("everything has fallen due", || now_ms() > last_due && called() >= TASKS);
    let case = gather(&mut cluster, &target, load, epoch);
    let verdict = case.clone().judge();
    assert!(verdict.violations.is_empty(), "{:?}", verdict.violations);
    assert!(verdict.tasks > TASKS && verdict.fires > TASKS, "{verdict:?}");
    // Use only one-off tasks: a task that an editor deletes may stop in the middle of a call.
    let once: Vec<usize> = (0..case.calls.len()).filter(|place| is_once(&case.calls[*place])).collect();
    check(&case, "fencing", |case| drop(case.calls.remove(once[7])));
    check(&case, "once", |case| drop(case.calls.remove(once[7])));
    check(&case, "fencing", |case| case.calls[once[2]].answered = false);
    check(&case, "duplicate", |case| case.calls.push(case.calls[once[0]].clone()));
    check(&case, "early", |case| case.calls[once[3]].at_ms -= 10_000);
    check(&case, "fencing", |case| case.calls[once[4]].at_ms += 10_000);
    check(&case, "acknowledged", |case| {
        bulk(case, 0).knowledge = OperationOutcome::Done(ClientResponse::Tasks(vec![TaskId(1)]));
    });
    check(&case, "acknowledged", |case| drop(requested(case, 1).pop()));
    check(&case, "acknowledged", |case| requested(case, 1)[0].name = "another".into());
    check(&case, "acknowledged", |case| {
        let first = bulk(case, 0).number;
        bulk(case, 1).number = first;
    });
    check(&case, "linearizable", |case| bulk(case, 2).issued += 10_000);
    check(&case, "linearizable", |case| bulk(case, 2).answered -= 10_000);
    check(&case, "linearizable", |case| {
        let is_read = |operation: &&mut Operation| matches!(operation.wish, ClientRequest::Read(_));
        let read = case.operations.iter_mut().rfind(is_read).expect("something was read");
        read.knowledge = OperationOutcome::Done(ClientResponse::Absent);
    });
}

/// Whether the call came from a one-off task.
fn is_once(call: &Call) -> bool {
    call.body.contains("once-")
}

/// One of the operations that created several tasks.
fn bulk(case: &mut Case, which: usize) -> &mut Operation {
    let several = |operation: &&mut Operation| matches!(&operation.wish, ClientRequest::Create(definitions) if definitions.len() > 1);
    case.operations.iter_mut().filter(several).nth(which).expect("enough matching items")
}

/// The definitions that a bulk operation requested.
fn requested(case: &mut Case, which: usize) -> &mut Vec<Definition> {
    match &mut bulk(case, which).wish {
        ClientRequest::Create(requested) => requested,
        other => panic!("{other:?}"),
    }
}

#[test]
fn lateness_of_a_frozen_node_is_a_violation_unless_the_outage_is_declared() {
    let epoch = now_ms() - 60_000;
    let mut cluster = Cluster::start(1);
    let target = Target::start();
    let load = Load::new(vec![cluster.api(1)], epoch);
    let last_due = load.create_due(&target, TASKS, 3_000, 1_000);
    let still = (now_ms(), now_ms() + FROZEN_MS);
    cluster.node(1).freeze();
    until("the node has been frozen long enough", || now_ms() >= still.1);
    cluster.node(1).thaw();
    until("everything has run", || now_ms() > last_due && target.calls().len() >= TASKS);
    let case = gather(&mut cluster, &target, load, epoch);
    let recovered = (still.0, still.1 + RECOVERY_MS.cast_signed());
    let mut declared = case.clone();
    declared.frozen.push((1, still.0, still.1));
    check(&declared, "late", |_| ());
    declared.disturbances.push(recovered);
    check(&declared, "late", |_| ());
    declared.without_quorum.push(recovered);
    let verdict = declared.judge();
    assert!(verdict.violations.is_empty(), "{:?}", verdict.violations);
}
