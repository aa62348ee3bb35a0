//! Cluster membership, configuration and backups.

pub mod backup;
pub mod configuration;
pub(crate) mod group;
pub mod input;
pub mod key_rotation;
pub mod master_keys;
pub(crate) mod removal;
pub mod service;

crate::context::feature::feature_service! {
    /// Cluster membership, configuration and backups.
    ClusterService, cluster_service
}
