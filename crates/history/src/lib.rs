//! What a node keeps of the past: the event log, the read models with the ledger, and captured output.
//!
//! All of it follows the records that the replicated state publishes, and no decision reads it. Does not contain: Raft, HTTP, sled,
//! direct file access, or any domain rule.
//!
//! | module | purpose |
//! | --- | --- |
//! | `projection` | passes applied records to the event log, and folds them into executions, statistics and the ledger; also retention and repair |
//! | `event_log`, `output` | the files of the event log and of captured output. Neither depends on `projection` |
//! | `persistence`, `pieces` | the frames, encryption, damage reports and streams that these three share |
//! | `ports` | the traits for storage, files, and the event logs of other nodes |

pub mod event_log;
pub mod output;
pub mod persistence;
pub mod pieces;
pub mod ports;
pub mod projection;
