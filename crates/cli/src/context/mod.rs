//! The arguments and texts that the commands of several areas share.
//!
//! Does not contain: commands, or imports from an area.

pub(crate) mod completion;
pub(crate) mod confirmation;
pub mod data_source;
pub(crate) mod date_range;
pub(crate) mod fetching;
pub(crate) mod hosts;
pub mod interruption;
pub(crate) mod listing;
pub mod master_key;
pub(crate) mod parameters;
pub(crate) mod phrases;
pub(crate) mod script;
pub(crate) mod task_ref;
pub(crate) mod time_input;
