//! Shards: the link between clusters, the directory of tenants, and moves, exports and imports.

mod administration;
pub(crate) mod attempt_files;
mod cold_start;
mod credentials;
mod directory;
mod effects;
mod export;
mod export_file;
mod import;
mod inventory;
mod link;
mod linking;
mod mover;
mod moves;
mod node_bound;
mod pruned_history;
mod restoring;
mod routing;

use std::sync::{Arc, OnceLock};

pub use self::administration::{MoveReport, MoveTarget, move_target};
pub use self::attempt_files::{
    FileCopy, FileRetention, Handover, StoredFile, SweepCursor, uploads_for_backup,
};
pub use self::credentials::OpaqueCredential;
pub use self::effects::RequestEffects;
pub use self::export::TenantExport;
pub use self::export_file::{ExportFileError, ExportHeader, ExportReader};
pub use self::import::{IMPORT_BODY_BYTES_MAX, ImportStep, ImportView};
pub use self::inventory::{Inventory, LoadView, TenantView};
pub use self::link::{LINK_MESSAGE_BYTES_MAX, LinkError, ShardLink};
pub use self::linking::{LinkStatus, ShardSettings};
pub use self::moves::{MovePhase, MoveView};
pub use self::restoring::PeerTenants;
pub use self::routing::{HOPS_MAX, Stay};

/// What a node keeps in memory about other shards.
#[derive(Default)]
pub(crate) struct ShardState {
    link: OnceLock<Arc<dyn ShardLink>>,
    routing: routing::RoutingState,
}

crate::context::feature::feature_service! {
    /// Shards: the link between clusters, the directory of tenants, and moves, exports and imports.
    ShardService, shard_service
}
