//! The lease table's actor. It receives renewals and proposes commands about workers.
//!
//! Does not contain: the lease rules, which are in the table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseFuture, StreamHandler};
use escapement_base::codec::Since;
use escapement_base::limits::LEASE_ENDS_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::AgentRequest;
use escapement_domain::messages::command::{Command, Origin, Request};
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::state::ClusterState;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::LeasesDependencies;
use super::contact::{ContactTable, silence_requests};
use super::external::ExternalLeases;
use super::length::should_record;
use super::table::{LeaseTable, WorkerKey, WorkerStatus};
use crate::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, SubmitError,
};
use crate::ports::{Leadership, leadership_changes};
use crate::supervisor::Lifeline;

/// Maximum queued renewals.
const MAILBOX_CAPACITY: usize = 256;
/// How often leases are checked for expiry.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before retrying a failed read barrier.
const BARRIER_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A worker's lease renewal.
pub(super) struct Renew {
    pub(super) renewal: Renewal,
    pub(super) reply: oneshot::Sender<Result<Renewed, SubmitError>>,
}

impl Message for Renew {
    type Result = ();
}

/// An external worker's heartbeat.
pub(super) struct ExtendLease {
    pub(super) heartbeat: Heartbeat,
    pub(super) reply: oneshot::Sender<Result<HeartbeatResponse, SubmitError>>,
}

impl Message for ExtendLease {
    type Result = ();
}

/// The heartbeats and updates of one node's agents.
pub(super) struct SyncAgents {
    pub(super) batch: AgentBatch,
    pub(super) reply: oneshot::Sender<Result<AgentBatchReply, SubmitError>>,
}

impl Message for SyncAgents {
    type Result = ();
}

/// Requests the remaining time of each lease.
pub(super) struct GetRemaining;

impl Message for GetRemaining {
    type Result = BTreeMap<WorkerKey, Duration>;
}

/// See the [module](super).
pub(super) struct LeaseActor {
    dependencies: LeasesDependencies,
    table: Arc<Mutex<LeaseTable>>,
    external: Arc<Mutex<ExternalLeases>>,
    /// Whether a proposal to end external leases is in flight.
    ending: bool,
    /// Contact with agents. Each term has its own table.
    contact: Arc<Mutex<ContactTable>>,
    /// Whether changes in the condition of agents are being proposed.
    recording_contact: bool,
    /// The term that this node leads, once the state is known to be complete.
    leading: Option<u64>,
    /// When that term began here, on the monotonic clock.
    leading_since: Duration,
    /// Whether a new bound for leases is being proposed.
    recording: bool,
    /// Workers whose loss is being proposed.
    losing: BTreeSet<WorkerKey>,
    /// Workers whose loss was already logged. Without a majority it is proposed repeatedly.
    loss_logged: BTreeSet<WorkerKey>,
    _lifeline: Lifeline,
}

impl LeaseActor {
    pub(super) fn new(dependencies: LeasesDependencies, lifeline: Lifeline) -> Self {
        Self {
            dependencies,
            table: Arc::default(),
            external: Arc::default(),
            ending: false,
            contact: Arc::default(),
            recording_contact: false,
            leading: None,
            leading_since: Duration::ZERO,
            recording: false,
            losing: BTreeSet::new(),
            loss_logged: BTreeSet::new(),
            _lifeline: lifeline,
        }
    }

    fn begin(&mut self, term: u64, ctx: &mut Context<Self>) {
        self.loss_logged.clear();
        let dependencies = self.dependencies.clone();
        let settled = async move {
            while dependencies.replica.is_held() || dependencies.log.read_barrier().await.is_err() {
                if !leads(&dependencies, term) {
                    return false;
                }
                tokio::time::sleep(BARRIER_RETRY_DELAY).await;
            }
            true
        };
        ctx.spawn(wrap_future(settled).map(move |settled, actor: &mut Self, _| {
            if settled && leads(&actor.dependencies, term) {
                actor.leading_since = actor.dependencies.clock.monotonic();
                let until = actor.leading_since + recorded_lease(&actor.dependencies);
                actor.dependencies.replica.read(|state| actor.table.lock().begin(state.workers(), until));
                actor.external.lock().begin();
                actor.contact = Arc::default();
                actor.leading = Some(term);
            }
        }));
    }

    /// Expires the leases that ran out, and proposes the loss of their workers.
    fn sweep(&mut self, ctx: &mut Context<Self>) {
        let Some(term) = self.leading.filter(|term| leads(&self.dependencies, *term)) else { return };
        // Check the clock here too, so that slow drift is never mistaken for a jump.
        let _ = self.dependencies.clocks.is_agreed();
        let now = self.dependencies.clock.monotonic();
        self.record_lease(now, ctx);
        let lease = granted_lease(&self.dependencies);
        let expired =
            self.dependencies.replica.read(|state| self.table.lock().sweep(state.workers(), now, lease));
        for key in expired {
            if !self.losing.insert(key) {
                continue;
            }
            let (node, incarnation) = key;
            if self.loss_logged.insert(key) {
                tracing::warn!(%node, %incarnation, term, "a node's lease expired");
            }
            let lost = propose(self.dependencies.clone(), Request::LoseWorker { node, incarnation });
            ctx.spawn(wrap_future(lost).map(move |_, actor: &mut Self, _| {
                actor.losing.remove(&key);
            }));
        }
        self.sweep_external(now, ctx);
        self.sweep_agents(now, ctx);
    }

    /// Proposes the changes in the condition of agents and their attempts.
    fn sweep_agents(&mut self, now: Duration, ctx: &mut Context<Self>) {
        if self.recording_contact {
            return;
        }
        let wall_clock = self.dependencies.clock.now();
        let findings =
            self.dependencies.replica.read(|state| self.contact.lock().sweep(state, now, wall_clock));
        if let Some((silent, online)) = findings.outage {
            tracing::warn!(
                silent,
                online,
                "most agents went silent at once: check the cluster's own network; they stay online for five more minutes"
            );
        }
        let requests = findings.requests();
        if requests.is_empty() {
            return;
        }
        self.recording_contact = true;
        let proposed = propose_for_agents(self.dependencies.clone(), requests);
        ctx.spawn(wrap_future(proposed).map(|_, actor: &mut Self, _| actor.recording_contact = false));
    }

    /// Brings the recorded bound for leases in line with this leader's configuration, as soon as that is
    /// safe.
    fn record_lease(&mut self, now: Duration, ctx: &mut Context<Self>) {
        let configured = self.dependencies.lease;
        let recorded = recorded_lease(&self.dependencies);
        let led_for = now.saturating_sub(self.leading_since);
        if self.recording || !should_record(configured, recorded, led_for) {
            return;
        }
        self.recording = true;
        let lease = Span(u64::try_from(configured.as_millis()).unwrap_or(u64::MAX));
        let proposed = propose(self.dependencies.clone(), Request::SetNodeLease { lease, since: Since });
        ctx.spawn(wrap_future(proposed).map(|_, actor: &mut Self, _| actor.recording = false));
    }

    /// Ends expired leases of external workers, and attempts that timed out.
    fn sweep_external(&mut self, now: Duration, ctx: &mut Context<Self>) {
        let wall_clock = self.dependencies.clock.now();
        let ends = self
            .dependencies
            .replica
            .read(|state| self.external.lock().sweep(state, now, wall_clock, LEASE_ENDS_PER_COMMAND_MAX));
        if ends.is_empty() || self.ending {
            return;
        }
        self.ending = true;
        let ended = propose(self.dependencies.clone(), Request::EndLeases(ends));
        ctx.spawn(wrap_future(ended).map(|_, actor: &mut Self, _| actor.ending = false));
    }
}

fn recorded_lease(dependencies: &LeasesDependencies) -> Duration {
    dependencies.replica.read(ClusterState::node_lease).into()
}

/// The length of the leases that this leader grants now.
fn granted_lease(dependencies: &LeasesDependencies) -> Duration {
    dependencies.lease.min(recorded_lease(dependencies))
}

/// Whether this node leads in this term, as far as it knows.
fn leads(dependencies: &LeasesDependencies, term: u64) -> bool {
    let leadership = *dependencies.log.leadership().borrow();
    leadership.leading && leadership.term == term
}

async fn propose(
    dependencies: LeasesDependencies,
    request: Request,
) -> Result<Result<Accepted, Rejection>, SubmitError> {
    let logged = dependencies.replica.read(|state| state.log_time());
    let stamp = dependencies.clocks.stamp(logged)?;
    let command = Command { stamp, origin: Origin::Scheduler, request }.encode();
    Ok(dependencies.log.propose(command).await?.outcome)
}

/// Renews a lease. `received` is when the renewal came in: the lease is counted from no later than that.
async fn renew(
    dependencies: LeasesDependencies,
    table: Arc<Mutex<LeaseTable>>,
    term: u64,
    renewal: Renewal,
    received: Duration,
) -> Result<Renewed, SubmitError> {
    let key = (renewal.node, renewal.incarnation);
    let (node, incarnation) = key;
    let status =
        || dependencies.replica.read(|cluster_state| table.lock().status(key, cluster_state.workers()));
    let is_reconfigured =
        dependencies.replica.read(|state| state.would_reconfigure(key, renewal.slots, &renewal.offers));
    match status() {
        WorkerStatus::Gone => return Ok(Renewed::Lost),
        WorkerStatus::Known { .. } if !is_reconfigured => {}
        WorkerStatus::New | WorkerStatus::Known { .. } => {
            let join =
                Request::JoinWorker { node, incarnation, slots: renewal.slots, offers: renewal.offers };
            match propose(dependencies.clone(), join).await? {
                Ok(_) => {}
                // An earlier leader declared it lost, and its attempts were reassigned.
                Err(Rejection::UnknownWorker) => return Ok(Renewed::Lost),
                Err(rejection) => return Err(SubmitError::Stopped { reason: rejection.to_string().into() }),
            }
        }
    }
    if renewal.draining && status() == (WorkerStatus::Known { draining: false }) {
        let drained = propose(dependencies.clone(), Request::DrainWorker { node, incarnation }).await?;
        if drained == Err(Rejection::UnknownWorker) {
            return Ok(Renewed::Lost);
        }
    }
    // The read index proves that no other node has led since the renewal was sent. There is no need to wait
    // for the state to catch up, which is slow after a burst: workers lost in this term are in the table, and
    // those lost earlier have been in the state since the term began.
    let applied = match Bug::DeposedLeader.is_planted() {
        true => dependencies.replica.applied(),
        false => dependencies.log.read_index().await?,
    };
    if !leads(&dependencies, term) {
        return Err(SubmitError::NotLeader { leader: dependencies.log.leadership().borrow().leader });
    }
    let known = matches!(status(), WorkerStatus::Known { .. });
    let lease = granted_lease(&dependencies);
    if known && table.lock().extend(key, received + lease) {
        let lease_millis = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        Ok(Renewed::Until { lease_millis, applied })
    } else {
        Ok(Renewed::Lost)
    }
}

/// Extends an external worker's lease. `received` is when its heartbeat arrived.
async fn extend_external(
    dependencies: LeasesDependencies,
    external: Arc<Mutex<ExternalLeases>>,
    term: u64,
    heartbeat: Heartbeat,
    received: Duration,
) -> Result<HeartbeatResponse, SubmitError> {
    // The barrier proves that no other node has led, and reassigned the attempt, since the heartbeat was
    // sent.
    dependencies.log.read_barrier().await?;
    if !leads(&dependencies, term) {
        return Err(SubmitError::NotLeader { leader: dependencies.log.leadership().borrow().leader });
    }
    Ok(dependencies.replica.read(|state| {
        let tenant = state.tenant_number(&heartbeat.tenant);
        let open = state.execution(heartbeat.execution).filter(|open| Some(open.tenant) == tenant);
        let Some(open) = open else { return HeartbeatResponse::NoSuchExecution };
        match external.lock().extend(state, open, heartbeat.token, received, dependencies.clock.now()) {
            Some(lease) => HeartbeatResponse::Until {
                lease_millis: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX),
                cancel: open.cancelling.is_some() || open.has_overrun() && !lease.is_zero(),
            },
            None => HeartbeatResponse::Stale,
        }
    }))
}

/// Proposes requests together, and returns the last log index among them.
async fn propose_for_agents(
    dependencies: LeasesDependencies,
    requests: Vec<AgentRequest>,
) -> Result<u64, SubmitError> {
    if requests.is_empty() {
        return Ok(0);
    }
    let stamp = dependencies.clocks.stamp(dependencies.replica.read(ClusterState::log_time))?;
    let proposals = requests.into_iter().map(|request| {
        let command = Command { stamp, origin: Origin::Scheduler, request: Request::Agent(request, Since) };
        dependencies.log.propose(command.encode())
    });
    let mut index = 0;
    for response in join_all(proposals).await {
        let response = response?;
        if let Err(rejection) = response.outcome {
            tracing::warn!(%rejection, "an update of an agent was rejected");
        }
        index = index.max(response.index);
    }
    Ok(index)
}

/// Commits a batch's requests and acknowledges its heartbeats, which the table has already recorded.
async fn sync_agents(
    dependencies: LeasesDependencies,
    contact: Arc<Mutex<ContactTable>>,
    term: u64,
    batch: AgentBatch,
) -> Result<AgentBatchReply, SubmitError> {
    // The barrier proves that no other node has led, and given up an attempt, since the heartbeats were sent.
    let (committed, confirmed) = futures::join!(
        propose_for_agents(dependencies.clone(), batch.requests),
        dependencies.log.read_barrier()
    );
    let confirmed = confirmed?;
    if !leads(&dependencies, term) {
        return Err(SubmitError::NotLeader { leader: dependencies.log.leadership().borrow().leader });
    }
    // An agent forgets an attempt that a response omits. If the next leader still listed it, it would start again.
    let given_up = contact.lock().given_up(&batch.heartbeats);
    let recorded = propose_for_agents(dependencies, silence_requests(&given_up).collect()).await?;
    let index = confirmed.max(recorded).max(committed.as_ref().copied().unwrap_or(0));
    Ok(AgentBatchReply { index, given_up, uncommitted: committed.err() })
}

impl Actor for LeaseActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX_CAPACITY);
        ctx.add_stream(leadership_changes(self.dependencies.log.leadership()));
        ctx.run_interval(SWEEP_INTERVAL, Self::sweep);
    }
}

impl StreamHandler<Leadership> for LeaseActor {
    fn handle(&mut self, leadership: Leadership, ctx: &mut Self::Context) {
        if leadership.leading && self.leading == Some(leadership.term) {
            return;
        }
        self.leading = None;
        if leadership.leading {
            self.begin(leadership.term, ctx);
        }
    }

    fn finished(&mut self, _: &mut Self::Context) {
        self.leading = None;
    }
}

impl Handler<Renew> for LeaseActor {
    type Result = ();

    fn handle(&mut self, Renew { renewal, reply }: Renew, ctx: &mut Self::Context) {
        let Some(term) = self.leading.filter(|term| leads(&self.dependencies, *term)) else {
            let leader = self.dependencies.log.leadership().borrow().leader;
            // The caller may have stopped waiting, here and below.
            let _ = reply.send(Err(SubmitError::NotLeader { leader }));
            return;
        };
        self.dependencies.clocks.record_one_way(renewal.node, renewal.wall_clock);
        let received = self.dependencies.clock.monotonic();
        let renewed = renew(self.dependencies.clone(), self.table.clone(), term, renewal, received);
        ctx.spawn(wrap_future(renewed).map(move |renewed, _: &mut Self, _| drop(reply.send(renewed))));
    }
}

impl Handler<ExtendLease> for LeaseActor {
    type Result = ();

    fn handle(&mut self, ExtendLease { heartbeat, reply }: ExtendLease, ctx: &mut Self::Context) {
        let Some(term) = self.leading.filter(|term| leads(&self.dependencies, *term)) else {
            let leader = self.dependencies.log.leadership().borrow().leader;
            // The caller may have stopped waiting, here and below.
            let _ = reply.send(Err(SubmitError::NotLeader { leader }));
            return;
        };
        let received = self.dependencies.clock.monotonic();
        let response =
            extend_external(self.dependencies.clone(), self.external.clone(), term, heartbeat, received);
        ctx.spawn(wrap_future(response).map(move |response, _: &mut Self, _| drop(reply.send(response))));
    }
}

impl Handler<SyncAgents> for LeaseActor {
    type Result = ();

    fn handle(&mut self, SyncAgents { batch, reply }: SyncAgents, ctx: &mut Self::Context) {
        let Some(term) = self.leading.filter(|term| leads(&self.dependencies, *term)) else {
            let leader = self.dependencies.log.leadership().borrow().leader;
            // The caller may have stopped waiting, here and below.
            let _ = reply.send(Err(SubmitError::NotLeader { leader }));
            return;
        };
        let received = self.dependencies.clock.monotonic();
        self.dependencies
            .replica
            .read(|replica| self.contact.lock().receive(replica, &batch.heartbeats, received));
        let response = sync_agents(self.dependencies.clone(), self.contact.clone(), term, batch);
        ctx.spawn(wrap_future(response).map(move |response, _: &mut Self, _| drop(reply.send(response))));
    }
}

impl Handler<GetRemaining> for LeaseActor {
    type Result = ResponseFuture<BTreeMap<WorkerKey, Duration>>;

    fn handle(&mut self, _: GetRemaining, _: &mut Self::Context) -> Self::Result {
        let now = self.dependencies.clock.monotonic();
        let remaining =
            if self.leading.is_some() { self.table.lock().remaining(now) } else { BTreeMap::new() };
        Box::pin(async move { remaining })
    }
}
