//! Administration: access, the log of changes, master keys, shards and the cluster.

pub mod access;
pub mod callbacks;
pub mod changes;
pub mod cluster;
pub mod shards;
