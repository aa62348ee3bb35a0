//! Resource usage of an attempt.

use serde::{Deserialize, Serialize};

/// Resource usage of a program and its children, as measured by the operating system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// User and system CPU time of all of its processes, in milliseconds.
    pub cpu_ms: u64,
    /// Bytes of memory that the largest of its processes had at its peak.
    pub peak_memory_bytes: u64,
}
