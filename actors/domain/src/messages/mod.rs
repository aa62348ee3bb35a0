//! The vocabulary of the log: commands, their responses, events, and the records that chain them.

pub mod command;
pub mod event;
pub mod record;
pub mod response;
