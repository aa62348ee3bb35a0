//! Exports one tenant from a running cluster or from a backup.
//!
//! Invariant: the exported events end exactly at the exported state. Does not contain: output and artifacts.

use std::io::{self, Write};

use escapement_actors::ports::Entropy;
use escapement_audit::backup::Backup;
use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::{ChainHead, Record, erase};
use escapement_domain::state::{CLUSTER_TENANT, ClusterState};
use escapement_domain::tenants::shard::{
    Location, PART_BYTES, RECORDS_PER_COMMAND_MAX, ShardStep, original_of,
};
use escapement_security::{DataKeys, Permission, Vault, WrappedKeys};

use super::ShardService;
use super::export_file::{ExportHeader, ExportWriter};
use crate::admin::cluster::backup::events_of;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A tenant's state at one log index, not written yet.
#[derive(Debug)]
pub struct TenantExport {
    tenant: String,
    cluster: String,
    number: TenantId,
    head: ChainHead,
    /// The sequence at which an earlier tenant of this name was deleted, or 0.
    deleted_at: u64,
    state: Box<ClusterState>,
    key: Option<(DataKeys, WrappedKeys)>,
}

/// Whether a name is that of the cluster's own hash chain or of a copy. No tenant or credential may have it.
#[must_use]
pub fn is_reserved_tenant(name: &str) -> bool {
    name == CLUSTER_TENANT || original_of(name).is_some()
}

fn elsewhere(tenant: &str, shard: &str) -> ServiceError {
    ServiceError::Unprepared { reason: format!("tenant `{tenant}` is on shard `{shard}`") }
}

/// The number of a tenant that is active in this state.
pub(super) fn active_number(state: &ClusterState, tenant: &str) -> Result<TenantId, ServiceError> {
    match state.location(tenant) {
        Location::At(shard) => Err(elsewhere(tenant, &shard)),
        Location::InTransit => Err(ServiceError::Unprepared {
            reason: format!(
                "a move or import of tenant `{tenant}` has not ended; to discard it, run `escapement tenant move {tenant} --abort`"
            ),
        }),
        Location::Here | Location::Unknown => {
            let number = state.tenant_number(tenant).filter(|number| !state.is_gone(*number));
            number.filter(|_| !is_reserved_tenant(tenant)).ok_or(ServiceError::NoSuchTenant)
        }
    }
}

impl TenantExport {
    /// Copies a tenant out of a cluster's state.
    ///
    /// # Errors
    /// [`ServiceError`] unless the tenant is active there.
    pub fn of(cluster: &str, cluster_state: &ClusterState, tenant: &str) -> Result<Self, ServiceError> {
        let number = active_number(cluster_state, tenant)?;
        let state = Box::new(cluster_state.extract(number));
        Ok(Self {
            tenant: tenant.into(),
            cluster: cluster.into(),
            number,
            head: cluster_state.head(number),
            deleted_at: cluster_state.deletions().get(&number).map_or(0, |deletion| deletion.sequence),
            state,
            key: None,
        })
    }

    /// Encrypts the export with a fresh key, wrapped by the master key if there is one.
    #[must_use]
    pub fn encrypted(self, vault: &Vault, entropy: &dyn Entropy) -> Self {
        Self { key: DataKeys::fresh(vault, entropy), ..self }
    }

    /// Writes the export, with the events of the backup that its state is from.
    ///
    /// # Errors
    /// Those of the writer, or when the events cannot be read.
    pub fn write_from_backup(self, backup: &Backup, to: &mut dyn Write) -> io::Result<()> {
        let first = backup.records(self.number).next().transpose().map_err(io::Error::other)?;
        let begin = first.map_or(self.head, |first| ChainHead {
            sequence: first.header.sequence.saturating_sub(1),
            hash: first.previous_hash,
        });
        let mut records = backup.records(self.number);
        self.write(to, begin, |_| {
            let mut page = Vec::new();
            let mut bytes = 0;
            while page.len() < RECORDS_PER_COMMAND_MAX
                && bytes < PART_BYTES
                && let Some(record) = records.next().transpose().map_err(|error| error.to_string())?
            {
                bytes += record.body.len();
                page.push(record);
            }
            Ok(page)
        })
    }

    /// `next_page` returns the records after a sequence, the first time after `begin`.
    fn write(
        self,
        to: &mut dyn Write,
        begin: ChainHead,
        mut next_page: impl FnMut(u64) -> Result<Vec<Record>, String>,
    ) -> io::Result<()> {
        let Self { tenant, cluster, head, deleted_at, state, key, .. } = self;
        let (manifest, parts) = state.to_parts(head);
        let (keys, wrapped) = key.unzip();
        let header = ExportHeader {
            tenant,
            cluster,
            release: env!("CARGO_PKG_VERSION").into(),
            format: manifest.format,
            at: manifest.logged.to_string(),
            tasks: state.tasks().len() as u64,
            events: head.sequence.saturating_sub(begin.sequence),
            key: wrapped.map(|wrapped| wrapped.to_string()),
        };
        // The events may take long, and only the encoded state is still needed.
        drop(state);
        let broken = |detail: &str| {
            io::Error::other(format!("the events of tenant {} cannot be read: {detail}", header.tenant))
        };
        let mut writer = ExportWriter::begin(to, &header, keys)?;
        writer.step(&ShardStep::Prepare { from: None, begin, format: manifest.format })?;
        let mut written = begin;
        while written.sequence < head.sequence {
            let mut records = next_page(written.sequence).map_err(|detail| broken(&detail))?;
            records.retain(|record| record.header.sequence <= head.sequence);
            let last = records.last().filter(|_| records[0].previous_hash == written.hash);
            let last = last.ok_or_else(|| broken("some are missing"))?;
            written = ChainHead { sequence: last.header.sequence, hash: last.hash };
            // Nodes erase these in the background, and may not have done so yet.
            for record in records.iter_mut().filter(|record| record.header.sequence < deleted_at) {
                record.body = erase(record.event.name(), &record.body).into();
            }
            ShardStep::copies(&records).try_for_each(|step| writer.step(&step))?;
        }
        if written != head {
            return Err(broken("they do not lead to its state"));
        }
        writer.step(&ShardStep::Announce(manifest))?;
        (0..).zip(parts).try_for_each(|(index, part)| writer.step(&ShardStep::Stage { index, part }))?;
        writer.step(&ShardStep::TakeOver)?;
        writer.finish()
    }
}

impl ShardService<'_> {
    /// Captures a tenant, and returns the function that writes its export. That function blocks on the disk and the
    /// receiver, so call it on a separate thread.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn export_tenant(
        self,
        caller: &Caller,
        tenant: &str,
    ) -> Result<impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + use<>, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let deps = &self.deps;
        if let Some(damage) = deps.read_models.damage() {
            return Err(damage.into());
        }
        self.await_history(caller.consistency).await?;
        self.check_directory(tenant).await?;
        let hold = deps.read_models.hold();
        let export = deps.replica.read(|state| TenantExport::of(&deps.name, state, tenant))?;
        let export = export.encrypted(&deps.vault, self.entropy());
        self.await_folded(deps.replica.applied()).await?;
        // With the sequence in it, a later export is not counted as a repetition. The cluster's record outlives the
        // tenant.
        let what = format!("export of tenant {tenant} up to event {}", export.head.sequence);
        for chain in [tenant, CLUSTER_TENANT] {
            self.note_read(caller, chain, &what);
        }
        tracing::info!(tenant, by = caller.principal.subject, "export of a tenant started");
        let number = export.number;
        let begin = deps.read_models.begin(number);
        let events = events_of(deps.read_models.clone());
        Ok(move |to: &mut dyn Write| {
            let written = export.write(to, begin, |after| events(number, after));
            drop(hold);
            written
        })
    }

    /// Names the shard of a tenant that only the directory knows.
    pub(super) async fn check_directory(self, tenant: &str) -> Result<(), ServiceError> {
        if self.deps.replica.read(|state| state.location(tenant)) == Location::Unknown
            && let Location::At(shard) = self.locate(tenant).await?
        {
            return Err(elsewhere(tenant, &shard));
        }
        Ok(())
    }
}
