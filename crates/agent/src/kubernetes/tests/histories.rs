//! The outcome of each history of a Pod.

use escapement_base::timestamp::Timestamp;
use serde_json::{Value, json};

use crate::kubernetes::gate::{self, ADMITTED_ANNOTATION, GATE};
use crate::kubernetes::outcome::{Stage, Verdict, outcome};
use crate::kubernetes::status::{EXIT_ANNOTATION, POD_ANNOTATION, Pod, Status};

/// A row has what the agent sees or does, in order, and then the outcome. A state of the Pod is its phase and its fields.
/// An exit is `CODE@SECOND` or `CODE@SECOND@REASON`. The Pod's deadline is second 100, and its grace is 30 s.
/// After a colon comes a part of the messages.
const HISTORIES: &str = "
    # Undisturbed
    Pending main=waits; Running main=runs -> continues
    Running main=runs; Succeeded main=0@10 -> exit 0
    Succeeded main=0@10; Running main=runs -> exit 0
    Succeeded main=0@101 -> exit 0
    Failed main=137@10@OOMKilled -> exit 137
    Failed init=4@10 main=waits -> exit 4
    Succeeded init=137@40 main=0@10 -> exit 0
    Failed main=0@10 side=2@20 -> partial: exit code 0 of the program; exit code 2 of the container `side`
    Failed main=3@10 side=2@5 -> exit 3
    Pending main=InvalidImageName -> refused

    # The node reboots or fails
    Running main=runs; Failed main=255@50@Unknown -> unknown
    Pending main=waits; Failed main=255@50@Unknown -> unknown
    Failed init=255@50@Unknown main=waits -> unknown
    Running main=runs; Failed main=137@0@ContainerStatusUnknown -> unknown
    Running main=runs; Failed main=255@200@Unknown reason=DeadlineExceeded -> unknown
    Running main=runs; timeout; Failed main=255@200@Unknown deleted=100 -> unknown
    Running main=runs; timeout; Failed main=runs target=DeletionByPodGC deleted=100 -> unknown
    Running main=runs; timeout; Succeeded main=0@50 deleted=100 -> exit 0
    Failed main=255@50@Unknown side=2@20 -> unknown
    Failed main=0@10 side=255@50@Unknown -> exit 0
    Running main=0@10 side=runs; Failed main=137@0@ContainerStatusUnknown side=255@50@Unknown -> exit 0
    Failed main=255@50@Error -> exit 255

    # A sidecar outlasts the program
    Running main=0@10 side=runs -> continues
    Running main=0@99 side=runs; timeout; Failed main=0@99 side=137@130 deleted=100 -> exit 0
    Running main=5@10 side=runs; timeout -> exit 5
    Running main=0@10 init=runs; timeout -> exit 0
    Running main=0@10 side=runs; cancel -> exit 0
    Failed main=0@10 side=137@130 reason=DeadlineExceeded -> exit 0
    Running main=0@10 side=runs; job DeadlineExceeded; gone -> exit 0
    Running main=0@10 side=runs; Failed main=0@10 side=137@50 reason=Evicted -> exit 0

    # The agent restarts after it has recorded the exit in the Job
    Running main=0@10 side=runs; timeout; restart; gone -> exit 0
    Running main=5@10 side=runs; cancel; restart; gone -> exit 5
    Running main=0@99 side=runs; timeout; restart; Failed main=0@99 side=137@130 deleted=100 -> exit 0

    # The agent crashes while a sidecar runs
    Running main=0@10 side=runs; crash -> continues
    Running main=0@10 side=runs; crash; Running main=0@10 side=runs -> continues
    Running main=0@10 side=runs; crash; job BackoffLimitExceeded; gone -> exit 0
    Running main=5@10 init=runs; crash; job DeadlineExceeded; gone -> exit 5
    Running main=0@49 side=runs; crash; Failed main=0@49 side=137@80 deleted=50 -> exit 0
    Running main=0@10 side=runs; crash; Failed main=0@10 side=2@20 -> partial

    # Another container does not start
    Pending main=0@10 side=NoConfig -> continues
    Pending main=0@10 side=NoConfig; Succeeded main=0@10 side=0@20 -> exit 0
    Pending main=0@10 side=NoConfig; timeout; Failed main=0@10 side=137@0@ContainerStatusUnknown -> partial: NoConfig
    Pending main=0@10 side=NoConfig; crash; job DeadlineExceeded; gone -> partial: NoConfig
    Pending main=0@10 side=NoConfig; crash; job Complete; gone -> exit 0
    Failed main=0@10 side=137@0@ContainerStatusUnknown reason=DeadlineExceeded -> partial
    Running main=0@10 side=runs; Failed main=0@10 side=137@0@ContainerStatusUnknown -> exit 0
    Pending main=0@10 side=ErrImageNeverPull; refuse -> partial: ErrImageNeverPull
    Pending main=runs side=ErrImageNeverPull; refuse; Failed main=0@11 side=waits deleted=10 -> unknown: exit code 0
    Pending main=InvalidImageName; refuse; Failed main=137@0@ContainerStatusUnknown deleted=10 -> refused

    # Timeouts and cancels
    timeout -> timed out
    Pending main=waits; timeout; Failed main=137@0@ContainerStatusUnknown deleted=100 -> timed out
    Pending init=runs main=waits; timeout; Failed init=137@130 main=waits deleted=100 -> timed out
    Running main=runs; timeout; Succeeded main=0@100 deleted=100 -> unknown: exited with 0
    Running main=runs; timeout; Failed main=143@100 deleted=100 -> timed out: exit code 143
    Running main=runs side=3@5; timeout; Failed main=137@130 side=3@5 deleted=100 -> timed out: 3 of the container `side`
    Running main=runs; timeout; Succeeded main=0@99 deleted=100 -> unknown
    Running main=0@100; Failed main=0@100 reason=DeadlineExceeded -> unknown
    Running main=143@100; Failed main=143@100 reason=DeadlineExceeded -> timed out
    job DeadlineExceeded; Failed main=137@170 deleted=140 -> timed out
    Running main=runs; cancel; Succeeded main=0@50 deleted=50 -> cancelled

    # Evictions and deletions
    Running main=runs target=PreemptionByScheduler; Running main=runs; Succeeded main=0@50 -> exit 0
    Running main=runs target=Other; Running main=runs; Failed main=3@50 -> exit 3
    Succeeded main=0@50 target=EvictionByEvictionAPI -> exit 0
    Running main=runs; Succeeded main=0@50 target=EvictionByEvictionAPI deleted=50 -> unknown
    Running main=0@49; Succeeded main=0@49 target=PreemptionByScheduler deleted=50 -> exit 0
    Running main=runs; Succeeded main=0@50 target=TerminationByKubelet -> unknown
    Running main=137@50; Failed main=137@50 reason=Evicted -> unknown
    Running main=runs deleted=50; Succeeded main=0@20 deleted=50 -> exit 0
    Succeeded main=0@40 deleted=50 grace=0 -> exit 0
    Succeeded main=0@51 deleted=50 -> unknown
    Failed main=0@50 side=137@80 deleted=81 grace=0 -> unknown

    # The Pod's end is not seen
    gone -> continues
    job Complete -> continues
    job Complete; gone -> unknown
    job Complete; events Started; gone -> exit 0
    Running main=runs; job Complete; events Started; gone -> exit 0
    Running main=runs deleted=50; job Complete; events Started; gone -> unknown
    job Complete; events Started Killing; gone -> unknown
    job Complete; events Pulled; gone -> unknown
    job BackoffLimitExceeded; events Started; gone -> unknown
    job JobResumed; Succeeded main=0@10 -> exit 0: may have run twice
    job DeadlineExceeded; gone -> unknown
    Pending main=waits; job DeadlineExceeded; gone -> unknown
    Running main=runs; job BackoffLimitExceeded; gone -> unknown
    job PodFailurePolicy; events Started; gone -> unknown

    # Only the Pod `p` passes the gate
    admitted=; Pending gated=p -> lifts
    admitted=p; Pending gated=p; gone -> lifts
    admitted=; Pending gated=q deleted=5 -> continues
    admitted=; Pending gated=q; Pending gated=q deleted=5; Pending gated=p -> lifts
    admitted=p; Running main=runs; Pending gated=p -> continues
    admitted=; Running main=runs; Pending gated=q -> continues
    admitted=p; Pending gated=q -> continues
    admitted=p; Pending gated=q; gone -> unknown: suspended
    admitted=p; Pending main=waits; Pending gated=q; gone -> unknown: suspended
    admitted=p; gone -> unknown: suspended
    admitted=p; Pending gated=q; Succeeded main=0@10 -> exit 0
    Running main=0@10 side=runs; crash; admitted=p; Pending gated=q; gone -> exit 0
    admitted=; job DeadlineExceeded; gone -> timed out
    admitted=p; job DeadlineExceeded; gone -> unknown
";

fn time(second: i64) -> String {
    Timestamp(second * 1_000).to_string()
}

fn container(name: &str, state: &str) -> Value {
    let state = match state.split('@').collect::<Vec<_>>()[..] {
        ["runs"] => json!({ "running": {} }),
        [code, second, ref reason @ ..] => {
            let code: i32 = code.parse().unwrap();
            let at = time(second.parse().unwrap());
            json!({ "terminated": { "exitCode": code, "finishedAt": at, "reason": reason.first() } })
        }
        _ => json!({ "waiting": { "reason": state } }),
    };
    json!({ "name": name, "state": state })
}

pub(super) fn pod(state: &str) -> Value {
    let (phase, fields) = state.split_once(' ').unwrap();
    let grace = if fields.contains("grace=0") { 0 } else { 30 };
    let mut metadata = json!({ "name": "p" });
    let mut status = json!({ "phase": phase, "startTime": time(0), "containerStatuses": [] });
    let mut spec = json!({ "activeDeadlineSeconds": 100, "terminationGracePeriodSeconds": 30 });
    for (key, value) in fields.split(' ').map(|it| it.split_once('=').unwrap()) {
        match key {
            "main" | "side" => {
                status["containerStatuses"].as_array_mut().unwrap().push(container(key, value))
            }
            "init" => status["initContainerStatuses"] = json!([container(key, value)]),
            "reason" => status["reason"] = value.into(),
            "gated" => {
                metadata["name"] = value.into();
                spec["schedulingGates"] = json!([{ "name": "own" }, { "name": GATE }]);
            }
            "target" => {
                status["conditions"] =
                    json!([{ "type": "DisruptionTarget", "status": "True", "reason": value }])
            }
            "deleted" => {
                metadata["deletionTimestamp"] = time(value.parse::<i64>().unwrap() + grace).into();
                metadata["deletionGracePeriodSeconds"] = grace.into();
            }
            _ => assert_eq!(key, "grace"),
        }
    }
    json!({ "metadata": metadata, "spec": spec, "status": status })
}

fn outcome_of(history: &str) -> (Option<Verdict>, Status) {
    let refused = Verdict::Refused(String::new());
    let mut job = Value::Null;
    let mut status = Status::default();
    let mut stage = Stage::Watching;
    for step in history.split("; ") {
        match (step, step.strip_prefix("job ")) {
            ("timeout", _) => stage = Stage::Stopped(&Verdict::TimedOut),
            ("cancel", _) => stage = Stage::Stopped(&Verdict::Cancelled),
            ("gone", _) => stage = Stage::PodGone,
            ("refuse", _) => stage = Stage::Stopped(&refused),
            ("crash", _) => {
                job["metadata"]["annotations"][POD_ANNOTATION] =
                    status.pod.as_ref().and_then(Pod::record).into();
                status = Status::default();
                status.take_job(&job);
            }
            _ if step.starts_with("events ") => {
                let object = json!({ "fieldPath": "spec.containers{main}" });
                let event = |reason: &str| json!({ "reason": reason, "involvedObject": object });
                status.take_events(&step.split(' ').skip(1).map(event).collect::<Vec<_>>(), "main");
            }
            _ if step.starts_with("admitted=") => {
                gate::add(&mut job);
                job["metadata"]["annotations"][ADMITTED_ANNOTATION] = step.strip_prefix("admitted=").into();
                status.take_job(&job);
            }
            ("restart", _) => {
                let Some(Verdict::Exited(exit)) = outcome(&status, stage) else { panic!("{history}") };
                let annotations = json!({ EXIT_ANNOTATION: json!(exit).to_string() });
                status = Status::default();
                status.take_job(&json!({ "metadata": { "annotations": annotations } }));
                stage = Stage::Watching;
            }
            (_, Some(reason)) => {
                let (kind, value) = match reason {
                    "Complete" => (reason, "True"),
                    "JobResumed" => ("Suspended", "False"),
                    _ => ("Failed", "True"),
                };
                let condition = json!({ "type": kind, "status": value, "reason": reason });
                job["status"]["conditions"] = json!([condition]);
                status.take_job(&job);
            }
            _ => status.take_pod(&pod(step), "main"),
        }
    }
    (outcome(&status, stage), status)
}

#[test]
fn a_finished_program_keeps_its_exit_code_and_an_unknown_outcome_is_no_known_failure() {
    for row in HISTORIES.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#')) {
        let (history, expected) = row.split_once(" -> ").unwrap();
        let (expected, message) = expected.split_once(": ").unwrap_or((expected, ""));
        let (verdict, status) = outcome_of(history);
        let cause = status.timeout_cause().filter(|_| verdict == Some(Verdict::TimedOut));
        let messages = format!("{verdict:?} {cause:?} {:?}", status.notes());
        assert!(messages.contains(message), "{history}: {messages}");

        let found = match verdict {
            None if status.gate.candidate().is_some() => "lifts",
            None => "continues",
            Some(Verdict::Exited(exit)) if exit.is_partial => "partial",
            Some(Verdict::Exited(exit)) => &format!("exit {}", exit.code),
            Some(Verdict::Disrupted(_)) => "unknown",
            Some(Verdict::Refused(_)) => "refused",
            Some(Verdict::TimedOut) => "timed out",
            Some(Verdict::Cancelled) => "cancelled",
            Some(Verdict::Lost) => "lost",
        };
        assert_eq!(found, expected, "{history}");
    }
}
