//! Lets only one Pod of a Job run. Kubernetes creates another when a suspended Job is resumed, whatever its `backoffLimit`.
//!
//! Every Pod starts with a scheduling gate. It has no node until the agent lifts that, so it cannot hold up a drain.
//!
//! Invariant: a gate is lifted only after the Job names that Pod, and the name is written only once.

use reqwest::Method;
use serde_json::{Value, json};

use super::api::{Api, ApiError, Backoff, collection};
use super::status::{items, text};

pub(super) const GATE: &str = "escapement/only-pod";
/// On a Job, the name of the Pod that may run. It is empty at first.
pub(super) const ADMITTED_ANNOTATION: &str = "escapement/admitted";
const ACCESS_REVIEWS: &str = "apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// The index of the gate in a Pod or a template, which can have gates of its own.
pub(super) fn position(pod: &Value) -> Option<usize> {
    items(&pod["spec"]["schedulingGates"]).iter().position(|it| it["name"] == GATE)
}

/// Adds the gate to a new Job, unless its Pod bypasses the scheduler.
pub(super) fn add(job: &mut Value) {
    let spec = &mut job["spec"]["template"]["spec"];
    if !text(&spec["nodeName"]).is_empty() {
        return;
    }

    let gate = json!({ "name": GATE });
    match &mut spec["schedulingGates"] {
        Value::Array(gates) => gates.push(gate),
        gates @ Value::Null => *gates = json!([gate]),
        // The API server names the error.
        _ => return,
    }
    job["metadata"]["annotations"][ADMITTED_ANNOTATION] = "".into();
}

/// Whether the agent's role lets it lift gates in a namespace. That of release 0.3.0 does not.
pub(super) async fn is_permitted(api: &Api, namespace: &str) -> bool {
    for (group, resource) in [("batch", "jobs"), ("", "pods")] {
        let access = json!({ "namespace": namespace, "verb": "patch", "group": group, "resource": resource });
        let review = json!({ "spec": { "resourceAttributes": access } });
        let mut backoff = Backoff::default();
        let response = loop {
            match api.call(Method::POST, ACCESS_REVIEWS, &[], Some(&review)).await {
                Err(error) if error.is_transient() && error.status != Some(403) => backoff.wait(&error).await,
                response => break response.unwrap_or_default(),
            }
        };

        if response["status"]["allowed"] != true {
            tracing::warn!(
                namespace,
                "a Job that is suspended and resumed can run twice: add `patch` on {resource} to the agent's role, and restart it"
            );
            return false;
        }
    }
    true
}

/// What is known of the gates of one Job.
#[derive(Clone, Debug, Default)]
pub(super) struct Gate {
    /// The value of [`ADMITTED_ANNOTATION`]. `None` if the Job has no gate.
    pub(super) admitted: Option<String>,
    /// A Pod behind the gate, with its [`position`].
    waiting: Option<(String, usize)>,
    /// The Pod that has passed it. A watch that is behind can still show that one waiting.
    passed: Option<String>,
    is_suspended: bool,
}

impl Gate {
    pub(super) fn take_job(&mut self, job: &Value) {
        // A cluster without the feature drops the gate.
        self.admitted = position(&job["spec"]["template"])
            .map(|_| text(&job["metadata"]["annotations"][ADMITTED_ANNOTATION]).to_owned());
        self.is_suspended = job["spec"]["suspend"] == true;
    }

    pub(super) fn take_pod(&mut self, pod: &Value) {
        let name = text(&pod["metadata"]["name"]);
        self.waiting.take_if(|(waiting, _)| waiting == name);
        match position(pod) {
            None => self.passed = Some(name.to_owned()),
            Some(_)
                if self.passed.as_deref() == Some(name)
                    || pod["metadata"]["deletionTimestamp"].is_string() => {}
            Some(index) => self.waiting = Some((name.to_owned(), index)),
        }
    }

    /// Whether no Pod can have run.
    pub(super) fn is_unused(&self) -> bool {
        self.admitted.as_deref() == Some("")
    }

    /// The Pod whose gate is to be lifted.
    pub(super) fn candidate(&self) -> Option<&(String, usize)> {
        let is_admissible = |name| self.is_unused() || self.admitted.as_ref() == Some(name);
        self.waiting.as_ref().filter(|(name, _)| self.passed.is_none() && is_admissible(name))
    }

    /// Whether a Pod may have run, so that no other will.
    pub(super) fn is_spent(&self) -> bool {
        self.admitted.is_some() && !self.is_unused() && self.candidate().is_none()
    }

    /// Whether the Job has given up that Pod without ending.
    pub(super) fn is_interrupted(&self) -> bool {
        self.is_spent() && (self.is_suspended || self.waiting.is_some())
    }

    /// Tries once to let the candidate run. A patch whose test fails changes nothing, and the watches then show why.
    pub(super) async fn lift(&self, api: &Api, namespace: &str, job_path: &str) -> Result<(), ApiError> {
        let Some((pod, index)) = self.candidate() else { return Ok(()) };
        if self.is_unused() {
            let path = format!("/metadata/annotations/{}", ADMITTED_ANNOTATION.replace('/', "~1"));
            let patch = json!([
                { "op": "test", "path": path, "value": "" },
                { "op": "replace", "path": path, "value": pod },
            ]);
            api.call(Method::PATCH, job_path, &[], Some(&patch)).await?;
        }

        let path = format!("/spec/schedulingGates/{index}");
        let patch = json!([
            { "op": "test", "path": format!("{path}/name"), "value": GATE },
            { "op": "remove", "path": path },
        ]);
        let pod_path = format!("{}/{pod}", collection(namespace, "pods"));
        api.call(Method::PATCH, &pod_path, &[], Some(&patch)).await.map(drop)
    }
}
