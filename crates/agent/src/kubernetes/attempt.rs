//! The life of one attempt: its Job is created or found again, followed to its end, and deleted.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use escapement_actors::ports::{AttemptEnd, AttemptFailure, Clock as _, OutputSink};
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::AttemptId;
use escapement_executor::RemoteOutput;
use escapement_node::clock::SystemClock;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::api::{Api, Backoff, collection};
use super::gate;
use super::job::{MASKED_KEY, NewJob, Terms, name_of, not_allowed};
use super::logs::LogCopy;
use super::outcome::{Stage, Verdict, outcome};
use super::pod_reader::PodReader;
use super::status::{
    CANCELLED_ANNOTATION, EXIT_ANNOTATION, POD_ANNOTATION, Pod, Status, has_stopped, items, text,
};
use crate::supervisor::end_of;

/// How long the watches get to show that an attempt's objects are gone, before the API server is asked.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const RECHECK_DELAY: Duration = Duration::from_secs(1);
const RECORD_RETRY_DELAY: Span = Span::seconds(5);
/// How long the log may still arrive after a deletion, a cancel or the timeout.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an attempt that the cluster has given up may keep those of its task from starting. Its deletion continues.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long after its Job an earlier instance may still create the Secret.
const SECRET_DELAY_MAX: Span = Span::seconds(60);
/// An exit that is noticed later than this counts at its own time.
const NOTICE_DELAY_MAX: Span = Span::seconds(30);
/// A shorter result was not cut, unless the Pod has more than 12 containers.
const CUT_RESULT_BYTES_MIN: usize = 1_024;

type WaitReport = Box<dyn Fn(Option<&str>) + Send + Sync>;

/// How an attempt ends, or else the reason for which its Job must be stopped first.
type Ending = Result<Verdict, Verdict>;

fn ending_of(verdict: Verdict) -> Ending {
    if matches!(verdict, Verdict::Refused(_)) { Err(verdict) } else { Ok(verdict) }
}

/// The Pod's last states can show that the program had finished before it was stopped.
fn verdict_of(ending: &Ending, status: &Status) -> Verdict {
    ending.clone().unwrap_or_else(|reason| outcome(status, Stage::Stopped(&reason)).unwrap_or(reason))
}

/// The annotations of a Job from which another instance of the agent learns a verdict.
fn annotations_of(verdict: &Verdict) -> Value {
    match verdict {
        Verdict::Exited(exit) => json!({ EXIT_ANNOTATION: json!(exit).to_string() }),
        Verdict::Cancelled => json!({ CANCELLED_ANNOTATION: "true" }),
        _ => json!({}),
    }
}

/// The copying of a log.
struct Log<'a> {
    copy: Fuse<BoxFuture<'a, Option<String>>>,
    /// Why its end is missing.
    problem: Option<String>,
}

impl Log<'_> {
    async fn beside<T>(&mut self, mut work: BoxFuture<'_, T>) -> T {
        loop {
            tokio::select! {
                biased;
                problem = &mut self.copy => self.problem = problem,
                done = &mut work => return done,
            }
        }
    }

    async fn finish(&mut self, deadline: BoxFuture<'_, ()>) {
        if self.copy.is_terminated() {
            return;
        }
        self.problem = tokio::select! {
            biased;
            problem = &mut self.copy => problem,
            () = deadline => Some("the end of its log did not arrive in time".into()),
        };
        self.copy = Fuse::terminated();
    }
}

/// What the watches, the agent's loop and the task of one attempt share.
pub(super) struct Attempt {
    pub(super) api: Arc<Api>,
    pub(super) pods: Arc<PodReader>,
    pub(super) id: AttemptId,
    pub(super) namespace: String,
    pub(super) terms: Terms,
    pub(super) status: watch::Sender<Status>,
    pub(super) cancelled: CancellationToken,
    pub(super) killed: CancellationToken,
    pub(super) ended: CancellationToken,
    pub(super) forgotten: CancellationToken,
    /// Receives what it waits for, and `None` once it runs.
    pub(super) report_wait: WaitReport,
}

impl Attempt {
    fn path(&self, kind: &str) -> String {
        format!("{}/{}", collection(&self.namespace, kind), name_of(self.id))
    }

    async fn insist(&self, method: Method, path: &str, query: &[(&str, &str)]) -> Option<Value> {
        self.api.insist(method, path, query, None, &|error| (self.report_wait)(Some(error))).await
    }

    /// Reads its Pods directly, because the watch may be behind. Returns those that are not gated.
    async fn read_pods(&self) -> Vec<Value> {
        let mut backoff = Backoff::default();
        let mut pods = loop {
            match self.pods.read(name_of(self.id)).await {
                Ok(pods) => break pods,
                Err(error) => {
                    (self.report_wait)(Some(&error.message));
                    backoff.wait(&error).await;
                }
            }
        };
        self.status
            .send_modify(|status| pods.iter().for_each(|pod| status.take_pod(pod, &self.terms.container)));
        pods.retain(|pod| gate::position(pod).is_none());
        pods
    }

    async fn events_of(&self, name: &str) -> Vec<Value> {
        let path = collection(&self.namespace, "events");
        let selector = format!("involvedObject.name={name}");
        let list = self.insist(Method::GET, &path, &[("fieldSelector", &selector)]).await;
        items(&list.unwrap_or_default()["items"]).to_vec()
    }

    /// Only events tell whether the Pod of a complete Job was deleted before or after its program exited.
    async fn read_events(&self) {
        let mut events = Vec::new();
        for event in self.events_of(&name_of(self.id)).boxed().await {
            if let Some(pod) = text(&event["message"]).strip_prefix("Created pod: ") {
                events.append(&mut self.events_of(pod).boxed().await);
            }
        }
        self.status.send_modify(|status| status.take_events(&events, &self.terms.container));
    }

    fn reason_to_stop(&self) -> Option<Verdict> {
        let killed = self.killed.is_cancelled().then_some(Verdict::Lost);
        let cancelled = self.cancelled.is_cancelled().then_some(Verdict::Cancelled);
        killed.or(cancelled).or((SystemClock.now() >= self.terms.deadline()).then_some(Verdict::TimedOut))
    }

    /// A request is never abandoned, so that no Job appears after the attempt has ended.
    async fn create_object(&self, kind: &str, object: &Value) -> Result<Value, Verdict> {
        let mut backoff = Backoff::default();
        loop {
            let path = collection(&self.namespace, kind);
            let error = match self
                .api
                .call(Method::POST, &path, &[("fieldValidation", "Strict")], Some(object))
                .await
            {
                Ok(created) => return Ok(created),
                Err(error) if error.is_transient() => error,
                Err(error) => return Err(Verdict::Refused(format!("Kubernetes refuses the Job: {error}"))),
            };
            (self.report_wait)(Some(&error.message));
            backoff.wait(&error).await;
            // The request may have had its effect. A quota would then refuse the next one, before its name is checked.
            if let Ok(found) = self.api.call(Method::GET, &self.path(kind), &[], None).await {
                return Ok(found);
            }
            self.continue_after(&error.message)?;
        }
    }

    /// Fails if the attempt must stop before it has a Pod.
    fn continue_after(&self, wait: &str) -> Result<(), Verdict> {
        let Some(stop) = self.reason_to_stop() else { return Ok(()) };
        self.status.send_modify(|status| status.warning = Some(wait.into()));
        Err(stop)
    }

    /// The Secret comes second and belongs to the Job, so that it is never left behind.
    async fn create(&self, new: NewJob) -> Result<(), Verdict> {
        while !new.after.iter().all(CancellationToken::is_cancelled) {
            let wait = "an earlier Job of its task is being deleted";
            (self.report_wait)(Some(wait));
            sleep(RECHECK_DELAY).await;
            self.continue_after(wait)?;
        }
        let job = self.create_object("jobs", &new.job).await?;
        let Some(mut secret) = new.secret else { return Ok(()) };
        let owner = json!({ "apiVersion": "batch/v1", "kind": "Job", "name": name_of(self.id), "uid": job["metadata"]["uid"] });
        secret["metadata"]["ownerReferences"] = json!([owner]);
        self.create_object("secrets", &secret).await.map(drop)
    }

    /// The values to mask in an attempt that another instance has started. `None` if its Secret does not exist.
    async fn recall_secrets(&self) -> Option<Vec<String>> {
        if !self.terms.has_secret {
            return Some(Vec::new());
        }
        loop {
            if let Some(secret) = self.insist(Method::GET, &self.path("secrets"), &[]).await {
                return serde_json::from_slice(
                    &BASE64_STANDARD.decode(text(&secret["data"][MASKED_KEY])).ok()?,
                )
                .ok();
            }
            if SystemClock.now().since(self.terms.started_at) > SECRET_DELAY_MAX
                || self.reason_to_stop().is_some()
            {
                return None;
            }
            sleep(RECHECK_DELAY).await;
        }
    }

    /// Returns whether it could.
    async fn lift_gate(&self, gate: &gate::Gate) -> bool {
        let lifted = gate.lift(&self.api, &self.namespace, &self.path("jobs")).await;
        lifted
            .inspect_err(|error| {
                (self.report_wait)(Some(&format!("cannot lift the scheduling gate of its Pod: {error}")))
            })
            .is_ok()
    }

    async fn await_verdict(&self) -> Ending {
        let (mut status, mut is_read) = (self.status.subscribe(), false);
        let mut recorded = None;
        let mut is_lifted = false;
        loop {
            let known = status.borrow_and_update().clone();
            if let Some(verdict) = outcome(&known, Stage::Watching) {
                // Jobs are listed first, and the Pod may still have its log.
                if known.recorded_exit.is_some() && known.pod.is_none() {
                    self.read_pods().await;
                }
                return ending_of(verdict);
            }
            let stop = self.reason_to_stop();
            let has_ended = known.job_end.is_some() || known.gate.is_interrupted();
            let must_lift = !is_lifted && stop.is_none() && known.gate.candidate().is_some();
            // The Pod may have ended by itself, and its Job tells too little.
            if stop.is_some() || has_ended && !(is_read && known.has_pod) {
                let has_pod = !self.read_pods().await.is_empty();
                if !has_pod && status.borrow().completion.is_some() {
                    self.read_events().await;
                }
                let known = status.borrow_and_update().clone();
                // The container may have exited in time during an outage. If not, its node enforces the timeout too.
                let is_stale = self.api.is_recovering();
                let stop = stop.filter(|it| *it != Verdict::TimedOut || !is_stale);
                if let Some(verdict) = outcome(&known, if has_pod { Stage::Watching } else { Stage::PodGone })
                {
                    return ending_of(verdict);
                }
                if let Some(reason) = stop {
                    return Err(reason);
                }
                is_read = true;
            }

            if must_lift {
                is_lifted = self.lift_gate(&known.gate).boxed().await;
            }
            let record = known.pod.as_ref().and_then(Pod::record);
            if record != recorded && self.record(json!({ POD_ANNOTATION: record })).boxed().await {
                recorded.clone_from(&record);
            }

            if let wait @ Some(_) = known.wait() {
                (self.report_wait)(wait.as_deref());
            } else if known.has_started() {
                (self.report_wait)(None);
            }
            let (now, deadline) = (SystemClock.now(), self.terms.deadline());
            let next = if now < deadline { deadline } else { now.plus(Span::seconds(1)) };
            let is_written = record == recorded && (is_lifted || !must_lift);
            let next = if is_written { next } else { next.min(now.plus(RECORD_RETRY_DELAY)) };
            tokio::select! {
                _ = status.changed() => {}
                () = self.cancelled.cancelled() => {}
                () = self.killed.cancelled() => {}
                () = SystemClock.sleep_until(next) => {}
            }
        }
    }

    /// Resolves when an attempt whose Pod has stopped must no longer wait for its log.
    async fn await_log_deadline(&self) {
        let deadline = self.terms.deadline();
        // An agent that returns after the deadline has yet to read the whole log.
        let is_in_time = SystemClock.now() < deadline;
        tokio::select! {
            () = self.killed.cancelled() => return,
            () = self.cancelled.cancelled() => {}
            () = SystemClock.sleep_until(deadline), if is_in_time => {}
        }
        sleep(LAST_LINES_TIMEOUT).await;
    }

    /// Deletes the Job, and waits until the watches show neither it nor its Pod, or for some time.
    pub(super) async fn delete(&self) {
        // Repeating the request would only slow down a server that is behind with many deletions.
        if !self.status.borrow().is_deleted {
            let job =
                self.insist(Method::DELETE, &self.path("jobs"), &[("propagationPolicy", "Foreground")]).await;
            self.status.send_modify(|status| status.is_deleted = job.is_some());
        }
        let _ = timeout(
            REMOVAL_CHECK_INTERVAL,
            self.status.subscribe().wait_for(|it| !it.has_job && (!it.has_pod || it.has_stopped())),
        )
        .await;
    }

    /// Tries once to annotate the Job. Returns `false` if another try could help.
    async fn record(&self, annotations: Value) -> bool {
        let patch = json!({ "metadata": { "annotations": annotations } });
        let Err(error) = self.api.call(Method::PATCH, &self.path("jobs"), &[], Some(&patch)).await else {
            return true;
        };
        tracing::warn!(execution = %self.id.0, %error, "cannot record the exit code in the Job");
        error.status == Some(403) || !error.is_transient()
    }

    /// Annotates the Job and expires it, so that Kubernetes deletes only a Pod that still runs. Returns whether it could.
    async fn record_and_expire(&self, annotations: &Value) -> bool {
        let patch = json!({
            "metadata": { "annotations": annotations },
            "spec": { "activeDeadlineSeconds": 1 },
        });
        let mut backoff = Backoff::default();
        loop {
            let Err(error) = self.api.call(Method::PATCH, &self.path("jobs"), &[], Some(&patch)).await else {
                return true;
            };
            // A role without `patch` must not keep the Pod running.
            if error.status == Some(403) || !error.is_transient() {
                tracing::warn!(execution = %self.id.0, %error, "cannot record the outcome in the Job; deleting the Job");
                return false;
            }
            (self.report_wait)(Some(&error.message));
            backoff.wait(&error).await;
        }
    }

    /// Stops the Pod and keeps the Job, which gets an exit as soon as that is known. Returns whether it could.
    async fn stop_pod(&self, ending: &Ending) -> bool {
        let annotations = |status: &Status| annotations_of(&verdict_of(ending, status));
        let mut status = self.status.subscribe();
        let mut recorded = Value::Null;
        let mut is_stopped = false;
        loop {
            let current = annotations(&status.borrow());
            if current != recorded && !self.record_and_expire(&current).await {
                return false;
            }
            if is_stopped {
                return true;
            }
            recorded = current;

            // Only the watch has the last state of a Pod that is gone, so it precedes the direct read.
            let has_changed = |it: &Status| !it.has_pod || it.has_stopped() || annotations(it) != recorded;
            let _ = timeout(REMOVAL_CHECK_INTERVAL, status.wait_for(has_changed)).await;
            if annotations(&status.borrow()) != recorded {
                continue;
            }

            is_stopped = self.read_pods().await.iter().all(has_stopped);
            if !is_stopped {
                (self.report_wait)(Some("its Pod is being deleted"));
                sleep(RECHECK_DELAY).await;
            }
        }
    }

    /// Returns once nothing of the attempt can run any more. If the program may have finished, its Job stays until the cluster
    /// has the result, because another instance of the agent could learn it nowhere else.
    async fn stop(&self, ending: &Ending, known: &Status) {
        let may_have_finished = matches!(verdict_of(ending, known), Verdict::Exited(_))
            || matches!(ending, Err(Verdict::Refused(_))) && known.has_started()
            || matches!(ending, Err(Verdict::Cancelled | Verdict::TimedOut))
                && known.pod.as_ref().is_some_and(|pod| pod.is_scheduled);
        if may_have_finished && self.stop_pod(ending).await {
            return;
        }

        loop {
            self.delete().await;
            if let Some(job) = self.insist(Method::GET, &self.path("jobs"), &[]).await {
                // A delayed request may have created it again.
                self.status
                    .send_modify(|it| it.is_deleted = job["metadata"]["deletionTimestamp"].is_string());
            } else if self.read_pods().await.iter().all(has_stopped) {
                return;
            }
            (self.report_wait)(Some("its Pod is being deleted"));
            sleep(RECHECK_DELAY).await;
        }
    }

    /// Without `masked`, the log is not read, because it may have secrets.
    async fn follow(
        &self,
        created: Result<(), Verdict>,
        masked: Option<Vec<String>>,
        sink: Arc<dyn OutputSink>,
    ) -> AgentEnd {
        let output = RemoteOutput::new(sink, self.terms.output_bytes, masked.as_deref().unwrap_or_default());
        let copy = LogCopy::new(&self.api, self.status.subscribe(), &output).run(&self.namespace);
        let unmasked = std::future::ready(Some("the Secret of its Job is gone".to_owned()));
        let mut log = Log {
            copy: if masked.is_some() { copy.boxed() } else { unmasked.boxed() }.fuse(),
            problem: None,
        };
        let ending = match created {
            Ok(()) => log.beside(self.await_verdict().boxed()).await,
            Err(reason) => Err(reason),
        };

        let known = self.status.borrow().clone();
        if known.has_stopped() {
            if let (Ok(verdict @ Verdict::Exited(_)), None) = (&ending, &known.recorded_exit) {
                // One try is enough, because the result is safer in the cluster.
                log.beside(self.record(annotations_of(verdict)).boxed()).await;
            }
            log.finish(self.await_log_deadline().boxed()).await;
        }
        if !(known.has_stopped() && matches!(ending, Ok(Verdict::Exited(_)))) {
            log.beside(self.stop(&ending, &known).boxed()).await;
            if self.status.borrow().has_started() {
                log.finish(sleep(LAST_LINES_TIMEOUT).boxed()).await;
            } else if matches!(verdict_of(&ending, &known), Verdict::Exited(_)) {
                log.problem = Some("its Pod was deleted while the agent was away".into());
            }
        }

        let mut verdict = verdict_of(&ending, &self.status.borrow());
        output.finish(SystemClock.now());
        log.problem
            .iter()
            .for_each(|problem| output.system(format!("the output may be incomplete: {problem}")));
        self.status.borrow().notes().into_iter().for_each(|note| output.system(note));
        if let (Verdict::Exited(exit), None) = (&mut verdict, &masked) {
            let note = "its result and further output are withheld, because the Secret of its Job is gone";
            exit.result = json!({ "exit_code": exit.code, "note": note }).to_string();
        }
        self.end(verdict, &known, &output)
    }

    fn end(&self, verdict: Verdict, known: &Status, output: &RemoteOutput) -> AgentEnd {
        let Terms { started_at, timeout, result_bytes_max, .. } = self.terms;
        let failed = |class, error: String| AttemptFailure { class, ..AttemptFailure::new(error) };
        let exited_at = if let Verdict::Exited(exit) = &verdict { exit.at } else { None };
        let end = match verdict {
            Verdict::Exited(exit) => {
                let (result, invalid) = match self.terms.is_script {
                    true => output.script_result(&exit.result, result_bytes_max),
                    false => Ok(output.result(&exit.result, result_bytes_max)),
                }
                .map_or_else(|failure| (None, Some(failure)), |result| (result, None));
                if result.is_none() && exit.result.len() >= CUT_RESULT_BYTES_MIN {
                    output.system(
                        "Kubernetes cuts a result to 4 KiB, or to 12 KiB divided by the number of containers"
                            .into(),
                    );
                }
                let result = result.or(Some(json!({ "exit_code": exit.code }).to_string()));
                if exit.is_partial {
                    // The class of an exit code would let `at_most_once` run the program again.
                    AttemptFailure { result, ..failed(FailureClass::Died, exit.description) }.into()
                } else if let Some(failure) = invalid.filter(|_| exit.code == 0) {
                    failure.into()
                } else if exit.code == 0 {
                    output.system(exit.description);
                    AttemptEnd::Succeeded { result }
                } else {
                    AttemptFailure { result, ..failed(FailureClass::ExitCode(exit.code), exit.description) }
                        .into()
                }
            }
            Verdict::Disrupted(error) => failed(FailureClass::Died, error).into(),
            Verdict::Refused(error) => not_allowed(error).into(),
            Verdict::TimedOut => match known.timeout_cause() {
                Some(wait) => {
                    let missed = if known.has_started() { "finished" } else { "started" };
                    failed(FailureClass::TimedOut, format!("not {missed} within {timeout}: {wait}")).into()
                }
                None => AttemptEnd::overran(timeout),
            },
            Verdict::Cancelled => {
                output.system("cancelled: its Job is stopped".into());
                AttemptEnd::Cancelled
            }
            Verdict::Lost => return AgentEnd::Lost,
        };
        if let AttemptEnd::Failed(failure) = &end {
            output.system(failure.error.clone());
        }
        let mut end = end_of(self.id, started_at, output.masked(end), result_bytes_max);
        if let (AgentEnd::Finished(result), Some(at)) = (&mut end, exited_at)
            && result.finished_at.since(at) > NOTICE_DELAY_MAX
        {
            result.finished_at = at.max(started_at);
        }
        end
    }

    /// Creates the Job, or continues with one that exists.
    pub(super) async fn run(&self, new: Option<NewJob>, sink: Arc<dyn OutputSink>) -> AgentEnd {
        let work = async {
            let (masked, created) = match new {
                Some(mut new) => (Some(std::mem::take(&mut new.masked)), self.create(new).boxed().await),
                None => {
                    let masked = self.recall_secrets().await;
                    if masked.is_none() {
                        self.read_pods().await;
                    }
                    // Without its Secret, the container would wait for ever.
                    let can_run = masked.is_some() || self.status.borrow().has_started();
                    (masked, can_run.then_some(()).ok_or(Verdict::Lost))
                }
            };
            self.follow(created, masked, sink).await
        };
        let given_up = self.killed.cancelled().then(|()| sleep(KILL_TIMEOUT));
        tokio::select! {
            end = work => end,
            () = given_up => AgentEnd::Lost,
        }
    }
}
