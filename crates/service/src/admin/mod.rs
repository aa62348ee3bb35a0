//! Administration: access, the log of changes, shards, callbacks across them, and the cluster.

pub mod access;
pub mod callbacks;
pub mod changes;
pub mod cluster;
pub mod shards;
