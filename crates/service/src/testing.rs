//! An in-memory node for tests, with the real state, read models and leader front end, over a log that
//! applies each proposal immediately. Only the clock, the log and the connection to the leader are faked.

mod files;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use bytes::Bytes;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::intent::{
    self, AgentBatch, AgentBatchReply, Heartbeat, Intent, Renewal, Renewed, Submission, SubmitError,
};
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::pool::Pool;
use escapement_actors::ports::{Clock, Entropy, Leader, Leadership, Log, NoopObserver, UnlimitedDisk};
use escapement_actors::queue_watch::QueueWatch;
use escapement_actors::task::{IDLE, TaskRouter, TaskRouterDependencies};
use escapement_actors::worker::clocks::ClockWatch;
use escapement_base::codec;
use escapement_base::identifier::{ExecutionId, Incarnation, NodeId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::dependencies::by_date::DateRequest;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::failure::Failure;
use escapement_domain::messages::command::{
    AttemptOutcome, AttemptResult, Command, Due, Origin, Programs, Report, Request, WorkerCapabilities,
};
use escapement_domain::messages::response::CommandResponse;
use escapement_domain::starts::StartRequest;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::{self, Delay, Timetable};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::{Phase, Task};
use escapement_executor::{CallbackMessage, CallbackResponse, LeaseToken, ProcessRules};
use escapement_history::projection::Projections;
use escapement_security::{Principal, Role, Vault};
use escapement_store::{MemoryFiles, MemoryStorage};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::files::{MemoryArtifacts, OutputsWithArtifacts};
use super::{Caller, Consistency, Service, ServiceDependencies, ServiceError};
use crate::context::cluster::{Cluster, ClusterError, ClusterStatus, NodeStatus};
use crate::context::ports::CallbackRouter;
use crate::monitoring::notifications::{Channel, DeliveryFailure, Message, Messenger};

/// 2026-03-01T12:00:00Z, when every test begins.
pub const NOW: Timestamp = Timestamp(1_772_366_400_000);
/// Maximum rounds of settling due occurrences.
const ROUNDS: usize = 10_000;
const WORKER: (NodeId, Incarnation) = (NodeId(1), Incarnation(11));

/// The state of the connection to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderLink {
    /// Requests reach the leader.
    Open,
    /// There is no leader.
    Closed,
    /// The leader's queue is full.
    Full,
    /// The request arrives, but its response is lost.
    Lossy,
}

struct TestClock(AtomicI64);

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp(NOW.0 + self.0.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> std::time::Duration {
        std::time::Duration::from_millis(u64::try_from(self.0.load(Ordering::SeqCst)).unwrap_or(0))
    }
}

/// The clock of this node, which may be ahead of the leader's.
struct OwnClock {
    leaders: Arc<TestClock>,
    ahead: AtomicI64,
}

impl Clock for OwnClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.leaders.now().0 + self.ahead.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> std::time::Duration {
        self.leaders.monotonic()
    }
}

struct Counting(AtomicU64);

impl Entropy for Counting {
    fn bits(&self) -> u128 {
        // Identifiers use the upper bits.
        u128::from(self.0.fetch_add(1, Ordering::SeqCst)) << 64
    }
}

struct TestLog {
    replica: Arc<LocalReplica>,
    clock: Arc<TestClock>,
    index: AtomicU64,
    link: Arc<Mutex<LeaderLink>>,
    leadership: watch::Sender<Leadership>,
}

impl TestLog {
    fn append(&self, command: Vec<u8>) -> CommandResponse {
        let index = self.index.fetch_add(1, Ordering::SeqCst) + 1;
        let responses = self.replica.apply(index, &[Bytes::from(command)]).expect("of this version");
        while self.replica.read(|state| state.left_over()) {
            let at = self.clock.now();
            let more = Command { stamp: at.into(), origin: Origin::Scheduler, request: Request::Continue };
            let index = self.index.fetch_add(1, Ordering::SeqCst) + 1;
            self.replica.apply(index, &[Bytes::from(more.encode())]).expect("of this version");
        }
        CommandResponse::decode(&responses[0]).expect("a response")
    }
}

impl Log for TestLog {
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let response = self.append(command);
        async move { Ok(response) }.boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn read_barrier(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        let response = match *self.link.lock() {
            LeaderLink::Closed => {
                // A failed search for a leader takes time.
                self.clock.0.fetch_add(3_000, Ordering::SeqCst);
                Err(SubmitError::NotLeader { leader: None })
            }
            _ => Ok(self.replica.applied()),
        };
        async move { response }.boxed()
    }
}

struct TestLeader {
    router: TaskRouter,
    log: Arc<TestLog>,
    replica: Arc<LocalReplica>,
    link: Arc<Mutex<LeaderLink>>,
}

impl Leader for TestLeader {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let link = *self.link.lock();
        match link {
            LeaderLink::Open => self.router.submit(submission),
            LeaderLink::Closed => async { Err(SubmitError::NotLeader { leader: None }) }.boxed(),
            LeaderLink::Full => async { Err(SubmitError::Busy) }.boxed(),
            LeaderLink::Lossy => {
                let submitted = self.router.submit(submission);
                async move { submitted.await.and(Err(SubmitError::Unknown)) }.boxed()
            }
        }
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.router.report(report)
    }

    fn sync_agents(&self, batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        files::commit(&self.log, batch)
    }

    fn renew(&self, _: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        async { Err(SubmitError::Busy) }.boxed()
    }

    fn heartbeat(
        &self,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<intent::HeartbeatResponse, SubmitError>> {
        let result = self.replica.read(|state| {
            let Some(open) = state.execution(heartbeat.execution) else {
                return intent::HeartbeatResponse::NoSuchExecution;
            };
            match open.grant() {
                Some(grant) if grant.token == heartbeat.token => intent::HeartbeatResponse::Until {
                    lease_millis: 30_000,
                    cancel: open.cancelling.is_some(),
                },
                _ => intent::HeartbeatResponse::Stale,
            }
        });
        async move { Ok(result) }.boxed()
    }
}

/// A callback router without any waiting attempts.
struct NoTargets;

impl CallbackRouter for NoTargets {
    fn say(
        &self,
        _: ExecutionId,
        _: LeaseToken,
        _: CallbackMessage,
    ) -> BoxFuture<'static, Option<(CallbackResponse, u64)>> {
        async move { Some((CallbackResponse::Unknown, 0)) }.boxed()
    }

    fn was_good(&self, _: ExecutionId, _: LeaseToken) -> bool {
        false
    }
}

/// A single-node cluster that records the changes requested of it.
#[derive(Default)]
pub struct TestCluster {
    /// The changes of the cluster that were requested.
    pub told: Mutex<Vec<String>>,
    /// The error with which it responds to them.
    pub refuse: Mutex<Option<ClusterError>>,
    /// The API addresses of further nodes.
    pub others: Mutex<Vec<String>>,
    /// The disk that every node reports.
    pub disk: Mutex<Option<crate::context::cluster::DiskStatus>>,
}

impl TestCluster {
    fn record(&self, what: String) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.told.lock().push(what);
        let response = self.refuse.lock().clone().map_or(Ok(()), Err);
        async move { response }.boxed()
    }
}

impl Cluster for TestCluster {
    fn status(&self) -> BoxFuture<'static, ClusterStatus> {
        let node = |(id, api): (u64, String)| NodeStatus {
            id: NodeId(id),
            role: if id == 1 { "leader" } else { "follower" },
            voter: true,
            api,
            peer: "127.0.0.1:7170".into(),
            applied: Some(7),
            lag: Some(0),
            zone_data: Some("2025b".into()),
            zone_data_source: Some("the program".into()),
            clock_offset_ms: Some(0),
            history_complete: Some(true),
            history_index: Some(7),
            disk: *self.disk.lock(),
        };
        let nodes = (1..).zip(self.apis()).map(node).collect();
        async { ClusterStatus { leader: Some(NodeId(1)), term: 1, nodes, ..ClusterStatus::default() } }
            .boxed()
    }

    fn members(&self) -> Vec<NodeId> {
        (1..=self.apis().len() as u64).map(NodeId).collect()
    }

    fn apis(&self) -> Vec<String> {
        std::iter::once("127.0.0.1:7070".to_owned()).chain(self.others.lock().clone()).collect()
    }

    fn add_node(
        &self,
        node: NodeId,
        api: String,
        peer: String,
    ) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.record(format!("add {node} {api} {peer}"))
    }

    fn promote(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.record(format!("promote {node}"))
    }

    fn remove_node(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.record(format!("remove {node}"))
    }

    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.record(format!("transfer {to:?}"))
    }
}

/// Lines that attempts wrote.
#[derive(Default)]
pub struct TestOutputs {
    /// The lines of each attempt of any execution, whose id replaces `{execution}`.
    pub lines: Mutex<BTreeMap<u32, Vec<&'static str>>>,
}

/// Records sent messages, and rejects them while `refuses` is set.
#[derive(Default)]
pub struct TestMessenger {
    /// The messages that were sent.
    pub sent: Mutex<Vec<Message>>,
    /// The failure with which it responds to them.
    pub refuses: Mutex<Option<DeliveryFailure>>,
}

impl Messenger for TestMessenger {
    fn attempt(&self, _: Channel, message: Message) -> BoxFuture<'static, Result<(), DeliveryFailure>> {
        self.sent.lock().push(message);
        let refused = self.refuses.lock().clone();
        async move { refused.map_or(Ok(()), Err) }.boxed()
    }
}

/// See the [module](self).
pub struct TestNode {
    /// The service under test.
    pub service: Service,
    /// Its replicated state.
    pub replica: Arc<LocalReplica>,
    /// Its read models.
    pub projections: Projections,
    /// Its stand-in for the Raft group.
    pub cluster: Arc<TestCluster>,
    /// Its stand-in for captured output.
    pub outputs: Arc<TestOutputs>,
    /// Its stand-in for the channels of notifications.
    pub messages: Arc<TestMessenger>,
    clock: Arc<TestClock>,
    own_clock: Arc<OwnClock>,
    log: Arc<TestLog>,
    link: Arc<Mutex<LeaderLink>>,
    reports: AtomicU64,
    artifacts: MemoryArtifacts,
}

impl TestNode {
    /// Starts a node that has adopted the newest format. [`Self::start`] stays in the oldest.
    #[must_use]
    pub fn newest() -> Self {
        let node = Self::start();
        node.scheduler(Request::AdoptFormat { version: codec::VERSION, since: codec::Since });
        node
    }

    /// The clock of the node's service.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.service.deps.clock.clone()
    }

    /// The node's source of randomness.
    pub fn entropy(&self) -> Arc<dyn Entropy> {
        self.service.deps.entropy.clone()
    }

    /// Starts a node without a worker. Must be called in a `LocalSet`.
    pub fn start() -> Self {
        let replica = Arc::new(LocalReplica::default());
        let clock = Arc::new(TestClock(AtomicI64::new(0)));
        let link = Arc::new(Mutex::new(LeaderLink::Open));
        let leads = Leadership { term: 1, leader: Some(NodeId(1)), leading: true };
        let log = Arc::new(TestLog {
            replica: replica.clone(),
            clock: clock.clone(),
            index: AtomicU64::new(0),
            link: link.clone(),
            leadership: watch::Sender::new(leads),
        });
        let projections = Projections::start(
            replica.clone(),
            Arc::new(MemoryStorage::new()),
            Arc::new(MemoryFiles::default()),
        )
        .expect("an empty storage");
        let clocks = ClockWatch::new(NodeId(1), clock.clone());
        clocks.count([NodeId(1)].into());
        let router = TaskRouter::start(TaskRouterDependencies {
            log: log.clone(),
            replica: replica.clone(),
            clock: clock.clone(),
            clocks,
            disk_space: DiskSpaceWatch::new(Arc::new(UnlimitedDisk), clock.clone(), None),
            observer: Arc::new(NoopObserver),
            idle: IDLE,
        });
        let queues = QueueWatch::start(&replica);
        router.pair_leases_from(queues.clone());
        let cluster = Arc::<TestCluster>::default();
        let outputs = Arc::<TestOutputs>::default();
        let artifacts = MemoryArtifacts::default();
        let messages = Arc::<TestMessenger>::default();
        let own_clock = Arc::new(OwnClock { leaders: clock.clone(), ahead: AtomicI64::new(0) });
        let service = Service::new(ServiceDependencies {
            name: "test".into(),
            replica: replica.clone(),
            queues,
            pool: Pool::Inline,
            log: log.clone(),
            leader: Arc::new(TestLeader {
                router,
                log: log.clone(),
                replica: replica.clone(),
                link: link.clone(),
            }),
            clock: own_clock.clone(),
            entropy: Arc::new(Counting(AtomicU64::new(1))),
            callbacks: Arc::new(NoTargets),
            read_models: crate::ReadModels::new(projections.clone()),
            outputs: Arc::new(OutputsWithArtifacts(outputs.clone(), artifacts.clone())),
            cluster: cluster.clone(),
            rules: ProcessRules::default(),
            vault: Vault::parse(&"k".repeat(32)).expect("a key"),
            messenger: messages.clone(),
            configuration: None,
        });
        let reports = AtomicU64::new(0);
        Self {
            service,
            replica,
            projections,
            cluster,
            outputs,
            artifacts,
            messages,
            clock,
            own_clock,
            log,
            link,
            reports,
        }
    }

    /// Chooses whether requests reach the leader.
    pub fn set_leader_link(&self, link: LeaderLink) {
        *self.link.lock() = link;
        let leader = (link != LeaderLink::Closed).then_some(NodeId(1));
        self.log.leadership.send_replace(Leadership { term: 1, leader, leading: leader.is_some() });
    }

    /// Moves the clock forward.
    pub fn advance(&self, millis: i64) {
        self.clock.0.fetch_add(millis, Ordering::SeqCst);
    }

    /// Sets how far this node's clock is ahead of the leader's.
    pub fn is_ahead(&self, millis: i64) {
        self.own_clock.ahead.store(millis, Ordering::SeqCst);
    }

    /// Applies a request as the scheduler.
    pub fn scheduler(&self, request: Request) -> CommandResponse {
        self.log
            .append(Command { stamp: self.clock.now().into(), origin: Origin::Scheduler, request }.encode())
    }

    /// Executes a command, bypassing the service's checks.
    pub async fn execute(&self, caller: &Caller, intent: Intent) -> Result<(), ServiceError> {
        self.service.execute(caller, intent).await.map(drop)
    }

    /// Joins a worker that runs the listed programs.
    pub fn worker(&self, programs: Programs) {
        let offers = WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs };
        let (node, incarnation) = WORKER;
        let joined = self.scheduler(Request::JoinWorker { node, incarnation, slots: 8, offers });
        assert!(joined.outcome.is_ok(), "a worker may always join");
    }

    /// Fires a task's next occurrence.
    pub fn fire(&self, task: TaskId, next: Option<Timestamp>) {
        let due = self.replica.read(|state| {
            let task = state.tasks().iter().find(|other| other.id == task).expect("the task exists");
            let due = task.next.expect("it is due");
            Due {
                slot: task.slot,
                revision: task.revision,
                due,
                passed: None,
                next,
                next_allowed: next,
                dates: None,
            }
        });
        self.scheduler(Request::Fire(vec![due]));
    }

    /// Settles everything that is due, as the scheduler would.
    pub fn settle(&self) {
        let now = self.service.now();
        let plans: Vec<_> = self.replica.read(|cluster_state| {
            let ended = cluster_state.enforced_calendars().filter(|(.., state)| state.until <= now);
            ended
                .filter_map(|(tenant, name, _)| {
                    let stored = cluster_state.calendars().get(tenant, name)?;
                    let state = stored.calendar.state_at(now);
                    Some(StartRequest::PlanCalendar {
                        tenant,
                        name: name.clone(),
                        version: stored.version,
                        state,
                    })
                })
                .collect()
        });
        for plan in plans {
            self.scheduler(plan.into());
        }

        for _ in 0..ROUNDS {
            while self.replica.read(ClusterState::has_date_questions) {
                self.scheduler(DateRequest::Plan(self.replica.read(ClusterState::date_plans)).into());
            }

            let mut due = Vec::new();
            let mut moved = Vec::new();
            let mut corrections = Vec::new();
            self.replica.read(|cluster_state| {
                for task in cluster_state.tasks().iter() {
                    let first =
                        task.next_moved().filter(|(to, _)| *to <= now && task.phase() == Phase::Active);
                    if let Some((_, at)) = first {
                        moved.push((task.slot, at));
                    } else {
                        let revision = cluster_state.revision(task);
                        let timetable = timetable_of(task, cluster_state);
                        corrections.extend(timetable.correction(task, revision));
                        due.extend(plan::due(task, revision, &timetable, now, Delay::Jittered, 100));
                    }
                }
            });
            if !corrections.is_empty() {
                self.scheduler(Request::Replan(corrections));
            } else if due.is_empty() && moved.is_empty() {
                return;
            }
            self.scheduler(Request::FireMoved(moved));
            self.scheduler(Request::Fire(due));
        }
        panic!("occurrences are still due after the last round");
    }

    /// Ends an execution's running attempt.
    pub fn end(&self, execution: ExecutionId, outcome: AttemptOutcome) {
        self.end_with_artifacts(execution, outcome, Vec::new());
    }

    pub(crate) fn end_with_artifacts(
        &self,
        execution: ExecutionId,
        outcome: AttemptOutcome,
        artifacts: Vec<Artifact>,
    ) {
        let (tenant, token) = self.replica.read(|state| {
            let open = state.execution(execution).expect("open");
            (open.tenant, open.grant().expect("running").token)
        });
        let at = self.clock.now();
        let result = AttemptResult {
            execution,
            tenant,
            token,
            started_at: at,
            finished_at: at,
            outcome,
            usage: None,
            artifacts,
        };
        let sequence = self.reports.fetch_add(1, Ordering::SeqCst) + 1;
        let (node, incarnation) = WORKER;
        self.scheduler(Request::Report(Report { node, incarnation, sequence, results: vec![result] }));
    }

    /// Ends a running attempt with a success.
    pub fn succeed(&self, execution: ExecutionId) {
        self.end(execution, AttemptOutcome::Succeeded(Some(Sealed::in_clear(br#"{"passed":7}"#.to_vec()))));
    }

    /// Ends a running attempt with a failure.
    pub fn fail(&self, execution: ExecutionId) {
        self.end(execution, AttemptOutcome::Failed(Failure::new("exit code 1")));
    }
}

/// A task's timetable.
pub(crate) fn timetable_of(task: &Task, state: &ClusterState) -> Timetable {
    Timetable::of(task, state.calendars().named_by(task)).expect("intact")
}

/// A caller in a tenant.
pub fn caller(subject: &str, tenant: &str, roles: &[Role]) -> Caller {
    Caller {
        principal: Principal {
            subject: subject.into(),
            tenant: tenant.into(),
            roles: roles.to_vec(),
            limits: None,
        },
        correlation_id: "request".into(),
        idempotency: None,
        consistency: Consistency::Linearizable,
    }
}
