//! The state of [moves](crate::tenants::shard), and queries of it.
//!
//! Invariant: a tenant's name resolves to a number only while it is active, or deleted, here. Each arrival gets a new number,
//! because the hash chain that an earlier move or a deletion left behind may have other records at the same positions.

mod evolve;
mod forgoing;
mod import;
mod source;
mod target;
mod transfer;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

pub use self::transfer::EXTRACTED;
pub(crate) use self::transfer::Transfer;
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TenantId};

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Grant};
use crate::messages::event::Event;
use crate::messages::record::ChainHead;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::ApplyContext;
use crate::state::footprint::account;
use crate::state::snapshot::SnapshotError;
use crate::state::snapshot_parts::{PartWriter, read_part};
use crate::state::{CLUSTER_TENANT, ClusterState};
use crate::tasks::sealed::Sealed;
use crate::tenants::shard::{
    self, ArrivalStatus, Departure, Location, Place, Residency, ShardEvent, ShardFact, ShardRejection,
    ShardRequest, ShardStep, StateReader, original_of,
};

/// Ranges of free slots that an arriving tenant fills. The limit keeps the event small.
const SLOT_RANGES_MAX: usize = 4_096;

#[derive(Clone, Debug, Default)]
pub(crate) struct Shards {
    residencies: BTreeMap<Arc<str>, Residency>,
    /// For hash chains that came from another cluster: the record after which they begin, and the last copied one.
    copied: BTreeMap<TenantId, (ChainHead, u64)>,
    /// For each hash chain: its former shards, each with the epoch in which it last left there.
    former_shards: BTreeMap<TenantId, BTreeMap<Arc<str>, u64>>,
    /// The states of tenants that were handed over.
    frozen: BTreeMap<TenantId, Arc<ClusterState>>,
    /// The parts of arriving states.
    staged: BTreeMap<TenantId, Vec<Sealed>>,
}

account! {
    Shards {
        free:
            residencies = "one entry for each tenant",
            copied = "one entry for each tenant",
            former_shards = "only an operator adds to it",
            frozen = "a tenant in transit uses the memory that is reserved for a second copy of the state",
            staged = "a tenant in transit uses the memory that is reserved for a second copy of the state";
    }
}

/// A running attempt, whether its tenant is active here or was handed over.
#[derive(Clone, Copy, Debug)]
pub struct RunningAttempt<'a> {
    /// The state that contains its execution and task.
    pub state: &'a ClusterState,
    /// The attempt's execution, whose tenant number and slot refer to `state`.
    pub open: &'a Arc<Execution>,
    /// The attempt's grant.
    pub grant: &'a Grant,
    /// The number of its tenant's hash chain in this cluster.
    pub tenant: TenantId,
    /// Whether it should stop.
    pub is_cancelled: bool,
}

impl Shards {
    pub(crate) fn is_empty(&self) -> bool {
        self.residencies.is_empty()
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.frozen.remove(&tenant);
        self.staged.remove(&tenant);
    }

    pub(crate) fn write_to(&self, writer: &mut PartWriter<'_>) -> io::Result<()> {
        let frozen: Vec<TenantId> = self.frozen.keys().copied().collect();
        let staged: Vec<TenantId> =
            self.staged.iter().flat_map(|(tenant, parts)| parts.iter().map(|_| *tenant)).collect();
        writer.put(&(&self.residencies, &self.copied, &self.former_shards))?;
        writer.put(&(frozen, staged))?;
        self.frozen.values().try_for_each(|state| state.freeze().write_to(writer.stream))?;
        self.staged.values().flatten().try_for_each(|part| writer.put(part))
    }

    pub(crate) fn restore(reader: &mut dyn Read) -> Result<Self, SnapshotError> {
        let (residencies, copied, former_shards) = read_part("snapshot shards", reader)?;
        let (frozen, staged): (Vec<TenantId>, Vec<TenantId>) = read_part("snapshot moves", reader)?;
        let mut shards = Self { residencies, copied, former_shards, ..Self::default() };
        for tenant in frozen {
            shards.frozen.insert(tenant, Arc::new(ClusterState::restore_extracted(reader)?));
        }
        for tenant in staged {
            shards.staged.entry(tenant).or_default().push(read_part("snapshot arriving state", reader)?);
        }
        Ok(shards)
    }

    fn staged_state(&self, tenant: TenantId) -> StateReader<'_> {
        StateReader::new(self.staged.get(&tenant).map_or(&[], Vec::as_slice))
    }

    fn staged_parts(&self, tenant: TenantId) -> u32 {
        self.staged.get(&tenant).map_or(0, |parts| u32::try_from(parts.len()).unwrap_or(u32::MAX))
    }
}

impl ClusterState {
    /// The head of a tenant's hash chain.
    #[must_use]
    pub fn head(&self, tenant: TenantId) -> ChainHead {
        self.tenants.get(tenant.0 as usize).map(|tenant| tenant.head).unwrap_or_default()
    }

    /// The tenants that were assigned elsewhere, moved or imported, by name.
    #[must_use]
    pub fn residencies(&self) -> &BTreeMap<Arc<str>, Residency> {
        &self.shards.residencies
    }

    /// The epoch of the last move of a tenant that this cluster knows.
    #[must_use]
    pub fn epoch(&self, tenant: &str) -> u64 {
        self.shards.residencies.get(tenant).map_or(0, |residency| residency.epoch)
    }

    /// The state of a tenant on this cluster.
    #[must_use]
    pub fn place(&self, tenant: &str) -> &Place {
        self.shards.residencies.get(tenant).map_or(&Place::Here, |residency| &residency.place)
    }

    /// Where a tenant's requests go. A deleted tenant stays on its shard.
    #[must_use]
    pub fn location(&self, tenant: &str) -> Location {
        match self.place(tenant) {
            Place::Here if self.tenant_number(tenant).is_none() => Location::Unknown,
            Place::Here | Place::Copying(_) | Place::Arrived(_) => Location::Here,
            Place::HandedOver(Departure { is_confirmed: false, .. }) => Location::InTransit,
            Place::HandedOver(Departure { to: shard, .. }) | Place::Elsewhere(shard) => {
                Location::At(shard.clone())
            }
            Place::Arriving(arrival) => arrival.from.clone().map_or(Location::InTransit, Location::At),
        }
    }

    /// The record after which a hash chain begins in this cluster. It is not the default if the tenant arrived with a
    /// pruned history.
    #[must_use]
    pub fn chain_begin(&self, tenant: TenantId) -> ChainHead {
        self.shards.copied.get(&tenant).map(|(begin, _)| *begin).unwrap_or_default()
    }

    /// The last record of a hash chain that another cluster created; 0 if there is none.
    #[must_use]
    pub fn copied_through(&self, tenant: TenantId) -> u64 {
        self.shards.copied.get(&tenant).map_or(0, |(_, last)| *last)
    }

    /// The shards that a tenant has left since it was created or imported, each with the epoch of that move. Earlier
    /// moves than the last are missing if their events were pruned.
    #[must_use]
    pub fn former_shards(&self, tenant: &str) -> Option<&BTreeMap<Arc<str>, u64>> {
        self.shards.former_shards.get(&self.tenant_number(tenant)?)
    }

    /// Whether a [`ShardStep::Relocate`] would change anything. An active tenant is outdated only if its history on the
    /// other shard proves that it has left here, which this cluster forgets when it is restored from a backup.
    #[must_use]
    pub fn is_outdated(&self, tenant: &str, epoch: u64, left_in: u64) -> bool {
        match self.place(tenant) {
            Place::Elsewhere(_) => epoch > self.epoch(tenant),
            Place::Here | Place::Copying(_) => left_in > 0 && left_in >= self.epoch(tenant),
            _ => false,
        }
    }

    /// Whether a move or import still reads or writes this hash chain, so that it must not be pruned or erased.
    #[must_use]
    pub fn is_moving(&self, tenant: TenantId) -> bool {
        let Some(name) = self.tenant_name(tenant) else { return false };
        match self.place(original_of(name).unwrap_or(name)) {
            Place::Here | Place::Elsewhere(_) => false,
            Place::Copying(_) | Place::Arrived(_) => original_of(name).is_none(),
            Place::HandedOver(departure) => departure.number == tenant,
            Place::Arriving(arrival) => arrival.number == tenant,
        }
    }

    /// The state of a tenant at its handover, until the move has ended.
    #[must_use]
    pub fn frozen(&self, tenant: &str) -> Option<&Arc<Self>> {
        let Place::HandedOver(departure) = self.place(tenant) else { return None };
        self.shards.frozen.get(&departure.number)
    }

    /// The state in which a tenant's running attempts find their secrets and permissions.
    #[must_use]
    pub fn for_attempts_of(&self, tenant: &str) -> &Self {
        self.frozen(tenant).map_or(self, |frozen| frozen)
    }

    /// The running attempt of an execution, including one that continues on a node after the handover.
    #[must_use]
    pub fn attempt(&self, execution: ExecutionId) -> Option<RunningAttempt<'_>> {
        if let Some(open) = self.executions.get(&execution) {
            let is_cancelled = open.cancelling.is_some();
            return Some(RunningAttempt {
                state: self,
                open,
                grant: open.grant()?,
                tenant: open.tenant,
                is_cancelled,
            });
        }
        self.shards.frozen.iter().find_map(|(tenant, state)| {
            let attempt = state.attempt(execution)?;
            let Place::HandedOver(departure) = self.place(state.tenant_name(EXTRACTED)?) else { return None };
            let departed = departure.attempts.get(&execution).filter(|departed| departed.end.is_none())?;
            Some(RunningAttempt {
                tenant: *tenant,
                is_cancelled: attempt.is_cancelled || departed.is_stopped,
                ..attempt
            })
        })
    }

    /// Whether an execution's attempt runs on a node of the shard that its tenant came from.
    #[must_use]
    pub(crate) fn runs_on_source(&self, open: &Execution) -> bool {
        open.grant().and_then(Grant::of_node).is_some_and(|worker| !self.workers.contains_key(&worker))
    }

    fn attempts_on_source(&self, tenant: &str) -> impl Iterator<Item = &Arc<Execution>> {
        let number = self.tenant_number(tenant);
        self.executions.values().filter(move |open| Some(open.tenant) == number && self.runs_on_source(open))
    }

    /// How far this cluster is, as the target of the move with this epoch.
    #[must_use]
    pub fn arrival_status(&self, tenant: &str, epoch: u64) -> ArrivalStatus {
        let Some(residency) = self.shards.residencies.get(tenant).filter(|known| known.epoch >= epoch) else {
            return ArrivalStatus::Unknown;
        };
        match (&residency.place, &residency.failure) {
            _ if residency.epoch > epoch => ArrivalStatus::Superseded,
            (_, Some(failure)) => ArrivalStatus::Refused(failure.reason.clone()),
            (Place::Arriving(arrival), _) => match arrival.manifest {
                None => ArrivalStatus::Copying(self.head(arrival.number)),
                Some(_) => ArrivalStatus::Staging(self.shards.staged_parts(arrival.number)),
            },
            (Place::Arrived(_) | Place::Here, _) => {
                let awaited =
                    self.attempts_on_source(tenant).map(|open| (open.id, open.cancelling.is_some()));
                ArrivalStatus::TakenOver(awaited.collect_tree())
            }
            _ => ArrivalStatus::Superseded,
        }
    }

    /// Rejects a name under which no command may be applied here.
    ///
    /// # Errors
    /// [`ShardRejection::NotHere`].
    pub fn check_resident(&self, tenant: &str) -> Result<(), Rejection> {
        let is_active = matches!(self.place(tenant), Place::Here | Place::Copying(_) | Place::Arrived(_));
        let is_copy = self.supports(Capability::Shards) && original_of(tenant).is_some();
        if is_active && !is_copy { Ok(()) } else { Err(ShardRejection::NotHere.into()) }
    }

    /// The hash chains that moves and imports of a tenant have left behind, including erased ones.
    pub fn copies_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = TenantId> + 'a {
        let has_moved = self.shards.residencies.contains_key(tenant);
        let all = (0..).map(TenantId).zip(&self.tenants).take_while(move |_| has_moved);
        all.filter(move |(_, other)| original_of(&other.name) == Some(tenant)).map(|(number, _)| number)
    }

    /// The copies that are deleted with a tenant. Nothing can be deleted during a move.
    pub(crate) fn deletable_copies(&self, name: &str) -> Result<Vec<TenantId>, Rejection> {
        match self.place(original_of(name).unwrap_or(name)) {
            Place::Here | Place::Elsewhere(_) => {
                Ok(self.copies_of(name).filter(|copy| !self.is_gone(*copy)).collect())
            }
            _ => Err(ShardRejection::Moving.into()),
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn shard(&mut self, request: &ShardRequest) -> Result<Accepted, Rejection> {
        let name = &request.tenant;
        if **name == *CLUSTER_TENANT || original_of(name).is_some() {
            return Err(no_such_tenant(name));
        }
        let epoch = self.replica.epoch(name);
        match &request.step {
            ShardStep::Assign(shard) => return Ok(self.assign(name, shard)),
            ShardStep::Relocate { shard, left_in } => return Ok(self.relocate(request, shard, *left_in)),
            ShardStep::Resume { with_tasks } => self.resume_import(name, *with_tasks),
            ShardStep::Forgo { until, gaps, .. } => self.forgo_imported_work(name, *until, gaps),
            ShardStep::Start(to) => self.start_move(name, request.epoch, to),
            _ if request.epoch < epoch => Err(ShardRejection::WrongEpoch(epoch).into()),
            ShardStep::Prepare { from, begin, format } => {
                self.prepare_arrival(request, from.clone(), *begin, *format)
            }
            ShardStep::Refuse { from, reason } => self.refuse_arrival(request, from.clone(), reason),
            _ if request.epoch > epoch => Err(ShardRejection::WrongEpoch(epoch).into()),
            step if step.is_for_target() => self.target_step(request),
            step => self.source_step(name, step),
        }?;
        Ok(Accepted::Done)
    }

    fn assign(&mut self, name: &Arc<str>, shard: &Arc<str>) -> Accepted {
        if self.replica.location(name) == Location::Unknown {
            self.record_move(TenantId::CLUSTER, name, ShardFact::Assigned(shard.clone()));
        }
        Accepted::Done
    }

    pub(crate) fn relocate(&mut self, request: &ShardRequest, shard: &Arc<str>, left_in: u64) -> Accepted {
        let name = &request.tenant;
        if self.replica.is_outdated(name, request.epoch, left_in) {
            self.record_in_epoch(TenantId::CLUSTER, name, request.epoch, ShardFact::Relocated(shard.clone()));
            self.replica.tenant_number(name).into_iter().for_each(|number| self.retire_chain(name, number));
        }
        Accepted::Done
    }

    /// Records a fact of the tenant's current move in a hash chain.
    fn record_move(&mut self, chain: TenantId, name: &Arc<str>, fact: ShardFact) {
        self.record_in_epoch(chain, name, self.replica.epoch(name), fact);
    }

    fn record_in_epoch(&mut self, chain: TenantId, name: &Arc<str>, epoch: u64, fact: ShardFact) {
        self.record(chain, Event::Shard(Box::new(ShardEvent { tenant: name.clone(), epoch, fact }), Since));
    }

    /// Activates the staged or frozen state. The slots are in the event, because a fold over a log with erased tenants
    /// has other vacancies.
    fn install(&mut self, name: &Arc<str>, number: TenantId) {
        let slots = self.replica.tasks.vacancies(SLOT_RANGES_MAX);
        self.record_move(TenantId::CLUSTER, name, ShardFact::Installed { number, slots });
        if let Some(deleted) = self.replica.tenant_number(name) {
            self.retire_chain(name, deleted);
        }
        self.record_move(TenantId::CLUSTER, name, ShardFact::Renamed { number, name: name.clone() });
    }

    fn retire_chain(&mut self, name: &Arc<str>, number: TenantId) {
        self.record_move(
            TenantId::CLUSTER,
            name,
            ShardFact::Renamed { number, name: shard::copy_name(number, name) },
        );
    }

    fn active_number(&self, name: &Arc<str>) -> Result<TenantId, Rejection> {
        self.replica.check_resident(name)?;
        self.replica
            .tenant_number(name)
            .filter(|number| !self.replica.is_gone(*number))
            .ok_or_else(|| no_such_tenant(name))
    }
}

fn no_such_tenant(name: &Arc<str>) -> Rejection {
    Rejection::NoSuchTenant { tenant: name.clone(), since: Since }
}
