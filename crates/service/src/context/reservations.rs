//! Reserves the size of an upload in its tenant's quota, before any of it is stored.
//!
//! A reservation is in the memory of the node that receives the upload, so it ends with its request or its node. The node
//! first announces it, then reads those of all nodes, and grants it only if all of them fit. Of two simultaneous uploads, at
//! least one therefore sees the other. If they do not both fit, the one with the higher id is refused.
//!
//! A node that does not respond counts as having no reservations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::tasks::parameter_kinds::Upload;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::Service;
use crate::context::error::ServiceError;

/// How often a reservation is checked while simultaneous ones are undecided.
const ROUNDS_MAX: usize = 100;
const ROUND_DELAY: Duration = Duration::from_millis(20);

/// What is known about the size of a file before it arrives.
#[derive(Clone, Copy, Debug)]
pub enum UploadSize {
    /// It has this many bytes.
    Exactly(u64),
    /// It reserves this many bytes, or what is left of the quota if that is less.
    AtMost(u64),
}

/// The space that an upload in progress needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    upload: ExecutionId,
    /// It never grows.
    bytes: u64,
    is_granted: bool,
}

/// The reservations of one node. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct LocalReservations(Arc<Mutex<BTreeMap<(TenantId, ExecutionId), Reservation>>>);

impl LocalReservations {
    /// The reservations of a tenant, whether granted or not.
    #[must_use]
    pub fn of(&self, tenant: TenantId) -> Vec<Reservation> {
        let ids = (tenant, ExecutionId(0))..=(tenant, ExecutionId(u128::MAX));
        self.0.lock().range(ids).map(|(_, reservation)| *reservation).collect()
    }
}

/// The reservations of all nodes.
pub trait ClusterReservations: Send + Sync + 'static {
    /// The reservations of this node.
    fn local(&self) -> &LocalReservations;
    /// A tenant's reservations on the other nodes that respond.
    fn of_peers(&self, tenant: TenantId) -> BoxFuture<'_, Vec<Reservation>>;
}

/// Holds a reservation until it is dropped.
#[derive(Debug)]
pub(crate) struct ReservedSpace {
    all: LocalReservations,
    tenant: TenantId,
    own: Reservation,
    /// The quota as it was last checked.
    usage: Usage,
}

impl ReservedSpace {
    pub(crate) fn bytes(&self) -> u64 {
        self.own.bytes
    }

    /// Gives back what a file of this size does not need.
    pub(crate) fn shrink_to(&mut self, bytes: u64) {
        self.own.bytes = self.own.bytes.min(bytes);
        self.announce();
    }

    /// The error for a file that needs more than the quota has left.
    pub(crate) fn refusal(&self) -> ServiceError {
        let Usage { quota, events, files, reserved } = self.usage;
        let usage = format!(
            "the file does not fit into {quota} bytes (stored_bytes), of which events use \
             {events}, uploaded files {files}, and uploads in progress {reserved}"
        );
        ServiceError::StorageQuota { usage }
    }

    fn announce(&self) {
        self.all.0.lock().insert((self.tenant, self.own.upload), self.own);
    }
}

impl Drop for ReservedSpace {
    fn drop(&mut self) {
        self.all.0.lock().remove(&(self.tenant, self.own.upload));
    }
}

/// The bytes of a quota, and those that are not available to an upload.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    quota: u64,
    events: u64,
    files: u64,
    /// By the reservations that are granted, or that go first.
    reserved: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Grant,
    Refuse,
    /// It fits only if an undecided reservation gives way.
    Wait,
}

impl Usage {
    fn left(self) -> u64 {
        self.quota.saturating_sub(self.events + self.files + self.reserved)
    }

    /// Counts the other reservations, which are sorted by id, and decides about `own`.
    fn decide(&mut self, own: &mut Reservation, size: UploadSize, others: &[Reservation]) -> Decision {
        self.reserved = others.iter().filter(|other| other.is_granted).map(|other| other.bytes).sum();
        let mut contested = 0;
        for other in others.iter().filter(|other| !other.is_granted) {
            if other.upload < own.upload && other.bytes <= self.left() {
                self.reserved += other.bytes;
            } else {
                contested += other.bytes;
            }
        }

        if matches!(size, UploadSize::AtMost(_)) && self.left() > 0 {
            own.bytes = own.bytes.min(self.left());
        }
        if own.bytes > self.left() {
            Decision::Refuse
        } else if own.bytes + contested > self.left() {
            Decision::Wait
        } else {
            Decision::Grant
        }
    }
}

impl Service {
    /// The sizes of a tenant's uploads on this node, by id.
    pub(crate) async fn stored_uploads(
        &self,
        tenant: TenantId,
    ) -> Result<BTreeMap<ExecutionId, u64>, ServiceError> {
        let Some(store) = self.stores().ok().and_then(|stores| stores.artifacts.as_ref()) else {
            return Ok(BTreeMap::new());
        };
        let keys = store.uploads(tenant).await;
        let keys =
            keys.map_err(|error| ServiceError::internal(format!("cannot list the uploads: {error}")))?;
        Ok(keys
            .iter()
            .filter_map(|key| Some((key.execution, Upload::bytes_of_token(key.token)?)))
            .collect_tree())
    }

    /// Reserves space for an upload, or refuses it if the tenant's quota has none.
    #[boxed]
    pub(crate) async fn reserve(
        &self,
        tenant: TenantId,
        upload: ExecutionId,
        size: UploadSize,
    ) -> Result<ReservedSpace, ServiceError> {
        let cluster = &self.stores()?.reservations;
        let quota = self.deps.replica.read(|state| state.quota(tenant).stored_bytes);
        let (UploadSize::Exactly(bytes) | UploadSize::AtMost(bytes)) = size;
        // It is announced without a quota too, because the tenant may get one before the upload ends.
        let own = Reservation { upload, bytes, is_granted: quota.is_none() };
        let mut space = ReservedSpace { all: cluster.local().clone(), tenant, own, usage: Usage::default() };
        space.announce();
        let Some(quota) = quota else { return Ok(space) };

        for _ in 0..ROUNDS_MAX {
            // The files are read last: an upload is stored before its reservation ends, so it is in one of the lists.
            let mut others = cluster.of_peers(tenant).await;
            others.extend(cluster.local().of(tenant));
            let stored = self.stored_uploads(tenant).await?;
            others.retain(|other| other.upload != upload && !stored.contains_key(&other.upload));
            others.sort_unstable_by_key(|other| other.upload);

            let events = self.deps.read_models.stored_bytes(tenant);
            space.usage = Usage { quota, events, files: stored.values().sum(), reserved: 0 };
            let decision = space.usage.decide(&mut space.own, size, &others);
            space.own.is_granted = decision == Decision::Grant;
            space.announce();
            match decision {
                Decision::Grant => return Ok(space),
                Decision::Refuse => return Err(space.refusal()),
                Decision::Wait => tokio::time::sleep(ROUND_DELAY).await,
            }
        }
        Err(ServiceError::Busy)
    }
}

#[cfg(test)]
mod tests {
    use super::UploadSize::{AtMost, Exactly};
    use super::*;

    /// Announces all uploads at once under a quota of 100, lets them decide in this order again and again, and returns what
    /// each is granted.
    fn granted(sizes: [UploadSize; 3], order: [usize; 3]) -> [Option<u64>; 3] {
        let mut all = [0, 1, 2].map(|number| {
            let (Exactly(bytes) | AtMost(bytes)) = sizes[number];
            Some(Reservation { upload: ExecutionId(number as u128), bytes, is_granted: false })
        });
        for number in order.repeat(3) {
            let Some(mut own) = all[number].take_if(|own| !own.is_granted) else { continue };
            let others = Vec::from_iter(all.into_iter().flatten());
            let decision = Usage { quota: 100, ..Usage::default() }.decide(&mut own, sizes[number], &others);
            own.is_granted = decision == Decision::Grant;
            all[number] = (decision != Decision::Refuse).then_some(own);
        }
        assert!(all.iter().flatten().all(|reservation| reservation.is_granted), "{all:?}");
        all.map(|reservation| reservation.map(|it| it.bytes))
    }

    #[test]
    fn simultaneous_uploads_are_granted_by_id_as_far_as_they_fit_in_any_order() {
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            for (sizes, expected) in [
                ([Exactly(64); 3], [Some(64), None, None]),
                ([Exactly(50); 3], [Some(50), Some(50), None]),
                ([Exactly(101), Exactly(64), Exactly(36)], [None, Some(64), Some(36)]),
                ([Exactly(64), Exactly(64), Exactly(1)], [Some(64), None, Some(1)]),
                ([AtMost(64); 3], [Some(64), Some(36), None]),
            ] {
                assert_eq!(granted(sizes, order), expected, "{sizes:?} in the order {order:?}");
            }
        }
    }
}
