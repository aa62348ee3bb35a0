//! The attempts of an agent that runs Jobs. Three watches for each namespace keep their status, however many there are.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use escapement_actors::agent::{LocalAttempt, Supervisors};
use escapement_actors::concurrency;
use escapement_actors::ports::{Clock as _, OutputChunk, OutputSink};
use escapement_client::failure::Failure;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::{AttemptId, Chunk, EncodedOrder, Position};
use escapement_domain::messages::record::Hash;
use escapement_node::clock::SystemClock;
use escapement_security::agent_credentials::AgentKey;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::api::{Api, ApiError, collection};
use super::attempt::Attempt;
use super::gate;
use super::job::{AGENT_LABEL, JobBuilder, NewJob, Terms, attempt_of, name_of, not_allowed};
use super::pod_reader::PodReader;
use super::status::{Status, text};
use super::watch::{Watch, WatchEvent};
use crate::journal::{PRIVATE, create_directory};
use crate::settings::{HostSettings, host_name};
use crate::spool::{SpoolReader, SpoolWriter};
use crate::supervisor::{decode_order, refused};

/// How long a watch may fail before the agent takes no more attempts.
const OUTAGE_TOLERANCE: Duration = Duration::from_secs(15);
/// The reasons for waiting that one attempt reports. Each is an event.
const WAITS_MAX: u32 = 32;
const AGENT_LABEL_BYTES: usize = 32;

/// The [`Supervisors`] of an agent with a `[kubernetes]` section.
#[derive(Clone)]
pub(crate) struct JobSupervisors(Arc<Inner>);

struct Inner {
    api: Arc<Api>,
    rules: watch::Receiver<HostSettings>,
    /// It derives from the key, because agents of different clusters can have the same name and namespace.
    agent_label: String,
    spools: PathBuf,
    /// One for each namespace, in the order of the settings.
    pod_readers: Vec<Arc<PodReader>>,
    /// The namespaces in which new Jobs get the scheduling gate.
    gated: Mutex<BTreeSet<String>>,
    attempts: Mutex<BTreeMap<AttemptId, Entry>>,
    /// The watches that fail, by path: since when, and why.
    outages: Mutex<BTreeMap<String, (Duration, String)>>,
    is_replaced: AtomicBool,
    changed: Arc<Notify>,
}

struct Entry {
    /// `None` if it was refused before it had a Job.
    attempt: Option<Arc<Attempt>>,
    spool: Arc<Spool>,
    output: SpoolReader,
    end: Option<AgentEnd>,
    wait: Option<Arc<str>>,
    waits: u32,
}

struct Spool {
    writer: SpoolWriter,
    has_unread: AtomicBool,
    changed: Arc<Notify>,
}

impl OutputSink for Spool {
    fn write(&self, chunk: OutputChunk) {
        self.writer.write(chunk);
        self.has_unread.store(true, Ordering::Relaxed);
        self.changed.notify_one();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WatchedResource {
    Job,
    Pod,
    Warning,
}

impl WatchedResource {
    fn lose(self, status: &mut Status) {
        match self {
            Self::Job if status.has_job => status.lose_job(),
            Self::Pod => status.has_pod = false,
            Self::Job | Self::Warning => {}
        }
    }
}

impl JobSupervisors {
    /// Returns once it knows every Job of this agent. The cluster takes an attempt that is not reported for lost.
    pub(crate) async fn open(
        api: Arc<Api>,
        data: &Path,
        key: &AgentKey,
        rules: watch::Receiver<HostSettings>,
    ) -> Result<Self, Failure> {
        // The logs are read again.
        let spools = data.join("job-output");
        let _ = std::fs::remove_dir_all(&spools);
        create_directory(&spools, PRIVATE).map_err(|error| Failure::file("create", &spools, &error))?;
        let mut agent_label = Hash::of(format!("jobs of {}", key.digest()).as_bytes()).to_string();
        agent_label.truncate(AGENT_LABEL_BYTES);
        let (attempts, outages, is_replaced, changed) = Default::default();
        let pod_readers = api.settings.namespaces.iter().map(|_| Arc::default()).collect();
        let inner = Arc::new(Inner {
            api,
            rules,
            agent_label,
            spools,
            pod_readers,
            gated: Mutex::default(),
            attempts,
            outages,
            is_replaced,
            changed,
        });
        for (namespace, reader) in inner.api.settings.namespaces.iter().zip(&inner.pod_readers) {
            concurrency::spawn(reader.clone().serve(inner.api.clone(), namespace.clone()));
            for kind in [WatchedResource::Job, WatchedResource::Pod, WatchedResource::Warning] {
                let (listed, mut lists) = unbounded_channel();
                concurrency::spawn(inner.clone().watch(namespace.clone(), kind, listed));
                if let Some(Err(refusal)) = lists.recv().await {
                    let failure =
                        Failure::stopped(format!("cannot use the namespace `{namespace}`: {refusal}"));
                    return Err(failure.advise(
                        "check the credentials and the agent's role there, or `kubernetes.namespaces`",
                    ));
                }
            }
            if gate::is_permitted(&inner.api, namespace).boxed().await {
                inner.gated.lock().insert(namespace.clone());
            }
        }
        Ok(Self(inner))
    }

    fn signal(&self, id: AttemptId, token: fn(&Attempt) -> &CancellationToken) {
        let attempt = self.0.attempt(id);
        attempt.iter().for_each(|attempt| token(attempt).cancel());
    }
}

impl Inner {
    fn attempt(&self, id: AttemptId) -> Option<Arc<Attempt>> {
        self.attempts.lock().get(&id)?.attempt.clone()
    }

    async fn watch(
        self: Arc<Self>,
        namespace: String,
        kind: WatchedResource,
        listed: UnboundedSender<Result<(), String>>,
    ) {
        let own = format!("{AGENT_LABEL}={}", self.agent_label);
        let (name, selector) = match kind {
            WatchedResource::Job => ("jobs", ("labelSelector", &*own)),
            WatchedResource::Pod => ("pods", ("labelSelector", &*own)),
            WatchedResource::Warning => ("events", ("fieldSelector", "type=Warning")),
        };
        let path = collection(&namespace, name);
        let report = |change: WatchEvent<'_>| match change {
            WatchEvent::Put(object) => self.take(&namespace, kind, object, false),
            WatchEvent::Deleted(object) => self.take(&namespace, kind, object, true),
            WatchEvent::Listed(names) => {
                self.lose_others(&namespace, kind, names);
                self.outages.lock().remove(&path);
                // Only the start waits for it.
                let _ = listed.send(Ok(()));
            }
            WatchEvent::Failed(error) => {
                if let ApiError { status: Some(401 | 403), message, .. } = error {
                    let _ = listed.send(Err(message.clone()));
                }
                let mut outages = self.outages.lock();
                let (_, known) =
                    outages.entry(path.clone()).or_insert((SystemClock.monotonic(), String::new()));
                if std::mem::replace(known, error.message.clone()) != error.message {
                    tracing::warn!(%error, namespace, "cannot watch {name}; will list them again");
                }
            }
        };
        Watch { api: &self.api, path: &path, selector, report: &report }.run().await;
    }

    fn take(self: &Arc<Self>, namespace: &str, kind: WatchedResource, object: &Value, is_deleted: bool) {
        let subject = if kind == WatchedResource::Warning { "involvedObject" } else { "metadata" };
        let Some(id) = attempt_of(text(&object[subject]["name"])) else { return };
        let is_unknown =
            kind != WatchedResource::Warning && !is_deleted && !self.attempts.lock().contains_key(&id);
        if is_unknown && let Some(terms) = Terms::of(object) {
            tracing::info!(execution = %id.0, token = id.1, "reattaching to a Job");
            match self.follow(id, namespace.to_owned(), terms, None) {
                // Jobs are listed first, so this Pod's may be gone. Its watch corrects that otherwise.
                Ok(attempt) if kind == WatchedResource::Pod => attempt.status.send_modify(Status::lose_job),
                Ok(_) => {}
                Err(error) => tracing::error!(execution = %id.0, %error, "cannot store the output of a Job"),
            }
        }
        let Some(attempt) = self.attempt(id) else { return };
        attempt.status.send_modify(|status| {
            match kind {
                WatchedResource::Job => status.take_job(object),
                WatchedResource::Pod => status.take_pod(object, &attempt.terms.container),
                WatchedResource::Warning => status.take_warning(object),
            }
            status.has_pod |= kind == WatchedResource::Pod && gate::position(object).is_none();
            if is_deleted {
                kind.lose(status);
            }
        });
    }

    fn lose_others(&self, namespace: &str, kind: WatchedResource, names: &BTreeSet<String>) {
        let listed: BTreeSet<AttemptId> = names.iter().filter_map(|name| attempt_of(name)).collect();
        for attempt in self.attempts.lock().values().filter_map(|entry| entry.attempt.as_ref()) {
            if attempt.namespace == namespace && !listed.contains(&attempt.id) {
                attempt.status.send_modify(|status| kind.lose(status));
            }
        }
    }

    fn new_entry(&self, id: AttemptId) -> io::Result<Entry> {
        let path = self.spools.join(name_of(id));
        let spool = Spool {
            writer: SpoolWriter::create(&path)?,
            has_unread: true.into(),
            changed: self.changed.clone(),
        };
        Ok(Entry {
            attempt: None,
            spool: Arc::new(spool),
            output: SpoolReader::new(path),
            end: None,
            wait: None,
            waits: 0,
        })
    }

    fn remove(&self, id: AttemptId) {
        self.attempts.lock().remove(&id);
        // What stays is removed at the next start.
        let _ = std::fs::remove_file(self.spools.join(name_of(id)));
    }

    fn update(&self, id: AttemptId, change: impl FnOnce(&mut Entry)) {
        if let Some(entry) = self.attempts.lock().get_mut(&id) {
            change(entry);
        }
        self.changed.notify_one();
    }

    fn note_wait(&self, id: AttemptId, reason: Option<&str>) {
        self.update(id, |entry| {
            let message: Arc<str> =
                reason.map_or("running".into(), |reason| format!("waiting: {reason}").into());
            let is_reported = if reason.is_some() { entry.waits < WAITS_MAX } else { entry.wait.is_some() };
            if is_reported && entry.wait.as_ref() != Some(&message) {
                (entry.wait, entry.waits) = (Some(message), entry.waits + 1);
            }
        });
    }

    fn follow(
        self: &Arc<Self>,
        id: AttemptId,
        namespace: String,
        terms: Terms,
        new: Option<NewJob>,
    ) -> io::Result<Arc<Attempt>> {
        let index = self.api.settings.namespaces.iter().position(|it| *it == namespace);
        let pods = self.pod_readers[index.ok_or(io::ErrorKind::NotFound)?].clone();
        let (mut entry, inner) = (self.new_entry(id)?, self.clone());
        let (cancelled, killed, ended, forgotten) = Default::default();
        let report_wait = Box::new(move |reason: Option<&str>| inner.note_wait(id, reason));
        let (api, status) = (self.api.clone(), watch::Sender::default());
        let attempt = Arc::new(Attempt {
            api,
            pods,
            id,
            namespace,
            terms,
            status,
            cancelled,
            killed,
            ended,
            forgotten,
            report_wait,
        });
        let (inner, own, spool) = (self.clone(), attempt.clone(), entry.spool.clone());
        entry.attempt = Some(attempt.clone());
        self.attempts.lock().insert(id, entry);
        concurrency::spawn(async move {
            let end = own.run(new, spool).await;
            tracing::info!(execution = %id.0, token = id.1, is_lost = end == AgentEnd::Lost, "attempt ended");
            inner.update(id, |entry| entry.end = Some(end));
            own.ended.cancel();
            own.forgotten.cancelled().await;
            own.delete().await;
            inner.remove(id);
        });
        Ok(attempt)
    }
}

impl Supervisors for JobSupervisors {
    fn now(&self) -> Duration {
        SystemClock.monotonic()
    }

    fn attempts(&self) -> Vec<LocalAttempt> {
        let (mut attempts, is_replaced) =
            (self.0.attempts.lock(), self.0.is_replaced.load(Ordering::Relaxed));
        let is_own = |entry: &Entry| {
            !is_replaced && entry.attempt.as_ref().is_none_or(|it| !it.forgotten.is_cancelled())
        };
        let local = |(id, entry): (&AttemptId, &mut Entry)| {
            if entry.spool.has_unread.swap(false, Ordering::Relaxed)
                && let Err(error) = entry.output.refresh()
            {
                tracing::error!(execution = %id.0, %error, "cannot read the output of an attempt");
            }
            LocalAttempt {
                id: *id,
                spooled: Position { chunks: entry.output.chunks(), artifact_bytes: 0 },
                end: entry.end.clone(),
            }
        };
        attempts.iter_mut().filter(|(_, entry)| is_own(entry)).map(local).collect()
    }

    fn start(&self, id: AttemptId, order: EncodedOrder, deadline: Option<Duration>) -> io::Result<()> {
        let Inner { api, rules, agent_label: agent, .. } = &*self.0;
        let built = match deadline {
            // The cluster would start another attempt when this agent is silent, although the Pod still runs.
            Some(_) => Err(not_allowed("Kubernetes Jobs need format 23: upgrade all nodes".into())),
            None => decode_order(&order.0).and_then(|order| {
                JobBuilder { settings: &api.settings, rules: &rules.borrow().programs, agent }.build(
                    id,
                    order,
                    SystemClock.now(),
                )
            }),
        };
        match built {
            Ok(mut new) => {
                if self.0.gated.lock().contains(&new.namespace) {
                    gate::add(&mut new.job);
                }
                for other in self.0.attempts.lock().values().filter_map(|entry| entry.attempt.as_ref()) {
                    let is_in_the_way = other.terms.task == new.terms.task && other.killed.is_cancelled();
                    new.after.extend(is_in_the_way.then(|| other.ended.clone()));
                }
                tracing::info!(execution = %id.0, token = id.1, namespace = new.namespace, job = name_of(id), "attempt started");
                self.0.follow(id, new.namespace.clone(), new.terms.clone(), Some(new))?;
            }
            Err(failure) => {
                let mut entry = self.0.new_entry(id)?;
                entry.end = Some(refused(id, &entry.spool.writer, failure));
                self.0.attempts.lock().insert(id, entry);
            }
        }
        Ok(())
    }

    fn extend(&self, _: AttemptId, _: Duration) {}

    fn cancel(&self, id: AttemptId) {
        self.signal(id, |attempt| &attempt.cancelled);
    }

    fn kill(&self, id: AttemptId) {
        self.signal(id, |attempt| &attempt.killed);
    }

    fn forget(&self, id: AttemptId) {
        match self.0.attempt(id) {
            Some(attempt) => attempt.forgotten.cancel(),
            None => self.0.remove(id),
        }
    }

    fn read(&self, id: AttemptId, from: Position, mut bytes_max: usize) -> io::Result<(Vec<Chunk>, Vec<u8>)> {
        let mut attempts = self.0.attempts.lock();
        let entry = attempts.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        Ok((entry.output.read(from.chunks, &mut bytes_max)?, Vec::new()))
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let changed = self.0.changed.clone();
        Box::pin(async move { changed.notified().await })
    }

    fn check(&self) -> io::Result<()> {
        let outages = self.0.outages.lock();
        let long = outages.values().find(|(since, _)| self.now() > *since + OUTAGE_TOLERANCE);
        long.map_or(Ok(()), |(_, reason)| Err(io::Error::other(reason.clone())))
    }

    fn description(&self) -> String {
        format!("process {} on {}", std::process::id(), host_name().unwrap_or_default())
    }

    fn waits(&self) -> Vec<(AttemptId, Arc<str>)> {
        let attempts = self.0.attempts.lock();
        attempts
            .iter()
            .filter(|(_, entry)| entry.end.is_none())
            .filter_map(|(id, entry)| Some((*id, entry.wait.clone()?)))
            .collect()
    }

    fn waits_for_kills(&self) -> bool {
        true
    }

    fn yield_to_other_instance(&self) {
        self.0.is_replaced.store(true, Ordering::Relaxed);
    }
}
