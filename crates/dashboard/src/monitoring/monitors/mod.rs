//! The list of monitors, and their ping URLs.

pub(crate) mod list;
pub(crate) mod ping_url;
