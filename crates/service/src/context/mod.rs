//! What every operation needs: the caller and their scope, errors, consistent reads, submitting commands, and the ports.
//!
//! Does not contain: anything that names an area.

pub mod caller;
pub(crate) mod consistency;
pub mod error;
pub(crate) mod feature;
pub(crate) mod form_commands;
pub(crate) mod listing;
pub(crate) mod lookups;
pub(crate) mod offloading;
pub mod read_models;
pub(crate) mod rejection_wording;
pub(crate) mod submit;
