//! A test cluster: nodes with all their actors, scripted executors, and a client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::dispatcher::{Dispatcher, DispatcherDependencies};
use escapement_actors::intent::{Draft, Intent, Submission, SubmitError};
use escapement_actors::pool::Pool;
use escapement_actors::ports::{
    AttemptEnd, AttemptOrder, Executor, Executors, Finished, NoopObserver, Observer, OutputChunk, OutputSink,
    OutputStore,
};
use escapement_actors::task::{TaskRouter, TaskRouterDependencies};
use escapement_actors::wheel::{WheelDependencies, WheelHandle};
use escapement_actors::worker::clocks::ClockWatch;
use escapement_actors::worker::{LEASE, Leases, LeasesDependencies};
use escapement_base::identifier::{CommandId, ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::command::{Client, Programs, WorkerCapabilities};
use escapement_domain::messages::response::{Accepted, CommandResponse};
use escapement_domain::tasks::action::{Action, Completion, HttpAction, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Task;
use escapement_schedule::trigger::{IfPast, Trigger};
use escapement_schedule::zone_data_version;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::disk_space::FakeDisk;
use crate::stage::{BEGIN, Counting, Directory, FakeClock, FakeLeader, FakeLog, Shared};

pub(crate) const TENANT: &str = "acme";

/// One start or end of an attempt, as the executor saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AttemptEvent {
    Started { node: NodeId, execution: ExecutionId, attempt: u32, token: u64 },
    Ended { node: NodeId, execution: ExecutionId, token: u64, how: EndKind },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndKind {
    Completed,
    Cancelled,
    Killed,
}

/// The script for all nodes' executors, and their observed events.
#[derive(Default)]
pub(crate) struct ExecutorScript {
    pub(crate) seen: Mutex<Vec<AttemptEvent>>,
    /// The next outcomes, in order. Without one, an attempt succeeds.
    pub(crate) ends: Mutex<Vec<AttemptEnd>>,
    /// How long attempts take.
    pub(crate) takes: Mutex<Duration>,
    /// Attempts panic.
    pub(crate) panics: Mutex<bool>,
    running: AtomicUsize,
}

impl Observer for ExecutorScript {
    fn attempt_started(&self) {
        self.running.fetch_add(1, Ordering::SeqCst);
    }

    fn attempt_over(&self) {
        self.running.fetch_sub(1, Ordering::SeqCst);
    }
}

impl ExecutorScript {
    pub(crate) fn starts(&self) -> Vec<(NodeId, u32, u64)> {
        let seen = self.seen.lock();
        let started = seen.iter().filter_map(|seen| match seen {
            AttemptEvent::Started { node, attempt, token, .. } => Some((*node, *attempt, *token)),
            AttemptEvent::Ended { .. } => None,
        });
        started.collect()
    }

    /// Returns the number of running attempts, as reported to the observer.
    pub(crate) fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }

    pub(crate) fn ends(&self) -> Vec<(NodeId, EndKind)> {
        let seen = self.seen.lock();
        let ended = seen.iter().filter_map(|seen| match seen {
            AttemptEvent::Ended { node, how, .. } => Some((*node, *how)),
            AttemptEvent::Started { .. } => None,
        });
        ended.collect()
    }
}

struct ScriptedExecutor {
    node: NodeId,
    script: Arc<ExecutorScript>,
}

/// Records the end of an attempt, even if its future is dropped.
struct EndRecorder {
    node: NodeId,
    execution: ExecutionId,
    token: u64,
    how: EndKind,
    script: Arc<ExecutorScript>,
}

impl Drop for EndRecorder {
    fn drop(&mut self) {
        let Self { node, execution, token, how, .. } = *self;
        self.script.seen.lock().push(AttemptEvent::Ended { node, execution, token, how });
    }
}

impl Executor for ScriptedExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let node = self.node;
        let script = self.script.clone();
        async move {
            let AttemptOrder { execution, attempt, fencing_token: token, .. } = order;
            script.seen.lock().push(AttemptEvent::Started { node, execution, attempt, token });
            let mut witness = EndRecorder { node, execution, token, how: EndKind::Killed, script: script.clone() };
            assert!(!*script.panics.lock(), "scripted panic");
            let takes = *script.takes.lock();
            let end = tokio::select! {
                () = tokio::time::sleep(takes) => {
                    witness.how = EndKind::Completed;
                    let at = BEGIN;
                    output.write(OutputChunk { at, stream: escapement_actors::ports::OutputStream::Stdout, text: "done".into() });
                    let mut ends = script.ends.lock();
                    if ends.is_empty() { AttemptEnd::Succeeded { result: Some("1".into()) } } else { ends.remove(0) }
                }
                () = cancel.cancelled() => {
                    witness.how = EndKind::Cancelled;
                    AttemptEnd::Cancelled
                }
            };
            end.into()
        }
        .boxed()
    }
}

/// Keeps every text that attempts wrote.
#[derive(Default)]
pub(crate) struct Outputs(pub(crate) Arc<Mutex<Vec<(ExecutionId, u32, String)>>>);

struct Sink {
    execution: ExecutionId,
    attempt: u32,
    texts: Arc<Mutex<Vec<(ExecutionId, u32, String)>>>,
}

impl OutputSink for Sink {
    fn write(&self, chunk: OutputChunk) {
        self.texts.lock().push((self.execution, self.attempt, chunk.text));
    }
}

impl OutputStore for Outputs {
    fn sink(&self, _: TenantId, execution: ExecutionId, attempt: u32) -> Arc<dyn OutputSink> {
        Arc::new(Sink { execution, attempt, texts: self.0.clone() })
    }
}

/// One node with all its actors.
pub(crate) struct Node {
    pub(crate) log: Arc<FakeLog>,
    pub(crate) clock: Arc<FakeClock>,
    pub(crate) clocks: Arc<ClockWatch>,
    pub(crate) disk: Arc<FakeDisk>,
    pub(crate) router: TaskRouter,
    pub(crate) leases: Leases,
    pub(crate) wheel: WheelHandle,
    pub(crate) dispatcher: Option<Dispatcher>,
}

/// The test cluster.
pub(crate) struct TestCluster {
    pub(crate) shared: Arc<Shared>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) script: Arc<ExecutorScript>,
    pub(crate) outputs: Arc<Outputs>,
    pub(crate) nodes: BTreeMap<u64, Node>,
    commands: AtomicU64,
}

impl TestCluster {
    /// Creates `count` nodes with the first as leader. Those in `working` have a dispatcher.
    pub(crate) fn new(count: u64, working: &[u64]) -> Self {
        Self::with_leases(count, working, |_| LEASE)
    }

    /// The same, with the lease that each node is configured to grant.
    pub(crate) fn with_leases(count: u64, working: &[u64], lease: impl Fn(u64) -> Duration) -> Self {
        let shared = Shared::new();
        let directory = Arc::new(Directory::default());
        let script = Arc::new(ExecutorScript::default());
        let mut cluster = Self {
            shared,
            directory,
            script,
            outputs: Arc::default(),
            nodes: BTreeMap::new(),
            commands: AtomicU64::new(0),
        };
        for id in 1..=count {
            let node = cluster.node(NodeId(id), working.contains(&id), lease(id));
            cluster.nodes.insert(id, node);
        }
        cluster.lead(1, 1);
        cluster
    }

    fn node(&self, id: NodeId, working: bool, lease: Duration) -> Node {
        let clock = FakeClock::new(self.shared.begin);
        let clocks = ClockWatch::new(id, clock.clone());
        clocks.count([id].into());
        let log = FakeLog::new(id, self.shared.clone());
        let replica = self.shared.replica.clone();
        let disk = Arc::new(FakeDisk::default());
        let disk_space = DiskSpaceWatch::new(disk.clone(), clock.clone(), None);
        let router = TaskRouter::start(TaskRouterDependencies {
            log: log.clone(),
            replica: replica.clone(),
            clock: clock.clone(),
            clocks: clocks.clone(),
            disk_space: disk_space.clone(),
            observer: Arc::new(NoopObserver),
            idle: Duration::from_secs(30),
        });
        let leases = Leases::start(LeasesDependencies {
            log: log.clone(),
            replica: replica.clone(),
            clock: clock.clone(),
            clocks: clocks.clone(),
            lease,
        });
        let wheel = WheelHandle::start(WheelDependencies {
            log: log.clone(),
            replica: replica.clone(),
            clock: clock.clone(),
            clocks: clocks.clone(),
            disk_space: disk_space.clone(),
            observer: Arc::new(NoopObserver),
            pool: Pool::Inline,
            // The next node always has newer data.
            zone_data: Arc::new(move || format!("{}.{id}", zone_data_version()).into()),
        });
        self.directory.leaders.lock().insert(id, (log.clone(), router.clone(), leases.clone()));
        let player = Arc::new(ScriptedExecutor { node: id, script: self.script.clone() });
        let dispatcher = working.then(|| {
            Dispatcher::start(DispatcherDependencies {
                node: id,
                slots: 16,
                offers: WorkerCapabilities {
                    images: Vec::new(),
                    http: true,
                    builtin: true,
                    programs: Programs::Any,
                },
                leader: Arc::new(FakeLeader { from: id, directory: self.directory.clone() }),
                replica,
                clock: clock.clone(),
                entropy: Arc::new(Counting::default()),
                executors: Arc::new(Executors {
                    http: player.clone(),
                    process: player.clone(),
                    builtin: player,
                }),
                outputs: self.outputs.clone(),
                observer: self.script.clone(),
                renew_every: LEASE / 3,
                margin: LEASE / 6,
            })
        });
        Node { log, clock, clocks, disk, router, leases, wheel, dispatcher }
    }

    /// Makes a node the leader, and every other one a follower.
    pub(crate) fn lead(&self, leader: u64, term: u64) {
        for (id, node) in &self.nodes {
            if *id == leader { node.log.lead(term) } else { node.log.follow(term, Some(NodeId(leader))) }
        }
    }

    pub(crate) fn client(&self) -> Client {
        let command = self.commands.fetch_add(1, Ordering::Relaxed) + 1;
        Client {
            command: CommandId(u128::from(command)),
            issued_at: self.nodes[&1].log.shared.replica.read(|state| state.logged().max(BEGIN)),
            idempotency: None,
            tenant: TENANT.into(),
            subject: "ann".into(),
            correlation_id: "c-1".into(),
        }
    }

    pub(crate) async fn submit(&self, node: u64, intent: Intent) -> Result<CommandResponse, SubmitError> {
        self.nodes[&node].router.submit(Submission { client: self.client(), intent }).await
    }

    /// Creates a task through the first node.
    pub(crate) async fn create(&self, id: u128, definition: Definition) -> TaskId {
        let task = TaskId(id);
        let draft = draft(id, definition);
        let response = self.submit(1, Intent::CreateTask(Box::new(draft))).await.expect("node 1 leads");
        assert_eq!(response.outcome, Ok(Accepted::Tasks(vec![Ok(task)])));
        task
    }

    /// Whether the wheel has made its startup proposal.
    pub(crate) fn has_started(&self) -> bool {
        self.shared.replica.read(|state| !state.zone_data().is_empty())
    }

    pub(crate) fn task(&self, task: TaskId) -> Option<Task> {
        self.shared.replica.read(|state| state.task(state.tenant_number(TENANT)?, task).cloned())
    }

    pub(crate) fn open(&self) -> Vec<Arc<Execution>> {
        self.shared.replica.read(|state| state.executions().values().cloned().collect())
    }

    /// How many queues are reported as unattended.
    pub(crate) fn reported(&self) -> usize {
        self.shared.replica.read(|state| state.queue().reported().count())
    }

    /// How many queues count as attended.
    pub(crate) fn attended(&self) -> usize {
        self.shared.replica.read(|state| state.queue().attended().count())
    }

    /// Returns the number of registered workers.
    pub(crate) fn workers(&self) -> usize {
        self.shared.replica.read(|state| state.workers().len())
    }
}

/// A task to create. Names are unique, so its ID is appended to that of the definition.
pub(crate) fn draft(id: u128, definition: Definition) -> Draft {
    let definition = Definition { name: format!("{} {id}", definition.name.unscoped()).into(), ..definition };
    Draft { task: TaskId(id), definition, paused: false }
}

/// A no-op definition with the given trigger.
pub(crate) fn noop(trigger: Trigger) -> Definition {
    let action = Action::Builtin { operation: Operation::Noop, parameters: None };
    Definition::new("a task", trigger, action)
}

/// A definition whose attempts run on the scripted executor.
pub(crate) fn scripted(trigger: Trigger) -> Definition {
    let action = Action::Http(HttpAction {
        method: "POST".into(),
        url: "https://runner.example/".into(),
        headers: BTreeMap::new(),
        body: None,
        completion: Completion::Response,
        junit: false,
        secrets_in_artifacts: Vec::new(),
    });
    Definition { action, ..noop(trigger) }
}

/// A trigger that fires once, this many seconds after the start.
pub(crate) fn once(seconds: u64) -> Trigger {
    Trigger::Once { at: at(seconds), if_past: IfPast::Refuse }
}

/// An interval trigger, in seconds.
pub(crate) fn every(seconds: u64) -> Trigger {
    Trigger::Interval { every: Span::seconds(seconds), anchor: None }
}

pub(crate) fn at(seconds: u64) -> Timestamp {
    BEGIN.plus(Span::seconds(seconds))
}
