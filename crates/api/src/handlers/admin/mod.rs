//! Handlers for access, recorded changes and the cluster.

pub(crate) mod access;
pub(crate) mod changes;
pub(crate) mod cluster;
