//! Reconciliation of the hosts of a run, from logs that the state machine would never write.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::messages::event::AttemptEnded;
use escapement_domain::workflows::{Matrix, WorkflowEvent};

use super::*;

fn run() -> ExecutionId {
    Occurrence::Scheduled(minute(1)).execution_id(TASK, minute(1))
}

fn expanded(hosts: &[&str]) -> Event {
    let hosts: Vec<Arc<str>> = hosts.iter().map(|host| Arc::from(*host)).collect();
    let matrix = Arc::new(Matrix::of_hosts(&hosts).expect("a few hosts"));
    let event =
        WorkflowEvent::MatrixExpanded { task: TASK, run: run(), step: 0, name: "hosts".into(), matrix };
    Event::Workflow(event, Since)
}

fn completed(execution: ExecutionId) -> Event {
    let ended = AttemptEnded {
        token: 1,
        started_at: minute(1),
        finished_at: minute(1),
        failure: None,
        error: None,
        failed_items: None,
        usage: None,
        artifacts: Vec::new(),
        error_line: None,
    };
    Event::TaskCompleted { task: TASK, execution, ended, result: None }
}

/// The events that create an item's execution and complete it.
fn succeeded(item: u32, host: Option<&str>) -> [Event; 2] {
    let occurrence = Occurrence::Step { run: run(), round: 1, step: 0, item: Some(item), since: Since };
    let execution = occurrence.execution_id(TASK, minute(1));
    let scheduled = Event::TaskScheduled {
        slot: 0,
        task: TASK,
        execution,
        occurrence,
        scheduled_at: minute(1),
        task_version: 1,
        next: FOLLOWING,
        held: false,
        binding: Some(Arc::new(ExecutionInputs { host: host.map(Arc::from), ..ExecutionInputs::default() })),
        number: 0,
    };
    [scheduled, completed(execution)]
}

fn reconcile(events: Vec<Event>) -> Vec<StepHosts> {
    let mut fires = [Fire {
        at: minute(1),
        moved_from: None,
        task: TASK,
        status: FireStatus::OnTime,
        reason: None,
        settled: Some(Settled { at: minute(1), log_index: 1, sequence: 1, execution: Some(run()) }),
        hosts: Some(Vec::new()),
        lent_to: None,
        handled_at: None,
        timer: None,
    }];
    let mut ledger = HostLedger::of(&fires).expect("a run");
    for (sequence, event) in (2..).zip(events) {
        ledger.take(&record(sequence, minute(1), event));
    }
    ledger.close(&mut fires);
    fires[0].hosts.take().expect("kept")
}

fn outcomes(step: &StepHosts) -> Vec<(&str, HostOutcome)> {
    step.exceptions.iter().map(|host| (&*host.host, host.outcome)).collect()
}

#[test]
fn a_host_with_no_outcome_or_two_in_an_ended_run_is_a_discrepancy() {
    let mut events = vec![expanded(&["a", "b", "c"])];
    events.extend(succeeded(0, Some("a")));
    let [scheduled, ended] = succeeded(1, Some("b"));
    events.extend([scheduled, ended.clone(), ended]);
    let open = reconcile(events.clone());
    assert_eq!(outcomes(&open[0]), [("b", HostOutcome::Duplicate), ("c", HostOutcome::Pending)]);
    events.push(completed(run()));
    let ended = reconcile(events);
    assert_eq!(outcomes(&ended[0]), [("b", HostOutcome::Duplicate), ("c", HostOutcome::Missing)]);
    assert_eq!((ended[0].total, ended[0].ran, ended[0].succeeded), (3, 2, 1));
}

#[test]
fn a_matrix_with_an_axis_named_host_is_not_a_run_on_each_host() {
    let mut events = vec![expanded(&["a", "b"])];
    events.extend(succeeded(0, None));
    assert_eq!(reconcile(events), []);
}
