//! Reads the status of a Job and its Pod: whether the attempt has ended and how, or what it waits for. Pure.

use escapement_domain::timestamp::{Span, Timestamp};
use serde_json::Value;

/// The reasons of a waiting container that no later try changes.
const HOPELESS_WAITS: [&str; 2] = ["InvalidImageName", "ErrImageNeverPull"];
/// The same for the messages of a Job that cannot create its Pod.
const HOPELESS_REFUSALS: [&str; 3] = ["violates PodSecurity", "must specify", " is invalid: "];
/// The reasons of the warnings that explain a wait.
const WARNINGS: [&str; 4] = ["FailedCreate", "FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox"];
/// How far the clock of a Pod's node may be behind the API server's.
const CLOCK_SKEW_MAX: Span = Span::seconds(5);
const DELETED: &str = "its Pod was deleted";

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

/// How an attempt ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Its containers have exited by themselves.
    Exited(Exit),
    /// Kubernetes or a person has stopped it.
    Disrupted(String),
    /// Its container cannot start.
    Refused(String),
    TimedOut,
    Cancelled,
    Lost,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Exit {
    pub(super) code: i32,
    pub(super) description: String,
    /// The termination message of the action's container.
    pub(super) result: String,
    pub(super) at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    pub(super) name: String,
    /// The container whose log is the output, once it has started: the action's, or an init container that has failed.
    pub(super) logged: Option<String>,
    pub(super) has_stopped: bool,
    has_exited: bool,
    disruption: Option<String>,
    verdict: Option<Verdict>,
    wait: Option<String>,
}

/// What is known of one attempt's objects.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) has_job: bool,
    pub(super) has_pod: bool,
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
    let at = Timestamp::parse(text(&state["finishedAt"])).ok();
    Some(Exit { code, description: format!("exit code {code}{owner}{detail}"), result, at })
}

fn disruption_of(pod: &Value) -> Option<String> {
    let status = &pod["status"];
    let cause = Some(status).filter(|it| it["phase"] == "Failed" && it["reason"].is_string());
    let cause = cause.or(condition(pod, "DisruptionTarget", "True"));
    let stopped = cause.map(|it| format!("Kubernetes stopped its Pod ({})", explained(it)));
    stopped.or(deletion_of(pod).map(|_| DELETED.into()))
}

/// When its deletion was requested.
fn deletion_of(pod: &Value) -> Option<Timestamp> {
    let grace = pod["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(0);
    let end = Timestamp::parse(text(&pod["metadata"]["deletionTimestamp"])).ok()?;
    Some(end.minus(Span(grace.saturating_mul(1_000))))
}

/// Whether all containers had exited before the Pod was deleted. After an outage, the deletion can be reported first.
fn has_exited_before_deletion(pod: &Value) -> bool {
    let containers = items(&pod["status"]["containerStatuses"]);
    let is_earlier = |container: &Value| {
        let times = exit_of(container, container).and_then(|exit| exit.at).zip(deletion_of(pod));
        times.is_some_and(|(exit, deletion)| deletion.since(exit) > CLOCK_SKEW_MAX)
    };
    !containers.is_empty() && containers.iter().all(is_earlier)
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

impl Pod {
    fn of(pod: &Value, container: &str, earlier: Option<Self>) -> Self {
        let (status, earlier) = (&pod["status"], earlier.unwrap_or_default());
        let (init, others) = (items(&status["initContainerStatuses"]), items(&status["containerStatuses"]));
        let main = others.iter().find(|it| it["name"] == container).unwrap_or(&Value::Null);
        let has_exited = main["state"]["terminated"].is_object();
        let has_started = has_exited || main["state"]["running"].is_object();
        // Sidecars are init containers too, and are killed after the others have exited.
        let init_failed = init.iter().filter(|_| !has_started).rev();
        let failed = [main]
            .into_iter()
            .chain(others)
            .chain(init_failed)
            .find(|it| exit_of(it, main).is_some_and(|it| it.code != 0));
        // A program may exit with 0 when it is stopped. One that had already exited keeps its result.
        let is_late = earlier.has_exited && earlier.disruption.is_none();
        let disruption = earlier.disruption.or_else(|| disruption_of(pod).filter(|_| !is_late));
        let disruption = disruption.filter(|it| it != DELETED || !has_exited_before_deletion(pod));
        let mut states = init.iter().chain(others).map(|it| &it["state"]["waiting"]);
        let waiting =
            states.find(|it| !matches!(text(&it["reason"]), "" | "ContainerCreating" | "PodInitializing"));
        let verdict = match waiting {
            Some(state) if HOPELESS_WAITS.contains(&text(&state["reason"])) => {
                Some(Verdict::Refused(explained(state)))
            }
            _ if !has_stopped(pod) => None,
            _ if status["reason"] == "DeadlineExceeded" => Some(Verdict::TimedOut),
            _ => {
                let exit = exit_of(failed.unwrap_or(main), main)
                    .filter(|it| it.code != 0 || status["phase"] == "Succeeded");
                let exit = exit.filter(|_| disruption.is_none()).map(Verdict::Exited);
                exit.or_else(|| {
                    Some(Verdict::Disrupted(disruption.clone().unwrap_or_else(|| "its Pod failed".into())))
                })
            }
        };
        let logged = if has_started { Some(main) } else { failed.filter(|_| has_stopped(pod)) };
        let wait =
            waiting.or(condition(pod, "PodScheduled", "False")).filter(|_| !has_started).map(explained);
        Self {
            name: text(&pod["metadata"]["name"]).to_owned(),
            logged: earlier.logged.or(logged.map(|it| text(&it["name"]).to_owned())),
            has_stopped: has_stopped(pod),
            has_exited,
            disruption,
            verdict,
            wait: wait.or_else(|| obstacle_of(main, init, others)),
        }
    }
}

impl Status {
    pub(super) fn take_job(&mut self, job: &Value) {
        let failed = condition(job, "Failed", "True").map(|it| match text(&it["reason"]) {
            "DeadlineExceeded" => Verdict::TimedOut,
            _ => Verdict::Disrupted("its Pod failed, and was deleted".into()),
        });
        // A Job is also complete if its program exits with 0 when it is evicted.
        let unknown = "its Pod was deleted before the agent saw it end, so its work may be incomplete";
        let complete = condition(job, "Complete", "True").map(|_| Verdict::Disrupted(unknown.into()));
        (self.has_job, self.job_end) = (true, failed.or(complete));
    }

    pub(super) fn lose_job(&mut self) {
        self.has_job = false;
        self.job_end.get_or_insert_with(|| Verdict::Disrupted("its Job was deleted".into()));
    }

    /// A watch can be behind a direct read, so a Pod that has stopped stays as it is.
    pub(super) fn take_pod(&mut self, pod: &Value, container: &str) {
        if self.pod.as_ref().is_none_or(|known| !known.has_stopped && pod["metadata"]["name"] == known.name) {
            self.pod = Some(Pod::of(pod, container, self.pod.take()));
        }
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

    /// The verdict that its Pod shows, or the refusal to create one.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        let is_hopeless = |warning: &&String| HOPELESS_REFUSALS.iter().any(|it| warning.contains(it));
        match &self.pod {
            Some(pod) => pod.verdict.clone(),
            None => self.warning.as_ref().filter(is_hopeless).cloned().map(Verdict::Refused),
        }
    }

    /// The verdict once it is certain that no Pod exists.
    pub(super) fn verdict_without_pod(&self) -> Option<Verdict> {
        let disruption = self.pod.as_ref().and_then(|pod| pod.disruption.clone());
        // The Job's deadline also deletes a Pod whose success an outage has kept from being reported.
        let unknown =
            "its Pod was deleted after its timeout, before the agent saw it end, so its outcome is unknown";
        Some(match self.job_end.clone()? {
            Verdict::TimedOut => Verdict::Disrupted(unknown.into()),
            end => disruption.map_or(end, Verdict::Disrupted),
        })
    }

    /// Why its container has not started, or why its Pod outlasts that.
    pub(super) fn wait(&self) -> Option<String> {
        let warning =
            self.warning.clone().filter(|it| self.pod.is_none() || !it.starts_with("FailedCreate:"));
        self.pod.as_ref().and_then(|pod| pod.wait.clone()).or(warning.filter(|_| !self.has_started()))
    }
}
