//! Shards: the link between clusters, the directory of tenants, and moves, exports and imports.

mod administration;
mod cold_start;
mod credentials;
mod directory;
mod export;
mod export_file;
mod file_sender;
mod import;
mod inventory;
mod link;
mod linking;
mod mover;
mod moves;
mod node_bound;
mod pruned_history;
mod restoring;
pub(crate) mod routing;

pub use self::administration::{MoveReport, MoveTarget, move_target};
pub use self::export::{TenantExport, is_reserved_tenant};
pub use self::export_file::{ExportFileError, ExportHeader, ExportReader};
pub use self::import::{IMPORT_BODY_BYTES_MAX, ImportStep, ImportView};
pub use self::inventory::{Inventory, LoadView, TenantView};
pub(crate) use self::linking::LinkStatus;
pub use self::moves::{MovePhase, MoveView};
pub use self::restoring::PeerTenants;
pub use self::routing::{HOPS_MAX, Stay};

crate::context::feature::feature_service! {
    /// Shards: the link between clusters, the directory of tenants, and moves, exports and imports.
    ShardService, shard_service
}
