//! Commands on runs, approvals and published events.

pub(crate) mod approval;
pub(crate) mod host_grid;
pub(crate) mod publication;
pub(crate) mod run;
pub(crate) mod watching;
