//! Folds the states of a Job and its Pod into the facts that decide its outcome, and the reason for which it waits. Pure.

use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::gate::{self, Gate};
use super::outcome::Verdict;

/// On a Job, the [`Exit`] of its program, which outlasts the Pod there.
pub(super) const EXIT_ANNOTATION: &str = "escapement/exit";
/// On a Job, the [`Pod`] whose program has exited while other containers have not.
pub(super) const POD_ANNOTATION: &str = "escapement/pod";
/// On a Job whose deadline the agent has shortened because of a cancel.
pub(super) const CANCELLED_ANNOTATION: &str = "escapement/cancelled";
/// The reasons of a waiting container that no later try changes.
const HOPELESS_WAITS: [&str; 2] = ["InvalidImageName", "ErrImageNeverPull"];
/// The reasons of `DisruptionTarget` that only announce a deletion, which may never follow.
const ANNOUNCEMENTS: [&str; 3] = ["EvictionByEvictionAPI", "PreemptionByScheduler", "DeletionByTaintManager"];
/// The reasons of a terminated container whose exit code is made up: by the runtime after a reboot, and by a kubelet that
/// does not find the container.
const EXIT_UNKNOWN: &str = "Unknown";
const CONTAINER_MISSING: &str = "ContainerStatusUnknown";
/// The reasons of the warnings that explain a wait.
const WARNINGS: [&str; 4] = ["FailedCreate", "FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox"];
/// How far the clock of a Pod's node may be behind the API server's.
const CLOCK_SKEW_MAX: Span = Span::seconds(5);

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn condition<'a>(object: &'a Value, kind: &str, status: &str) -> Option<&'a Value> {
    items(&object["status"]["conditions"]).iter().find(|it| it["type"] == kind && it["status"] == status)
}

/// `REASON: MESSAGE`.
fn explained(state: &Value) -> String {
    format!("{}: {}", text(&state["reason"]), text(&state["message"]).trim())
        .trim_end_matches([':', ' '])
        .to_owned()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Exit {
    pub(super) code: i32,
    pub(super) description: String,
    /// The termination message of the action's container.
    pub(super) result: String,
    pub(super) at: Option<Timestamp>,
    /// Whether the program has succeeded, but another container has failed or never started.
    #[serde(default)]
    pub(super) is_partial: bool,
    container: String,
    /// Whether another container was seen running afterwards.
    is_outlasted: bool,
}

/// What is known of the action's container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Program {
    #[default]
    NotStarted,
    Running,
    /// It has exited by itself.
    Finished(Exit),
    /// It has exited with this code while its Pod was being stopped.
    Stopped(i32),
    /// It has ended, and the text says why its exit code means nothing.
    Unknown(&'static str),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    pub(super) name: String,
    /// The container whose log is the output, once it has started: the action's, or an init container that has failed.
    pub(super) logged: Option<String>,
    /// Whether it has a node, whose reports can be behind.
    pub(super) is_scheduled: bool,
    pub(super) has_stopped: bool,
    /// Whether its node has enforced its deadline.
    pub(super) is_overdue: bool,
    pub(super) program: Program,
    /// The containers that have exited by themselves, without init containers.
    pub(super) exits: Vec<Exit>,
    /// A container that has not.
    pub(super) unfinished: Option<String>,
    /// The containers that were seen to start.
    started: Vec<String>,
    /// Names one that was not, with the cause.
    pub(super) unstarted: Option<String>,
    pub(super) init_failure: Option<Exit>,
    pub(super) disruption: Option<String>,
    /// Why a container can never start.
    pub(super) refusal: Option<String>,
    wait: Option<String>,
}

/// What is known of one attempt's objects.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) has_job: bool,
    /// A Pod behind the gate does not count, here or in `pod`.
    pub(super) has_pod: bool,
    pub(super) gate: Gate,
    /// Whether the API server has accepted the deletion of its Job.
    pub(super) is_deleted: bool,
    pub(super) recorded_exit: Option<Exit>,
    pub(super) recorded_pod: Option<Pod>,
    /// The exit that a complete Job implies. It can be the response to an eviction.
    pub(super) completion: Option<Exit>,
    /// Whether events show that its program has started, and that nothing has stopped it.
    pub(super) is_undisturbed: bool,
    was_resumed: bool,
    /// The last state of its Pod, also after that was deleted.
    pub(super) pod: Option<Pod>,
    /// How its Job has ended. Only its Pod tells the details.
    pub(super) job_end: Option<Verdict>,
    pub(super) warning: Option<String>,
}

pub(super) fn has_stopped(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
}

fn exit_of(container: &Value, main: &Value) -> Option<Exit> {
    let (state, reason) =
        (&container["state"]["terminated"], text(&container["state"]["terminated"]["reason"]));
    let code = i32::try_from(state["exitCode"].as_i64()?).ok()?;
    let owner = if container == main {
        String::new()
    } else {
        format!(" of the container `{}`", text(&container["name"]))
    };
    let detail = match reason {
        "" | "Completed" | "Error" => String::new(),
        "OOMKilled" => " (OOMKilled: it exceeded its memory limit)".into(),
        _ => format!(" ({})", explained(state)),
    };
    let has_result = container == main && matches!(reason, "" | "Completed" | "Error" | "OOMKilled");
    let result = if has_result { text(&state["message"]).to_owned() } else { String::new() };
    Some(Exit {
        code,
        description: format!("exit code {code}{owner}{detail}"),
        result,
        at: time(&state["finishedAt"]),
        is_partial: false,
        container: text(&container["name"]).to_owned(),
        is_outlasted: false,
    })
}

/// The reason for which Kubernetes has stopped a Pod without deleting it.
fn eviction_of(pod: &Value) -> Option<&Value> {
    let failure = Some(&pod["status"]).filter(|it| it["phase"] == "Failed" && it["reason"].is_string());
    let target = condition(pod, "DisruptionTarget", "True");
    failure.or(target.filter(|it| !ANNOUNCEMENTS.contains(&text(&it["reason"]))))
}

fn disruption_of(pod: &Value) -> Option<String> {
    let deletion = deletion_of(pod);
    let cause = eviction_of(pod).or(deletion.and(condition(pod, "DisruptionTarget", "True")));
    let stopped = cause.map(|it| format!("Kubernetes stopped its Pod ({})", explained(it)));
    stopped.or(deletion.map(|_| "its Pod was deleted".into()))
}

fn is_overdue(pod: &Value) -> bool {
    pod["status"]["reason"] == "DeadlineExceeded"
}

fn time(value: &Value) -> Option<Timestamp> {
    Timestamp::parse(text(value)).ok()
}

fn seconds(value: &Value) -> Span {
    Span(value.as_u64().unwrap_or(0).saturating_mul(1_000))
}

/// When its deletion was last requested.
fn deletion_of(pod: &Value) -> Option<Timestamp> {
    let metadata = &pod["metadata"];
    Some(time(&metadata["deletionTimestamp"])?.minus(seconds(&metadata["deletionGracePeriodSeconds"])))
}

/// Whether a container had exited before any deletion of its Pod. After an outage, the deletion can be reported first.
fn precedes_deletion(pod: &Value, container: &Value) -> bool {
    let Some(deletion) = deletion_of(pod) else { return true };
    let is_before = |container: &Value, limit: Timestamp| {
        time(&container["state"]["terminated"]["finishedAt"])
            .is_some_and(|at| limit.since(at) > CLOCK_SKEW_MAX)
    };

    // After the last exit the kubelet deletes the Pod again, without grace, which can hide the time of the first request.
    let hidden = match seconds(&pod["metadata"]["deletionGracePeriodSeconds"]) {
        Span(0) => seconds(&pod["spec"]["terminationGracePeriodSeconds"]),
        _ => Span::ZERO,
    };
    let status = &pod["status"];
    let mut all = items(&status["containerStatuses"]).iter().chain(items(&status["initContainerStatuses"]));
    is_before(container, deletion.minus(hidden)) || all.all(|it| is_before(it, deletion))
}

/// The exit of a container, if it is known not to be the response to a stop. A program may exit with 0 when it is stopped.
fn own_exit(pod: &Value, container: &Value, main: &Value, earlier: Option<&Exit>) -> Option<Exit> {
    let is_real =
        ![EXIT_UNKNOWN, CONTAINER_MISSING].contains(&text(&container["state"]["terminated"]["reason"]));
    let seen = || exit_of(container, main).filter(|_| is_real && precedes_deletion(pod, container));
    let mut exit = earlier.cloned().or_else(seen)?;

    // A kubelet that stops a Pod can report the exits of all containers first, and its reason later.
    let status = &pod["status"];
    let mut all = items(&status["containerStatuses"]).iter().chain(items(&status["initContainerStatuses"]));
    let is_evicted = eviction_of(pod).is_some();
    exit.is_outlasted |= !is_evicted && all.any(|it| it["state"]["running"].is_object());

    // Both times are from the node's clock.
    let deadline =
        time(&status["startTime"]).map(|at| at.plus(seconds(&pod["spec"]["activeDeadlineSeconds"])));
    let is_in_time = exit.at.zip(deadline).is_some_and(|(at, deadline)| at < deadline);
    let is_own = if is_overdue(pod) || !has_stopped(pod) && !is_evicted { is_in_time } else { !is_evicted };
    (exit.is_outlasted || is_own).then_some(exit)
}

/// The state of the action's container, unless that has exited by itself.
fn unfinished_program(pod: &Value, main: &Value, earlier: Option<&Program>) -> Program {
    let Some(exit) = exit_of(main, main) else {
        let is_running = main["state"]["running"].is_object();
        return if is_running { Program::Running } else { earlier.cloned().unwrap_or_default() };
    };
    let is_before_deletion = exit.at.zip(deletion_of(pod)).is_some_and(|(at, deletion)| at < deletion);
    match text(&main["state"]["terminated"]["reason"]) {
        // A kubelet also reports this of a container that it has never created.
        CONTAINER_MISSING if earlier == Some(&Program::NotStarted) => Program::NotStarted,
        CONTAINER_MISSING | EXIT_UNKNOWN => {
            Program::Unknown("its node lost the container, as in a reboot, so its outcome is unknown")
        }
        _ if exit.code == 0 && is_before_deletion && !is_overdue(pod) => {
            Program::Unknown("it exited with 0 just as its Pod was deleted, so its outcome is unknown")
        }
        _ => Program::Stopped(exit.code),
    }
}

/// The container that keeps the action's from starting, or the Pod from ending.
fn obstacle_of(main: &Value, init: &[Value], others: &[Value]) -> Option<String> {
    let runs = |it: &&Value| it["state"]["running"].is_object();
    if let Some(exit) = exit_of(main, main) {
        let name = text(&others.iter().find(runs)?["name"]);
        return Some(format!("{}, but the container `{name}` still runs", exit.description));
    }
    let has_run = |it: &&Value| runs(it) || it["restartCount"].as_u64() > Some(0);
    let name = text(&init.iter().rfind(has_run).filter(|_| !runs(&main))?["name"]);
    Some(format!("the init container `{name}` has not finished"))
}

/// Adds the containers that have started, and describes one that has not.
fn track_starts(containers: &[Value], started: &mut Vec<String>, earlier: Option<&str>) -> Option<String> {
    let mut unstarted = None;
    for container in containers {
        let name = text(&container["name"]);
        if started.iter().any(|it| it == name) {
            continue;
        }

        let state = &container["state"];
        let problem = format!("the container `{name}` has not started");
        if is_explained(&state["waiting"]) {
            unstarted = Some(format!("{problem} ({})", explained(&state["waiting"])));
        } else if state["waiting"].is_object() || state["terminated"]["reason"] == CONTAINER_MISSING {
            // The last states of a Pod no longer have the cause.
            unstarted
                .get_or_insert(earlier.filter(|it| it.starts_with(&problem)).map_or(problem, str::to_owned));
        } else {
            started.push(name.to_owned());
        }
    }
    unstarted
}

fn is_explained(waiting: &Value) -> bool {
    !matches!(text(&waiting["reason"]), "" | "ContainerCreating" | "PodInitializing")
}

impl Pod {
    /// The value of [`POD_ANNOTATION`], once the Pod outlasts its program.
    pub(super) fn record(&self) -> Option<String> {
        let Program::Finished(exit) = &self.program else { return None };
        let record = json!({
            "name": self.name,
            "program": exit.container,
            "exits": self.exits,
            "unfinished": self.unfinished,
            "started": self.started,
            "unstarted": self.unstarted,
        });
        (exit.is_outlasted || self.unfinished.is_some()).then(|| record.to_string())
    }

    fn from_record(record: &str) -> Option<Self> {
        let record: Value = serde_json::from_str(record).ok()?;
        let exits: Vec<Exit> = serde_json::from_str(&record["exits"].to_string()).ok()?;
        let owned = |value: &Value| value.as_str().map(str::to_owned);
        Some(Self {
            name: owned(&record["name"])?,
            program: Program::Finished(exits.iter().find(|it| record["program"] == it.container)?.clone()),
            exits,
            unfinished: owned(&record["unfinished"]),
            started: items(&record["started"]).iter().filter_map(owned).collect(),
            unstarted: owned(&record["unstarted"]),
            ..Self::default()
        })
    }

    /// A container that has failed by itself.
    pub(super) fn failure(&self) -> Option<&Exit> {
        self.exits.iter().find(|it| it.code != 0)
    }

    fn of(pod: &Value, container: &str, earlier: Option<&Self>) -> Self {
        let init = items(&pod["status"]["initContainerStatuses"]);
        let others = items(&pod["status"]["containerStatuses"]);
        let main = others.iter().find(|it| it["name"] == container).unwrap_or(&Value::Null);

        let mut exits = Vec::new();
        let mut unfinished = None;
        for other in others {
            let known = earlier.and_then(|pod| pod.exits.iter().find(|it| other["name"] == it.container));
            match own_exit(pod, other, main, known) {
                Some(exit) => exits.push(exit),
                None => unfinished = Some(text(&other["name"]).to_owned()),
            }
        }
        let program = match exits.iter().find(|it| it.container == container) {
            Some(exit) => Program::Finished(exit.clone()),
            None => unfinished_program(pod, main, earlier.map(|it| &it.program)),
        };
        let has_started = program != Program::NotStarted;
        let mut started = earlier.map(|it| it.started.clone()).unwrap_or_default();
        let unstarted = track_starts(others, &mut started, earlier.and_then(|it| it.unstarted.as_deref()));

        // Sidecars are init containers too, and are killed after a later one has failed.
        let failed_init = init.iter().rfind(|it| exit_of(it, main).is_some_and(|it| it.code != 0));
        let failed_init = failed_init.filter(|_| has_stopped(pod));
        let logged = if has_started { Some(main) } else { failed_init };

        let mut states = init.iter().chain(others).map(|it| &it["state"]["waiting"]);
        let waiting = states.find(|it| is_explained(it));
        let wait = match has_started {
            true => waiting.and(unstarted.clone()),
            false => waiting.or(condition(pod, "PodScheduled", "False")).map(explained),
        };
        Self {
            name: text(&pod["metadata"]["name"]).to_owned(),
            logged: earlier
                .and_then(|it| it.logged.clone())
                .or(logged.map(|it| text(&it["name"]).to_owned())),
            is_scheduled: pod["spec"]["nodeName"].is_string(),
            has_stopped: has_stopped(pod),
            is_overdue: is_overdue(pod),
            program,
            exits,
            unfinished,
            started,
            unstarted,
            init_failure: failed_init.and_then(|it| own_exit(pod, it, main, None)),
            disruption: disruption_of(pod),
            refusal: waiting.filter(|it| HOPELESS_WAITS.contains(&text(&it["reason"]))).map(explained),
            wait: wait.or_else(|| obstacle_of(main, init, others)),
        }
    }
}

impl Status {
    pub(super) fn take_job(&mut self, job: &Value) {
        let annotations = &job["metadata"]["annotations"];
        let failed = condition(job, "Failed", "True").map(|it| match text(&it["reason"]) {
            "DeadlineExceeded" if annotations[CANCELLED_ANNOTATION].is_string() => Verdict::Cancelled,
            "DeadlineExceeded" => Verdict::TimedOut,
            // The code can also be the response to a deletion, or be made up after a reboot.
            "PodFailurePolicy" => {
                let failure = text(&it["message"]).split(" matching ").next().unwrap_or_default();
                Verdict::Disrupted(format!("its Pod was deleted before the agent saw it end: {failure}"))
            }
            _ => Verdict::Disrupted("its Pod failed, and was deleted".into()),
        });
        // A Job is also complete if its program exits with 0 when it is evicted.
        let unknown = "its Pod was deleted before the agent saw it end, so its work may be incomplete";
        let complete = condition(job, "Complete", "True").map(|_| Verdict::Disrupted(unknown.into()));
        self.completion = complete.is_some().then(|| Exit {
            description: "exit code 0, according to its Job; any result was deleted with its Pod".into(),
            at: time(&job["status"]["completionTime"]),
            ..Exit::default()
        });
        (self.has_job, self.job_end) = (true, failed.or(complete));
        self.recorded_exit = serde_json::from_str(text(&annotations[EXIT_ANNOTATION])).ok();
        self.recorded_pod = Pod::from_record(text(&annotations[POD_ANNOTATION]));
        self.was_resumed = condition(job, "Suspended", "False").is_some();
        self.gate.take_job(job);
    }

    pub(super) fn lose_job(&mut self) {
        self.has_job = false;
        self.job_end.get_or_insert_with(|| Verdict::Disrupted("its Job was deleted".into()));
    }

    /// A watch can be behind a direct read, so a Pod that has stopped stays as it is.
    pub(super) fn take_pod(&mut self, pod: &Value, container: &str) {
        self.gate.take_pod(pod);
        if gate::position(pod).is_some() {
            return;
        }

        if self.pod.as_ref().is_none_or(|known| !known.has_stopped && pod["metadata"]["name"] == known.name) {
            let recorded = self.recorded_pod.as_ref().filter(|it| pod["metadata"]["name"] == it.name);
            self.pod = Some(Pod::of(pod, container, self.pod.as_ref().or(recorded)));
        }
    }

    /// Takes all events of its Pods. They expire in order, so a `Killing` lasts longer than the `Started` before it.
    pub(super) fn take_events(&mut self, events: &[Value], container: &str) {
        let path = format!("spec.containers{{{container}}}");
        let has = |reason: &str| {
            events.iter().any(|it| it["reason"] == reason && it["involvedObject"]["fieldPath"] == path)
        };
        self.is_undisturbed = has("Started") && !has("Killing");
    }

    /// The facts for the output that no verdict has.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.was_resumed && self.gate.admitted.is_none() {
            notes.push("its Job was suspended and resumed, so the program may have run twice".into());
        }
        if let Some(Pod { program: Program::Stopped(code), .. }) = &self.pod {
            notes.push(format!("exit code {code} while its Pod was being stopped"));
        }
        notes
    }

    pub(super) fn timeout_cause(&self) -> Option<String> {
        self.pod.as_ref().and_then(Pod::failure).map(|it| it.description.clone()).or_else(|| self.wait())
    }

    pub(super) fn take_warning(&mut self, event: &Value) {
        if WARNINGS.contains(&text(&event["reason"])) {
            self.warning = Some(explained(event));
        }
    }

    pub(super) fn has_started(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.logged.is_some())
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.has_stopped)
    }

    /// Why its container has not started, or why its Pod outlasts that.
    pub(super) fn wait(&self) -> Option<String> {
        let warning =
            self.warning.clone().filter(|it| self.pod.is_none() || !it.starts_with("FailedCreate:"));
        self.pod.as_ref().and_then(|pod| pod.wait.clone()).or(warning.filter(|_| !self.has_started()))
    }
}
