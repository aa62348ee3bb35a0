//! Commands that move, export and import a tenant.

pub(crate) mod tenant_files;
pub(crate) mod tenant_move;
