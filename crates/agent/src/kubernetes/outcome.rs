//! Derives the outcome of a Job from what is known of it and of its Pod. Pure.
//!
//! Invariants: a program that has exited by itself keeps its exit code, whatever stops its Pod later. One that may have
//! finished unseen never ends with an exit code or a timeout, after which `at_most_once` would allow a retry. Nor does one
//! that has exited with 0.

use super::status::{Exit, Pod, Program, Status};

/// The messages of a Job that cannot create its Pod, and that no later try changes.
const HOPELESS_REFUSALS: [&str; 3] = ["violates PodSecurity", "must specify", " is invalid: "];
const DELETED_UNSEEN: &str =
    "its Pod was deleted after its timeout, before the agent saw it end, so its outcome is unknown";
const INTERRUPTED: &str = "its Pod was deleted, as when its Job is suspended, so its outcome is unknown";

/// How an attempt ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Its program has exited by itself, or an init container has failed.
    Exited(Exit),
    /// Kubernetes or a person has stopped it, and it is unknown how much of its work is done.
    Disrupted(String),
    /// A container cannot start. The program may have, so this is final only once the Pod has stopped.
    Refused(String),
    TimedOut,
    Cancelled,
    Lost,
}

/// What the agent knows besides the status.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage<'a> {
    Watching,
    /// A direct read has found no Pod.
    PodGone,
    /// The agent has stopped the Job for this reason, and nothing of it runs any more.
    Stopped(&'a Verdict),
}

/// Returns `None` while the attempt continues.
pub(super) fn outcome(status: &Status, stage: Stage<'_>) -> Option<Verdict> {
    // The instance that has stopped the Pod has also seen its last states, so only a later one needs the record.
    if let (Some(exit), Stage::Watching | Stage::PodGone) = (&status.recorded_exit, stage) {
        return Some(Verdict::Exited(exit.clone()));
    }

    let recorded = status.recorded_pod.as_ref().filter(|_| !matches!(stage, Stage::Watching));
    let pod = status.pod.as_ref().or(recorded);
    if let (Some(completion), Stage::PodGone) = (&status.completion, stage) {
        match pod.map(|it| &it.program) {
            Some(Program::Finished(exit)) => return Some(Verdict::Exited(exit.clone())),
            _ if status.is_undisturbed && pod.is_none_or(|it| it.disruption.is_none()) => {
                return Some(Verdict::Exited(completion.clone()));
            }
            _ => {}
        }
    }

    let unknown = |error: &str| Verdict::Disrupted(error.into());
    let job_end = status.job_end.clone().or_else(|| status.gate.is_spent().then(|| unknown(INTERRUPTED)));
    let Some(pod) = pod else {
        let refusal =
            status.warning.clone().filter(|warning| HOPELESS_REFUSALS.iter().any(|it| warning.contains(it)));
        // It would be that of a second Pod.
        let refusal = refusal.filter(|_| !status.gate.is_spent());
        return match (stage, job_end) {
            (Stage::Stopped(reason), _) => Some(reason.clone()),
            (Stage::Watching, _) => refusal.map(Verdict::Refused),
            _ if refusal.is_some() => refusal.map(Verdict::Refused),
            (Stage::PodGone, Some(Verdict::TimedOut)) if !status.gate.is_unused() => {
                Some(unknown(DELETED_UNSEEN))
            }
            (Stage::PodGone, end) => end,
        };
    };

    // First, why the Pod has ended.
    let is_overdue = status.job_end == Some(Verdict::TimedOut);
    let cause = match stage {
        Stage::Stopped(reason) => reason.clone(),
        _ if pod.refusal.is_some() => return pod.refusal.clone().map(Verdict::Refused),
        _ if pod.has_stopped && (pod.is_overdue || is_overdue) => Verdict::TimedOut,
        _ if pod.has_stopped => unknown(pod.disruption.as_deref().unwrap_or("its Pod failed")),
        Stage::Watching => return None,
        // The Job's deadline also deletes a Pod whose success an outage has kept from being reported.
        Stage::PodGone if is_overdue => unknown(DELETED_UNSEEN),
        Stage::PodGone => pod.disruption.as_deref().map_or(job_end?, unknown),
    };

    // Then, whether that is also why its program has ended.
    Some(match (&pod.program, cause) {
        (Program::Finished(exit), _) => Verdict::Exited(exit_of_pod(pod, exit)),
        (Program::NotStarted, cause) => pod.init_failure.clone().map_or(cause, Verdict::Exited),
        (program, Verdict::Refused(refusal)) => {
            let end = match program {
                Program::Stopped(code) => format!("exit code {code} while its Pod was being stopped"),
                Program::Unknown(error) => (*error).into(),
                _ => "its Pod was stopped while the program ran".into(),
            };
            unknown(&format!("{end}; {}", pod.unstarted.as_ref().unwrap_or(&refusal)))
        }
        (Program::Stopped(0), Verdict::TimedOut) => {
            unknown("it exited with 0 while it was being stopped at its timeout, so its outcome is unknown")
        }
        (Program::Running, Verdict::TimedOut) => unknown(DELETED_UNSEEN),
        (Program::Unknown(error), Verdict::TimedOut) => unknown(error),
        (Program::Unknown(error), Verdict::Disrupted(_)) if pod.disruption.is_none() => unknown(error),
        (_, cause) => cause,
    })
}

/// As in any Job, another container that fails by itself or never starts fails the Pod.
fn exit_of_pod(pod: &Pod, program: &Exit) -> Exit {
    let mut exit = program.clone();
    let problem =
        pod.failure().filter(|_| exit.code == 0).map(|it| &it.description).or(pod.unstarted.as_ref());
    if let Some(problem) = problem {
        exit.is_partial = exit.code == 0;
        exit.description = format!("{} of the program; {problem}", exit.description);
    } else if let Some(name) = &pod.unfinished {
        exit.description =
            format!("{}; the container `{name}` was stopped before it finished", exit.description);
    }
    exit
}
