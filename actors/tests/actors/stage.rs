//! A single shared log that several nodes can lead in turn, with fault injection.
//!
//! Tokio's time is paused, and advances only when all tasks are waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::intent::{Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError};
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{Clock, Entropy, Leader, Leadership, Log};
use escapement_actors::task::TaskRouter;
use escapement_actors::worker::Leases;
use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::{Command, Origin, Report, Request};
use escapement_domain::messages::response::CommandResponse;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// The instant at which every test begins: 2026-03-01T00:00:00Z.
pub(crate) const BEGIN: Timestamp = Timestamp(1_772_323_200_000);

/// Runs a test on one thread of paused time.
pub(crate) fn play(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without I/O always starts");
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

/// Waits in paused time for a condition. Panics after two minutes.
#[track_caller]
pub(crate) fn until(mut holds: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let place = std::panic::Location::caller();
    async move {
        for _ in 0..120_000 {
            if holds() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("timed out waiting at {place}");
    }
}

/// A wall clock over Tokio's paused time, with an adjustable offset.
pub(crate) struct FakeClock {
    begin: Instant,
    wrong_by: AtomicI64,
    unsteady: AtomicBool,
    last_reading: AtomicI64,
    /// Each pending sleep holds a clone.
    sleeps: Arc<()>,
}

impl FakeClock {
    pub(crate) fn new(begin: Instant) -> Arc<Self> {
        Arc::new(Self {
            begin,
            wrong_by: AtomicI64::new(0),
            unsteady: AtomicBool::new(false),
            last_reading: AtomicI64::new(-1),
            sleeps: Arc::default(),
        })
    }

    /// From now on a millisecond passes after the first reading of an instant.
    pub(crate) fn set_unsteady(&self) {
        self.unsteady.store(true, Ordering::Relaxed);
    }

    /// The number of sleeps that have neither ended nor been dropped.
    pub(crate) fn pending_sleeps(&self) -> usize {
        Arc::strong_count(&self.sleeps) - 1
    }

    pub(crate) fn set_wrong_by(&self, millis: i64) {
        self.wrong_by.store(millis, Ordering::Relaxed);
    }
}

impl Clock for FakeClock {
    fn now(&self) -> Timestamp {
        let elapsed = i64::try_from(self.monotonic().as_millis()).expect("tests are short");
        let read_before = self.last_reading.swap(elapsed, Ordering::Relaxed) == elapsed;
        let passed = i64::from(read_before && self.unsteady.load(Ordering::Relaxed));
        Timestamp(BEGIN.0 + elapsed + passed + self.wrong_by.load(Ordering::Relaxed))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the Clock of the tests")]
    fn monotonic(&self) -> Duration {
        Instant::now().duration_since(self.begin)
    }

    fn sleep_until(&self, instant: Timestamp) -> BoxFuture<'static, ()> {
        let pending = self.sleeps.clone();
        tokio::time::sleep(instant.since(self.now()).into()).map(move |()| drop(pending)).boxed()
    }
}

/// Sequential numbers in place of random ones.
#[derive(Default)]
pub(crate) struct Counting(AtomicU64);

impl Entropy for Counting {
    fn bits(&self) -> u128 {
        u128::from(self.0.fetch_add(1, Ordering::Relaxed) + 1) << 64
    }
}

/// The committed state that all nodes share.
pub(crate) struct Shared {
    pub(crate) replica: Arc<LocalReplica>,
    pub(crate) begin: Instant,
    index: AtomicU64,
    /// Every command that was proposed, with its node, in order.
    proposed: Mutex<Vec<(NodeId, Command)>>,
    /// The applied commands.
    applied: Mutex<Vec<Command>>,
}

impl Shared {
    #[expect(clippy::disallowed_methods, reason = "this is the Clock of the tests")]
    pub(crate) fn new() -> Arc<Self> {
        let shared = Arc::new(Self {
            replica: Arc::default(),
            begin: Instant::now(),
            index: AtomicU64::new(0),
            proposed: Mutex::default(),
            applied: Mutex::default(),
        });
        let request = Request::AdoptFormat { version: VERSION, since: Since };
        shared.apply(&Command { stamp: BEGIN.into(), origin: Origin::Scheduler, request }.encode());
        shared
    }

    pub(crate) fn apply(&self, command: &[u8]) -> CommandResponse {
        let index = self.index.fetch_add(1, Ordering::Relaxed) + 1;
        self.applied.lock().push(Command::decode(command).expect("a proposed command decodes"));
        let responses =
            self.replica.apply(index, &[Bytes::copy_from_slice(command)]).expect("of this version");
        CommandResponse::decode(responses.first().expect("one response per command"))
            .expect("a response decodes")
    }

    /// How many commands of some kind were proposed by a node.
    pub(crate) fn proposals(&self, node: NodeId, kind: impl Fn(&Request) -> bool) -> usize {
        self.proposed.lock().iter().filter(|(by, command)| *by == node && kind(&command.request)).count()
    }

    /// How many commands of clients a node has proposed.
    pub(crate) fn client_proposals(&self, node: NodeId) -> usize {
        let of_client = |command: &Command| matches!(command.origin, Origin::Client(_));
        self.proposed.lock().iter().filter(|(by, command)| *by == node && of_client(command)).count()
    }

    /// The requests that were applied, in order.
    pub(crate) fn requests(&self) -> Vec<Request> {
        self.applied.lock().iter().map(|command| command.request.clone()).collect()
    }
}

/// The faults injected into a node's log.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogFaults {
    /// How long a proposal takes.
    pub(crate) delay: Duration,
    /// Additional delay until the state has caught up.
    pub(crate) applying: Duration,
    /// Number of upcoming proposals that are applied but return `Unknown`.
    pub(crate) lost_responses: usize,
    /// Number of upcoming proposals that are lost and return `Unknown`.
    pub(crate) lost_proposals: usize,
    /// Number of upcoming proposals that are rejected with `Busy`.
    pub(crate) busy: usize,
}

/// The log as one node sees it.
pub(crate) struct FakeLog {
    pub(crate) node: NodeId,
    pub(crate) shared: Arc<Shared>,
    leadership: watch::Sender<Leadership>,
    faults: Mutex<LogFaults>,
}

impl FakeLog {
    pub(crate) fn new(node: NodeId, shared: Arc<Shared>) -> Arc<Self> {
        let faults = LogFaults { delay: Duration::from_millis(1), ..LogFaults::default() };
        Arc::new(Self {
            node,
            shared,
            leadership: watch::Sender::new(Leadership::default()),
            faults: Mutex::new(faults),
        })
    }

    pub(crate) fn lead(&self, term: u64) {
        self.leadership.send_replace(Leadership { term, leader: Some(self.node), leading: true });
    }

    pub(crate) fn follow(&self, term: u64, leader: Option<NodeId>) {
        self.leadership.send_replace(Leadership { term, leader, leading: false });
    }

    pub(crate) fn set_faults(&self, change: impl FnOnce(&mut LogFaults)) {
        change(&mut self.faults.lock());
    }

    pub(crate) fn leads(&self) -> bool {
        self.leadership.borrow().leading
    }

    fn fate(&self) -> ProposalOutcome {
        let mut faults = self.faults.lock();
        if faults.busy > 0 {
            faults.busy -= 1;
            ProposalOutcome::Busy
        } else if faults.lost_proposals > 0 {
            faults.lost_proposals -= 1;
            ProposalOutcome::Lost
        } else if faults.lost_responses > 0 {
            faults.lost_responses -= 1;
            ProposalOutcome::Forgotten
        } else {
            ProposalOutcome::Responded
        }
    }
}

enum ProposalOutcome {
    Responded,
    Forgotten,
    Lost,
    Busy,
}

impl Log for FakeLog {
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let leadership = *self.leadership.borrow();
        if !leadership.leading {
            return std::future::ready(Err(SubmitError::NotLeader { leader: leadership.leader })).boxed();
        }
        let decoded = Command::decode(&command).expect("a proposed command decodes");
        self.shared.proposed.lock().push((self.node, decoded));
        let fate = self.fate();
        let delay = self.faults.lock().delay;
        let shared = self.shared.clone();
        let term = leadership.term;
        let watched = self.leadership.subscribe();
        async move {
            tokio::time::sleep(delay).await;
            let present = *watched.borrow();
            if !present.leading || present.term != term {
                return Err(SubmitError::Unknown);
            }
            match fate {
                ProposalOutcome::Responded => Ok(shared.apply(&command)),
                ProposalOutcome::Busy => Err(SubmitError::Busy),
                ProposalOutcome::Lost => Err(SubmitError::Unknown),
                ProposalOutcome::Forgotten => {
                    shared.apply(&command);
                    Err(SubmitError::Unknown)
                }
            }
        }
        .boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn read_barrier(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        let index = self.read_index();
        let applying = self.faults.lock().applying;
        async move {
            tokio::time::sleep(applying).await;
            index.await
        }
        .boxed()
    }

    fn read_index(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        let leadership = *self.leadership.borrow();
        let delay = self.faults.lock().delay;
        let replica = self.shared.replica.clone();
        async move {
            tokio::time::sleep(delay).await;
            if leadership.leading {
                Ok(replica.applied())
            } else {
                Err(SubmitError::NotLeader { leader: None })
            }
        }
        .boxed()
    }
}

/// A node that may lead.
type Candidate = (Arc<FakeLog>, TaskRouter, Leases);

/// Routes requests from any node to the current leader.
#[derive(Default)]
pub(crate) struct Directory {
    pub(crate) leaders: Mutex<BTreeMap<NodeId, Candidate>>,
    pub(crate) cut_off: Mutex<BTreeSet<NodeId>>,
}

impl Directory {
    fn leader(&self, from: NodeId) -> Result<(TaskRouter, Leases), SubmitError> {
        let lost = self.cut_off.lock().contains(&from);
        let leaders = self.leaders.lock();
        let mut found = leaders.values().filter(|(log, ..)| log.leads() && !(lost && log.node != from));
        found
            .next()
            .map(|(_, router, leases)| (router.clone(), leases.clone()))
            .ok_or(SubmitError::NotLeader { leader: None })
    }
}

/// The leader as one node reaches it.
pub(crate) struct FakeLeader {
    pub(crate) from: NodeId,
    pub(crate) directory: Arc<Directory>,
}

impl Leader for FakeLeader {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        match self.directory.leader(self.from) {
            Ok((router, _)) => router.submit(submission),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        match self.directory.leader(self.from) {
            Ok((router, _)) => router.report(report),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        match self.directory.leader(self.from) {
            Ok((_, leases)) => leases.renew(renewal),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        match self.directory.leader(self.from) {
            Ok((_, leases)) => leases.heartbeat(heartbeat),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }
}
