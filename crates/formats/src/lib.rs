//! Text formats that several layers read and write: JSON with field errors, its schemas, durations, CSV, YAML, shell text,
//! glob patterns and the arguments of container engines.
//!
//! Does not contain: the meaning of any document, or I/O.

pub mod container;
pub mod csv;
pub mod duration;
pub mod json;
pub mod lines;
pub mod pattern;
pub mod schema;
pub mod shell;
pub mod text;
pub mod yaml;
