//! The pure core of Escapement: its rules, without I/O.
//!
//! A command and the current state produce events; events and a state produce the next state. Nothing here
//! reads a clock, a random number, time zone data while applying, the environment, or an unordered map, so
//! every replica that applies the same commands reaches the same state, bit for bit.
//!
//! Does not contain: tokio, actix, sled, openraft, HTTP or any other I/O.

pub mod activity;
pub mod agent;
pub mod alert;
pub mod approval;
mod chunked_list;
pub mod codec;
pub mod command;
pub mod configuration;
pub mod deadline;
pub mod event;
pub mod execution;
pub mod hook;
pub mod identifier;
pub mod incident;
pub mod json;
pub mod legal_hold;
pub mod limits;
pub mod monitor;
pub mod notification;
pub mod planted;
pub mod quota;
pub mod rate;
pub mod record;
mod released;
pub mod replica;
pub mod response;
pub mod schedule;
pub mod security;
pub mod shard;
pub mod sparse_box;
pub mod spelling;
pub mod task;
pub mod tenant;
pub mod timer;
pub mod timestamp;
pub mod wheel;
pub mod words;
pub mod workflow;

pub use crate::released::in_root::*;
