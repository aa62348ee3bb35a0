//! A simulated host's journal, ledger and supervisors. All outlive its agent.
//!
//! Invariants: an attempt ends at its deadline or timeout, whatever the agent does, unless it is stuck. A reboot ends every running
//! attempt as lost unless that expects it, and keeps the journal and the ledger. Does not contain: artifacts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::agent::{LoanStore, LocalAttempt, Supervisors};
use escapement_actors::ports::Clock as _;
use escapement_base::codec;
use escapement_base::identifier::{NodeId, TaskId, TenantId};
use escapement_domain::executions::failure::Failure;
use escapement_domain::hosts::protocol::{
    AttemptId, Chunk, EncodedOrder, MESSAGE_BYTES_MAX, Order, Position, Stream,
};
use escapement_domain::hosts::{AgentEnd, reboot};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult};
use escapement_domain::tasks::sealed::Sealed;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::clock::HostClock;
use crate::definitions::Behaviour;
use crate::evidence::Ended;
use crate::world::context::SimContext;
use crate::world::target::{AttemptGuard, AttemptStart, Target};

/// Maximum drift of a host's clock in parts per million, five times that of a node.
const DRIFT_MAX_PPM: u64 = 500;
/// The longest time that a job takes to stop gracefully, in ms.
const STOPS_WITHIN_MS: u64 = 300;
/// The longest time that a killed job takes to exit, in ms.
const KILLED_WITHIN_MS: u64 = 50;
/// Attempts per thousand that are stuck at their timeout, so that only a kill ends them. The first of a host always is.
const STUCK_PER_MILLE: u64 = 300;
/// The range of the pause between two bursts of output, in ms.
const OUTPUT_GAP_MS: (u64, u64) = (100, 1_500);
/// Chunks in one burst, and in one upload. Uploads are small, so that long output takes several.
const BURST_CHUNKS_MAX: u64 = 3;
const UPLOAD_CHUNKS_MAX: usize = 16;

/// The text of an attempt's chunk. No two chunks have the same.
pub(super) fn chunk_text(id: AttemptId, number: u64) -> String {
    format!("{}/{}/{number}\n", id.0, id.1)
}

/// The result of an attempt in a workspace: the commit that it ran on. The branch has moved whenever it is resolved again.
fn checked_out(id: AttemptId, order: &Order) -> Option<Sealed> {
    let workspace = order.action.workspace()?;
    let resolved = workspace.is_set_up.then(|| format!(r#"{{"commit":"{}"}}"#, id.1));
    Some(Sealed::in_clear(workspace.run.as_ref()?.prepared.clone().or(resolved)?.into_bytes()))
}

/// The attempts and loans of one host. Clones share them.
#[derive(Clone)]
pub(in crate::world) struct HostSupervisors {
    context: SimContext,
    target: Target,
    /// The host's identity at the witness.
    node: NodeId,
    pub(super) clock: HostClock,
    drift_ppm: i64,
    disk: Arc<Mutex<Journal>>,
    changed: Arc<Notify>,
}

#[derive(Default)]
struct Journal {
    booted: Duration,
    /// Changes with each boot.
    lock: u64,
    is_full: bool,
    /// No attempt gets stuck after this time, in ms.
    stuck_until_ms: u64,
    has_had_timeout: bool,
    /// The entries of the ledger that fail their checksum.
    damaged: BTreeSet<TaskId>,
    entries: BTreeMap<AttemptId, Entry>,
    /// How many chunks each attempt wrote, including forgotten attempts.
    written: BTreeMap<AttemptId, u64>,
    ledger: LedgerEntries,
    is_copy: bool,
}

pub(super) type LedgerEntries = BTreeMap<TaskId, Vec<u8>>;

struct Entry {
    guard: AttemptGuard,
    result: AttemptResult,
    deadline: Option<Duration>,
    cancel: CancellationToken,
    kill: CancellationToken,
    output: Vec<Chunk>,
    is_stuck: bool,
    reboots: bool,
    end: Option<AgentEnd>,
}

impl HostSupervisors {
    pub(super) fn new(
        context: &SimContext,
        target: &Target,
        node: NodeId,
        clock: HostClock,
        stuck_until_ms: u64,
    ) -> Self {
        let drift_ppm = context.draw(|rng| rng.around(DRIFT_MAX_PPM));
        let disk = Arc::new(Mutex::new(Journal { stuck_until_ms, ..Journal::default() }));
        Self {
            context: context.clone(),
            target: target.clone(),
            node,
            clock,
            drift_ppm,
            disk,
            changed: Arc::default(),
        }
    }

    /// Another machine with a copy of the ledger, and an empty journal.
    pub(super) fn cloned(&self) -> Self {
        let journal =
            Journal { lock: u64::MAX, ledger: self.snapshot(), is_copy: true, ..Journal::default() };
        Self { disk: Arc::new(Mutex::new(journal)), changed: Arc::default(), ..self.clone() }
    }

    pub(super) fn snapshot(&self) -> LedgerEntries {
        self.disk.lock().ledger.clone()
    }

    /// Replaces the data directory with a copy from before the attempts in its journal.
    pub(super) fn revert(&self, snapshot: LedgerEntries) {
        let mut disk = self.disk.lock();
        disk.entries.clear();
        disk.damaged.clear();
        (disk.ledger, disk.is_copy) = (snapshot, true);
    }

    /// Damages every entry of the ledger, and every end in the journal.
    pub(super) fn damage(&self) {
        let mut disk = self.disk.lock();
        disk.entries
            .values_mut()
            .filter_map(|entry| entry.end.as_mut())
            .for_each(|end| *end = AgentEnd::Lost);
        disk.damaged = disk.ledger.keys().copied().collect();
    }

    pub(super) fn is_damaged(&self) -> bool {
        !self.disk.lock().damaged.is_empty()
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.disk.lock().is_full = is_full;
    }

    /// How many chunks an attempt wrote, if it ran here.
    pub(super) fn written(&self, id: AttemptId) -> Option<u64> {
        self.disk.lock().written.get(&id).copied()
    }

    /// Whether the journal and the ledger are empty.
    pub(super) fn is_empty(&self) -> bool {
        let disk = self.disk.lock();
        disk.entries.is_empty() && disk.ledger.is_empty()
    }

    /// Ends every running attempt as lost, and restarts the clock.
    pub(super) fn reboot(&self) {
        let ids: Vec<AttemptId> = self.disk.lock().entries.keys().copied().collect();
        for id in ids {
            if self.with_running(id, |entry| entry.reboots) == Some(true) {
                self.finish(id, Ended::Succeeded, reboot::outcome(None, true));
            } else {
                self.finish(id, Ended::Died, None);
            }
        }
        let mut disk = self.disk.lock();
        disk.booted = self.context.elapsed();
        disk.lock = disk.lock.wrapping_add(1);
    }

    fn with_running<T>(&self, id: AttemptId, work: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.disk.lock().entries.get_mut(&id).filter(|entry| entry.end.is_none()).map(work)
    }

    /// Ends a running attempt; without an outcome, as lost.
    fn finish(&self, id: AttemptId, how: Ended, outcome: Option<AttemptOutcome>) {
        let finished_at = self.context.wall();
        self.with_running(id, |entry| {
            // The cluster records a timeout for a stuck attempt, unless the reboot that it awaits comes first.
            let is_timed_out = entry.is_stuck && how != Ended::Succeeded;
            entry.guard.end(if is_timed_out { Ended::Failed } else { how });
            entry.kill.cancel();
            entry.end = Some(outcome.map_or(AgentEnd::Lost, |outcome| {
                AgentEnd::Finished(Box::new(AttemptResult { finished_at, outcome, ..entry.result.clone() }))
            }));
        });
        self.changed.notify_one();
    }

    fn write(&self, id: AttemptId) {
        let (at, count) = (self.clock.now(), self.context.draw(|rng| rng.between(1, BURST_CHUNKS_MAX)));
        let written = self.with_running(id, |entry| {
            for _ in 0..count {
                let text = chunk_text(id, entry.output.len() as u64);
                entry.output.push(Chunk { at, stream: Stream::Stdout, text });
            }
            entry.output.len() as u64
        });
        self.disk.lock().written.extend(written.map(|written| (id, written)));
        self.changed.notify_one();
    }

    /// Resolves when an attempt's deadline, which may move, has passed.
    async fn expired(&self, id: AttemptId) {
        while let Some(deadline) = self.with_running(id, |entry| entry.deadline).flatten() {
            let left = deadline.saturating_sub(self.now());
            if left.is_zero() {
                return;
            }
            sleep(left).await;
        }
        std::future::pending().await
    }

    async fn supervise(
        self,
        id: AttemptId,
        order: Order,
        cancel: CancellationToken,
        kill: CancellationToken,
    ) {
        let Behaviour { takes_ms, fails_per_mille } = Behaviour::of(&order.action);
        let (fails, stops_ms, killed_ms) = self.context.draw(|rng| {
            (rng.per_mille(fails_per_mille), rng.below(STOPS_WITHIN_MS), rng.below(KILLED_WITHIN_MS))
        });
        let after = |token: CancellationToken, ms| async move {
            token.cancelled().await;
            sleep(Duration::from_millis(ms)).await;
        };
        let output = async {
            loop {
                self.write(id);
                let gap = self.context.draw(|rng| rng.between(OUTPUT_GAP_MS.0, OUTPUT_GAP_MS.1));
                sleep(Duration::from_millis(gap)).await;
            }
        };
        let timeout = async {
            sleep(order.timeout.into()).await;
            let may_stick = self.context.now() < self.disk.lock().stuck_until_ms;
            let is_first = !std::mem::replace(&mut self.disk.lock().has_had_timeout, true);
            if may_stick && (is_first || self.context.draw(|rng| rng.per_mille(STUCK_PER_MILLE))) {
                self.with_running(id, |entry| entry.is_stuck = true);
                std::future::pending::<()>().await;
            }
        };
        let work = async {
            sleep(Duration::from_millis(takes_ms)).await;
            if self.with_running(id, |entry| entry.is_stuck) == Some(true) {
                std::future::pending::<()>().await;
            }
            if !fails && self.with_running(id, |entry| entry.reboots) == Some(true) {
                self.with_running(id, |entry| entry.guard.exit());
                std::future::pending::<()>().await;
            }
        };
        let (how, outcome) = tokio::select! {
            biased;
            () = after(kill, killed_ms) => (Ended::Killed, None),
            () = self.expired(id) => (Ended::Killed, None),
            () = after(cancel, stops_ms) => (Ended::Stopped, Some(AttemptOutcome::Cancelled)),
            () = timeout => (Ended::Failed, Some(AttemptOutcome::TimedOut)),
            () = work => if fails {
                (Ended::Failed, Some(AttemptOutcome::Failed(Failure::new("the job says no"))))
            } else {
                (Ended::Succeeded, Some(AttemptOutcome::Succeeded(checked_out(id, &order))))
            },
            () = output => return,
        };
        self.write(id);
        self.finish(id, how, outcome);
    }
}

impl LoanStore for HostSupervisors {
    fn load(&self) -> Vec<(TaskId, io::Result<Vec<u8>>)> {
        let disk = self.disk.lock();
        let read = |task, entry: &Vec<u8>| {
            if disk.damaged.contains(task) {
                Err(io::ErrorKind::InvalidData.into())
            } else {
                Ok(entry.clone())
            }
        };
        disk.ledger.iter().map(|(task, entry)| (*task, read(task, entry))).collect()
    }

    fn store(&self, task: TaskId, entry: &[u8]) -> io::Result<()> {
        self.check()?;
        let mut disk = self.disk.lock();
        disk.damaged.remove(&task);
        disk.ledger.insert(task, entry.to_vec());
        Ok(())
    }

    fn remove(&self, task: TaskId) -> io::Result<()> {
        let mut disk = self.disk.lock();
        disk.damaged.remove(&task);
        disk.ledger.remove(&task);
        Ok(())
    }

    fn is_copy(&self) -> bool {
        self.disk.lock().is_copy
    }

    fn adopt(&self) -> io::Result<()> {
        self.check().map(|()| self.disk.lock().is_copy = false)
    }
}

impl Supervisors for HostSupervisors {
    fn now(&self) -> Duration {
        let nanos = self.context.elapsed().saturating_sub(self.disk.lock().booted).as_nanos();
        let drifted =
            nanos.saturating_add_signed(nanos.cast_signed() * i128::from(self.drift_ppm) / 1_000_000);
        Duration::from_nanos(u64::try_from(drifted).unwrap_or(u64::MAX))
    }

    fn attempts(&self) -> Vec<LocalAttempt> {
        let local = |(id, entry): (&AttemptId, &Entry)| LocalAttempt {
            id: *id,
            spooled: Position { chunks: entry.output.len() as u64, artifact_bytes: 0 },
            end: entry.end.clone(),
        };
        self.disk.lock().entries.iter().map(local).collect()
    }

    fn start(&self, id: AttemptId, order: EncodedOrder, deadline: Option<Duration>) -> io::Result<()> {
        self.check()?;
        let order = codec::decode::<Order, MESSAGE_BYTES_MAX>("order", &order.0).map_err(io::Error::other)?;
        let (execution, token) = id;
        let reboots = order.action.setup().reboots;
        let Order { task, scheduled_at, attempt, .. } = order;
        let guard =
            self.target.begin(self.node, AttemptStart { task, execution, scheduled_at, attempt, token });
        let result = AttemptResult {
            execution,
            tenant: TenantId::CLUSTER,
            token,
            started_at: self.context.wall(),
            finished_at: self.context.wall(),
            outcome: AttemptOutcome::Cancelled,
            usage: None,
            artifacts: Vec::new(),
        };
        let (cancel, kill) = (CancellationToken::new(), CancellationToken::new());
        // The runtime owns the task, so it does not die with the agent's process.
        tokio::spawn(self.clone().supervise(id, order, cancel.clone(), kill.clone()));
        let entry = Entry {
            guard,
            result,
            deadline,
            cancel,
            kill,
            output: Vec::new(),
            is_stuck: false,
            reboots,
            end: None,
        };
        self.disk.lock().entries.insert(id, entry);
        Ok(())
    }

    fn extend(&self, id: AttemptId, deadline: Duration) {
        self.with_running(id, |entry| entry.deadline = Some(deadline));
    }

    fn cancel(&self, id: AttemptId) {
        self.with_running(id, |entry| entry.cancel.cancel());
    }

    fn kill(&self, id: AttemptId) {
        self.with_running(id, |entry| entry.kill.cancel());
    }

    fn forget(&self, id: AttemptId) {
        self.disk.lock().entries.remove(&id);
    }

    fn read(&self, id: AttemptId, from: Position, _: usize) -> io::Result<(Vec<Chunk>, Vec<u8>)> {
        let disk = self.disk.lock();
        let entry = disk.entries.get(&id).ok_or(io::ErrorKind::NotFound)?;
        let rest = entry.output.iter().skip(usize::try_from(from.chunks).unwrap_or(usize::MAX));
        Ok((rest.take(UPLOAD_CHUNKS_MAX).cloned().collect(), Vec::new()))
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let changed = self.changed.clone();
        Box::pin(async move { changed.notified().await })
    }

    fn check(&self) -> io::Result<()> {
        if self.disk.lock().is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn lock(&self) -> Option<u64> {
        Some(self.disk.lock().lock)
    }
}
