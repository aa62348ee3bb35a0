//! Drives the moves of a source, while this node is the leader.
//!
//! Each step follows from this cluster's state and the target's status alone, so a new leader continues where the
//! previous one stopped. The state machines make every decision, and a deposed leader's steps do no harm.
//!
//! 1. The source copies the tenant's records, output and artifacts to the target, while the tenant keeps working.
//! 2. It commits the handover, which freezes the tenant's state. Requests now wait.
//! 3. It sends the remaining records and the state. The target verifies them and commits the takeover, and requests
//!    are forwarded there.
//! 4. It relays the results of the attempts that still run on the source's nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_base::codec;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::RESULTS_PER_COMMAND_MAX;
use escapement_domain::messages::record::{self, ChainHead, Record};
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::{
    ArrivalStatus, Departure, PART_BYTES, Place, RECORDS_PER_COMMAND_MAX, Residency, ShardRequest, ShardStep,
};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::ShardService;
use super::link::shard_caller;
use crate::Service;
use crate::admin::shards::file_sender::{FileProgress, FileSender};
use crate::context::error::ServiceError;
use crate::context::read_models::EventQuery;
use crate::context::shard_messages::{LinkError, LinkRequest};

/// How often the leader checks for new moves.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);
/// How often a move checks the attempts that it waits for.
const ATTEMPT_POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
/// The most records that may be left to copy during the pause.
const HANDOVER_LAG_MAX: u64 = 2 * RECORDS_PER_COMMAND_MAX as u64;
/// Above this number, the handover waits as long as each round reduces it by a quarter.
const HANDOVER_LAG_GOAL: u64 = 512;

pub(super) async fn run(service: Service) {
    let mut leadership = service.deps.log.leadership();
    while leadership.wait_for(|now| now.leading).await.is_ok() {
        let mut running: BTreeMap<Arc<str>, AbortOnDropHandle<()>> = BTreeMap::new();
        while leadership.borrow().leading {
            running.retain(|_, task| !task.is_finished());
            service.deps.replica.read(|state| {
                for (tenant, _) in state.residencies().iter().filter(|(_, it)| target_of(it).is_some()) {
                    running.entry(tenant.clone()).or_insert_with(|| {
                        AbortOnDropHandle::new(concurrency::spawn_local(drive(
                            service.clone(),
                            tenant.clone(),
                        )))
                    });
                }
            });
            if let Ok(Err(_)) = tokio::time::timeout(DISCOVERY_INTERVAL, leadership.changed()).await {
                return;
            }
        }
    }
}

/// The shard that still needs something from this one.
fn target_of(residency: &Residency) -> Option<&Arc<str>> {
    match &residency.place {
        Place::Copying(to) | Place::HandedOver(Departure { to, .. }) => Some(to),
        _ => residency.failure.as_ref()?.uninformed.as_ref(),
    }
}

/// Delays the retries of a step, and logs each new error.
#[derive(Default)]
struct Backoff {
    delay: Duration,
    last_error: Option<LinkError>,
}

impl Backoff {
    async fn wait(&mut self, mover: Mover<'_>, error: LinkError) {
        if self.last_error.replace(error.clone()).as_ref() != Some(&error) {
            tracing::warn!(tenant = %mover.tenant, to = %mover.to, %error, "the move of a tenant is delayed; retrying");
        }
        self.delay = (self.delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        sleep(self.delay).await;
    }
}

/// Which files have been sent since the takeover.
struct LateFiles {
    /// Those of the attempts that end in the records up to this one.
    through: u64,
    /// Those of these executions, which were running at the handover.
    running: BTreeSet<ExecutionId>,
}

async fn drive(service: Service, tenant: Arc<str>) {
    let mut backoff = Backoff::default();
    let mut files = FileProgress::default();
    let epoch = service.deps.replica.read(|state| state.epoch(&tenant));
    while let Some(residency) = service.deps.replica.read(|state| state.residencies().get(&tenant).cloned())
        && residency.epoch == epoch
        && let Some(to) = target_of(&residency)
    {
        let mover = Mover { service: service.shard_service(), tenant: &tenant, epoch, to };
        match mover.advance(&residency, &mut files).await {
            Ok(()) => backoff.delay = Duration::ZERO,
            Err(error) => backoff.wait(mover, error).await,
        }
    }
}

/// One move, seen from its source.
#[derive(Clone, Copy)]
pub(super) struct Mover<'a> {
    pub(super) service: ShardService<'a>,
    pub(super) tenant: &'a Arc<str>,
    pub(super) epoch: u64,
    pub(super) to: &'a str,
}

impl Mover<'_> {
    async fn advance(self, residency: &Residency, files: &mut FileProgress) -> Result<(), LinkError> {
        match (&residency.place, &residency.failure) {
            (Place::Copying(_), _) => match self.copy_ahead(files).await {
                Err(LinkError::Rejected(reason)) => self.commit(ShardStep::Abort(reason.into())).await,
                outcome => outcome,
            },
            (Place::HandedOver(departure), _) if departure.is_confirmed => {
                self.drain(departure, files).await;
                Ok(())
            }
            (Place::HandedOver(departure), _) => match self.deliver(departure).await {
                // Only a recorded refusal lets the source continue. The next round reads it.
                Err(LinkError::Rejected(reason)) => self.refuse(&reason).await,
                outcome => outcome,
            },
            (_, failure) => match self.refuse(failure.as_ref().map_or("", |failure| &failure.reason)).await {
                Ok(()) | Err(LinkError::Rejected(_)) => self.commit(ShardStep::Complete).await,
                unavailable => unavailable,
            },
        }
    }

    async fn copy_ahead(self, files: &mut FileProgress) -> Result<(), LinkError> {
        let Some(number) = self.service.tenant_number(self.tenant) else { return Ok(()) };
        let copied = match self.status().await? {
            ArrivalStatus::Unknown => return self.prepare(number).await,
            ArrivalStatus::Copying(copied) => copied,
            ArrivalStatus::Refused(reason) => return Err(LinkError::Rejected(reason.to_string())),
            _ => {
                return Err(LinkError::Rejected(
                    "the target knows of another move of a tenant with this name".into(),
                ));
            }
        };
        let head = || self.read(|state| state.head(number).sequence);
        let lag_before = head().saturating_sub(copied.sequence);
        let records = self.records(number, copied.sequence, head()).await?;
        let is_first = copied == self.service.deps.read_models.begin(number);
        if is_first && !records.is_empty() {
            // After an abort the target erases the files with the hash chain, which must have a record for that.
            return self.copy(&records[..1]).await;
        }
        // The files go first, so that the target's head also shows which files it has.
        FileSender::new(self, number, files).send_ended_in(&records).await?;
        self.copy(&records).await?;
        let copied = copied.sequence + records.len() as u64;
        let lag = head().saturating_sub(copied);
        let is_gaining = lag < lag_before - lag_before / 4;
        if lag > HANDOVER_LAG_MAX || lag > HANDOVER_LAG_GOAL && is_gaining {
            return Ok(());
        }
        if self.read(|state| state.pinned_execution(number)).is_some() {
            sleep(ATTEMPT_POLL_INTERVAL).await;
            return Ok(());
        }
        self.commit(ShardStep::HandOver { copied }).await
    }

    /// Takes the next step of the pause between handover and takeover.
    async fn deliver(self, departure: &Departure) -> Result<(), LinkError> {
        match self.status().await? {
            ArrivalStatus::Unknown => self.prepare(departure.number).await,
            ArrivalStatus::Copying(copied) if copied.sequence < departure.head.sequence => {
                self.copy(&self.records(departure.number, copied.sequence, departure.head.sequence).await?)
                    .await
            }
            ArrivalStatus::Copying(_) | ArrivalStatus::Staging(_) => self.send_state(departure.head).await,
            ArrivalStatus::TakenOver(_) => self.commit(ShardStep::Confirm).await,
            ArrivalStatus::Refused(reason) => self.commit(ShardStep::TakeBack(reason)).await,
            ArrivalStatus::Superseded => {
                Err(LinkError::Unavailable("the target knows of a later move of the tenant".into()))
            }
        }
    }

    async fn send_state(self, head: ChainHead) -> Result<(), LinkError> {
        let frozen = self.read(|cluster_state| {
            cluster_state
                .frozen(self.tenant)
                .filter(|_| cluster_state.epoch(self.tenant) == self.epoch)
                .cloned()
        });
        let Some(state) = frozen else { return Ok(()) };
        let (manifest, parts) = state.to_parts(head);
        let mut status = self.send(ShardStep::Announce(manifest)).await?;
        while let ArrivalStatus::Staging(index) = status {
            let Some(part) = parts.get(index as usize) else {
                return self.send(ShardStep::TakeOver).await.map(drop);
            };
            status = self.send(ShardStep::Stage { index, part: part.clone() }).await?;
        }
        Ok(())
    }

    /// Ends a move after the takeover. Results do not wait for files, which the target reads from here meanwhile.
    async fn drain(self, departure: &Departure, files: &mut FileProgress) {
        let mut sent = LateFiles { through: departure.copied, running: BTreeSet::new() };
        let results = self.repeat(async |departure| self.relay(&departure).await);
        let files = self.repeat(async |departure| self.send_late_files(&departure, &mut sent, files).await);
        futures::future::join(results, files).await;
        self.repeat(async |_| {
            self.send(ShardStep::Finish).await?;
            self.commit(ShardStep::Complete).await.map(|()| true)
        })
        .await;
    }

    /// Repeats a step with the current departure until it returns `true`, or the move has ended.
    async fn repeat(self, mut step: impl AsyncFnMut(Departure) -> Result<bool, LinkError>) {
        let mut backoff = Backoff::default();
        while let (Place::HandedOver(departure), epoch) =
            self.read(|state| (state.place(self.tenant).clone(), state.epoch(self.tenant)))
            && epoch == self.epoch
        {
            match step(departure).await {
                Ok(true) => return,
                Ok(false) => backoff.delay = Duration::ZERO,
                Err(error) => backoff.wait(self, error).await,
            }
        }
    }

    /// Sends some of the files that were not copied ahead. Returns whether none is left.
    async fn send_late_files(
        self,
        departure: &Departure,
        sent: &mut LateFiles,
        files: &mut FileProgress,
    ) -> Result<bool, LinkError> {
        let sender = FileSender::new(self, departure.number, files);
        // A node that joined later may never have had the first records.
        sent.through = sent.through.max(self.service.deps.read_models.begin(departure.number).sequence);
        if sent.through < departure.head.sequence {
            let records = self.records(departure.number, sent.through, departure.head.sequence).await?;
            sender.send_ended_in(&records).await?;
            sent.through += records.len() as u64;
            return Ok(false);
        }
        let Some(frozen) = self.read(|state| state.frozen(self.tenant).cloned()) else { return Ok(true) };
        let granted = frozen.executions().values().filter(|open| open.grant().is_some()).map(|open| open.id);
        // Agents and workers now upload to the target, so their part here is final.
        let (ready, waiting): (Vec<_>, Vec<_>) = granted
            .filter(|id| !sent.running.contains(id))
            .partition(|id| departure.attempts.get(id).is_none_or(|attempt| attempt.end.is_some()));
        sender.send_running_at(departure, &ready).await?;
        sent.running.extend(ready);
        if !waiting.is_empty() {
            sleep(ATTEMPT_POLL_INTERVAL).await;
        }
        Ok(waiting.is_empty())
    }

    /// Passes results to the target and cancellations back. Returns whether the target has the last result.
    async fn relay(self, departure: &Departure) -> Result<bool, LinkError> {
        let awaited = match self.status().await? {
            ArrivalStatus::TakenOver(awaited) => awaited,
            ArrivalStatus::Superseded => BTreeMap::new(),
            _ => return Err(LinkError::Unavailable("the target has lost its record of the takeover".into())),
        };
        let running = || departure.attempts.iter().filter(|(_, attempt)| attempt.end.is_none());
        let unwanted =
            running().filter(|(id, attempt)| !attempt.is_stopped && awaited.get(id) != Some(&false));
        let unwanted: Vec<ExecutionId> = unwanted.map(|(id, _)| *id).take(RESULTS_PER_COMMAND_MAX).collect();
        if !unwanted.is_empty() {
            return self.commit(ShardStep::StopAttempts(unwanted)).await.map(|()| false);
        }
        let mut bytes = 0;
        let ends = awaited.keys().filter_map(|id| departure.attempts.get(id)?.end.clone());
        let ends: Vec<_> = ends
            .take(RESULTS_PER_COMMAND_MAX)
            .take_while(|end| {
                bytes += codec::encode(end).len();
                bytes <= PART_BYTES
            })
            .collect();
        if !ends.is_empty() {
            return self.send(ShardStep::Relay(ends)).await.map(|_| false);
        }
        if running().next().is_some() {
            sleep(ATTEMPT_POLL_INTERVAL).await;
            return Ok(false);
        }
        Ok(true)
    }

    async fn prepare(self, number: TenantId) -> Result<(), LinkError> {
        self.service.await_folded(self.service.deps.replica.applied()).await?;
        let from = Some(self.service.deps.name.clone());
        // Waits for a removal of files that began before the move. No later one touches this tenant.
        drop(self.service.deps.read_models.hold());
        let begin = self.service.deps.read_models.begin(number);
        self.service.check_pruned_history(self.tenant, number).await?;
        self.send(ShardStep::Prepare { from, begin, format: self.read(ClusterState::format) }).await.map(drop)
    }

    async fn refuse(self, reason: &str) -> Result<(), LinkError> {
        self.send(ShardStep::Refuse { from: Some(self.service.deps.name.clone()), reason: reason.into() })
            .await
            .map(drop)
    }

    /// The next page of the records after `after`, up to the sequence `last`.
    async fn records(self, number: TenantId, after: u64, last: u64) -> Result<Vec<Record>, LinkError> {
        let deps = &self.service.deps;
        self.service.await_applied_history().await?;
        if deps.read_models.begin(number).sequence > after {
            return Err(LinkError::Rejected(
                "the source's leader has pruned events that were not copied; start the move again".into(),
            ));
        }
        let query = EventQuery { after, limit: RECORDS_PER_COMMAND_MAX, from: None, to: None };
        let mut records = deps.read_models.events(number, &query).map_err(ServiceError::from)?.records;
        records.retain(|record| record.header.sequence <= last);
        if records.is_empty() && after < last {
            return Err(LinkError::Unavailable(
                "the source's leader does not have the next events yet".into(),
            ));
        }
        // If the tenant was deleted and created again, this node may still be erasing. The target never would.
        let deleted_at = self.read(|state| state.deletions().get(&number).map_or(0, |it| it.sequence));
        for old in records.iter_mut().take_while(|record| record.header.sequence < deleted_at) {
            old.body = record::erase(old.event.name(), &old.body).into();
            old.event =
                record::event_in(&old.body).map_err(|error| LinkError::Rejected(error.to_string()))?;
        }
        Ok(records)
    }

    async fn copy(self, records: &[Record]) -> Result<(), LinkError> {
        for step in ShardStep::copies(records) {
            self.send(step).await?;
        }
        Ok(())
    }

    pub(super) async fn status(self) -> Result<ArrivalStatus, LinkError> {
        self.service
            .call_shard(self.to, &LinkRequest::Status { tenant: self.tenant.clone(), epoch: self.epoch })
            .await
    }

    async fn send(self, step: ShardStep) -> Result<ArrivalStatus, LinkError> {
        self.service.call_shard(self.to, &LinkRequest::Step(Box::new(self.request(step)))).await
    }

    pub(super) async fn commit(self, step: ShardStep) -> Result<(), LinkError> {
        Ok(self.service.commit(&shard_caller(&self.service.deps.name), self.request(step)).await?)
    }

    fn request(self, step: ShardStep) -> ShardRequest {
        ShardRequest { tenant: self.tenant.clone(), epoch: self.epoch, step }
    }

    fn read<T>(self, reader: impl FnOnce(&ClusterState) -> T) -> T {
        self.service.deps.replica.read(reader)
    }
}
