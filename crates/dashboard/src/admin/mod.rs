//! The pages of the cluster, API keys and grants, and the API browser.

pub(crate) mod api_keys;
pub(crate) mod api_viewer;
pub(crate) mod cluster;
pub(crate) mod grants;
pub(crate) mod key_operations;
