//! Workers, and the leases and callbacks of external ones.

pub(crate) mod files;
pub(crate) mod leasing;
