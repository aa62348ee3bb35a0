//! Text formats that several layers read and write: JSON with field errors, durations, CSV and YAML.
//!
//! Does not contain: the meaning of any document, or I/O.
//!
//! Programs should use the HTTP API or an SDK rather than this crate.

pub mod csv;
pub mod duration;
pub mod json;
pub mod lines;
pub mod text;
pub mod yaml;
