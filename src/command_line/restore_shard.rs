//! The part of `backup restore` that keeps a tenant which has moved since the backup from running on two shards.

use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_domain::messages::record::Hash;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::{Location, ShardRequest, ShardStep};
use escapement_service::admin::shards::PeerTenants;
use escapement_service::context::shard_link::ShardLink as _;

use crate::config::Config;
use crate::runtime::shard_link;

/// Fetches the tenants of all other shards, except those that are skipped.
pub(super) fn peer_tenants(config: &Config, skipped: &[String]) -> Result<PeerTenants, Failure> {
    // Only a running node compares its signing keys.
    let link = shard_link(config, Hash::default).map_err(|error| Failure::caused_by(&error))?;
    let peers: Vec<String> =
        link.iter().flat_map(|link| link.peers()).map(|shard| shard.to_string()).collect();
    if let Some(unknown) = skipped.iter().find(|shard| !peers.contains(shard)) {
        return Err(Failure::stopped(format!(
            "--skip-shard: `{unknown}` is not another shard in [shards.clusters]"
        )));
    }
    let mut tenants = PeerTenants::default();
    let Some(link) = link else { return Ok(tenants) };
    let system = actix_web::rt::System::new();
    for shard in &peers {
        if skipped.contains(shard) {
            note(&format!(
                "warning: if a tenant has moved to {shard} since the backup, it also runs here until the two shards connect"
            ));
        } else if let Err(error) = system.block_on(tenants.fetch(&link, shard)) {
            let failure =
                Failure::stopped(format!("cannot check which tenants have moved since the backup: {error}"));
            return Err(
                failure.advise(format!("start {shard}, or add --skip-shard {shard} if it is lost too"))
            );
        }
    }
    Ok(tenants)
}

/// Reports the tenants that have left or arrived since the backup, and returns the steps that record their locations.
pub(super) fn relocations(peers: &PeerTenants, own: &str, state: &ClusterState) -> Vec<ShardRequest> {
    for tenant in peers.missing(own, state) {
        note(&format!(
            "warning: tenant {tenant} moved here after the backup and is missing; import it from a backup of its former shard"
        ));
    }
    let requests = peers.relocations(own, state);
    for ShardRequest { tenant, step, .. } in &requests {
        if let (Location::Here, ShardStep::Relocate { shard, .. }) = (state.location(tenant), step) {
            note(&format!("tenant {tenant} has moved to {shard} since the backup, and stays there"));
        }
    }
    requests
}
